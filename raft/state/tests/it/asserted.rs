//! Sign-ins that begin with an ID-JAG, under command orders that only races produce.

use tollbook_state::command::{
    AssertedGroups, AssertedSignIn, Command, GrantId, IDENTITY, IssuerCommand, IssuerKeys,
    IssuerSettings, IssuerUse, OAuthCommand, SignInAssertion, SignedIn, Subject,
};
use tollbook_state::{CommandResult, Micros};

use crate::oauth::{code, rules, terms};
use crate::world::{RECORDED, START, World};

const GRANT: GrantId = GrantId(*b"ofAnn0000001");

fn sign_in(number: u8, revision: u64, owner: &str) -> Command {
    let mut code = code(number);
    code.owner = owner.into();
    let put = AssertedSignIn {
        subject: Subject { issuer: "https://login.example".into(), id: "7".into() },
        groups: Some(AssertedGroups { groups: vec!["staff".into()], issued: Micros(START) }),
        code,
        grant: GRANT,
        parts: Vec::new(),
        terms: terms(number),
        key: Some("key".into()),
        assertion: SignInAssertion {
            provider: ("idp".into(), revision),
            client: None,
            has_groups: true,
        },
    };
    OAuthCommand::Asserted(Box::new(put)).into()
}

/// A world with SSO rules and the issuer `idp`, and that issuer's revision.
fn world() -> (World, u64) {
    world_from(World::newest())
}

fn world_from(mut world: World) -> (World, u64) {
    let settings = IssuerSettings {
        issuer: "https://login.example".into(),
        usage: IssuerUse::IdJag,
        audience: "https://sso.example".into(),
        keys: IssuerKeys::Discovery,
        ca: None,
        networks: Vec::new(),
        max_lifetime_seconds: 300,
        rules: Vec::new(),
    };
    let trust =
        IssuerCommand::Put { actor: "admin".into(), name: "idp".into(), settings, expected: 0 };
    world.run(vec![rules("{}").into(), trust.into()]);
    let revision = world.state.issuers.get("idp").unwrap().revision;
    (world, revision)
}

pub(crate) fn commands() -> [(&'static str, Command); 1] {
    [("asserted_sign_in", sign_in(0, 9, "ann"))]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let (mut world, revision) = world_from(World::of_version(IDENTITY));
    world.one(sign_in(0, revision, "ann"));
    let rows = world.rows.into_iter();
    let rows = rows.filter(|(key, _)| key.starts_with(b"1a"));
    ["sign_in_assertion"].into_iter().zip(rows)
}

#[test]
fn a_sign_in_needs_the_issuer_and_the_name_that_were_checked() {
    let (mut world, revision) = world();
    let stale = CommandResult::Stale;
    assert_eq!(world.one(sign_in(0, revision - 1, "ann")), stale);
    assert!(world.state.sso_user("ann").is_none());
    assert!(RECORDED(&world.one(sign_in(0, revision, "ann"))));
    assert_eq!(world.one(sign_in(1, revision, "bob")), stale);

    let (id, now) = (code(0).id, Micros(START));
    let under = SignedIn { id, rules: 1 };
    assert!(world.state.is_signed_in(under, &GRANT, now));
    let (actor, name) = ("admin".into(), "idp".into());
    world.one(IssuerCommand::Remove { actor, name }.into());
    assert!(!world.state.is_signed_in(under, &GRANT, now));
}

#[test]
fn groups_become_unknown_when_the_rules_name_another_claim() {
    let with_claim = |name: &str| {
        let text = format!(r#"{{"provider":{{"groups":"{name}"}},"grants":[]}}"#);
        Command::from(rules(&text))
    };
    let (mut world, revision) = world();
    world.one(sign_in(0, revision, "ann"));
    world.one(with_claim("groups"));
    assert_eq!(world.state.groups_of("ann"), Some(vec!["staff".into()]));
    world.one(with_claim("roles"));
    assert_eq!(world.state.groups_of("ann"), None);
}
