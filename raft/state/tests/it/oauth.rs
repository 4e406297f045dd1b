//! Sign-ins and leases, under command orders that only races in the Raft log produce.

use std::collections::BTreeMap;

use proptest::prelude::*;

use tollbook_state::command::{
    AuthorizationCode, Command, Connector, CredentialId, CredentialPut, CredentialVersion, GrantId,
    Intent, OAUTH, OAuthCommand, SignInEnd, SignInId, SignInTerms, SignedIn, SsoUser, SsoUserPut,
    Subject, TokenHash, TokenPair, VaultCommand,
};
use tollbook_state::{
    CommandResult, Micros, PROVIDER_TOKENS, State, Unauthorised, limits, server_tokens,
};

use crate::vault;
use crate::world::{HOUR, RECORDED, SECOND, SERVER, START, World, allow, grant_put, intent};

const GRANT: GrantId = GrantId(*b"ofAnn0000001");
const TOKENS: CredentialVersion = CredentialVersion { id: CredentialId([1; 16]), version: 1 };

fn id(number: u8) -> SignInId {
    SignInId([b'a' + number; 12])
}

fn tokens(id: u8, name: &str, expected: u64) -> CredentialPut {
    CredentialPut { owner: Some("ann".into()), ..vault::put(id, name, 1, expected) }
}

pub(crate) fn code(number: u8) -> AuthorizationCode {
    AuthorizationCode {
        id: id(number),
        proof: TokenHash([number; 32]),
        redirect: [2; 32],
        client: [3; 32],
        client_name: "Agent".into(),
        owner: "ann".into(),
        server: SERVER,
        until: Micros(START + 60 * SECOND),
    }
}

pub(crate) fn terms(number: u8) -> SignInTerms {
    let tokens = TokenPair {
        access: TokenHash([4; 32]),
        refresh: TokenHash([number; 32]),
        issued: Micros(START + u64::from(number)),
        until: Micros(START + HOUR),
        rules: 1,
    };
    SignInTerms { policy: grant_put().policy.unwrap(), tokens, ends: Micros(START + 2 * HOUR) }
}

fn redeem(number: u8) -> OAuthCommand {
    OAuthCommand::Redeem {
        id: id(number),
        proof: TokenHash([number; 32]),
        grant: GRANT,
        terms: terms(number),
    }
}

pub(crate) fn rules(text: &str) -> OAuthCommand {
    OAuthCommand::RulesPut { actor: "admin".into(), text: text.into() }
}

fn call(number: u8) -> Command {
    let intent = Intent { grant: GRANT, ..intent(vec![allow(number, vec![])]) };
    Command::IntentSignedIn(intent.into(), SignedIn { id: id(0), rules: 1 })
}

fn owner_remove() -> Command {
    Command::Vault(VaultCommand::OwnerRemove { actor: "admin".into(), owner: "ann".into() })
}

fn failed(lease: u64, unanswered: bool) -> OAuthCommand {
    OAuthCommand::RenewalFailed { of: TOKENS, lease, unanswered }
}

/// Commands that create one row of each kind, including sign-in 0.
fn beginning() -> [(&'static str, OAuthCommand); 8] {
    let subject = Subject { issuer: "https://login.example".into(), id: "7".into() };
    let user = SsoUserPut {
        subject,
        groups: vec!["staff".into()],
        tokens: tokens(1, PROVIDER_TOKENS, 0),
        code: Some(code(0)),
    };
    let connector = Connector {
        server: SERVER,
        id: [5; 16],
        each_owner: true,
        url: "https://mcp.example/".into(),
        settings: "{}".into(),
    };
    [
        ("rules_put", rules("{}")),
        ("person_put", OAuthCommand::SsoUserPut(user)),
        ("redeem", redeem(0)),
        (
            "refresh",
            OAuthCommand::Refresh { id: id(0), presented: TokenHash([0; 32]), terms: terms(99) },
        ),
        ("code_put", OAuthCommand::CodePut(code(1))),
        (
            "connector_put",
            OAuthCommand::ConnectorPut {
                actor: "admin".into(),
                connector,
                credentials: Vec::new(),
            },
        ),
        (
            "connect",
            OAuthCommand::Connect {
                server: SERVER,
                connector: [5; 16],
                tokens: tokens(2, &server_tokens(&SERVER), 0),
            },
        ),
        ("lease", OAuthCommand::Lease(TOKENS)),
    ]
}

/// An example of each OAuth command.
pub(crate) fn commands() -> BTreeMap<&'static str, Command> {
    let actor = || "admin".to_owned();
    let rest = [
        (
            "person_restore",
            OAuthCommand::SsoUserRestore(SsoUser {
                owner: "bob".into(),
                removed: true,
                ..SsoUser::default()
            }),
        ),
        ("owner_allow", OAuthCommand::OwnerAllow { actor: actor(), owner: "ann".into() }),
        ("sign_in_end", OAuthCommand::End { actor: actor(), id: id(0), why: SignInEnd::Reused }),
        ("connector_remove", OAuthCommand::ConnectorRemove { actor: actor(), server: SERVER }),
        (
            "renewed",
            OAuthCommand::Renewed {
                tokens: tokens(1, PROVIDER_TOKENS, 1),
                groups: Some(vec!["support".into()]),
            },
        ),
        ("renewal_failed", failed(1, true)),
        ("signed_out", OAuthCommand::SignedOut(TOKENS)),
    ];
    let all = beginning().into_iter().chain(rest).map(|(name, command)| (name, command.into()));
    all.chain([("intent_signed_in", call(1))]).collect()
}

