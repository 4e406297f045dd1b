//! Tells who is behind the `actor` of a record: a user, a node's `admin.token`, or no person.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{RecordKind, RecordText, RecordView};

/// Precedes a token's ID in the two-person mode `everything`. In other modes the ID stands alone.
const TOKEN_PREFIX: &str = "admin.token ";
const TOKEN_ID_CHARS: usize = 12;
/// The most names of users that look like a token's ID.
const LOOK_ALIKES_MAX: usize = 65_536;
/// The gateway, an identity provider and the offline commands. No user with a role can have these
/// names.
const AUTOMATIC: [&str; 5] = ["init", "recover", "restore", "scim", "tollbook"];

/// What an actor is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ActorType {
    AdminToken,
    Automatic,
    /// It looks like a token's ID, but the records do not show whether a user has that name.
    PossiblyAdminToken,
    User,
}

impl ActorType {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::AdminToken => "admin.token",
            Self::Automatic => "automatic",
            Self::PossiblyAdminToken => "possibly admin.token",
            Self::User => "user",
        }
    }

    /// The actor for a reader, such as `admin.token zZ5elGa3945L`.
    pub(super) fn shown(self, actor: &str) -> Cow<'_, str> {
        match self {
            Self::AdminToken if !actor.starts_with(TOKEN_PREFIX) => {
                format!("{TOKEN_PREFIX}{actor}").into()
            }
            Self::PossiblyAdminToken => format!("{actor} ({})", self.name()).into(),
            Self::AdminToken | Self::Automatic | Self::User => actor.into(),
        }
    }
}

/// Whether no person is behind an action. Nodes also join and raise the version by themselves.
pub(super) fn is_automatic(actor: &str, action: &str) -> bool {
    AUTOMATIC.contains(&actor)
        || matches!(action, "join" | "join_refused" | "version")
        || (actor, action) == ("bootstrap", "join_token_put")
}

/// The users whose names look like the ID of a token.
#[derive(Clone, Debug, Default)]
pub(super) struct ActorNames {
    /// In lower case.
    look_alikes: BTreeSet<String>,
    /// Whether there may be such users that the records do not name.
    pub(super) is_incomplete: bool,
}

impl ActorNames {
    /// Notes the user of a role, a grant or a sign-in, because only those users can act.
    pub(super) fn add(&mut self, view: &RecordView<'_>, record: &str) {
        if !matches!(view.kind, RecordKind::Admin | RecordKind::Baseline) {
            return;
        }
        let fields = Fields::of(record);
        let text = |name| fields.text(name).map_or("", RecordText::raw);
        let what = fields.text("object").map_or_else(|| text("action"), RecordText::raw);
        if what.starts_with("role") || what == "owner_rename" {
            self.insert(text("target"));
        }
        if matches!(what, "owner_rename" | "sign_in" | "user") {
            self.insert(text("name"));
        }
        for owner in fields.values("owner") {
            self.insert(&owner);
        }
    }

    fn insert(&mut self, name: &str) {
        if !looks_like_token_id(name) {
            return;
        }
        if self.look_alikes.len() < LOOK_ALIKES_MAX {
            self.look_alikes.insert(name.to_ascii_lowercase());
        } else {
            self.is_incomplete = true;
        }
    }

    /// `action` is empty for a record that has none.
    pub(super) fn type_of(&self, actor: &str, action: &str) -> ActorType {
        if is_automatic(actor, action) {
            ActorType::Automatic
        } else if actor.starts_with(TOKEN_PREFIX) {
            ActorType::AdminToken
        } else if !looks_like_token_id(actor)
            || self.look_alikes.contains(&actor.to_ascii_lowercase())
        {
            ActorType::User
        } else if self.is_incomplete {
            ActorType::PossiblyAdminToken
        } else {
            ActorType::AdminToken
        }
    }

    /// See [`ActorType::shown`].
    pub(super) fn shown(&self, actor: &str) -> String {
        self.type_of(actor, "").shown(actor).into_owned()
    }
}

fn looks_like_token_id(name: &str) -> bool {
    name.len() == TOKEN_ID_CHARS && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
}
