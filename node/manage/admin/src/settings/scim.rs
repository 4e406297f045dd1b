//! The SCIM setting and its token. The provider's own requests go to the SSO listener.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{self, Extension, Path};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::PlanAction::{Change, Remove};
use tollbook_api::{
    PlanItem, ScimConfig, ScimMappedGroup, ScimRefusedWrite, ScimStatus, ScimTokenIssued,
    ScimTokenNew,
};
use tollbook_audit::actions::ObjectKind;
use tollbook_audit::{hex, unhex};
use tollbook_base::times::time;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::Permission::{Administer, Read};
use tollbook_state::command::{ScimCommand, TokenHash, TwoPersonMode};
use tollbook_state::{NamedObject, State, UserKey, limits};

use crate::AdminContext;
use crate::change::{precondition, submit};
use crate::declarative::items::{compared, item, unknown, weakening};
use crate::declarative::plan::Planner;
use crate::policies::describe::{PolicyTexts, sso_policies};
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, IfMatch, JsonBody};
use crate::web::route::{AdminRoute, delete, get, post, put};

/// Room for all the groups that can be mapped.
const SETTING_BYTES_MAX: usize = 4 << 20;

pub(super) fn routes() -> Vec<AdminRoute> {
    vec![
        get("scim", Read, show, "Get the SCIM setting and status").returns::<ScimStatus>(),
        put("scim", Administer, change, "Turn SCIM on or off, and map its groups")
            .returns::<ScimStatus>()
            .may_wait(),
        post("scim/token", Administer, rotate, "Replace the SCIM token")
            .returns::<ScimTokenIssued>()
            .may_wait(),
        delete(
            "scim/users/{name}",
            Administer,
            forget,
            "Delete a user's SCIM record, and lift the suspension",
        )
        .returns::<ScimStatus>()
        .may_wait(),
    ]
}

fn object() -> NamedObject {
    NamedObject::new(ObjectKind::Scim, "")
}

async fn show(
    extract::State(context): extract::State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let url = context.broker.sso.url.as_ref();
    let url = url.map(|url| format!("{url}/scim/v2"));
    let status = respond::blocking(move || context.replica.read(|state| status(state, url)));
    let status = status.await?;
    respond::object(StatusCode::OK, &status, status.revision)
}

fn status(state: &State, url: Option<String>) -> ScimStatus {
    let ScimConfig { enabled, groups } = config(state).unwrap_or_default();
    let mapped = groups.into_iter().map(|(display_name, name)| {
        let group = state.group_mapped_as(&display_name);
        ScimMappedGroup {
            members: group.map(|group| state.scim.members_of(group.id).count()),
            display_name,
            name,
        }
    });
    let users = |is_active| {
        let all = state.scim.users();
        all.filter(|it| it.profile.is_active == is_active).count()
    };
    let refused = state.scim_refusals().rev().map(|refusal| ScimRefusedWrite {
        time: time(refusal.time),
        request: refusal.request.clone(),
        name: refusal.name.clone(),
        reason: refusal.reason.clone(),
    });
    ScimStatus {
        enabled,
        url,
        has_token: state.scim.setting().is_some_and(|it| it.token.is_some()),
        active_users: users(true),
        suspended_users: users(false),
        provisioned_groups: state.scim.groups().count(),
        groups: mapped.collect(),
        refused: refused.collect(),
        revision: Some(state.revision_of(&object())),
        not_provisioned: state
            .unprovisioned_users(state.now())
            .into_iter()
            .map(String::from)
            .collect(),
    }
}

async fn change(
    extract::State(context): extract::State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    if_match: IfMatch,
    JsonBody(new): JsonBody<ScimConfig, SETTING_BYTES_MAX>,
) -> Result<Response, AdminApiError> {
    let context = Arc::new(precondition::check(&context, &if_match, &object()).await?);
    let has_listener = context.broker.sso.url.is_some();
    let replica = &context.replica;
    if let Some(put) = replica.read(|state| command(state, &admin.0, &new, has_listener))? {
        commit(&context, &admin, "change the SCIM setting".to_owned(), put).await?;
    }
    show(extract::State(context)).await
}

async fn rotate(
    extract::State(context): extract::State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(asked): JsonBody<ScimTokenNew>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let given = asked.token_hash.as_deref();
    let (hash, token) = context.replica.read(|state| next_token(state, given))?;
    let put = ScimCommand::TokenPut { actor: admin.0.clone(), token: hash };
    let committed = commit(&context, &admin, "replace the SCIM token".to_owned(), put).await;
    committed.map_err(|error| error.with_secrets(token.as_deref(), None))?;
    respond::object(StatusCode::OK, &ScimTokenIssued { token }, None)
}

