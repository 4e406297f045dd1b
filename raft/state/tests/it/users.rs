//! Case-insensitive user names, and the migration of names that earlier versions stored.

use tollbook_state::command::{
    Account, Command, Counter, CounterKey, CredentialPut, GrantId, GrantPut, Intent, Micros,
    OAuthCommand, RELEASE_1_1, RELEASE_1_2, RoleAssignment, SERVER_OPTIONS, Scope, SsoUserPut,
    StaffRole, Status, Subject, TokenHash, ToolCommand, VaultCommand, Window,
};
use tollbook_state::{CommandResult, PROVIDER_TOKENS, USER_KEYS, Unauthorised, UserKey};

use crate::change_sets::rename;
use crate::tools::labelled;
use crate::vault;
use crate::world::{
    DIGEST, GRANT, HOUR, START, World, allow, call, charge, grant_put, intent, limit, members,
    outcome,
};

/// Belongs to `Ann`; `GRANT` belongs to `ann`.
const OTHER: GrantId = GrantId(*b"ofAnn0000002");

/// A cluster of the version before `USER_KEYS`, with a quota of three calls an hour for each user.
fn old_cluster() -> World {
    let mut world = World::with_limits(vec![limit("calls", Window::Hour, Scope::Owner, 3)]);
    world.membership(&members(&[1]));
    world.run(vec![
        Command::NodeStart { software: String::new(), start: 1, speaks: USER_KEYS },
        Command::Version { version: SERVER_OPTIONS },
    ]);
    world.run(vec![
        vault::key(1),
        Command::GrantPut(GrantPut {
            grant: OTHER,
            label: "other".into(),
            owner: Some("Ann".into()),
            ..grant_put()
        }),
    ]);
    world
}

impl World {
    fn upgrade(&mut self) {
        self.one(Command::Version { version: USER_KEYS });
    }

    fn admits(&mut self, grant: GrantId, id: u8) -> bool {
        let intent =
            Intent { grant, policy: Some(DIGEST), ..intent(vec![allow(id, vec![charge(0, 1)])]) };
        let asked = Command::IntentControlled(intent.into(), None, vec![labelled()]);
        matches!(self.one(asked), CommandResult::Admitted(_))
    }

    pub(crate) fn sign_in(&mut self, name: &str, account: u8) -> CommandResult {
        let stored = self.state.credential(Some(name), PROVIDER_TOKENS);
        let version = stored.map_or(0, |stored| stored.version);
        let put = SsoUserPut {
            subject: Subject { issuer: "https://login.example".into(), id: account.to_string() },
            groups: Vec::new(),
            tokens: CredentialPut {
                owner: Some(name.into()),
                ..vault::put(account, PROVIDER_TOKENS, 1, version)
            },
            code: None,
        };
        self.one(OAuthCommand::SsoUserPut(put).into())
    }

    fn store_key(&mut self, user: &str, id: u8) {
        self.one(Command::Vault(VaultCommand::CredentialPut(CredentialPut {
            owner: Some(user.into()),
            ..vault::put(id, "key", 1, 0)
        })));
    }

    fn key_of(&self, user: &str) -> Option<u8> {
        Some(self.state.credential(Some(user), "key")?.id.0[0])
    }

    pub(crate) fn remove_user(&mut self, user: &str) {
        self.one(Command::Vault(VaultCommand::OwnerRemove {
            actor: "admin".into(),
            owner: user.into(),
        }));
    }
}

#[test]
fn names_match_only_by_simple_case_pairs() {
    for (one, other, same) in [
        ("Pat.Lee@Acme.example", "pat.lee@acme.example", true),
        ("JÖRG", "jörg", true),
        ("ΟΔΥΣΣΕΥΣ", "οδυσσευς", true),
        ("\u{212a}im", "kim", false),
        ("adm\u{131}n", "admin", false),
        ("ADM\u{130}N", "admin", false),
        ("ann ", "ann", false),
    ] {
        assert_eq!(UserKey::matches(one, other), same, "{one}");
        assert_eq!(UserKey::of(one) == UserKey::of(other), same, "{one}");
    }
}

#[test]
fn an_upgrade_adds_up_quotas_and_label_counters_of_all_spellings() {
    let mut world = old_cluster();
    assert!(world.admits(GRANT, 1) && world.admits(OTHER, 2) && world.admits(OTHER, 3));
    assert_eq!(world.state.counters.iter().count(), 2);
    world.upgrade();
    let seen = |world: &World| {
        let account = world.state.account_named("ANN").unwrap();
        assert_eq!(account, Account::Owner("ann".into()));
        world.state.labels.totals(&account, world.state.now())[0].1
    };
    assert_eq!((world.used(), seen(&world)), (3, 3));
    assert_eq!(world.state.labels.stored().count(), 1);
    assert!(!world.admits(GRANT, 4) && !world.admits(OTHER, 5));
    // A call that was open during the upgrade is refunded to the merged counter.
    world.one(outcome(call(3), Status::NotSent, true));
    assert!(world.admits(GRANT, 6) && !world.admits(OTHER, 7));
}

