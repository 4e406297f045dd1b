//! Credentials and their data keys: versions, encryption and key rotation.

use tollbook_state::command::{
    Command, CredentialId, CredentialPut, GrantId, GrantPut, OAUTH_OPTIONS, Resealed, Status,
    TokenHash, VAULT, VaultCommand, VaultId, VaultKeyPut, WrappedDataKey,
};
use tollbook_state::{Bound, CommandResult, Rejection, limits};

use crate::world::{RECORDED, World, call, charge, ended, grant_put};

const ACTOR: &str = "admin";

/// A fake encrypted value, with the number of its data key in the plaintext header.
pub(crate) fn sealed(number: u32, bytes: usize) -> Vec<u8> {
    let mut sealed = vec![1, 1];
    sealed.extend_from_slice(&number.to_le_bytes());
    sealed.resize(sealed.len() + bytes, 7);
    sealed
}

pub(crate) fn key(number: u32) -> Command {
    Command::Vault(VaultCommand::KeyPut(VaultKeyPut {
        actor: ACTOR.into(),
        vault: VaultId([5; 16]),
        key: WrappedDataKey { number, wrapped: vec![1; 110], recoverable: vec![2; 110] },
        recovery: sealed(number, 90),
        leaked: false,
    }))
}

pub(crate) fn put(id: u8, name: &str, by: u32, expected: u64) -> CredentialPut {
    CredentialPut {
        actor: ACTOR.into(),
        credential: CredentialId([id; 16]),
        name: name.into(),
        owner: None,
        sealed: sealed(by, 100),
        expected,
    }
}

pub(crate) fn set(put: CredentialPut) -> Command {
    Command::Vault(VaultCommand::CredentialPut(put))
}

fn world() -> World {
    let mut world = World::of_version(VAULT);
    assert!(matches!(world.one(key(1)), CommandResult::Put { revision: 1, .. }));
    world
}

#[test]
fn a_value_needs_the_expected_version_and_the_newest_data_key() {
    let mut world = World::of_version(VAULT);
    assert_eq!(world.one(set(put(1, "a", 1, 0))), CommandResult::Stale);
    world.one(key(1));
    assert_eq!(world.one(set(put(1, "a", 2, 0))), CommandResult::Stale);
    assert!(RECORDED(&world.one(set(put(1, "a", 1, 0)))));
    let conflict = CommandResult::Conflict { revision: 1 };
    // A wrong version conflicts, and so does another credential ID under the same name.
    assert_eq!(world.one(set(put(1, "a", 1, 0))), conflict);
    assert_eq!(world.one(set(put(2, "a", 1, 1))), conflict);
    // An existing credential's ID cannot be used with another name.
    let taken = CommandResult::Conflict { revision: 0 };
    assert_eq!(world.one(set(put(1, "b", 1, 0))), taken);
    assert!(RECORDED(&world.one(set(put(1, "a", 1, 1)))));
    let record = world.last();
    let told = ["action", "target", "name"].map(|key| record[key].as_str().unwrap_or_default());
    assert_eq!(told, ["credential_set", "shared", "a"]);
    assert_eq!(record["revision"], 2);
    assert!(record.get("before").is_none() && record.get("after").is_none());
}

#[test]
fn a_credential_belongs_only_to_its_owner() {
    let mut world = world();
    let own = |owner: &str, id| CredentialPut { owner: Some(owner.into()), ..put(id, "a", 1, 0) };
    assert!(RECORDED(&world.one(set(own("ann", 1)))));
    assert!(RECORDED(&world.one(set(own("bob", 2)))));
    let of = |world: &World, owner| world.state.credential(owner, "a").map(|one| one.id.0[0]);
    assert_eq!(of(&world, Some("ann")), Some(1));
    assert_eq!(of(&world, Some("bob")), Some(2));
    assert_eq!(of(&world, None), None);
    let remove = |owner: &str| {
        Command::Vault(VaultCommand::CredentialRemove {
            actor: ACTOR.into(),
            name: "a".into(),
            owner: Some(owner.into()),
        })
    };
    assert!(RECORDED(&world.one(remove("ann"))));
    assert_eq!(world.one(remove("ann")), CommandResult::NotFound);
    assert_eq!(of(&world, Some("bob")), Some(2));
}

