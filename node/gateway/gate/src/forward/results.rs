//! Response filtering: inspects each server message before the client receives it.

use bytes::Bytes;
use http::header::CONTENT_TYPE;

use tollbook_mcp::inspect::ServerMessage;
use tollbook_mcp::methods::is_task_notification;
use tollbook_mcp::sse::{
    Event, Splitter, escape_extra_line_breaks, only_data, with_data, without_comments,
};
use tollbook_mcp::{Id, ParsedMessage, ResultField, without_blocked_extensions};
use tollbook_policy::Delivery;
use tollbook_state::command::FilteringExtent;
use tollbook_upstream::headers::is_event_stream;

use super::Forwarded;
use super::exchange::Exchange;
use crate::answer::position::Position;
use crate::answer::refusal::{Refusal, RequesterInfo};
use crate::answer::reply::ResponseSender;
use crate::answer::upstream_error::UpstreamFailure;
use crate::commitments::{Committer, ReplyEvidence};
use crate::gateway::Gateway;
use crate::inspect::Inspector;
use crate::pinned_content::allows_skills;
use crate::record::ledger::{Admitted, IssuedHandles};

/// An event with its message, which is parsed and classified once.
pub(super) struct ParsedEvent {
    pub(super) event: Event,
    /// `None` for a comment, and for a priming event, which has only an ID.
    pub(super) message: Option<(ParsedMessage, ServerMessage)>,
}

impl ParsedEvent {
    fn new(event: Event) -> Self {
        let message = event.data.clone().filter(|data| !data.is_empty()).map(|data| {
            let parsed = ParsedMessage::new(data);
            let class = parsed.classify();
            (parsed, class)
        });
        Self { event, message }
    }

    /// Replaces the message, if `edit` returns another.
    fn edited(self, edit: impl FnOnce(&ParsedMessage) -> Option<Vec<u8>>) -> Self {
        match self.message.as_ref().and_then(|(parsed, _)| edit(parsed)) {
            Some(message) => Self::new(self.event.with_data(message.into())),
            None => self,
        }
    }

    /// Redacts an event that is not the call's response. `None` if the rules block it.
    async fn redacted(self, inspector: &Inspector) -> Option<Self> {
        match inspector.examine(&self.message.as_ref()?.0).await {
            Delivery::Unchanged => Some(self),
            Delivery::Redacted(rest) => Some(self.edited(|_| Some(rest.into_bytes()))),
            Delivery::Withheld(_) => None,
        }
    }
}

/// A response as its client receives it.
pub(super) struct Delivered {
    pub(super) message: Bytes,
    /// Commits to the response as received. If nothing was removed or wrapped, it includes the
    /// gateway's additions to `_meta`.
    pub(super) evidence: ReplyEvidence,
    is_withheld: bool,
}

impl Forwarded {
    /// Inspects the server's response under the policy that admitted the call.
    pub(crate) async fn inspect(
        &mut self,
        gateway: &Gateway,
        admitted: &Admitted,
        answer: &ResponseSender,
    ) {
        let (Some(inspector), Ok(reply), true) =
            (&admitted.inspector, &mut self.reply, self.is_servers)
        else {
            return;
        };
        let is_event =
            answer.begun() || reply.headers.get(CONTENT_TYPE).is_some_and(is_event_stream);
        let body = std::mem::take(&mut reply.body);
        let (event, came) = match is_event.then(|| only_event(&body)) {
            None => (None, body),
            Some(Some(FinalEvent { raw, data })) => (Some(raw), data),
            Some(None) => {
                return self.reply =
                    Err(Refusal::Unanswered(UpstreamFailure::unreadable("a malformed event")));
            }
        };
        let key = admitted.committer();
        let position = admitted.position();
        let parsed = ParsedMessage::reusing(self.message.take().map(|it| *it), came.clone());
        let delivered = deliver(gateway, inspector, &parsed, key.as_ref(), position.as_ref()).await;
        self.outcome.evidence = delivered.evidence;
        if delivered.is_withheld {
            let task = self.outcome.handed.task;
            self.outcome.handed = IssuedHandles { task, ..IssuedHandles::default() };
        }
        reply.body = match event {
            Some(raw) if delivered.message == came => raw,
            Some(raw) => escape_extra_line_breaks(with_data(&raw, &delivered.message)).into(),
            None => delivered.message,
        };
    }
}

pub(super) async fn deliver(
    gateway: &Gateway,
    inspector: &Inspector,
    came: &ParsedMessage,
    key: Option<&Committer>,
    position: Option<&Position>,
) -> Delivered {
    let (given, removal) = inspector.answer(came).await;
    let came = came.bytes();
    let told = position.and_then(|at| at.add_to_result(given.as_deref().unwrap_or(came)));
    let given = told.or(given);
    let message = given.as_deref().unwrap_or(came);
    if let Some(removal) = removal {
        gateway.metrics.removed(removal);
    }
    let is_changed = removal.is_some() || inspector.wraps();
    if is_changed {
        inspector.note_change(removal, key.and_then(|key| key.delivered(message)));
    }
    Delivered {
        evidence: ReplyEvidence::of(key, if is_changed { came } else { message }),
        is_withheld: removal == Some(FilteringExtent::Withheld),
        message: given.map_or_else(|| came.clone(), Bytes::from),
    }
}

/// Redacts an event that is not the call's response. `None` if the rules block it.
pub(super) async fn of_event(inspector: &Inspector, event: Event) -> Option<Event> {
    Some(ParsedEvent::new(event).redacted(inspector).await?.event)
}

