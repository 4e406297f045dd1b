//! One `admin` record as a readable change, and the filter of `tollbook audit changes`.

use serde::{Deserialize, Serialize};

use tollbook_audit::Micros;
use tollbook_audit::record::summarize_fields;
use tollbook_audit::users::{AmbiguousUser, SelectedUser, UserDirectory};

use super::{HistoryError, rfc_3339, user_key};

/// One field of a changed object. An empty value means that the field is not set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ChangedField {
    pub name: String,
    /// Its value before the change.
    pub before: String,
    /// Its value after the change, which may be the same.
    pub after: String,
}

/// One `admin` record.
#[derive(Clone, Debug, Serialize)]
pub struct RecordedChange {
    /// The record's index.
    pub index: u64,
    /// Its time in microseconds since the Unix epoch.
    pub t: u64,
    /// `t` in RFC 3339 format.
    pub time: String,
    pub actor: String,
    /// As in the record, such as `grant_put`.
    pub action: String,
    /// One of [`Self::OBJECTS`].
    pub object: &'static str,
    /// As in the record: usually the object's ID.
    pub target: String,
    /// As in the record: usually the object's name.
    pub name: String,
    /// The object's revision after the change.
    pub revision: u64,
    /// All of the object's fields; none before cluster version 14.
    pub fields: Vec<ChangedField>,
}

#[derive(Deserialize)]
struct AdminFields {
    t: u64,
    actor: String,
    action: String,
    target: String,
    name: String,
    revision: u64,
    #[serde(default)]
    fields: Vec<(String, String, String)>,
}

impl RecordedChange {
    /// The kinds of object that a change can be about.
    pub const OBJECTS: [&'static str; 35] = [
        "capture",
        "check",
        "cluster",
        "configuration",
        "confirmation",
        "credential",
        "destination",
        "endpoint",
        "grant",
        "guardrails",
        "hold",
        "issuer",
        "label",
        "lock",
        "mark",
        "oauth",
        "pinning",
        "policy",
        "process",
        "proposal",
        "retention",
        "review",
        "role",
        "scim",
        "server",
        "set",
        "shadow",
        "sign_in",
        "sso_rules",
        "suspension",
        "team",
        "team_object",
        "tool",
        "two_person",
        "user",
    ];

    /// Reads an `admin` record.
    pub fn parse(index: u64, record: &[u8]) -> Result<Self, HistoryError> {
        let record: AdminFields =
            serde_json::from_slice(record).map_err(|_| HistoryError::Malformed(index))?;
        let field = |(name, before, after)| ChangedField { name, before, after };
        Ok(Self {
            index,
            t: record.t,
            time: rfc_3339(record.t),
            object: object_of(&record.action),
            actor: record.actor,
            action: record.action,
            target: record.target,
            name: record.name,
            revision: record.revision,
            fields: record.fields.into_iter().map(field).collect(),
        })
    }

