//! Names the rules that match nothing once a server's changed tools are accepted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tollbook_control::policy_fit::{ToolView, compare, governed_servers};
use tollbook_gate::tool_poll::survey;
use tollbook_policy::FitTolerance;
use tollbook_state::State;

use super::operations::find;
use crate::AdminContext;
use crate::policies::fit::{PolicyFit, on_state};
use crate::web::problem::AdminApiError;

/// How long the response waits for the server's list.
const LIST_WAIT: Duration = Duration::from_secs(3);

pub(super) async fn after_acceptance(
    context: &AdminContext,
    before: Box<State>,
    name: &str,
) -> Result<Vec<String>, AdminApiError> {
    let server = find(&before, name)?.id;
    let gateway = Arc::clone(&context.gateway);
    // A renamed tool stays accepted under its former name, so only the list shows that it is gone.
    let listed = context.gateway.tasks.spawn(async move { survey(&gateway, server).await.is_ok() });
    drop(tokio::time::timeout(LIST_WAIT, listed).await);
    let health = Arc::clone(&context.gateway.health);
    on_state(context, move |after| {
        let mut sentences = Vec::new();
        for policy in after.policies.iter() {
            let servers = governed_servers(after, &policy.name);
            if !servers.contains(&server) {
                continue;
            }
            let found =
                |state, view| compare(state, &policy.text, &servers, view, FitTolerance::default());
            let former = found(&*before, ToolView::Accepted).into_iter().map(|it| it.pointer);
            let former = BTreeSet::from_iter(former);
            let mut findings = found(after, ToolView::Listed(&health));
            findings.retain(|finding| !former.contains(&finding.pointer));
            sentences.extend(PolicyFit { policy: policy.name.clone(), findings }.sentences());
        }
        sentences
    })
    .await
}
