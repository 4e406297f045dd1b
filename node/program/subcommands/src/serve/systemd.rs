//! Reports the node's status to systemd. Does nothing without systemd.

use std::time::Duration;

use sd_notify::NotifyState;

use tollbook_daemon::node::Node;

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(false, states) {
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
    let mut micros = 0;
    if !sd_notify::watchdog_enabled(false, &mut micros) {
        return std::future::pending().await;
    }
    loop {
        node.make_progress().await;
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(Duration::from_micros(micros / 4)).await;
    }
}
