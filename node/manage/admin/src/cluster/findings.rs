//! Collects the node's findings. Requests share the slow checks, so that no number of dashboards
//! floods the identity provider or the load balancer.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use tollbook_base::clock::Moment;
use tollbook_control::doctor::{NodeFindings, PROBE_WITHIN, ProbeResult, SlowChecks};
use tollbook_upstream::with_causes;

use crate::AdminContext;

const SHARED_FOR: Duration = Duration::from_secs(10);
/// After this wait, a request continues with the previous results.
const SHARED_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct SharedChecks {
    /// Held during the checks. It has the time at which the last ones began.
    turn: tokio::sync::Mutex<Option<Moment>>,
    results: Mutex<Arc<SlowChecks>>,
}

/// For `status`, the console's Overview and the metrics, which are asked again and again.
pub(super) async fn recent(context: &Arc<AdminContext>) -> NodeFindings {
    let own = Arc::clone(context);
    let checks = context.gateway.tasks.spawn(async move {
        own.gateway.health.stopping.run_until_cancelled(refresh(&own, SHARED_FOR)).await
    });
    drop(tokio::time::timeout(SHARED_WAIT, checks).await);
    collect(context).await
}

/// For `doctor` and the checklist, which must show the effect of a repair at once.
pub(super) async fn fresh(context: &AdminContext) -> NodeFindings {
    refresh(context, Duration::ZERO).await;
    collect(context).await
}

async fn collect(context: &AdminContext) -> NodeFindings {
    let slow = Arc::clone(&context.checks.results.lock());
    NodeFindings::collect(&context.probe, &context.senders, slow).await
}

async fn refresh(context: &AdminContext, age_max: Duration) {
    let asked = context.gateway.clock.moment();
    let mut last_began = context.checks.turn.lock().await;
    if last_began.is_some_and(|began| asked < began.after(age_max)) {
        return;
    }
    let began = context.gateway.clock.moment();
    let previous = Arc::clone(&context.checks.results.lock());
    let checks = previous.run(&context.senders, &context.reloader, probe_provider(context));
    let results = Box::pin(checks).await;
    *context.checks.results.lock() = Arc::new(results);
    *last_began = Some(began);
}

async fn probe_provider(context: &AdminContext) -> ProbeResult {
    let provider = context.broker.provider().ok();
    let Some(provider) = provider else {
        return ProbeResult::NotTried;
    };
    if context.identity.config.sso.listen.is_none() {
        return ProbeResult::NotTried;
    }
    let why = match tokio::time::timeout(PROBE_WITHIN, provider.fetch_metadata()).await {
        Ok(Ok(_)) => return ProbeResult::Works,
        Ok(Err(error)) => with_causes(&error),
        Err(_late) => format!("no response within {} s", PROBE_WITHIN.as_secs()),
    };
    ProbeResult::Fails(format!(
        "the identity provider {} does not work, so users cannot sign in: {why}",
        provider.issuer()
    ))
}