/// The next token's hash, and the token itself unless the request gave the hash. The token's holder
/// changes groups without approval, so in the mode `everything` no administrator is shown one.
fn next_token(
    state: &State,
    given: Option<&str>,
) -> Result<(TokenHash, Option<String>), AdminApiError> {
    if !state.scim.setting().is_some_and(|it| it.is_enabled) {
        return Err(AdminApiError::Scim("SCIM is off; run `tollbook scim enable`"));
    } else if let Some(given) = given {
        let wrong = "the hash must be the 64 hex digits from `tollbook scim token --generate`";
        let hash = unhex(given.trim()).ok_or(AdminApiError::Scim(wrong))?;
        return Ok((TokenHash(hash), None));
    } else if state.changes.two_person_mode() == TwoPersonMode::Everything {
        return Err(AdminApiError::Scim(
            "two-person approval shows the token to no administrator; have the identity \
             provider's administrator run `tollbook scim token --generate`, and pass its hash as \
             `--token-hash`",
        ));
    }
    let token = Token::generate(TokenClass::Scim).map_err(|_| AdminApiError::Random)?;
    Ok((token.hash(), Some(token.expose().to_owned())))
}

async fn forget(
    extract::State(context): extract::State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let replica = &context.replica;
    let Some(id) = replica.read(|state| Some(state.scim.user_for(&name)?.id)) else {
        return Err(AdminApiError::OwnerUnknown { name });
    };
    let actor = admin.0.clone();
    let title = format!("forget the SCIM user {name}");
    commit(&context, &admin, title, ScimCommand::Forget { actor, id }).await?;
    show(extract::State(context)).await
}

/// Returns once every node that can be reached has the change.
async fn commit(
    context: &AdminContext,
    admin: &Actor,
    title: String,
    command: ScimCommand,
) -> Result<(), AdminApiError> {
    problem::done(submit::commit(context, admin, title, &command.into()).await?)?;
    context.probe.wait_until_applied().await;
    Ok(())
}

/// Builds the command; `None` if the setting already has this value.
fn command(
    state: &State,
    actor: &str,
    new: &ScimConfig,
    has_listener: bool,
) -> Result<Option<ScimCommand>, AdminApiError> {
    if config(state).unwrap_or_default() == *new {
        return Ok(None);
    } else if new.enabled && !has_listener {
        return Err(AdminApiError::SsoOff);
    }
    let is_name = |name: &str, bytes_max| {
        (1..=bytes_max).contains(&name.len())
            && name.trim() == name
            && !name.contains(char::is_control)
    };
    let mut seen = BTreeSet::new();
    for (group, name) in &new.groups {
        if !is_name(group, limits::SCIM_NAME_BYTES) || !is_name(name, limits::NAME_BYTES) {
            return Err(AdminApiError::Scim(
                "a display name has 1 to 256 bytes and a name in rules 1 to 128, without control \
                 characters or a space at either end",
            ));
        } else if !seen.insert(UserKey::of(group)) {
            let twice = "two display names differ only in letter case; map each group once";
            return Err(AdminApiError::Scim(twice));
        }
    }
    Ok(Some(ScimCommand::Configure {
        actor: actor.to_owned(),
        is_enabled: new.enabled,
        groups: new.groups.clone(),
    }))
}

pub(crate) fn config(state: &State) -> Option<ScimConfig> {
    state
        .scim
        .setting()
        .map(|setting| ScimConfig { enabled: setting.is_enabled, groups: setting.groups.clone() })
}

pub(super) fn plan(planner: &mut Planner<'_>) {
    let (context, Some(wanted)) = (planner.context, &planner.wanted.scim) else {
        return;
    };
    let has_listener = context.sso_url.is_some();
    let put = command(planner.state, &context.actor, wanted, has_listener);
    if let Some(Some(put)) = planner.at(&["scim"], put) {
        planner.push(put);
    }
}

pub(crate) fn describe(
    state: &State,
    policies: &PolicyTexts<'_>,
    change: &ScimCommand,
) -> PlanItem {
    if let ScimCommand::Configure { is_enabled, groups, .. } = change {
        let new = ScimConfig { enabled: *is_enabled, groups: groups.clone() };
        let mut item = compared("SCIM setting", "", config(state).as_ref(), &new);
        item.details.push(String::from(if *is_enabled {
            "the identity provider suspends users and fills these groups without approval"
        } else {
            "the token is deleted, and deactivations no longer reach the gateway"
        }));
        let rules = if groups.is_empty() { None } else { state.sso_rules.get() };
        for policy in rules.into_iter().flat_map(|it| sso_policies(&it.text)) {
            policies.attach(&mut item, &policy);
        }
        item
    } else if let ScimCommand::TokenPut { token, .. } = change {
        let advice = "confirm with the identity provider's administrator that this hash is theirs";
        let details = vec![format!("token hash: {}", hex(&token.0)), advice.to_owned()];
        item(Change, "SCIM token", "", details)
    } else if let ScimCommand::Forget { id, .. } = change {
        let Some(user) = state.scim.users().find(|user| user.id == *id) else {
            return item(Remove, "SCIM user", &id.to_string(), Vec::new());
        };
        let details = vec![format!("applies to: {}", user.names.join(", "))];
        let result = "the user is then not suspended, and has the groups of their last sign-in";
        weakening("SCIM user", &user.profile.user_name, result, details)
    } else {
        unknown()
    }
}
