//! Periodic background tasks that run until the node stops.

use std::sync::Arc;

use tokio_util::task::TaskTracker;

use tollbook_state::command::Micros;
use tollbook_upstream::stdio::{self, ProcessOwner};

use crate::gate::Gate;
use crate::grants;
use crate::record::refusals;
use crate::{aggregate, outage_check, tool_poll};

/// Spawns all background tasks.
pub fn begin(gate: &Arc<Gate>, background: &TaskTracker) {
    background.spawn(compile_policies(Arc::clone(gate)));
    background.spawn(count_refusals(Arc::clone(gate)));
    background.spawn(check_outages(Arc::clone(gate)));
    background.spawn(end_programs(Arc::clone(gate)));
    background.spawn(aggregate::end_idle_sessions(Arc::clone(gate)));
    background.spawn(tool_poll::keep_surveying(Arc::clone(gate)));
}

/// Compiles each policy as it is applied, so that the next call need not wait.
async fn compile_policies(gate: Arc<Gate>) {
    let mut changes = gate.replica.changes();
    loop {
        changes.mark_unchanged();
        // A policy that does not compile denies its calls, and has already been logged.
        drop(gate.policies.compile_all().await);
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = gate.health.stopping.cancelled() => return,
        }
    }
}

/// Commits the counts of rejected requests once a second.
async fn count_refusals(gate: Arc<Gate>) {
    loop {
        if gate
            .health
            .stops_within(refusals::REFUSALS_COMMITTED_EVERY)
            .await
        {
            return;
        }
        gate.ledger.flush_refusals().await;
    }
}

async fn check_outages(gate: Arc<Gate>) {
    while !gate.health.stops_within(outage_check::CHECK_EVERY).await {
        outage_check::check(&gate).await;
    }
}

/// Stops the stdio servers that are idle, or whose grant is no longer active.
async fn end_programs(gate: Arc<Gate>) {
    loop {
        if gate.health.stops_within(stdio::IDLE_CHECK_EVERY).await {
            return;
        }
        let now = gate.replica.now();
        let live = |holder: &ProcessOwner| {
            gate.replica.read(|state| {
                let grant = state.grant(&holder.grant);
                let grant = grant.filter(|grant| grant.server == holder.server);
                let server = state.server(&holder.server);
                let over = |end: Option<Micros>| end.is_some_and(|end| end <= now);
                let is_live =
                    grant.is_some_and(|grant| grant.revoked_at.is_none() && !over(grant.expires));
                (is_live || holder.grant == grants::OWN)
                    && server.is_some_and(|server| server.revision == holder.revision)
            })
        };
        gate.servers.look_after(live);
    }
}
