//! Reports the node's status to systemd. Does nothing without systemd.

use sd_notify::NotifyState;

use tollbook_daemon::node::Node;

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd was not notified; check `NotifyAccess=` in the unit");
    }
}

/// The line that `systemctl status` shows.
pub(super) fn status(text: &str) {
    notify(&[NotifyState::Status(text)]);
}

pub(super) fn ready(text: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(text)]);
}

pub(super) fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("draining in-flight calls")]);
}

/// Feeds the watchdog for as long as the node makes progress. Never returns.
pub(super) async fn feed_watchdog(node: &Node) {
    let Some(timeout) = sd_notify::watchdog_enabled() else {
        return std::future::pending().await;
    };
    loop {
        node.make_progress().await;
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(timeout / 4).await;
    }
}
