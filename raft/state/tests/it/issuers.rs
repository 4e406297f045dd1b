//! Trusted issuers: which proofs admission accepts after a change.

use std::collections::BTreeMap;

use tollbook_state::command::{
    Command, GrantId, GrantPut, GrantRotate, IDENTITY, IntentField, IssuerCommand, IssuerKeys,
    IssuerProof, IssuerRule, IssuerSettings, IssuerUse, TokenHash,
};
use tollbook_state::{CommandResult, Micros, Unauthorised};

use crate::golden::list;
use crate::world::{GRANT, HOUR, START, World, allow, grant_put, intent};

const WORKLOAD: GrantId = GrantId(*b"workload0001");

fn rule(subject: &str, claims: &[(&str, &str)]) -> IssuerRule {
    let claims = claims.iter().map(|&(name, value)| (name.into(), value.into()));
    IssuerRule {
        subject: subject.into(),
        claims: BTreeMap::from_iter(claims),
        grant: "workload".into(),
    }
}

pub(crate) fn settings() -> IssuerSettings {
    IssuerSettings {
        issuer: "https://ci.example".into(),
        usage: IssuerUse::Workload,
        audience: "tollbook".into(),
        keys: IssuerKeys::Inline(vec!["old".into()]),
        ca: None,
        networks: Vec::new(),
        max_lifetime_seconds: 3600,
        rules: vec![rule("app", &[("ref", "main")]), rule("other", &[])],
    }
}

fn put(settings: IssuerSettings, expected: u64) -> Command {
    Command::from(IssuerCommand::Put {
        actor: "admin".into(),
        name: "ci".into(),
        settings,
        expected,
    })
}

fn remove() -> Command {
    let (actor, name) = ("admin".into(), "ci".into());
    IssuerCommand::Remove { actor, name }.into()
}

fn proof(revision: u64) -> IssuerProof {
    IssuerProof {
        issuer: "ci".into(),
        revision,
        subject: "app".into(),
        until: Micros(START + HOUR),
    }
}

fn call(proof: Option<IssuerProof>) -> Command {
    let mut intent = intent(vec![allow(79, Vec::new())]);
    intent.grant = WORKLOAD;
    let fields = proof.map(|proof| IntentField::Issuer(proof.into()));
    Command::IntentWith(intent.into(), Vec::from_iter(fields))
}

fn workload_grant() -> GrantPut {
    GrantPut {
        grant: WORKLOAD,
        label: "workload".into(),
        token: TokenHash::of_issuer("ci").unwrap(),
        ..grant_put()
    }
}

/// A world with the issuer and its grant, and the issuer's revision.
fn trusting() -> (World, u64) {
    trusting_from(World::newest())
}

fn trusting_from(mut world: World) -> (World, u64) {
    world.run(vec![Command::GrantPut(workload_grant()), put(settings(), 0)]);
    let revision = world.state.issuers.get("ci").unwrap().revision;
    (world, revision)
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    vec![
        ("issuer_put", put(settings(), 0)),
        ("issuer_remove", remove()),
        ("issuer_list", IssuerCommand::List(list(), proof(7)).into()),
        ("intent_issuer", call(Some(proof(7)))),
    ]
}

pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let rows = trusting_from(World::of_version(IDENTITY)).0.rows.into_iter();
    rows.filter(|(key, _)| key[0] == b'%').map(|row| ("issuer", row))
}

#[test]
fn a_proof_outlasts_only_the_changes_that_cannot_affect_it() {
    type Change = fn(&mut IssuerSettings);
    let changes: [(Change, bool); 9] = [
        (|it| it.rules.truncate(1), true),
        (|it| it.rules.push(rule("app", &[])), true),
        (|it| it.keys = IssuerKeys::Inline(vec!["old".into(), "new".into()]), true),
        (|it| it.rules.retain(|rule| rule.subject != "app"), false),
        (|it| it.rules.insert(0, rule("app", &[])), false),
        (|it| it.rules[0].grant = "another".into(), false),
        (|it| it.keys = IssuerKeys::Inline(vec!["new".into()]), false),
        (|it| it.audience = "another".into(), false),
        (|it| it.max_lifetime_seconds = 60, false),
    ];
    for (change, holds) in changes {
        let ((mut world, revision), mut changed) = (trusting(), settings());
        change(&mut changed);
        world.one(put(changed.clone(), revision));
        let result = world.one(call(Some(proof(revision))));
        if holds {
            assert!(matches!(result, CommandResult::Admitted(_)), "{changed:?}");
            assert_eq!(world.last()["subject"], "app");
        } else {
            let revoked = CommandResult::Unauthorised(Unauthorised::Revoked);
            assert_eq!(result, revoked, "{changed:?}");
        }
    }
}

#[test]
fn admission_needs_a_current_proof_of_the_grants_own_issuer() {
    let (mut world, revision) = trusting();
    let refused = CommandResult::Unauthorised;
    assert_eq!(world.one(call(None)), refused(Unauthorised::Unknown));
    let other_grant = IssuerCommand::List(list(), proof(revision));
    assert_eq!(world.one(other_grant.into()), refused(Unauthorised::Unknown));
    world.run(vec![remove(), put(settings(), 0)]);
    let result = world.one(call(Some(proof(revision))));
    assert_eq!(result, refused(Unauthorised::Revoked));
    let current = proof(world.state.issuers.get("ci").unwrap().revision);
    world.wait(2 * HOUR);
    assert_eq!(world.one(call(Some(current))), refused(Unauthorised::Expired));
}

#[test]
fn a_grant_changes_neither_from_a_token_to_an_issuer_nor_back() {
    let (mut world, _) = trusting();
    let (token, placeholder) = (TokenHash([9; 32]), workload_grant().token);
    for (old, token) in [(workload_grant(), token), (grant_put(), placeholder)] {
        let rotate = Command::GrantRotate(GrantRotate {
            actor: "admin".into(),
            grant: old.grant,
            token,
            overlap_until: Micros(0),
            expected: None,
        });
        let expected = 1;
        let put = Command::GrantPut(GrantPut { token, expected, ..old });
        let conflict = || CommandResult::Conflict { revision: 1 };
        assert_eq!(world.run(vec![rotate, put]), [conflict(), conflict()]);
    }
    assert_eq!(world.state.grants.get(&GRANT).unwrap().issuer(), None);
}
