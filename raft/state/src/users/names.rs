//! User names, and the one way to compare them.
//!
//! Letter case does not make another user. Names are stored as they were written; every table
//! finds them by their [`UserKey`].
//!
//! Before [`USER_KEYS`], two SSO accounts could get names that differ only in case. Both keep
//! working: each owns what is stored under its exact spelling, and other spellings belong to
//! neither. They share quotas and label counters, which can only restrict them.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use smol_str::SmolStr;

use tollbook_audit::fold_letter;

use crate::State;
use crate::apply_helpers::{CommandStepResult, DONE};
use crate::audit::entry::Entry;
use crate::command::{Account, UserCommand};
use crate::rows::{Grant, QuotaReservation};

/// From this cluster version on, user names are compared without letter case.
pub const USER_KEYS: u16 = 13;

/// A user's name without letter case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserKey(String);

impl UserKey {
    /// The key of a name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        Self(if name.is_ascii() {
            name.to_ascii_lowercase()
        } else {
            name.chars().map(fold_letter).collect()
        })
    }

    /// Whether two names have the same key. See also [`State::is_same_user`].
    #[must_use]
    pub fn matches(one: &str, other: &str) -> bool {
        one.chars().map(fold_letter).eq(other.chars().map(fold_letter))
    }
}

impl From<UserKey> for String {
    fn from(key: UserKey) -> Self {
        key.0
    }
}

impl From<UserKey> for SmolStr {
    fn from(key: UserKey) -> Self {
        key.0.into()
    }
}

/// A looser comparison for separation of duties, where a false match only asks for another
/// approver. Never use it to give access.
pub(crate) fn may_be_same_user(one: &str, other: &str) -> bool {
    one.trim().to_lowercase() == other.trim().to_lowercase()
}

/// Stored names that differ only in letter case, and that were separate before [`USER_KEYS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameCollision<'s> {
    /// The spellings.
    pub users: Vec<&'s str>,
    /// The credential that each of them has; none where each has an SSO account.
    pub credential: Option<&'s str>,
}

impl State {
    pub(crate) fn user_command(
        &mut self,
        entry: &mut Entry,
        command: UserCommand,
    ) -> CommandStepResult {
        match command {
            UserCommand::Import { users, grants } => self.import_users(entry, users, grants),
            UserCommand::Erase { actor, user, from, to } => {
                self.user_erase(entry, &actor, user, &(from..=to))
            }
            UserCommand::ImportDone => {
                self.finish_user_import(entry);
                Ok(DONE)
            }
        }
    }

    /// Whether two names belong to one user.
    #[must_use]
    pub fn is_same_user(&self, one: &str, other: &str) -> bool {
        let account = |name| self.sso_user(name).map(|sso_user| &sso_user.owner);
        one == other
            || (self.version() >= USER_KEYS
                && UserKey::matches(one, other)
                && account(one) == account(other))
    }

    /// Whether a grant or credential with this owner belongs to the user.
    #[must_use]
    pub fn is_owned_by(&self, owner: Option<&str>, user: &str) -> bool {
        owner.is_some_and(|owner| self.is_same_user(owner, user))
    }

    /// Whether a grant, credential, role or SSO account is stored under exactly this name.
    #[must_use]
    pub fn has_user(&self, name: &str) -> bool {
        let is_it = |owner: Option<&str>| owner == Some(name);
        self.sso_user(name).is_some_and(|one| one.owner == name)
            || self.roles.rows.contains_key(name)
            || self.grants_of_owner(name).any(|one| is_it(one.owner.as_deref()))
            || self.credentials_of(name).any(|one| is_it(one.owner.as_deref()))
    }

    /// The account that a grant's owner quotas and label counters are charged to.
    #[must_use]
    pub fn account_of(&self, grant: &Grant) -> Account {
        match &grant.owner {
            Some(owner) if self.version() >= USER_KEYS => Account::Owner(UserKey::of(owner).into()),
            Some(owner) => Account::Owner(owner.into()),
            // All parts of a grant share one account, so data read from one server counts at the
            // others.
            None => Account::Ownerless(self.token_holder(grant).id),
        }
    }

    /// All collisions that are left from earlier versions.
    #[must_use]
    pub fn name_collisions(&self) -> Vec<NameCollision<'_>> {
        let accounts = self.sso_users.iter().map(|sso_user| (&*sso_user.owner, None));
        let credentials = self.credentials.iter().filter(|one| !one.is_oauth());
        let credentials =
            credentials.filter_map(|one| Some((one.owner.as_deref()?, Some(&*one.name))));
        let mut spellings = BTreeMap::<_, Vec<&str>>::new();
        for (user, credential) in accounts.chain(credentials) {
            let key = (UserKey::of(user), credential);
            spellings.entry(key).or_default().push(user);
        }
        let collisions = spellings.into_iter().filter(|(_, users)| users.len() > 1);
        collisions.map(|((_, credential), users)| NameCollision { users, credential }).collect()
    }

    /// Moves each user's counters to the user's key, and adds up those that were stored under
    /// several spellings. Runs once, when the cluster reaches [`USER_KEYS`].
    pub(crate) fn migrate_user_accounts(&mut self, entry: &mut Entry) {
        let accounts =
            self.counters.rows.keys().map(|key| &key.account).chain(self.labels.sums.keys());
        let open = self.calls.open.values().flat_map(|open| &open.held);
        let held = open.chain(self.rounds.rows.values().flat_map(|round| &round.held));
        let accounts = accounts.chain(held.map(|hold| &hold.key.account));
        let moves = accounts.filter_map(|old| Some((old.clone(), keyed(old)?)));
        self.move_accounts(entry, &moves.collect());
    }

    /// Adds quotas, reservations and label counters to those of other accounts.
    pub(crate) fn move_accounts(&mut self, entry: &mut Entry, moves: &AccountMoves) {
        for (from, to) in moves {
            for old in self.counters.keys_of(from) {
                self.counters.move_to(entry, &old, to);
            }
            self.labels.move_sums(entry, from.clone(), to.clone());
        }
        let has_moved = |held: &[QuotaReservation]| {
            held.iter().any(|hold| moves.contains_key(&hold.key.account))
        };
        self.calls.change_reservations(entry, has_moved, |held| move_holds(held, moves));
        self.rounds.change_reservations(entry, has_moved, |held| move_holds(held, moves));
    }
}

/// Accounts, each with the one that replaces it.
type AccountMoves = BTreeMap<Account, Account>;

/// The account under its user's key; none if it already is, or is not a user's.
pub(crate) fn keyed(account: &Account) -> Option<Account> {
    let Account::Owner(name) = account else {
        return None;
    };
    let key = SmolStr::from(UserKey::of(name));
    (key != *name).then_some(Account::Owner(key))
}

fn move_holds(holds: &mut [QuotaReservation], moves: &AccountMoves) {
    for hold in holds {
        if let Some(account) = moves.get(&hold.key.account) {
            hold.key.account = account.clone();
        }
    }
}
