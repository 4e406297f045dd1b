//! The pages of MCP Apps. A page is part of its tool, so a policy that allows the tool allows it.

use tollbook_mcp::links::pages_of;
use tollbook_mcp::names::is_page;
use tollbook_policy::{MethodDecision, PolicyStack};
use tollbook_raft::Replica;
use tollbook_state::State;

use super::ruling::CallDecision;
use crate::call::Call;
use crate::grants::Grant;

/// A tool that has a page.
pub(crate) struct AppTool {
    name: String,
    hash: [u8; 32],
    pages: Vec<String>,
}

/// The tools with a page in their accepted definition, at the grant's server.
pub(crate) fn app_tools(replica: &Replica, grant: &Grant) -> Vec<AppTool> {
    let candidates = |state: &State| {
        let all = state.tools.of_server(grant.server).filter_map(|tool| {
            let (pin, accepted) = state.pin_for(grant.server, &tool.name, &grant.id);
            let accepted = accepted?;
            if pin.is_held() {
                return None;
            }
            let text = accepted.text.as_ref().filter(|text| text.contains("\"ui:"))?;
            Some((tool.name.clone(), accepted.hash, text.clone()))
        });
        Vec::from_iter(all)
    };
    let tools = replica.read(candidates).into_iter().map(|(name, hash, text)| {
        let pages = pages_of(&text).into_iter().filter_map(|page| serde_json::from_str(page).ok());
        AppTool { name, hash, pages: pages.collect() }
    });
    tools.filter(|tool| !tool.pages.is_empty()).collect()
}

/// Allows a `resources/read` for the page of an allowed tool, and records which tool that is.
pub(super) fn evaluate(
    replica: &Replica,
    grant: &Grant,
    policy: &PolicyStack,
    call: &Call,
) -> Option<CallDecision> {
    let uri = call.message()?.params()?.get("uri")?.as_str();
    let uri = uri.filter(|uri| call.method() == "resources/read" && is_page(uri))?;
    let tools = app_tools(replica, grant);
    let mut naming = tools.iter().filter(|tool| tool.pages.iter().any(|page| *page == uri));
    naming.find_map(|tool| {
        let MethodDecision::Allow(permit) = policy.page(&tool.name) else {
            return None;
        };
        let mut ruled = CallDecision::allow(&permit);
        ruled.definition = Some(tool.hash);
        Some(ruled)
    })
}