/// The event that carries a call's response.
struct FinalEvent {
    raw: Bytes,
    data: Bytes,
}

fn only_event(body: &Bytes) -> Option<FinalEvent> {
    if let Some(data) = only_data(body) {
        return Some(FinalEvent { raw: body.clone(), data: body.slice_ref(data) });
    }
    let mut events = Splitter::new(usize::MAX).push_shared(body.clone()).ok()?.into_iter();
    events.find_map(|event| Some(FinalEvent { data: event.data?, raw: event.raw }))
}

impl Exchange<'_> {
    /// Redacts the events and drops the blocked ones. Their labelled text has been counted when
    /// this returns. `is_delivered` is true if the client gets more than the final response.
    pub(super) async fn inspected(
        &self,
        events: Vec<Event>,
        is_delivered: bool,
    ) -> Vec<ParsedEvent> {
        let events = events.into_iter().map(ParsedEvent::new);
        let events = Vec::from_iter(events.map(|it| it.edited(ParsedMessage::without_imitation)));
        if self.sent.pinned.is_none()
            && self.inspector.is_none()
            && self.policy().is_none_or(|policy| !policy.controls_tools())
        {
            return events;
        }
        Box::pin(self.inspect_all(events, is_delivered)).await
    }

    async fn inspect_all(&self, events: Vec<ParsedEvent>, is_delivered: bool) -> Vec<ParsedEvent> {
        let of_all = if self.inspector.is_none() { self.policy() } else { None };
        let scope = self.gateway.policies.inspection_scope(self.grant, None);
        let of_all =
            of_all.and_then(|policy| Inspector::new(policy, None, RequesterInfo::UNREAD, scope));
        let inspector = self.inspector.as_deref().or(of_all.as_ref());
        let mut evaluated = Vec::with_capacity(events.len());
        for mut event in events {
            if inspector.is_some() {
                event.event.raw = without_comments(event.event.raw);
            }
            let (method, id) = match &event.message {
                Some((_, ServerMessage::Notification { method }))
                    if !is_task_notification(method) =>
                {
                    (method.clone(), None)
                }
                Some((_, ServerMessage::Request { id, method })) if self.lets_through(method) => {
                    (method.clone(), Some(id.clone()))
                }
                Some((parsed, ServerMessage::Response(response))) if self.answers(response) => {
                    let pinned = self.pinned(parsed.bytes()).await;
                    let event = event.edited(|_| pinned);
                    evaluated.push((Some(event.edited(|it| self.described(it.bytes()))), None));
                    continue;
                }
                // Late responses and task notifications are inspected where they are recorded.
                Some(_) | None => {
                    evaluated.push((Some(event), None));
                    continue;
                }
            };
            let event = match inspector {
                _ if !is_delivered => Some(event),
                _ if self.may_be_of_another_tool(&method) => None,
                Some(inspector) => event.redacted(inspector).await,
                None => Some(event),
            };
            evaluated.push((event, Some((method, id))));
        }
        let is_counted = self.count(inspector).await;
        let pass = |(event, own): (Option<ParsedEvent>, Option<(String, Option<Id>)>)| {
            let event = if is_counted || own.is_none() { event } else { None };
            if let (None, Some((method, Some(id)))) = (&event, own) {
                self.answer_server(&id, &method);
            }
            event
        };
        evaluated.into_iter().filter_map(pass).collect()
    }

    /// Adds the bytes that the inspector has passed to the user's counter of each data label. If
    /// that cannot be committed, this returns false, and the text must not be delivered.
    async fn count(&self, inspector: Option<&Inspector>) -> bool {
        let Some(inspector) = inspector else {
            return true;
        };

        let ledger = &self.gateway.ledger;
        let bytes = inspector.take_uncounted();
        let count = || ledger.record_seen(self.grant, inspector.labels.clone(), bytes);
        bytes == 0 || count().await.is_ok()
    }

    /// The filtered response to a request that is not a call, if the rules of `*` change it, or if
    /// it declares an extension that cannot pass.
    pub(super) fn described(&self, response: &[u8]) -> Option<Vec<u8>> {
        let declared = self.sent.is_handshake.then(|| self.declared(response)).flatten();
        let policy = if self.is_of_call { None } else { self.policy() };
        let response = declared.as_deref().unwrap_or(response);
        let filtered =
            policy.and_then(|policy| policy.inspection(None).filter_unrecorded_response(response));
        filtered.map(String::into_bytes).or(declared)
    }

    /// The response to a handshake without the extensions that its client cannot use.
    fn declared(&self, response: &[u8]) -> Option<Vec<u8>> {
        let has_skills = self.policy().is_some_and(allows_skills);
        let (rest, blocked) = without_blocked_extensions(response, has_skills).unzip();
        if self.grant.is_own() && ResultField::of(response, "capabilities").is_some() {
            let handshakes = &self.gateway.sessions.handshakes;
            let names = blocked.unwrap_or_default();
            self.gateway
                .replica
                .read(|state| handshakes.note_blocked(state, self.grant.server, names));
        }
        rest
    }

    /// Whether a notification might escape the rules of its own tool. A log or progress
    /// notification outside a call cannot be attributed to a tool, and neither can the log
    /// notifications of a server that has one stream for all calls.
    fn may_be_of_another_tool(&self, method: &str) -> bool {
        let is_unplaced = match method {
            "notifications/message" => !self.is_of_call || self.grant.is_served_here(),
            "notifications/progress" => !self.is_of_call,
            _ => false,
        };
        is_unplaced
            && self
                .policy()
                .is_some_and(|stack| stack.policies().any(|it| it.inspects_named_tools()))
    }
}
