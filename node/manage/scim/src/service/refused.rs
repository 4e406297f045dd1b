//! What follows a refused write: it still takes access away, and administrators can see it.

use http::StatusCode;
use http::request::Parts;

use tollbook_state::State;
use tollbook_state::command::{ScimCommand, ScimId, ScimRefusal};
use tollbook_state::limits::{SCIM_NAME_BYTES, SCIM_REASON_BYTES};

use super::{ScimService, path_of};
use crate::error::{ScimError, ScimResult};
use crate::schema::{ScimObject, field};
use crate::{removals, users};

impl ScimService {
    /// Fails only with an error after which the provider should try again.
    pub(super) async fn after_refusal(
        &self,
        head: &Parts,
        body: &[u8],
        error: &ScimError,
    ) -> ScimResult<()> {
        let path = path_of(head);
        let mut steps = path.split('/').filter(|step| !step.is_empty());
        let method = head.method.as_str();
        let (Some(endpoint @ ("Users" | "Groups")), id) = (steps.next(), steps.next()) else {
            return Ok(());
        };
        // A deletion can fail only because there is nothing to delete.
        let is_write = matches!((method, id), ("POST", None) | ("PUT" | "PATCH", Some(_)));
        if !is_write || !error.status.is_client_error() || error.status == StatusCode::UNAUTHORIZED
        {
            return Ok(());
        }
        let body: ScimObject = serde_json::from_slice(body).unwrap_or_default();
        let id = id.and_then(ScimId::parse);
        let replica = &self.reader.replica;
        let name = replica.read(|state| name_of(state, endpoint, id, &body));
        let exists = |state: &State| is_provisioned(state, endpoint, &name);
        // Some providers learn from this conflict that they must update the resource.
        if method == "POST" && error.status == StatusCode::CONFLICT && replica.read(exists) {
            return Ok(());
        }
        if let Some(id) = id
            && let Err(error) = self.take_away(endpoint, id, method, &body).await
            && error.status.is_server_error()
        {
            return Err(error);
        }
        let refusal = ScimRefusal {
            id,
            name: shortened(name, SCIM_NAME_BYTES),
            request: format!("{method} /{endpoint}"),
            reason: shortened(
                format!("{}: {}", error.status.as_u16(), error.detail),
                SCIM_REASON_BYTES,
            ),
            time: replica.now(),
        };
        tracing::warn!(refusal.request, refusal.name, refusal.reason, "a SCIM write was refused");
        self.commit(ScimCommand::Refuse(refusal), "").await?;
        Ok(())
    }

    async fn take_away(
        &self,
        endpoint: &str,
        id: ScimId,
        method: &str,
        body: &ScimObject,
    ) -> ScimResult<()> {
        if endpoint == "Users" {
            if removals::deactivates(method, body) {
                self.update_user(id, |old| Ok(users::deactivated(old))).await?;
            }
            return Ok(());
        }
        let is_member = |user| self.reader.replica.read(|state| state.scim.is_member(id, user));
        match removals::of_members(method, body, is_member) {
            Some(change) => self.put_group(id, false, change).await,
            None => Ok(()),
        }
    }
}

/// The stored name of the resource, or else the one in the request.
fn name_of(state: &State, endpoint: &str, id: Option<ScimId>, body: &ScimObject) -> String {
    let (stored, attribute) = if endpoint == "Users" {
        (id.and_then(|id| state.scim.user(id)).map(|user| &*user.profile.user_name), "userName")
    } else {
        (id.and_then(|id| state.scim.group(id)).map(|group| &*group.display_name), "displayName")
    };
    stored.or_else(|| field(body, attribute).ok()?.as_str()).unwrap_or_default().to_owned()
}

fn is_provisioned(state: &State, endpoint: &str, name: &str) -> bool {
    if endpoint == "Users" {
        let user = state.scim.user_for(name).filter(|user| !user.is_deleted);
        user.is_some_and(|user| user.profile.user_name.eq_ignore_ascii_case(name))
    } else {
        state.scim.group_named(name).is_some()
    }
}

fn shortened(mut text: String, bytes: usize) -> String {
    text.retain(|character| !character.is_control());
    text.truncate(text.floor_char_boundary(bytes));
    text
}