    /// A field's value after the change, or else before it.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        let field = self.fields.iter().find(|field| field.name == name)?;
        [&*field.after, &*field.before].into_iter().find(|value| !value.is_empty())
    }

    /// Takes over the values of `next` if that record continues this change of a set.
    pub fn absorb(&mut self, next: &Self) -> bool {
        let is_term = |field: &&ChangedField| field.name != "values";
        let continues = self.value("values").is_some()
            && (self.t, &self.actor, &self.action) == (next.t, &next.actor, &next.action)
            && (&self.target, &self.name) == (&next.target, &next.name)
            && self.fields.iter().filter(is_term).eq(next.fields.iter().filter(is_term));
        let own = self.fields.iter_mut().find(|field| field.name == "values");
        if continues && let Some((own, more)) = own.zip(next.value("values")) {
            let list = if own.after.is_empty() { &mut own.before } else { &mut own.after };
            list.extend([" ", more]);
        }
        continues
    }

    /// Whether users' daily work causes the change, rather than administration.
    fn is_routine(&self) -> bool {
        matches!(self.object, "confirmation" | "mark" | "sign_in")
            || self.action == "labels_add"
            || (self.object == "scim" && self.actor == tollbook_state::SCIM_ACTOR)
            || self.action == "review_decide"
            || (self.action == "set_add" && self.value("call").is_some())
    }

    /// Whether the gateway made the change by itself. No user with a role can have these names.
    fn is_by_gateway(&self) -> bool {
        [tollbook_state::GATEWAY_ACTOR, tollbook_audit::ARCHIVE_ACTOR].contains(&&*self.actor)
    }

    /// The object's display name.
    #[must_use]
    pub fn subject(&self) -> &str {
        let is_in_target =
            ["capture", "guardrails", "label", "pinning", "proposal", "role", "two_person"];
        if self.name.is_empty() || is_in_target.contains(&self.object) {
            &self.target
        } else {
            &self.name
        }
    }

    /// The name of the user whose account the change is about.
    fn user(&self) -> Option<&str> {
        match (self.object, &*self.action) {
            ("role", _) | (_, "credential_remove" | "credential_set" | "owner_review") => {
                Some(&self.target)
            }
            ("sign_in" | "suspension" | "user", _) => Some(&self.name),
            _ => None,
        }
    }

    /// One line that says what changed, such as `policy: read-only -> support`.
    #[must_use]
    pub fn summary(&self) -> String {
        if self.fields.is_empty() {
            return match self.object {
                "grant" | "policy" | "server" | "sso_rules" => {
                    "(values were not recorded before version 0.4)".to_owned()
                }
                "credential" if self.action.starts_with("credential_") => {
                    format!("owner: {}; version: {}", self.target, self.revision)
                }
                _ if self.subject() == self.name => String::new(),
                _ => self.name.clone(),
            };
        }
        let fields = self.fields.iter();
        let fields: Vec<_> = fields.map(|f| (&f.name, &f.before, &f.after)).collect();
        match summarize_fields(&fields) {
            // For these objects, `name` holds the proposal, the reset label or the reason.
            summary if ["label", "proposal"].contains(&self.object) => {
                let parts = [self.name.as_str(), summary.as_str()].into_iter();
                Vec::from_iter(parts.filter(|part| !part.is_empty())).join("; ")
            }
            summary if !summary.is_empty() => summary,
            _ if ["grant_rotate", "role_put", "scim_token"].contains(&&*self.action) => {
                "new token".to_owned()
            }
            _ => "(only values that are not recorded, such as secrets)".to_owned(),
        }
    }
}

fn object_of(action: &str) -> &'static str {
    let (first, _) = action.split_once('_').unwrap_or((action, ""));
    match (action, first) {
        ("apply", _) => "configuration",
        ("sign_in_rules", _) => "sso_rules",
        ("tools_mode", _) => "pinning",
        ("second_person" | "break_glass", _) => "two_person",
        ("labels_add" | "owner_review", _) => "label",
        ("approver_group" | "owner_confirm", _) => "confirmation",
        ("team_move", _) => "team_object",
        (_, "team") => "team",
        (_, "guardrails") => "guardrails",
        (_, "capture") => "capture",
        (_, "change") => "proposal",
        (_, "check") => "check",
        (_, "mark") => "mark",
        (_, "credential" | "vault" | "recovery") => "credential",
        (_, "destination") => "destination",
        (_, "endpoint") => "endpoint",
        (_, "grant") => "grant",
        (_, "hold") => "hold",
        (_, "issuer") => "issuer",
        (_, "lock") => "lock",
        (_, "retention") => "retention",
        (_, "review") => "review",
        (_, "oauth") => "oauth",
        (_, "owner" | "user") => "user",
        (_, "policy") => "policy",
        (_, "role") => "role",
        (_, "scim") => "scim",
        (_, "process") => "process",
        (_, "server") => "server",
        (_, "set") => "set",
        (_, "shadow") => "shadow",
        (_, "sign") => "sign_in",
        (_, "suspension") => "suspension",
        (_, "tools") => "tool",
        _ => "cluster",
    }
}