#[test]
fn a_name_belongs_to_its_first_account_in_every_spelling() {
    let mut world = old_cluster();
    world.upgrade();
    let taken = CommandResult::Unauthorised(Unauthorised::Unknown);
    assert_ne!(world.sign_in("Ann", 1), taken);
    assert_eq!(world.sign_in("ann", 2), taken);
    assert_ne!(world.sign_in("ANN", 1), taken);
    assert_eq!(world.state.sso_users.iter().count(), 1);
    world.store_key("aNN", 7);
    assert_eq!(world.key_of("ann"), Some(7));
    world.remove_user("anN");
    assert!(world.state.grants.is_revoked(&GRANT) && world.state.grants.is_revoked(&OTHER));
    assert_eq!(world.state.credentials.iter().count(), 0);
    let removed = CommandResult::Unauthorised(Unauthorised::Revoked);
    assert_eq!(world.sign_in("ann", 1), removed);
}

#[test]
fn two_accounts_from_before_keep_working_and_only_one_has_the_role() {
    let mut world = old_cluster();
    for (name, id) in [("ann", 1), ("Ann", 2)] {
        world.sign_in(name, id);
        world.store_key(name, id + 10);
    }
    let staff = RoleAssignment {
        user: "ann".into(),
        role: StaffRole::Administrator,
        token: TokenHash([3; 32]),
        expires: Micros(START + HOUR),
    };
    let put = ToolCommand::RolePut { actor: "admin".into(), staff, replaces: None };
    world.one(put.into());
    world.upgrade();
    let taken = CommandResult::Unauthorised(Unauthorised::Unknown);
    assert_ne!(world.sign_in("ann", 1), taken);
    assert_ne!(world.sign_in("Ann", 2), taken);
    assert_eq!(world.sign_in("ANN", 3), taken);
    let names = ["ann", "Ann", "ANN"];
    let has_role = names.map(|name| world.state.role_assignment_of(name).is_some());
    assert_eq!(has_role, [true, false, false]);
    let keys = names.map(|name| world.key_of(name));
    assert_eq!(keys, [Some(11), Some(12), None]);
    let reported = world.state.name_collisions();
    let reported = Vec::from_iter(reported.iter().map(|one| (one.users.len(), one.credential)));
    assert_eq!(reported, [(2, None), (2, Some("key"))]);
    world.remove_user("Ann");
    let allow = OAuthCommand::OwnerAllow { actor: "admin".into(), owner: "Ann".into() };
    world.one(allow.into());
    assert!(!world.state.grants.is_revoked(&GRANT) && world.state.grants.is_revoked(&OTHER));
    assert!(world.state.role_assignment_of("ann").is_some());
    assert!(world.state.name_collisions().is_empty());
}

#[test]
fn a_rename_moves_the_counters_of_every_window_and_no_others() {
    let counters = |renamed: &str| {
        let mut all = Vec::new();
        for (window, hours) in [(Window::Hour, 1), (Window::Day, 14), (Window::Month, 14)] {
            let owners = ["amy", renamed, "bob"].map(|name| Account::Owner(name.into()));
            for account in
                owners.into_iter().chain([Account::Grant(GRANT), Account::Ownerless(GRANT)])
            {
                for name in ["bytes", "calls"] {
                    let key = CounterKey {
                        end: Micros(START + hours * HOUR),
                        start: Micros(START),
                        window,
                        account: account.clone(),
                        counter: name.into(),
                    };
                    all.push(Counter { key, used: all.len() as u64 + 1 });
                }
            }
        }
        all
    };
    for version in [RELEASE_1_1, RELEASE_1_2] {
        let mut world = World::of_version(version);
        let put = Command::CountersPut { actor: "admin".into(), counters: counters("ann") };
        world.accept(vec![put, rename("ann", "Zoe")]);
        assert_eq!(world.state.counters.iter().count(), 30);
        for counter in counters("zoe") {
            assert_eq!(world.state.counters.used(&counter.key), counter.used, "{counter:?}");
        }
    }
}

#[test]
fn a_rename_that_merges_two_spellings_loses_no_credential() {
    let mut world = old_cluster();
    world.store_key("ann", 1);
    world.store_key("Ann", 2);
    world.upgrade_to(RELEASE_1_1);
    world.accept(vec![rename("ann", "zoe")]);
    assert_eq!(world.state.credentials_of("zoe").count(), 2);
}
