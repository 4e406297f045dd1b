//! Sends notifications to one webhook.

use std::collections::BTreeSet;
use std::time::Duration;

use http::StatusCode;

use tollbook_export::delivery::DeliveryError;
use tollbook_export::notifications::{self, Notification};
use tollbook_state::command::{DeliveryPosition, DestinationKind, NotificationKind};
use tollbook_state::{Destination, Micros};

use super::sender::{RetryPauses, Senders};

/// The time between two rounds of messages. Slack allows one message a second.
const SEND_EVERY: Duration = Duration::from_secs(1);
const WEBHOOK_ROUND_MAX: usize = 50;
/// If more approval requests are waiting to be announced, a chat gets one summary message.
const CHAT_REQUESTS_MAX: usize = 5;
/// A server counts as failing after this many consecutive failed calls, until the last one is older
/// than `FAILURE_AGE_MAX_US`.
const FAILURES_MIN: u64 = 5;
const FAILURE_AGE_MAX_US: u64 = 600_000_000;

/// The notifications that were sent, but are not covered by the replicated position.
type SentKeys = BTreeSet<(Option<NotificationKind>, String)>;

/// Runs until it is dropped.
pub(super) async fn run(senders: &Senders, destination: &Destination) {
    let (mut pauses, mut sent) = (RetryPauses::default(), SentKeys::new());
    let name = destination.settings.credential.as_deref().unwrap_or("");
    loop {
        let version = senders.vault.version(name, None);
        match send_due(senders, destination, &mut sent).await {
            Ok(()) => {
                pauses = RetryPauses::default();
                tokio::time::sleep(SEND_EVERY).await;
            }
            // In Standard Webhooks, 410 means that the receiver wants no more messages. A change of
            // the destination starts a new task.
            Err(error) if error.status == Some(StatusCode::GONE) => {
                let message = format!(
                    "the receiver responded with 410 Gone, so notifications are paused; to resume \
                     them, change the destination or run `tollbook credential set {name}`"
                );
                let deliveries = &senders.audit_log.identity.deliveries;
                deliveries.fail(&destination.name, &message);
                while senders.vault.version(name, None) == version {
                    tokio::time::sleep(SEND_EVERY).await;
                }
            }
            Err(error) => senders.fail(destination, &error, &mut pauses).await,
        }
    }
}

async fn send_due(
    senders: &Senders,
    destination: &Destination,
    sent: &mut SentKeys,
) -> Result<(), DeliveryError> {
    let (settings, position) = (&destination.settings, senders.position(destination));
    let now = senders.audit_log.gateway.replica.now();
    let (mut due, log_time) = senders.audit_log.cluster.read(|state| {
        let link = |request: &_| senders.audit_log.gateway.confirmation_link(state, request);
        let due = notifications::due(state, Micros(position.next), now.max(state.now()), link);
        (due, state.now())
    });
    let is_wanted = |one: &Notification| {
        one.kind.is_some_and(|it| settings.sends(it))
            || one.named_destinations.contains(&destination.name)
    };
    due.retain(is_wanted);
    // The replicated time does not advance in an idle cluster, and the position must not pass it.
    // Any commit advances it.
    if due.iter().any(|one| log_time < one.time) {
        senders.commit(destination, position).await;
        return Ok(());
    }
    let moves_position = !due.is_empty();
    due.extend(failing_servers(senders, now).into_iter().filter(is_wanted));
    let key = |one: &Notification| (one.kind, one.key.clone());
    let keys: SentKeys = due.iter().map(key).collect();
    // A server that recovers and fails again within the hour is not announced again.
    let hour = format!(" {}", now.0 / 3_600_000_000);
    sent.retain(|one| keys.contains(one) || one.1.ends_with(&hour));
    due.retain(|one| !sent.contains(&key(one)));
    if due.is_empty() {
        senders.audit_log.identity.deliveries.clear(&destination.name);
    }
    // Agents can cause any number of requests, which must not hold up the other notifications.
    let is_request = |one: &Notification| one.kind == Some(NotificationKind::ApprovalPending);
    due.sort_by_key(is_request);
    let is_chat = settings.kind != DestinationKind::Webhook;
    if is_chat && due.len() > CHAT_REQUESTS_MAX && due.first().is_some_and(is_request) {
        let summary = Notification::many_requests(due.len(), now);
        senders.notify(settings, &summary).await?;
        sent.extend(due.drain(..).map(|one| key(&one)));
        senders.succeed(destination);
    }
    let round = due.len().min(if is_chat { 1 } else { WEBHOOK_ROUND_MAX });
    for notification in due.drain(..round) {
        senders.notify(settings, &notification).await?;
        sent.insert(key(&notification));
        senders.succeed(destination);
    }
    if moves_position && due.is_empty() {
        let position = DeliveryPosition { next: log_time.0, oldest_needed: log_time.0 };
        senders.commit(destination, position).await;
    }
    Ok(())
}

/// Notifications about failing servers, from the audit log and from this node's outages. They have
/// no position, so a new leader may repeat one.
fn failing_servers(senders: &Senders, now: Micros) -> Vec<Notification> {
    let outages = senders.audit_log.gateway.outages();
    let counts = senders.counts.lock();
    let failing = counts.failing.iter().filter_map(|(server, streak)| {
        let (time, cause) = &streak.last;
        let is_failing =
            streak.calls >= FAILURES_MIN && now.0.saturating_sub(*time) < FAILURE_AGE_MAX_US;
        (is_failing && !outages.contains_key(server))
            .then(|| Notification::server_failing(server, Micros(*time), cause))
    });
    let own =
        outages.iter().map(|(server, it)| Notification::server_failing(server, now, it.reason));
    failing.chain(own).collect()
}