/// Selects changes. All conditions must hold.
#[derive(Clone, Debug, Default)]
pub struct ChangeFilter {
    /// Inclusive.
    pub since: Option<Micros>,
    /// Exclusive.
    pub until: Option<Micros>,
    /// The author of the change, compared case-insensitively.
    pub actor: Option<String>,
    /// One of [`RecordedChange::OBJECTS`]. Without it, sign-ins, confirmations, counted labels,
    /// SCIM requests and values from calls are left out: they are frequent and routine.
    pub object: Option<String>,
    /// The object's ID, or its name before or after the change.
    pub name: Option<String>,
    /// Leaves out the changes that the gateway made by itself.
    pub is_without_gateway: bool,
    /// Set by [`Self::select_users`]. Until then, `actor` and `name` are compared as text.
    pub users: FilteredUsers,
}

/// The users whom a [`ChangeFilter`] names.
#[derive(Clone, Debug, Default)]
pub struct FilteredUsers {
    directory: UserDirectory,
    actor: Option<SelectedUser>,
    named: Option<SelectedUser>,
}

impl FilteredUsers {
    fn is(&self, wanted: &SelectedUser, name: &str, index: u64) -> bool {
        let holder = self.directory.holder_at(name, index);
        holder.is_some_and(|holder| holder.id == wanted.user.id)
    }
}

impl ChangeFilter {
    /// Makes `actor` and `name` follow a user through renames. Returns notes for the reader.
    pub fn select_users(
        &mut self,
        directory: &UserDirectory,
    ) -> Result<Vec<String>, AmbiguousUser> {
        let select = |name: Option<&str>| name.map_or(Ok(None), |name| directory.select(name));
        let may_be_user = matches!(
            self.object.as_deref(),
            None | Some(
                "credential" | "label" | "role" | "set" | "sign_in" | "suspension" | "user"
            )
        );
        let actor = select(self.actor.as_deref())?;
        let named = select(self.name.as_deref().filter(|_| may_be_user))?;
        let notes = actor.iter().chain(&named).filter_map(SelectedUser::note).collect();
        self.users = FilteredUsers { directory: directory.clone(), actor, named };
        Ok(notes)
    }

    /// Whether a change passes the filter. `server` is the name of its target, if that is a server.
    #[must_use]
    pub fn matches(&self, change: &RecordedChange, server: Option<&str>) -> bool {
        let is_actor = |actor: &String| match &self.users.actor {
            Some(wanted) => self.users.is(wanted, &change.actor, change.index),
            None => user_key(actor) == user_key(&change.actor),
        };
        let is_named = |name: &String| {
            if let Some((wanted, user)) = self.users.named.as_ref().zip(change.user()) {
                return match &*change.action {
                    "user_erase" => change.target == wanted.user.id,
                    // A credential can be named like a user.
                    _ if change.object == "credential" && change.name == *name => true,
                    _ => self.users.is(wanted, user, change.index),
                };
            }
            let mut fields = change.fields.iter();
            let is_holder = |wanted: &SelectedUser| wanted.user.id == change.target;
            [&change.target, &change.name].contains(&name)
                || (change.object == "set" && self.users.named.as_ref().is_some_and(is_holder))
                || server == Some(name)
                || (change.object == "role" && user_key(name) == user_key(&change.target))
                || fields.any(|field| field.name == "name" && field.before == *name)
        };
        self.since.is_none_or(|since| since.0 <= change.t)
            && self.until.is_none_or(|until| change.t < until.0)
            && self.actor.as_ref().is_none_or(is_actor)
            && !(self.is_without_gateway && change.is_by_gateway())
            && (self.object.as_ref())
                .map_or_else(|| !change.is_routine(), |object| object == change.object)
            && self.name.as_ref().is_none_or(is_named)
    }
}
