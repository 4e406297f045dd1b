//! Users' stable IDs, the users of past grants, and the commands that use them.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{GrantId, Subject};

const ID_PREFIX: &str = "usr_";
const ID_DIGITS: usize = 16;

/// Identifies a user under all their names. It is written as `usr_` and 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UserId(pub u64);

impl UserId {
    /// The same parts always give the same ID.
    #[must_use]
    pub fn derive(parts: &[&[u8]]) -> Self {
        let hashes = parts.iter().map(Sha256::digest);
        let hash = hashes.fold(Sha256::new(), Sha256::chain_update).finalize();
        Self(hash.first_chunk().copied().map_or(0, u64::from_be_bytes))
    }

    /// None if the text does not have the form of an ID.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (prefix, digits) = text.split_at_checked(ID_PREFIX.len())?;
        let is_id = prefix.eq_ignore_ascii_case(ID_PREFIX)
            && digits.len() == ID_DIGITS
            && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let number = u64::from_str_radix(digits, 16).ok();
        if is_id { number.map(Self) } else { None }
    }
}

impl fmt::Display for UserId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ID_PREFIX}{:0ID_DIGITS$x}", self.0)
    }
}

/// A user and their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Never changes.
    pub id: UserId,
    /// The present name; empty for a removed user. An SSO account that was stored under several
    /// names before [`super::USER_IDS`] has them all.
    pub names: Vec<String>,
    /// Oldest first.
    pub former_names: Vec<String>,
    /// The user's SSO account.
    pub subject: Option<Subject>,
}

impl User {
    /// The present name, or else the last one.
    #[must_use]
    pub fn name(&self) -> &str {
        self.all_names().next_back().unwrap_or_default()
    }

    /// The former names, then the present ones.
    pub fn all_names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.former_names.iter().chain(&self.names).map(|it| &**it)
    }
}

/// The name and user of a grant, retained until the grant's audit records are pruned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantHistory {
    pub grant: GrantId,
    /// The grant's name.
    pub label: String,
    /// The grant of which this one is a part.
    pub parent: Option<GrantId>,
    /// None for a grant without an owner.
    pub user: Option<UserId>,
    /// The day on which the grant's row was deleted, since the Unix epoch. The state sets it.
    pub deleted_on: Option<u32>,
}

/// An import or erasure of user data. New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserCommand {
    /// Adds what a backup, or the audit log from before [`super::USER_IDS`], says about users. Safe
    /// to repeat.
    Import {
        /// At most `limits::IMPORTED`. A known user only gains former names.
        users: Vec<User>,
        /// At most `limits::IMPORTED`. A known grant stays as it is.
        grants: Vec<GrantHistory>,
    },
    /// The audit log has nothing more to import.
    ImportDone,
    /// Erases the keys of all grants that a user has had, for a period: all of them, or none.
    Erase {
        actor: String,
        user: UserId,
        /// The first day, since the Unix epoch.
        from: u32,
        /// The last day.
        to: u32,
    },
}
