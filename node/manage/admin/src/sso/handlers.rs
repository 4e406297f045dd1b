//! `/api/v1/sign-in` and `/api/v1/sign-ins`: the SSO rules and users' sign-ins.

use std::sync::Arc;

use axum::extract::{Extension, Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api as api;
use tollbook_audit::actions::ObjectKind;
use tollbook_base::times::time;
use tollbook_identity::oauth::provider::Provider;
use tollbook_identity::oauth::rules::Rules;
use tollbook_oauth::error::OAuthError;
use tollbook_state::command::{OAuthCommand, SignInEnd, SignInId};
use tollbook_state::errors::TeamFault;
use tollbook_state::{CommandResult, NamedObject, SignIn, State as ClusterState, limits};

use super::operations;
use crate::change::keys::KeysNeeded;
use crate::change::{precondition, submit};
use crate::policies::fit::{GivenPolicy, Unlisted, check_grants};
use crate::web::guard::Actor;
use crate::web::paging::{self, PageParams};
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, IfMatch, QueryParams};
use crate::{AdminContext, policies, servers, users};

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    shown_rules(&context, Vec::new())
}

fn shown_rules(context: &AdminContext, warnings: Vec<String>) -> Result<Response, AdminApiError> {
    let team = context.replica.team();
    let (row, document, parts) = context.replica.read(|state| {
        let row = state.sso_rules.get().cloned().ok_or(OAuthError::NoRules)?;
        Ok::<_, AdminApiError>((row, operations::document(state, team), state.sso_rules.parts()))
    })?;
    let shown = api::ActiveSsoRules {
        warnings,
        revision: row.revision,
        redirect: context.broker.url("/signed-in"),
        rules: serde_json::from_value(document.unwrap_or_default())
            .map_err(|_| AdminApiError::Internal)?,
        team_groups: team.and_then(|team| {
            context.replica.read(|it| Some(it.sso_rules.groups_of_team(team)?.to_vec()))
        }),
        team_grants: parts.map(|(_, of_teams)| of_teams).unwrap_or_default(),
    };
    respond::object(StatusCode::OK, &shown, Some(row.revision))
}

pub(crate) async fn apply(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    if_match: IfMatch,
    unlisted: Unlisted,
    request: Request,
) -> Result<Response, AdminApiError> {
    let body =
        respond::body(request, limits::OAUTH_TEXT_BYTES, context.gateway.deadlines().body).await?;
    let broker = &context.broker;
    broker.sso.url.as_ref().ok_or(AdminApiError::SsoOff)?;
    let text = str::from_utf8(&body).map_err(|_| AdminApiError::Utf8)?;
    let object = NamedObject::new(ObjectKind::SsoRules, context.replica.team().unwrap_or_default());
    let revision = |state: &ClusterState| state.sso_rules.get().map_or(0, |rules| rules.revision);
    let context = precondition::check_against(&context, &if_match, &object, revision).await?;
    let (put, rules) = context.replica.read(|state| {
        let (put, rules) = operations::put(state, &admin.0, context.replica.team(), text)?;
        let limited = rules.team_groups.iter().flatten().map(|(team, _)| &**team);
        let mut teams = rules.roles.iter().filter_map(|rule| rule.team.as_deref()).chain(limited);
        teams.try_for_each(|team| crate::teams::operations::check_exists(state, team))?;
        let limits = rules.roles.iter().flat_map(|rule| rule.servers.iter().flatten());
        for name in rules.grants.iter().map(|rule| &rule.server).chain(limits) {
            let server = state.servers.by_name(name);
            server.ok_or_else(|| servers::operations::unknown(name.clone()))?;
        }
        for rule in &rules.grants {
            policies::operations::check_exists(state, &rule.policy)?;
            let server = servers::operations::find(state, &rule.server)?;
            if !state.teams.may_use_policy(server.id, &rule.policy) {
                return Err(AdminApiError::TeamRule(TeamFault::ForeignPolicy));
            }
            if server.upstream.is_hooks() {
                servers::hooks::check_assigned_policy(state, server.id, &rule.policy)?;
            }
        }
        Ok::<_, AdminApiError>((put, rules))
    })?;
    let given = context.replica.read(|state| {
        let all = rules.grants.iter();
        all.filter_map(|rule| GivenPolicy::of(state, Some(&rule.policy), &rule.server)).collect()
    });
    let mut warnings = check_grants(&context, given, unlisted).await?;
    let team = context.replica.team();
    warnings.extend(context.replica.read(|state| operations::team_warning(state, team, &rules)));
    check_provider(&context, rules).await?;
    submit::create_keys(&context, &admin, KeysNeeded::VAULT).await?;
    let title = "change the SSO rules".to_owned();
    problem::done(submit::commit(&context, &admin, title, &put).await?)?;
    context.probe.wait_until_applied().await;
    shown_rules(&context, warnings)
}

