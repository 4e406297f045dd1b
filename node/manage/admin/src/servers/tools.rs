//! `/api/v1/servers/{name}/tools`: a server's pinned and quarantined tool definitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::{
    Acceptance, ServerRecommendation, ServerTool, ServerToolVariant, ServerTools, ToolRejection,
};
use tollbook_audit::{hex, unhex};
use tollbook_authoring::facts::OperatorFacts;
use tollbook_authoring::recommend::{classify_all, recommend_for_hooks, recommend_with};
use tollbook_authoring::tools::DescribedTool;
use tollbook_base::times;
use tollbook_state::command::{
    AdminCommand, Definition, ServerId, Tool, ToolCommand, is_text_name,
};
use tollbook_state::{CommandResult, State as ClusterState};

use super::operations::find;
use super::{handlers, hooks, orphans};
use crate::AdminContext;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody, QueryParams};

/// The shortest hash prefix that selects a definition: as many digits as `tollbook server tools`
/// prints.
const HASH_DIGITS_MIN: usize = 12;

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    listed(&context, &name, Vec::new()).await
}

async fn listed(
    context: &AdminContext,
    name: &str,
    warnings: Vec<String>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(context).await?;
    let mut listed = context.replica.read(|state| {
        find(state, name).map(|server| ServerTools {
            hooks: server.upstream.is_hooks(),
            server: server.name.clone(),
            on_change: state.tools.inventory(server.id).on_change,
            hash: hex(&state.tools.inventory_hash(server.id)),
            tools: state.tools.pins_of(server.id).filter_map(|tool| shown(state, tool)).collect(),
            warnings: context
                .gateway
                .health
                .list_failure(server)
                .into_iter()
                .chain(handlers::tool_warnings(state, server))
                .chain(warnings)
                .collect(),
        })
    })?;
    let listed = respond::blocking(move || {
        let described = listed.tools.iter().map(|tool| {
            DescribedTool::pinned(&tool.name, tool.offered.as_deref().or(tool.accepted.as_deref()))
        });
        let classified = classify_all(&Vec::from_iter(described));
        for (tool, found) in listed.tools.iter_mut().zip(classified) {
            if !is_text_name(&tool.name) {
                (tool.classes, tool.reasons) = (found.classes, found.reasons);
            }
        }
        listed
    });
    respond::object(StatusCode::OK, &listed.await?, None)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RecommendationWanted")]
pub(crate) struct RecommendationParams {
    /// Deny every tool that changes something.
    #[serde(default)]
    read_only: bool,
    /// The operator's facts, as JSON.
    facts: Option<String>,
    /// Leave out the facts that the server's applied policy was generated with.
    #[serde(default)]
    forget_facts: bool,
}

impl RecommendationParams {
    /// The facts of the policy that is named after the server, or else those of its other policies.
    fn kept_facts(state: &ClusterState, server: &str) -> Result<OperatorFacts, AdminApiError> {
        if let Some(policy) = state.policies.get(server) {
            return Ok(OperatorFacts::kept_in(&policy.text, server).unwrap_or_default());
        }
        let mut kept =
            state.policies.iter().filter_map(|it| OperatorFacts::kept_in(&it.text, server));
        let first = kept.next().unwrap_or_default();
        match kept.all(|facts| facts == first) {
            true => Ok(first),
            false => Err(AdminApiError::Query {
                reason: "this server's policies have different facts; pass `--forget-facts`, and \
                         one of those policies as `--facts`"
                    .to_owned(),
            }),
        }
    }

    fn facts(&self, state: &ClusterState, server: &str) -> Result<OperatorFacts, AdminApiError> {
        let mut facts = match self.forget_facts {
            true => OperatorFacts::default(),
            false => Self::kept_facts(state, server)?,
        };
        let given =
            self.facts.as_deref().map_or_else(|| Ok(Default::default()), OperatorFacts::parse);
        let checked = given.and_then(|given| {
            facts.add(given);
            facts.checked()
        });
        checked.map_err(|error| AdminApiError::Query { reason: format!("invalid facts: {error}") })
    }
}

pub(crate) async fn recommendation(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
    QueryParams(asked): QueryParams<RecommendationParams>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let mut accepted = Vec::new();
    let mut quarantined = Vec::new();
    let (server, is_hooks) = context.replica.read(|state| {
        let server = find(state, &name)?;
        for tool in state.tools.of_server(server.id) {
            let before = accepted.len();
            accepted.extend(
                state.tools.accepted_of(tool).map(|it| (tool.name.clone(), it.text.clone())),
            );
            quarantined.extend((accepted.len() == before).then(|| tool.name.clone()));
        }
        Ok::<_, AdminApiError>((server.name.clone(), server.upstream.is_hooks()))
    })?;
    if accepted.is_empty() && !is_hooks {
        return Err(AdminApiError::NoAcceptedTools { name });
    }
    let facts = context.replica.read(|state| asked.facts(state, &server))?;
    let recommendation = respond::blocking(move || {
        if is_hooks {
            return Ok(recommend_for_hooks(asked.read_only)?);
        }
        let tools =
            accepted.iter().map(|(name, text)| DescribedTool::pinned(name, text.as_deref()));
        let tools = Vec::from_iter(tools);
        facts.fit(&tools).map_err(|error| AdminApiError::Query {
            reason: format!("invalid facts: {error}; if the policy has it, pass `--forget-facts`"),
        })?;
        Ok::<_, AdminApiError>(recommend_with(&tools, Some(&server), asked.read_only, &facts)?)
    });
    let recommendation = recommendation.await??;
    respond::object(StatusCode::OK, &ServerRecommendation { recommendation, quarantined }, None)
}

pub(crate) async fn accept(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<Acceptance>,
) -> Result<Response, AdminApiError> {
    let is_by_tool = asked.definitions.is_empty();

    respond::catch_up(&context).await?;
    let command = context.replica.read(|state| {
        let server = find(state, &name)?.id;
        hooks::refuse(state, server, hooks::NO_PINNING)?;
        let hash = state.tools.inventory_hash(server);
        if !hex(&hash).eq_ignore_ascii_case(&asked.hash) {
            return Err(AdminApiError::ToolsChanged);
        }
        if let Some(name) = asked.tools.iter().find(|tool| state.tools.get(server, tool).is_none())
        {
            return Err(AdminApiError::ToolUnknown { name: name.clone() });
        }
        if !is_by_tool {
            return Ok(ToolCommand::AcceptDefinitions {
                actor: admin.0.clone(),
                server,
                hash,
                definitions: named_definitions(state, server, &asked)?,
            });
        }
        Ok(ToolCommand::Accept { actor: admin.0.clone(), server, hash, tools: asked.tools })
    })?;
    let before = context.replica.read(|state| Box::new(state.clone()));
    let result =
        submit::commit(&context, &admin, format!("accept tools of {name}"), &command.into())
            .await?;
    if matches!(result, CommandResult::Stale | CommandResult::NotFound) {
        return Err(AdminApiError::ToolsChanged);
    }
    problem::recorded(result)?;
    context.probe.wait_until_applied().await;
    let orphans = orphans::after_acceptance(&context, before, &name).await?;
    listed(&context, &name, orphans).await
}

pub(crate) async fn reject(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(asked): JsonBody<ToolRejection>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let command = AdminCommand::ToolReject {
        actor: admin.0.clone(),
        server: context.replica.read(|state| find(state, &name).map(|server| server.id))?,
        hash: unhex(&asked.definition).ok_or(AdminApiError::ToolsChanged)?,
    };
    let title = format!("reject a tool of {name}");
    let result = submit::commit(&context, &admin, title, &command.into()).await?;
    if result == CommandResult::NotFound {
        return Err(AdminApiError::ToolsChanged);
    }
    problem::recorded(result)?;
    list(State(context), Path(name)).await
}

/// The definitions that are selected by hash, plus all quarantined definitions of the named tools.
fn named_definitions(
    state: &ClusterState,
    server: ServerId,
    asked: &Acceptance,
) -> Result<Vec<[u8; 32]>, AdminApiError> {
    let all = state.tools.pins_of(server).flat_map(|tool| state.tools.definitions_of(tool));
    let all: BTreeMap<_, _> = all.map(|one| (hex(&one.hash), one.hash)).collect();
    let tools = state.tools.pins_of(server).filter(|tool| asked.tools.contains(&tool.name));
    let mut named: BTreeSet<_> =
        tools.flat_map(|tool| state.tools.waiting_of(tool)).map(|one| one.hash).collect();
    for digits in &asked.definitions {
        let digits = digits.to_ascii_lowercase();
        let mut found =
            all.range(digits.clone()..).take_while(|(hash, _)| hash.starts_with(&digits));
        // Require a unique match, because a server can craft two definitions with the same hash
        // prefix.
        match (found.next(), found.next()) {
            (Some((_, hash)), None) if digits.len() >= HASH_DIGITS_MIN => named.insert(*hash),
            _ => return Err(AdminApiError::ToolUnknown { name: digits }),
        };
    }
    Ok(named.into_iter().collect())
}

fn shown(state: &ClusterState, tool: &Tool) -> Option<ServerTool> {
    let offered = state.pending_definition(tool);
    let listed = offered.or_else(|| tool.listed())?;
    let (standing, accepted) =
        state.pin_state(tool.server, Some(tool), Some((listed.hash, listed.shape)));
    let is_shown =
        |one: &Definition| accepted.into_iter().chain(offered).any(|it| it.hash == one.hash);
    let variants = state.tools.definitions_of(tool).filter(|one| !is_shown(one));
    let variants = variants.map(|one| ServerToolVariant {
        rejected: state.annotations.is_rejected(tool.server, one.hash),
        state: state.state_of(tool, one).name().to_owned(),
        hash: hex(&one.hash),
        findings: one.findings.clone(),
        text: one.text.clone(),
    });
    Some(ServerTool {
        rejected: offered.is_some_and(|one| state.annotations.is_rejected(tool.server, one.hash)),
        name: tool.name.clone(),
        state: standing.name().to_owned(),
        hash: hex(&listed.hash),
        findings: listed.findings.clone(),
        classes: BTreeSet::new(),
        reasons: Vec::new(),
        first_seen: times::time(tool.first_seen),
        changed: tool.changed.map(times::time),
        accepted: accepted.and_then(|one| one.text.clone()),
        offered: offered.and_then(|one| one.text.clone()),
        variants: variants.collect(),
    })
}
