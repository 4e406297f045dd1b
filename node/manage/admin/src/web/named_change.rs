//! The request data shared by changes to grants, policies and servers: the actor, the object's name
//! and the `If-Match` precondition.

use std::sync::Arc;

use axum::extract::{Extension, FromRequestParts, Path};
use axum::response::Response;
use http::request::Parts;

use tollbook_audit::actions::ObjectKind;
use tollbook_state::command::{Command, GrantId};
use tollbook_state::{CommandResult, NamedObject, State};

use super::guard::Actor;
use super::problem::{self, AdminApiError};
use super::respond::{self, IfMatch};
use crate::AdminContext;
use crate::change::{precondition, submit};

/// A request to change the object that its path names.
pub(crate) struct NamedChange {
    pub(crate) context: Arc<AdminContext>,
    pub(crate) actor: Actor,
    pub(crate) name: String,
    if_match: IfMatch,
}

impl FromRequestParts<Arc<AdminContext>> for NamedChange {
    type Rejection = Response;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &Arc<AdminContext>,
    ) -> Result<Self, Response> {
        let (Extension(actor), Path(name), if_match) =
            <(Extension<Actor>, Path<String>, IfMatch)>::from_request_parts(parts, context).await?;
        Ok(Self { context: Arc::clone(context), actor, name, if_match })
    }
}

impl NamedChange {
    /// A change without an `If-Match` precondition.
    pub(crate) fn unconditional(context: Arc<AdminContext>, actor: Actor, name: String) -> Self {
        Self { context, actor, name, if_match: IfMatch::Absent }
    }

    /// Catches up with the leader, and returns the object and the revision that `If-Match`
    /// requires, if any. `find` looks up an object and its revision by name.
    pub(crate) async fn target<T>(
        &self,
        find: impl FnOnce(&State, &str) -> Result<(T, u64), AdminApiError>,
    ) -> Result<(T, Option<u64>), AdminApiError> {
        respond::catch_up(&self.context).await?;
        let (object, revision) = self.context.replica.read(|state| find(state, &self.name))?;
        Ok((object, self.if_match.check(revision)?))
    }

    /// Like [`Self::target`], for a command that has no expected revision.
    pub(crate) async fn guarded<T>(
        self,
        kind: ObjectKind,
        find: impl FnOnce(&State, &str) -> Result<(T, u64), AdminApiError>,
    ) -> Result<Self, AdminApiError> {
        respond::catch_up(&self.context).await?;
        let context = self.context.replica.read(|state| {
            let (_, revision) = find(state, &self.name)?;
            let object = NamedObject::new(kind, &self.name);
            Ok::<_, AdminApiError>(match self.if_match.check(revision)? {
                Some(_) => Arc::new(precondition::while_unchanged(&self.context, state, &object)),
                None => Arc::clone(&self.context),
            })
        })?;
        Ok(Self { context, ..self })
    }

    /// The name of a grant that stands in the change's way, or its ID if the caller cannot see it.
    pub(crate) fn grant_name(&self, grant: GrantId) -> String {
        let name = self.context.replica.read(|state| Some(state.grants.get(&grant)?.label.clone()));
        name.unwrap_or_else(|| grant.0.iter().copied().map(char::from).collect())
    }

    /// Commits the change, and returns the object's new revision. `verb`, such as `rotate grant`,
    /// begins the title of an approval request.
    pub(crate) async fn commit(
        &self,
        verb: &str,
        command: &Command,
        unknown: fn(String) -> AdminApiError,
        held_to: Option<u64>,
    ) -> Result<u64, AdminApiError> {
        let title = format!("{verb} {}", self.name);
        let result = submit::commit(&self.context, &self.actor, title, command).await?;
        if let CommandResult::InUse { grant, count } = result {
            return Err(AdminApiError::ServerInUse { count, first: self.grant_name(grant) });
        }
        let (revision, _) = problem::put(result, &self.name, unknown, held_to)?;
        Ok(revision)
    }
}
