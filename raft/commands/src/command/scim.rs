//! Users and groups that an identity provider provisions through SCIM, and the SCIM setting.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{Micros, TokenHash};
use crate::times::micros;

/// Identifies a SCIM user or group. It is written as 32 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScimId(pub [u8; 16]);

impl ScimId {
    pub const FIRST: Self = Self([0; 16]);
    pub const LAST: Self = Self([u8::MAX; 16]);

    /// `None` if the text does not have the form of an ID.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_id = text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        let number = u128::from_str_radix(text, 16).ok()?;
        if !is_id {
            return None;
        }
        Some(Self(number.to_be_bytes()))
    }
}

impl fmt::Display for ScimId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Whether SCIM requests are accepted, and which groups count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScimSetting {
    pub is_enabled: bool,
    /// The name that rules use for each group, by the group's display name.
    pub groups: BTreeMap<String, String>,
    pub token: Option<TokenHash>,
}

/// What the identity provider says about a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScimProfile {
    pub user_name: String,
    pub external_id: Option<String>,
    pub is_active: bool,
    /// All stored attributes, as a JSON object. The state does not read them.
    pub attributes: String,
}

/// A provisioned user. A deleted one stays stored for as long as it suspends a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScimUser {
    pub id: ScimId,
    pub profile: ScimProfile,
    /// The user names to which the status and the groups apply: `user_name`, and those that the
    /// same user still has in the gateway after a rename. No two users share a name.
    pub names: Vec<String>,
    pub is_deleted: bool,
    #[serde(with = "micros")]
    pub created: Micros,
    #[serde(with = "micros")]
    pub modified: Micros,
    /// Starts at 1, and increases with every change of the profile.
    pub revision: u64,
}

/// A provisioned group. Each membership is a row of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScimGroup {
    pub id: ScimId,
    pub display_name: String,
    pub external_id: Option<String>,
    #[serde(with = "micros")]
    pub created: Micros,
    #[serde(with = "micros")]
    pub modified: Micros,
}

/// A change of a group. It names only what changes, so concurrent changes all take effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScimGroupChange {
    pub display_name: Option<String>,
    /// `Some(None)` removes the external ID.
    pub external_id: Option<Option<String>>,
    /// Whether all members that `members` does not add are removed.
    pub replaces_members: bool,
    /// The users to add (`true`) and to remove (`false`).
    pub members: BTreeMap<ScimId, bool>,
}

/// A write of the identity provider that was refused, and that no later write has made up for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScimRefusal {
    /// `None` if the request was to create the user or group.
    pub id: Option<ScimId>,
    /// The `userName` or `displayName`; empty if it is not known.
    pub name: String,
    /// The method and the endpoint, such as `PATCH /Users`.
    pub request: String,
    /// The status and the error that the provider got.
    pub reason: String,
    #[serde(with = "micros")]
    pub time: Micros,
}

/// A stored row about SCIM. New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScimRecord {
    Setting(ScimSetting),
    User(ScimUser),
    Group(ScimGroup),
    /// A group, and one of its members.
    Member(ScimId, ScimId),
    /// From the oldest to the newest.
    Refusals(Vec<ScimRefusal>),
}

/// A change about SCIM. New variants go at the end: the order is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScimCommand {
    /// Turns SCIM on or off, and sets the group mapping. Turning it off deletes the token.
    Configure {
        actor: String,
        is_enabled: bool,
        groups: BTreeMap<String, String>,
    },
    /// Replaces the token.
    TokenPut {
        actor: String,
        token: TokenHash,
    },
    /// Deletes all that is stored about a user, which lifts a suspension.
    Forget {
        actor: String,
        id: ScimId,
    },
    /// Restores at most `limits::IMPORTED` rows from a backup.
    Restore(Vec<ScimRecord>),
    /// Creates or updates a user.
    UserPut {
        id: ScimId,
        /// The user's current revision; 0 for a new user.
        expected: u64,
        profile: ScimProfile,
    },
    UserDelete(ScimId),
    /// Creates or updates a group.
    GroupPut {
        id: ScimId,
        is_new: bool,
        change: ScimGroupChange,
    },
    GroupDelete(ScimId),
    /// Notes a refused write.
    Refuse(ScimRefusal),
}

impl ScimCommand {
    /// Whether the identity provider sends this command, and not an administrator.
    #[must_use]
    pub const fn is_from_provider(&self) -> bool {
        match self {
            Self::Configure { .. }
            | Self::TokenPut { .. }
            | Self::Forget { .. }
            | Self::Restore(_) => false,
            Self::UserPut { .. }
            | Self::UserDelete(_)
            | Self::GroupPut { .. }
            | Self::GroupDelete(_)
            | Self::Refuse(_) => true,
        }
    }

    pub(super) const fn version(&self) -> u16 {
        if matches!(self, Self::Refuse(_)) { super::RELEASE_1_1 } else { super::IDENTITY }
    }
}

impl From<ScimCommand> for super::Command {
    fn from(command: ScimCommand) -> Self {
        Self::Scim(command.into())
    }
}