#[test]
fn values_are_reencrypted_before_their_data_key_is_removed() {
    let mut world = world();
    for id in 1..=3 {
        world.one(set(put(id, &format!("c{id}"), 1, 0)));
    }
    assert!(matches!(world.one(key(2)), CommandResult::Put { revision: 2, .. }));
    // A third key is rejected, and the old key cannot be removed while values still use it.
    assert_eq!(world.one(key(3)), CommandResult::Conflict { revision: 2 });
    let forget = || Command::Vault(VaultCommand::Forget);
    assert_eq!(world.one(forget()), CommandResult::Stale);
    // This value changes after it was read for re-encryption, so `Reseal` must skip it.
    world.one(set(put(2, "c2", 2, 1)));
    let renewed = |id, version, by| Resealed {
        credential: CredentialId([id; 16]),
        version,
        sealed: sealed(by, 60),
    };
    let values = vec![renewed(1, 1, 2), renewed(2, 1, 2), renewed(3, 1, 1), renewed(9, 1, 2)];
    world.one(Command::Vault(VaultCommand::Reseal { values }));
    let held = |world: &World| {
        let all = world.state.credentials.iter();
        let of = |one: &tollbook_state::Credential| {
            (one.version, tollbook_state::sealed_by(&one.sealed), one.sealed.len())
        };
        all.map(of).collect::<Vec<_>>()
    };
    assert_eq!(held(&world), [(1, Some(2), 66), (2, Some(2), 106), (1, Some(1), 106)]);
    assert_eq!(world.one(forget()), CommandResult::Stale);
    let values = vec![renewed(3, 1, 2)];
    world.one(Command::Vault(VaultCommand::Reseal { values }));
    assert!(matches!(world.one(forget()), CommandResult::Put { revision: 2, .. }));
    assert_eq!(world.state.credentials.vault().unwrap().keys.len(), 1);
}

#[test]
fn removing_a_user_removes_their_grants_and_credentials() {
    let mut world = world();
    let grant = |id: u8, owner: &str| {
        Command::GrantPut(GrantPut {
            grant: GrantId([id; 12]),
            label: format!("g{id}"),
            owner: Some(owner.into()),
            token: TokenHash([id; 32]),
            ..grant_put()
        })
    };
    world.run(vec![grant(b'a', "ann"), grant(b'b', "ann"), grant(b'c', "bob")]);
    let own = CredentialPut { owner: Some("ann".into()), ..put(1, "a", 1, 0) };
    world.run(vec![set(own), set(put(2, "shared", 1, 0))]);
    let remove =
        Command::Vault(VaultCommand::OwnerRemove { actor: ACTOR.into(), owner: "ann".into() });
    let CommandResult::Recorded { count: 5, .. } = world.one(remove) else {
        panic!("three grants, a credential, and the person");
    };
    let live = world.state.grants.iter().filter(|grant| grant.revoked_at.is_none());
    assert!(live.filter_map(|grant| grant.owner.as_deref()).all(|owner| owner == "bob"));
    assert_eq!(world.state.credentials.iter().count(), 1);
}

#[test]
fn credentials_have_bounds() {
    let mut world = world();
    let long = CredentialPut { sealed: sealed(1, limits::SEALED_BYTES), ..put(1, "a", 1, 0) };
    let refused = world.one(set(long));
    assert!(matches!(refused, CommandResult::Rejected(Rejection::TooLarge { .. })));
    let largest = |id: usize| CredentialPut {
        credential: CredentialId(u128::try_from(id).unwrap().to_be_bytes()),
        name: format!("c{id}"),
        sealed: sealed(1, limits::SEALED_BYTES - 6),
        ..put(0, "", 1, 0)
    };
    let most = world.state.limit(Bound::CredentialsBytes).max / limits::SEALED_BYTES;
    for ids in (1..=most).collect::<Vec<_>>().chunks(200) {
        let puts = ids.iter().map(|id| set(largest(*id))).collect();
        assert!(world.run(puts).iter().all(RECORDED));
    }
    let full = world.state.full(Bound::CredentialsBytes);
    assert_eq!(world.one(set(largest(most + 1))), full);
}

#[test]
fn only_oauth_tokens_may_be_longer_and_only_when_all_nodes_take_them() {
    for (version, most) in
        [(OAUTH_OPTIONS - 1, limits::SEALED_BYTES), (OAUTH_OPTIONS, limits::SEALED_TOKENS_BYTES)]
    {
        let state = World::of_version(version).state;
        assert_eq!(state.sealed_bytes_max(tollbook_state::PROVIDER_TOKENS), most);
        assert_eq!(state.sealed_bytes_max("key"), limits::SEALED_BYTES);
    }
}

#[test]
fn an_outcome_names_the_credentials_that_were_sent() {
    let mut world = World::newest();
    world.admit(3, vec![charge(0, 1)]);
    let outcome = ended(call(3), Status::Ok);
    let sent = Command::OutcomeSent {
        outcome,
        cause: Some("http_401".into()),
        asks: None,
        credentials: vec![("github".into(), 4)],
    };
    assert!(RECORDED(&world.one(sent)));
    let record = world.last();
    assert_eq!(record["cause"], "http_401");
    assert_eq!(record["credentials"], serde_json::json!([["github", 4]]));
}
