//! One `admin` record as a readable change, and the filter of `tollbook audit changes`.

use serde::{Deserialize, Serialize, Serializer};

use tollbook_audit::Micros;
use tollbook_audit::actions::{AdminAction, ObjectKind};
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
    #[serde(serialize_with = "by_name")]
    pub object: ObjectKind,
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
    /// Reads an `admin` record.
    pub fn parse(index: u64, record: &[u8]) -> Result<Self, HistoryError> {
        let record: AdminFields =
            serde_json::from_slice(record).map_err(|_| HistoryError::Malformed(index))?;
        let field = |(name, before, after)| ChangedField { name, before, after };
        Ok(Self {
            index,
            t: record.t,
            time: rfc_3339(record.t),
            object: ObjectKind::of_action(&record.action),
            actor: record.actor,
            action: record.action,
            target: record.target,
            name: record.name,
            revision: record.revision,
            fields: record.fields.into_iter().map(field).collect(),
        })
    }

    #[must_use]
    pub fn action(&self) -> AdminAction {
        AdminAction::parse(&self.action)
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
        matches!(self.object, ObjectKind::Confirmation | ObjectKind::SignIn)
            || matches!(self.action(), AdminAction::LabelsAdd | AdminAction::MarkRestore)
            || (self.object == ObjectKind::Scim && self.actor == tollbook_state::SCIM_ACTOR)
            || self.action() == AdminAction::ReviewDecide
            || (self.action() == AdminAction::SetAdd && self.value("call").is_some())
    }

    /// Whether the gateway made the change by itself. No user with a role can have these names.
    fn is_by_gateway(&self) -> bool {
        [tollbook_state::GATEWAY_ACTOR, tollbook_audit::ARCHIVE_ACTOR].contains(&&*self.actor)
    }

    /// The object's display name.
    #[must_use]
    pub fn subject(&self) -> &str {
        let is_in_target = [
            ObjectKind::Capture,
            ObjectKind::Guardrails,
            ObjectKind::Label,
            ObjectKind::Pinning,
            ObjectKind::Proposal,
            ObjectKind::Role,
            ObjectKind::TwoPerson,
        ];
        if self.name.is_empty() || is_in_target.contains(&self.object) {
            &self.target
        } else {
            &self.name
        }
    }

    /// The name of the user whose account the change is about.
    fn user(&self) -> Option<&str> {
        use AdminAction::{CredentialRemove, CredentialSet, OwnerReview};
        match (self.object, self.action()) {
            (ObjectKind::Role, _) | (_, CredentialRemove | CredentialSet | OwnerReview) => {
                Some(&self.target)
            }
            (ObjectKind::SignIn | ObjectKind::Suspension | ObjectKind::User, _) => Some(&self.name),
            _ => None,
        }
    }

    /// One line that says what changed, such as `policy: read-only -> support`.
    #[must_use]
    pub fn summary(&self) -> String {
        if self.fields.is_empty() {
            return match (self.object, self.action()) {
                (
                    ObjectKind::Grant
                    | ObjectKind::Policy
                    | ObjectKind::Server
                    | ObjectKind::SsoRules,
                    _,
                ) => "(values were not recorded before version 0.4)".to_owned(),
                (_, AdminAction::CredentialRemove | AdminAction::CredentialSet) => {
                    format!("owner: {}; version: {}", self.target, self.revision)
                }
                _ if self.subject() == self.name => String::new(),
                _ => self.name.clone(),
            };
        }
        let fields = self.fields.iter();
        let fields: Vec<_> = fields.map(|f| (&f.name, &f.before, &f.after)).collect();
        let with_new_token =
            [AdminAction::GrantRotate, AdminAction::RolePut, AdminAction::ScimToken];
        match summarize_fields(&fields) {
            // For these objects, `name` holds the proposal, the reset label or the reason.
            summary if [ObjectKind::Label, ObjectKind::Proposal].contains(&self.object) => {
                let parts = [self.name.as_str(), summary.as_str()].into_iter();
                Vec::from_iter(parts.filter(|part| !part.is_empty())).join("; ")
            }
            summary if !summary.is_empty() => summary,
            _ if with_new_token.contains(&self.action()) => "new token".to_owned(),
            _ => "(only values that are not recorded, such as secrets)".to_owned(),
        }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn by_name<S: Serializer>(kind: &ObjectKind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(kind.name())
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
    /// Without it, sign-ins, confirmations, counted labels,
    /// SCIM requests and values from calls are left out: they are frequent and routine.
    pub object: Option<ObjectKind>,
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
            self.object,
            None | Some(
                ObjectKind::Credential
                    | ObjectKind::Label
                    | ObjectKind::Role
                    | ObjectKind::Set
                    | ObjectKind::SignIn
                    | ObjectKind::Suspension
                    | ObjectKind::User
            )
        );
        let actor = select(self.actor.as_deref())?;
        let name = if may_be_user { self.name.as_deref() } else { None };
        let named = select(name)?;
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
                if change.action() == AdminAction::UserErase {
                    return change.target == wanted.user.id;
                }
                // A credential can be named like a user.
                return (change.object == ObjectKind::Credential && change.name == *name)
                    || self.users.is(wanted, user, change.index);
            }
            let mut fields = change.fields.iter();
            let is_holder = |wanted: &SelectedUser| wanted.user.id == change.target;
            [&change.target, &change.name].contains(&name)
                || (change.object == ObjectKind::Set
                    && self.users.named.as_ref().is_some_and(is_holder))
                || server == Some(name)
                || (change.object == ObjectKind::Role && user_key(name) == user_key(&change.target))
                || fields.any(|field| field.name == "name" && field.before == *name)
        };
        self.since.is_none_or(|since| since.0 <= change.t)
            && self.until.is_none_or(|until| change.t < until.0)
            && self.actor.as_ref().is_none_or(is_actor)
            && !(self.is_without_gateway && change.is_by_gateway())
            && self.object.map_or_else(|| !change.is_routine(), |object| object == change.object)
            && self.name.as_ref().is_none_or(is_named)
    }
}
