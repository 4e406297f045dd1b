//! Response filtering: inspects each server message before the client receives it.

use bytes::Bytes;
use http::header::CONTENT_TYPE;

use tollbook_mcp::inspect::ServerMessage;
use tollbook_mcp::links::may_name_objects;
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
use crate::answer::content::{ReplyContent, offset_in};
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
    pub(super) message: ReplyContent,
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
        let (Ok(reply), true) = (&mut self.reply, self.is_servers) else {
            return;
        };
        let body = std::mem::take(&mut reply.body).into_bytes();
        let parsed = self.message.take().map(|it| *it);
        let parsed = parsed.filter(|it| offset_in(&body, it.bytes()).is_some());
        let is_event =
            answer.begun() || reply.headers.get(CONTENT_TYPE).is_some_and(is_event_stream);
        let is_plain = answer.filter.is_some()
            && parsed.as_ref().is_some_and(|it| is_plain_result(&body, it, is_event));
        let Some(inspector) = &admitted.inspector else {
            reply.body = body.into();
            reply.body.is_plain_result = is_plain;
            return;
        };
        let parsed = match parsed {
            Some(parsed) => parsed,
            None if !is_event => ParsedMessage::new(body.clone()),
            None if let Some(data) = data_of(&body) => ParsedMessage::new(data),
            None => {
                let failure = UpstreamFailure::unreadable("a malformed event");
                return self.reply = Err(Refusal::Unanswered(failure));
            }
        };
        let key = admitted.committer();
        let position = admitted.position();
        let delivered = deliver(gateway, inspector, &parsed, key.as_ref(), position.as_ref()).await;
        self.outcome.evidence = delivered.evidence;
        if delivered.is_withheld {
            let task = self.outcome.handed.task;
            self.outcome.handed = IssuedHandles { task, ..IssuedHandles::default() };
        }
        reply.body = match delivered.message.within(&body) {
            Ok(mut kept) => {
                kept.is_plain_result = is_plain;
                kept
            }
            Err(replaced) if !is_event => replaced,
            Err(replaced) if *replaced == parsed.bytes() => body.into(),
            Err(replaced) => escape_extra_line_breaks(with_data(&body, &replaced)).into(),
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
    let told = position.and_then(|at| at.add_to_result(&given));
    let message = told.map_or(given, ReplyContent::from);
    if let Some(removal) = removal {
        gateway.metrics.removed(removal);
    }
    let evidence = if removal.is_some() || inspector.wraps() {
        inspector.note_change(removal, key.and_then(|key| key.delivered(&message)));
        ReplyEvidence::of(key, came)
    } else {
        ReplyEvidence::of_slices(key, &message.slices())
    };
    Delivered { evidence, is_withheld: removal == Some(FilteringExtent::Withheld), message }
}

/// Redacts an event that is not the call's response. `None` if the rules block it.
pub(super) async fn of_event(inspector: &Inspector, event: Event) -> Option<Event> {
    Some(ParsedEvent::new(event).redacted(inspector).await?.event)
}

/// The message in the event that carries a call's response.
fn data_of(event: &Bytes) -> Option<Bytes> {
    let events = Splitter::new(usize::MAX).push_shared(event.clone()).ok()?;
    events.into_iter().find_map(|event| event.data)
}

/// Whether a body is only this result, and has nothing that names a server's own objects: no event
/// ID, URI or request for input.
fn is_plain_result(body: &[u8], message: &ParsedMessage, is_event: bool) -> bool {
    let Some(start) = offset_in(body, message.bytes()) else {
        return false;
    };
    let (before, rest) = body.split_at(start);
    let (_, after) = rest.split_at(message.bytes().len());
    let is_alone = !is_event || only_data(&[before, after].concat()).is_some();
    is_alone && message.json().is_some_and(|json| !may_name_objects(json.root()))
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
        let scope = self.gateway.caches.policies.inspection_scope(self.grant, None);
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