fn world() -> World {
    let mut world = World::of_version(OAUTH);
    world.one(vault::key(1));
    for (name, command) in beginning() {
        let result = world.one(command.into());
        assert!(
            RECORDED(&result) || matches!(result, CommandResult::Put { .. }),
            "{name}: {result:?}"
        );
    }
    world
}

/// An example of each kind of OAuth row.
pub(crate) fn rows() -> impl Iterator<Item = (&'static str, (Vec<u8>, Vec<u8>))> {
    let names = ["code", "lease", "connector", "person", "sign_in_rules", "sign_in"];
    names.into_iter().zip(world().rows)
}

#[test]
fn a_call_that_was_authenticated_before_its_sign_in_ended_is_not_admitted_after() {
    let (all, revoked) = (commands(), CommandResult::Unauthorised(Unauthorised::Revoked));
    let ends = ["sign_in_end", "signed_out", "redeem"].map(|name| (all[name].clone(), 0));
    let more = [(owner_remove(), 0), (rules("{ }").into(), 0), (Command::Census, 2 * HOUR)];
    for (end, wait) in ends.into_iter().chain(more) {
        let mut world = world();
        assert!(matches!(world.one(call(1)), CommandResult::Admitted(_)));
        assert_eq!(world.last()["sign_in"], "aaaaaaaaaaaa");
        world.wait(wait);
        assert_eq!(world.run(vec![end.clone(), call(2)])[1], revoked, "{end:?}");
    }
}

#[test]
fn the_idlest_sign_in_is_evicted_and_expired_ones_are_deleted() {
    let mut world = world();
    for number in 1..=16 {
        world.run(vec![OAuthCommand::CodePut(code(number)).into(), redeem(number).into()]);
    }
    assert_eq!(world.state.sign_ins.iter().count(), limits::SIGN_INS_PER_GRANT);
    assert!(
        world.state.sign_ins.get(&id(0)).is_some() && world.state.sign_ins.get(&id(1)).is_none()
    );
    world.one(OAuthCommand::CodePut(code(17)).into());
    world.wait(60 * SECOND);
    assert_eq!(world.one(redeem(17).into()), CommandResult::NotFound);
    world.wait(2 * HOUR);
    world.one(Command::Seal);
    assert!(world.rows.keys().all(|key| !b"CS".contains(&key[0])));
}

#[test]
fn one_node_has_the_lease_and_the_pauses_double_up_to_a_minute() {
    let mut world = world();
    let waited = |world: &mut World| {
        (1..100).find(|_| {
            world.wait(SECOND + 100);
            matches!(world.one(OAuthCommand::Lease(TOKENS).into()), CommandResult::Put { .. })
        })
    };
    // The issuer's response may still arrive, so the lease runs for its full time.
    world.one(failed(1, true).into());
    assert_eq!(waited(&mut world), Some(10));
    for (lease, seconds) in (2..).zip([2, 4, 8, 16, 32, 60, 60]) {
        assert_eq!(world.one(failed(lease - 1, false).into()), CommandResult::NotFound);
        world.one(failed(lease, false).into());
        assert_eq!(waited(&mut world), Some(seconds));
    }
    // After a renewal, a slow node's commands about the old value have no effect.
    let all = commands();
    assert!(RECORDED(&world.one(all["renewed"].clone())));
    let late = world.run(["renewed", "signed_out", "lease"].map(|name| all[name].clone()).into());
    assert_eq!(
        late,
        [CommandResult::Conflict { revision: 2 }, CommandResult::NotFound, CommandResult::NotFound]
    );
    assert_eq!(world.state.connectors.lease(&TOKENS.id), None);
}

proptest! {
    #[test]
    fn in_any_order_the_state_reloads_and_a_removed_user_has_no_tokens(
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
    ) {
        let mut all: Vec<Command> = commands().into_values().collect();
        all.extend([owner_remove(), redeem(1).into()]);
        let mut world = world();
        for pick in picks {
            world.wait(2 * SECOND);
            world.one(pick.get(&all).clone());
            let state = &world.state;
            prop_assert_eq!(&State::load(world.rows.clone().into_iter()).unwrap(), state);
            if state.sso_user("ann").is_none_or(|ann| ann.removed) {
                prop_assert_eq!(state.sign_ins.iter().count(), 0);
                prop_assert_eq!(state.credentials.iter().count(), 0);
            }
        }
    }
}
