//! Response filtering: inspects each server message before the client receives it.

use bytes::Bytes;
use http::header::CONTENT_TYPE;

use tollbook_mcp::inspect::ServerMessage;
use tollbook_mcp::methods::is_task_notification;
use tollbook_mcp::sse::{
    Event, Splitter, escape_extra_line_breaks, only_data, with_data, without_comments,
};
use tollbook_mcp::{Id, ResultField, without_blocked_extensions, without_imitation};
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
use crate::inspect::{Inspector, read_reply};
use crate::pinned_content::allows_skills;
use crate::record::ledger::{Admitted, IssuedHandles};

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
        let delivered =
            deliver(gateway, inspector, came.clone(), key.as_ref(), position.as_ref()).await;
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
    came: Bytes,
    key: Option<&Committer>,
    position: Option<&Position>,
) -> Delivered {
    let (given, removal) = inspector.answer(&came).await;
    let told = position.and_then(|at| at.add_to_result(given.as_deref().unwrap_or(&came)));
    let given = told.or(given);
    let message = given.as_deref().unwrap_or(&came);
    if let Some(removal) = removal {
        gateway.metrics.removed(removal);
    }
    let is_changed = removal.is_some() || inspector.wraps();
    if is_changed {
        inspector.note_change(removal, key.and_then(|key| key.delivered(message)));
    }
    Delivered {
        evidence: ReplyEvidence::of(key, if is_changed { &came } else { message }),
        is_withheld: removal == Some(FilteringExtent::Withheld),
        message: given.map_or(came, Bytes::from),
    }
}

/// Redacts an event that is not the call's response. `None` if the rules block it.
pub(super) async fn of_event(inspector: &Inspector, event: Event) -> Option<Event> {
    match inspector.examine(event.data.clone()?.into()).await {
        Delivery::Unchanged => Some(event),
        Delivery::Redacted(rest) => Some(holding(event, rest.into_bytes())),
        Delivery::Withheld(_) => None,
    }
}

pub(super) fn holding(mut event: Event, message: Vec<u8>) -> Event {
    if event.data.as_ref() != Some(&message) {
        event.raw = escape_extra_line_breaks(with_data(&event.raw, &message));
        event.data = Some(message);
    }
    event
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
    let mut events = Splitter::new(usize::MAX).push(body).ok()?.into_iter();
    events.find_map(|event| Some(FinalEvent { data: event.data?.into(), raw: event.raw.into() }))
}

impl Exchange<'_> {
    /// Redacts the events and drops the blocked ones. Their labelled text has been counted when
    /// this returns. `is_delivered` is true if the client gets more than the final response.
    pub(super) async fn inspected(&self, events: Vec<Event>, is_delivered: bool) -> Vec<Event> {
        let honest = |event: Event| match event.data.as_deref().and_then(without_imitation) {
            Some(message) => holding(event, message),
            None => event,
        };
        let events = Vec::from_iter(events.into_iter().map(honest));
        if self.sent.pinned.is_none()
            && self.inspector.is_none()
            && self.policy().is_none_or(|policy| !policy.controls_tools())
        {
            return events;
        }
        Box::pin(self.inspect_all(events, is_delivered)).await
    }

    async fn inspect_all(&self, events: Vec<Event>, is_delivered: bool) -> Vec<Event> {
        let of_all = if self.inspector.is_none() { self.policy() } else { None };
        let scope = self.gateway.policies.inspection_scope(self.grant, None);
        let of_all =
            of_all.and_then(|policy| Inspector::new(policy, None, RequesterInfo::UNREAD, scope));
        let inspector = self.inspector.as_deref().or(of_all.as_ref());
        let mut evaluated = Vec::with_capacity(events.len());
        for mut event in events {
            if inspector.is_some() {
                event.raw = without_comments(event.raw);
            }
            let (method, id) = match event.data.as_deref().map(read_reply) {
                Some(ServerMessage::Notification { method }) if !is_task_notification(&method) => {
                    (method, None)
                }
                Some(ServerMessage::Request { id, method }) if self.lets_through(&method) => {
                    (method, Some(id))
                }
                Some(ServerMessage::Response(response)) if self.answers(&response) => {
                    if let Some(pinned) =
                        self.pinned(event.data.as_deref().unwrap_or_default()).await
                    {
                        event = holding(event, pinned);
                    }
                    if let Some(described) =
                        self.described(event.data.as_deref().unwrap_or_default())
                    {
                        event = holding(event, described);
                    }
                    evaluated.push((Some(event), None));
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
                Some(inspector) => of_event(inspector, event).await,
                None => Some(event),
            };
            evaluated.push((event, Some((method, id))));
        }
        let is_counted = self.count(inspector).await;
        let pass = |(event, own): (Option<Event>, Option<(String, Option<Id>)>)| {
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