/// Contacts the provider only if it is new, so that rules can be changed while the current one is
/// down.
pub(crate) async fn check_provider(
    context: &AdminContext,
    rules: Rules,
) -> Result<(), AdminApiError> {
    let broker = &context.broker;
    let active = context.broker.provider();
    // A team does not set the provider.
    if context.replica.team().is_none()
        && !active.is_ok_and(|old| old.rules.provider == rules.provider)
    {
        let provider = Provider::new(rules, 0, &broker.provider_fetcher);
        broker.provider_client(&provider).await?;
    }
    Ok(())
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SignInListParams {
    #[serde(flatten)]
    page: PageParams,
    /// Only this user's sign-ins.
    owner: Option<String>,
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<SignInListParams>,
) -> Result<Response, AdminApiError> {
    let now = respond::now(&context);
    let after = SignInId(asked.page.parse_after(|id| id.as_bytes().try_into().ok())?);
    // A team's view has no sign-ins, because one for all servers belongs to no team.
    let whole = context.replica.unscoped().copy();
    let team = context.replica.team();
    paging::respond(&context, |view| {
        let key = |one: &&SignIn| String::from_utf8_lossy(&one.id.0).into_owned();
        let show = |one: &&SignIn| {
            let grant = whole.grants.get(&one.grant)?;
            let mut parts = whole.parts_of(grant);
            let is_wanted = now < one.ends
                && (team.is_none()
                    || parts.any(|(_, part)| view.servers.get(&part.server).is_some()))
                && asked.page.finds([grant.owner.as_ref()?, &one.client_name]);
            is_wanted.then(|| shown(&whole, one))?
        };
        let Some(owner) = &asked.owner else {
            return asked.page.list(whole.sign_ins.after(after), key, show);
        };
        let grants = whole.grants_of_owner(owner);
        let mut theirs =
            Vec::from_iter(grants.flat_map(|grant| whole.sign_ins.of_grant_after(grant.id, after)));
        theirs.sort_unstable_by_key(|one| one.id);
        asked.page.list(theirs.into_iter(), key, show)
    })
}

pub(crate) async fn end(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(id): Path<String>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let id = SignInId(id.as_bytes().try_into().map_err(|_| AdminApiError::SignInUnknown)?);
    let ended = context
        .replica
        .read(|state| shown(state, state.sign_ins.get(&id)?))
        .ok_or(AdminApiError::SignInUnknown)?;
    let end = OAuthCommand::End { actor: admin.0, id, why: SignInEnd::Asked };
    context.replica.commit(&end.into()).await?;
    context.probe.wait_until_applied().await;
    respond::object(StatusCode::OK, &ended, None)
}

pub(crate) async fn allow(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    let name = context.replica.read(|state| users::operations::name_to_change(state, &name))?;
    let allow = OAuthCommand::OwnerAllow { actor: admin.0.clone(), owner: name.clone() };
    let title = format!("allow user {name} to sign in");
    let result = submit::commit(&context, &admin, title, &allow.into()).await?;
    if result == CommandResult::NotFound {
        return Err(AdminApiError::OwnerNotBarred { name });
    }
    let record = problem::recorded(result)?;
    respond::object(StatusCode::OK, &api::UserChanged { name, record }, None)
}

fn shown(state: &ClusterState, sign_in: &SignIn) -> Option<api::SignIn> {
    let grant = state.grants.get(&sign_in.grant)?;
    Some(api::SignIn {
        id: String::from_utf8_lossy(&sign_in.id.0).into_owned(),
        owner: grant.owner.clone()?,
        server: match state.servers.get(&grant.server) {
            Some(server) => server.name.clone(),
            None => {
                (grant.server == tollbook_state::command::ServerId::ALL).then(|| "*".to_owned())?
            }
        },
        grant: grant.label.clone(),
        client: sign_in.client_name.clone(),
        created: time(sign_in.created),
        refreshed: time(sign_in.used()),
        ends: time(sign_in.ends),
    })
}
