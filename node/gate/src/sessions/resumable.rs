//! Resumable calls. A server that numbers its SSE events lets a client request the rest of a stream
//! after a disconnect (`Last-Event-ID`). That is not a new request, so it needs no policy decision.
//! The client receives only the response to the admitted call, after the outcome is recorded, and
//! may retry until it has received it.

use std::mem;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::HeaderValue;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use tollbook_mcp::Id;
use tollbook_state::command::{CallId, GrantId, Status};
use tollbook_upstream::clock::Moment;

use crate::answer::position::Position;
use crate::commitments::Committer;
use crate::inspect::Inspector;
use crate::sessions::pending::{RecentRequests, RequestKey};
use crate::sessions::session::Session;

/// Calls that are kept, and events by which clients ask for the rest of them.
const CALLS_MAX: usize = 16_384;
const EVENTS_MAX: usize = 65_536;

/// See the module.
#[derive(Debug)]
pub(crate) struct Owed {
    calls: RecentRequests<Arc<Debt>>,
    events: RecentRequests<Arc<Debt>>,
}

/// One call's answer, as long as its client may ask for it.
#[derive(Debug)]
pub(crate) struct Debt {
    pub(crate) call: CallId,
    pub(crate) began: Moment,
    pub(crate) committer: Option<Committer>,
    pub(crate) position: Option<Position>,
    pub(crate) inspector: Option<Arc<Inspector>>,
    /// SHA-256 of the answer as the server wrote it.
    answer: OnceLock<[u8; 32]>,
    standing: watch::Sender<RecordedEnd>,
    /// Ends who follows the call's stream now. A client has one at a time, and many servers refuse
    /// a second one.
    follower: Mutex<CancellationToken>,
}

/// What the book says of a call's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordedEnd {
    /// Nothing yet: the answer is awaited, or being recorded.
    Open,
    /// The stream ended without the answer.
    Detached,
    /// The answer came.
    Answered,
    /// Nobody can say: no answer passes any more.
    Lost,
}

/// What may be done with an answer that comes on another stream than its call's.
pub(crate) enum LateAnswerUse {
    /// It is the one on record: it passes again.
    Again,
    /// It is the first, to be recorded before it passes.
    First,
}

/// A debt whose stream an exchange follows.
#[derive(Debug)]
pub(crate) struct FollowedDebt {
    pub(crate) debt: Arc<Debt>,
    moved: CancellationToken,
}

impl Default for Owed {
    fn default() -> Self {
        Self {
            calls: RecentRequests::up_to(CALLS_MAX),
            events: RecentRequests::up_to(EVENTS_MAX),
        }
    }
}

impl Owed {
    /// The call on whose stream the client has seen this event last.
    pub(crate) fn after(&self, event: &RequestKey) -> Option<Arc<Debt>> {
        self.events.find(event)
    }

    /// Notes an event that the client gets: it may ask for what came after.
    pub(crate) fn note(
        &self,
        grant: GrantId,
        session: &Session,
        id: Option<&Id>,
        event: Vec<u8>,
        debt: &Arc<Debt>,
    ) {
        if let Some(id) = id {
            let call = RequestKey::new(grant, session, id.meaning());
            self.calls.put(call, Arc::clone(debt));
        }
        let event = RequestKey::new(grant, session, event);
        self.events.put(event, Arc::clone(debt));
    }

    /// The call that an answer on some other stream is for.
    pub(crate) fn of(&self, grant: GrantId, session: &Session, id: &Id) -> Option<Arc<Debt>> {
        self.calls
            .find(&RequestKey::new(grant, session, id.meaning()))
    }
}

impl FollowedDebt {
    /// Returns once the client has asked for the rest on another stream.
    pub(crate) async fn moved(&self) {
        self.moved.cancelled().await;
    }
}

impl Debt {
    pub(crate) fn new(
        call: CallId,
        began: Moment,
        committer: Option<Committer>,
        position: Option<Position>,
        inspector: Option<Arc<Inspector>>,
    ) -> Self {
        Self {
            call,
            began,
            committer,
            position,
            inspector,
            answer: OnceLock::new(),
            standing: watch::Sender::new(RecordedEnd::Open),
            follower: Mutex::default(),
        }
    }

    /// Notes the status that the call's end is on record with; none: it could not be recorded.
    /// Before this no answer of the call passes on another stream.
    pub(crate) fn settle(&self, recorded: Option<Status>) {
        let is_awaited = matches!(recorded, Some(Status::Detached | Status::Unknown));
        self.standing.send_replace(match self.answer.get() {
            Some(_) if recorded.is_some() => RecordedEnd::Answered,
            None if is_awaited => RecordedEnd::Detached,
            Some(_) | None => RecordedEnd::Lost,
        });
    }

    /// Notes the answer that came on the call's own stream.
    pub(crate) fn answered(&self, answer: &[u8]) {
        self.answer.get_or_init(|| Sha256::digest(answer).into());
    }

    /// What may be done with this answer. Of a first one [`Debt::settle`] must say what became.
    pub(crate) fn due(&self, answer: &[u8]) -> Option<LateAnswerUse> {
        let digest: [u8; 32] = Sha256::digest(answer).into();
        let mut is_first = false;
        self.standing.send_if_modified(|standing| {
            is_first = *standing == RecordedEnd::Detached;
            if is_first {
                *standing = RecordedEnd::Open;
            }
            is_first
        });
        if is_first {
            self.answer.get_or_init(|| digest);
            return Some(LateAnswerUse::First);
        }
        let is_recorded = *self.standing.borrow() == RecordedEnd::Answered;
        (is_recorded && self.answer.get() == Some(&digest)).then_some(LateAnswerUse::Again)
    }

    /// Follows the call's stream from here on, once who did so has ended and that is on record.
    pub(crate) async fn take_over(self: Arc<Self>, within: Duration) -> FollowedDebt {
        let follows = Arc::clone(&self).follow();
        let mut standing = self.standing.subscribe();
        let is_over = standing.wait_for(|standing| *standing != RecordedEnd::Open);
        drop(tokio::time::timeout(within, is_over).await);
        follows
    }

    /// Follows the call's stream, in the place of whoever did so.
    pub(crate) fn follow(self: Arc<Self>) -> FollowedDebt {
        let moved = CancellationToken::new();
        let mut follower = self.follower.lock();
        mem::replace(&mut *follower, moved.clone()).cancel();
        drop(follower);
        FollowedDebt { debt: self, moved }
    }
}

/// The event that a client says it has seen last.
pub(crate) fn last_event(
    grant: GrantId,
    session: &Session,
    header: Option<&HeaderValue>,
) -> Option<RequestKey> {
    Some(RequestKey::new(grant, session, header?.as_bytes()))
}
