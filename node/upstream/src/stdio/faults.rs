//! Remembers why each stdio server last failed to start or exited, for reporting to operators.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ProcessOwner;

/// The most causes that are remembered, for all servers together.
const CAUSES_MAX: usize = 64;
/// A process closes its stdout a moment before its last stderr lines have been read.
const CAUSE_WAIT: Duration = Duration::from_millis(1500);

/// The last failure cause of each stdio server. No cause contains a credential.
#[derive(Debug, Default)]
pub(crate) struct StdioFaults {
    causes: Mutex<VecDeque<(ProcessOwner, String)>>,
    noted: Notify,
}

impl StdioFaults {
    pub(super) fn note(&self, holder: ProcessOwner, cause: String) {
        let mut causes = self.causes.lock();
        causes.retain(|(other, _)| *other != holder);
        if causes.len() >= CAUSES_MAX {
            causes.pop_front();
        }
        causes.push_back((holder, cause));
        self.noted.notify_waiters();
    }

    /// Takes a server's failure cause, waiting briefly for one to arrive.
    pub(crate) async fn take(&self, holder: ProcessOwner) -> Option<String> {
        let take = || {
            let mut causes = self.causes.lock();
            let at = causes.iter().position(|(other, _)| *other == holder)?;
            causes.remove(at).map(|(_, cause)| cause)
        };
        let waiting = async {
            loop {
                let noted = self.noted.notified();
                match take() {
                    Some(cause) => return cause,
                    None => noted.await,
                }
            }
        };
        tokio::time::timeout(CAUSE_WAIT, waiting).await.ok()
    }
}
