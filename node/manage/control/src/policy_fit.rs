//! Compares a policy with the tools that the replicated state has for the servers that it governs.

use std::collections::BTreeSet;

use tollbook_authoring::fit::{self, ServerDefinitions};
use tollbook_gate::health::Health;
use tollbook_policy::{Finding, FitTolerance};
use tollbook_state::State;
use tollbook_state::command::{Definition, GuardrailScope, ServerId};

/// Which of a server's definitions a name may match.
#[derive(Clone, Copy, Debug)]
pub enum ToolView<'h> {
    /// Only the accepted ones.
    Accepted,
    /// Those that the server still lists, as far as this node has seen. Others stay accepted,
    /// because a server may roll back. Quarantined ones count, so that their rules can come first.
    Listed(&'h Health),
}

/// The servers on which grants and SSO rules give this policy. A server can come several times.
pub fn granted_servers<'s>(state: &'s State, policy: &'s str) -> impl Iterator<Item = ServerId> {
    let of_rules = state.sso_rules.targets().filter(move |(_, named)| *named == policy);
    let of_rules = of_rules.filter_map(|(server, _)| Some(state.servers.by_name(server)?.id));
    let of_grants = state.grants.with_policy(policy).map(|grant| grant.server);
    of_rules.chain(of_grants).filter(|id| state.servers.get(id).is_some())
}

pub fn servers_in(state: &State, scopes: &BTreeSet<GuardrailScope>) -> BTreeSet<ServerId> {
    let is_covered = |id: &ServerId| {
        let team =
            state.teams.team_of_server(*id).map(|team| GuardrailScope::Team(team.to_owned()));
        let own = [Some(GuardrailScope::All), Some(GuardrailScope::Server(*id)), team];
        own.iter().flatten().any(|scope| scopes.contains(scope))
    };
    state.servers.iter().map(|server| server.id).filter(is_covered).collect()
}

/// The servers whose calls this policy decides, for a grant or as a guardrail.
pub fn governed_servers(state: &State, policy: &str) -> BTreeSet<ServerId> {
    let scopes = state.teams.guardrails().remove(policy);
    let mut servers = scopes.map(|scopes| servers_in(state, &scopes)).unwrap_or_default();
    servers.extend(granted_servers(state, policy));
    servers
}

/// The findings for a policy's text. A name needs a match on one of the servers.
pub fn compare(
    state: &State,
    text: &str,
    servers: &BTreeSet<ServerId>,
    view: ToolView<'_>,
    tolerance: FitTolerance<'_>,
) -> Vec<Finding> {
    let servers = Vec::from_iter(servers.iter().map(|server| definitions(state, *server, view)));
    fit::compare(text, &servers, tolerance)
}

fn definitions<'s>(
    state: &'s State,
    server: ServerId,
    view: ToolView<'_>,
) -> ServerDefinitions<'s> {
    if state.servers.get(&server).is_some_and(|it| it.upstream.is_hooks()) {
        return tollbook_hooks::TOOLS.map(|name| (name, None)).into();
    }
    let withdrawn = match view {
        ToolView::Listed(health) => health.withdrawn_tools(server),
        ToolView::Accepted => BTreeSet::new(),
    };
    let mut all = Vec::new();
    for tool in state.tools.of_server(server).filter(|tool| !withdrawn.contains(&tool.name)) {
        let named = |one: &'s Definition| (&*tool.name, one.text.as_deref());
        match view {
            ToolView::Accepted => all.extend(state.tools.accepted_of(tool).map(named)),
            ToolView::Listed(_) => all.extend(state.tools.listed_of(tool).map(named)),
        }
    }
    all
}

/// A finding in one line, for messages that do not show the policy.
pub fn sentence(policy: &str, finding: &Finding) -> String {
    let help = finding.help.as_ref().map(|help| format!("; {help}")).unwrap_or_default();
    format!("policy `{policy}`, line {}: {}{help}", finding.line, finding.message)
}
