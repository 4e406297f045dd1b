//! Describes a call for its trace, if traces are on.

use tollbook_base::clock::Moment;
use tollbook_export::traces::{TracedCall, TracedUpstream};
use tollbook_mcp::Version;
use tollbook_state::command::{CallId, Micros};

use crate::answer::refusal::Refusal;
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::Grant;

/// The most bytes of a client-chosen text in a trace.
const TEXT_BYTES_MAX: usize = 128;

/// A traced call that has not ended yet.
#[derive(Debug)]
pub(crate) struct OpenTrace {
    received: Moment,
    call: TracedCall,
}

impl OpenTrace {
    /// None if the call is not traced.
    pub(crate) fn begin(gateway: &Gateway, grant: &Grant, call: &Call) -> Option<Box<Self>> {
        let context = gateway.traces()?.sample(call.id(), call.traceparent())?;
        let short =
            |text: &str| text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).map(str::to_owned);
        let id = call.message().and_then(|message| message.id());
        let traced = TracedCall {
            context,
            call: call.id(),
            grant: grant.id,
            server: grant.server,
            method: short(call.method()).filter(|method| !method.is_empty())?,
            tool: call.tool().and_then(|tool| short(&tool.name)),
            request_id: id.and_then(|id| short(id.token().trim_matches('"'))),
            protocol: call.wire().version.map(Version::name),
            client: call.from(),
            start: Micros(0),
            duration_us: 0,
            decision: call.hook.as_ref().and(Some("allow")),
            rejection: None,
            upstream: None,
        };
        Some(Box::new(Self { received: call.received(), call: traced }))
    }

    /// Makes this the trace of a held call's second attempt.
    pub(crate) fn restart(&mut self, attempt: (CallId, Moment)) {
        (self.call.call, self.received) = attempt;
    }

    /// Ends the call, which the gateway may have rejected, and queues it.
    pub(crate) fn end(
        self,
        gateway: &Gateway,
        upstream: Option<TracedUpstream>,
        refusal: Option<&Refusal>,
    ) {
        let mut call = self.call;
        call.duration_us = gateway.clock.moment().micros_since(self.received);
        call.start = Micros(gateway.clock.wall().0.saturating_sub(call.duration_us));
        let denied = refusal.filter(|refusal| refusal.is_denial()).and(Some("deny"));
        let of_hook = if refusal.is_none() { call.decision } else { None };
        call.decision = upstream.and(Some("allow")).or(denied).or(of_hook);
        (call.upstream, call.rejection) = (upstream, refusal.map(Refusal::label));
        if let Some(queue) = gateway.traces() {
            queue.push(call);
        }
    }
}
