//! Decides when an open stream must check its access again.

use std::sync::Arc;
use std::time::Duration;

use tollbook_base::clock::Moment;
use tollbook_state::State;

use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::wakeups::{Sleeper, Trigger};

/// A confirmation can renew the user's tokens, which wakes the stream again.
const CONFIRM_PAUSE: Duration = Duration::from_secs(1);

/// The changes and times that can affect a grant. Call it before checking the grant, because it
/// leaves out the times that have passed.
pub(crate) fn triggers(gateway: &Gateway, grant: &Grant) -> Vec<Trigger> {
    let now = gateway.replica.now().max(gateway.replica.read(State::now));
    let sign_in = grant.sign_in().map(|(under, _)| under.id);
    let basis = gateway.replica.read(|state| state.access_basis(grant.id, sign_in, now));
    let expiries = basis.expiries.into_iter().chain(grant.credential_expiries());
    let expiries = expiries.filter(|expiry| now < *expiry).map(Trigger::Expiry);
    basis.topics.iter().map(Trigger::on).chain(expiries).collect()
}

/// Returns once a lock or a suspension stops a grant at all of its servers.
pub(crate) async fn locked(gateway: &Gateway, whole: &Grant) {
    let mut sleeper = Sleeper::new(&gateway.sessions.wakeups, Arc::default());
    while !whole.is_locked(&gateway.replica, None) {
        let topics = gateway.replica.read(|state| Vec::from_iter(state.grant_topics(whole.id)));
        sleeper.wake_on(topics.iter().map(Trigger::on).collect());
        sleeper.sleep().await;
    }
}

/// Checks an SSO user's account once the stream's access token has expired. A client that only
/// listens never refreshes its token, which would otherwise do that.
#[derive(Debug, Default)]
pub(crate) struct AccountWatch {
    paused_until: Option<Moment>,
}

impl AccountWatch {
    /// Whether the stream may stay open. Adds the time of the next check to `triggers`.
    pub(crate) async fn confirm(
        &mut self,
        gateway: &Gateway,
        grant: &Grant,
        triggers: &mut Vec<Trigger>,
    ) -> bool {
        let now = gateway.replica.now().max(gateway.replica.read(State::now));
        let Some((under, _)) = grant.sign_in().filter(|(_, until)| *until <= now) else {
            return true;
        };
        if let Some(until) = self.paused_until.filter(|until| gateway.clock.moment() < *until) {
            triggers.push(Trigger::At(until));
            return true;
        }
        let Some(valid_for) = gateway.servers.broker.confirm(under.id).await else {
            return false;
        };
        let confirmed = gateway.clock.moment();
        self.paused_until = Some(confirmed.after(CONFIRM_PAUSE));
        triggers.push(Trigger::At(confirmed.after(valid_for.max(CONFIRM_PAUSE))));
        true
    }
}
