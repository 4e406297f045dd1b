//! The `Server-Timing` header, which tells a client how long each step of its call took.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use tollbook_base::clock::{Clock, Moment};
use tollbook_state::command::{LimitRow, Scope, Window};

const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");
/// Policies and servers choose parts of a rule's name, so it could end the header or the metric.
const ESCAPED_IN_RULES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_').remove(b':');

/// The steps of a call, in order. Each begins when the one before it ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CallStep {
    /// From the request's headers until the policy has decided.
    Decision,
    /// Until the intent is on a quorum.
    Intent,
    /// Until the server's response has ended.
    Server,
    /// Until the outcome is on a quorum.
    Outcome,
}

/// The names of the steps in the header.
const STEP_NAMES: [&str; 4] = ["decision", "intent", "server", "outcome"];

/// Measures the steps of one call.
#[derive(Debug)]
pub(crate) struct CallTiming {
    clock: Clock,
    steps: Mutex<EndedSteps>,
}

#[derive(Debug)]
struct EndedSteps {
    /// When the last step ended.
    last: Moment,
    durations_us: [Option<u64>; STEP_NAMES.len()],
    is_denied: bool,
    /// The metric that names the rule of a denial.
    rule: Option<String>,
}

impl EndedSteps {
    const fn none(began: Moment) -> Self {
        Self { last: began, durations_us: [None; STEP_NAMES.len()], is_denied: false, rule: None }
    }
}

impl CallTiming {
    pub(crate) const fn new(clock: Clock, began: Moment) -> Self {
        Self { clock, steps: Mutex::new(EndedSteps::none(began)) }
    }

    /// Forgets the attempt before, and the wait for an approval.
    pub(crate) fn restart(&self, now: Moment) {
        *self.steps.lock() = EndedSteps::none(now);
    }

    /// Ends a step, if the call is timed. A repeated step adds up.
    pub(crate) fn end(timing: Option<&Self>, step: CallStep) {
        let Some(timing) = timing else {
            return;
        };
        let now = timing.clock.moment();
        let mut steps = timing.steps.lock();
        let took_us = now.micros_since(std::mem::replace(&mut steps.last, now));
        if let Some(duration_us) = steps.durations_us.get_mut(step as usize) {
            *duration_us = Some(duration_us.unwrap_or(0).saturating_add(took_us));
        }
    }

    /// Notes that the intent has recorded a denial, if the call is timed.
    pub(crate) fn deny(timing: Option<&Self>) {
        if let Some(timing) = timing {
            timing.steps.lock().is_denied = true;
        }
    }

    /// Notes the rule that has denied the call, and the limit if waiting would have helped.
    pub(crate) fn note_rule(&self, rule: &str, exhausted: Option<&LimitRow>) {
        let mut metric = format!("rule;desc=\"{}\"", utf8_percent_encode(rule, ESCAPED_IN_RULES));
        if let Some(limit) = exhausted {
            let window = match limit.window {
                Window::Minute => "minute",
                Window::Hour => "hour",
                Window::Day => "day",
                Window::Month => "month",
            };
            let scope = match limit.scope {
                Scope::Grant => "grant",
                Scope::Policy => "policy",
                Scope::Server => "server",
                Scope::Owner => "owner",
            };
            metric += &format!(";max={};window={window};scope={scope}", limit.max);
        }
        self.steps.lock().rule = Some(metric);
    }

    /// Adds the header to a response. In a stream whose headers are already sent, it is a comment
    /// before the last event.
    pub(crate) fn add_to(&self, headers: &mut HeaderMap, body: &mut Bytes, has_begun: bool) {
        match self.text() {
            Some(text) if has_begun => {
                *body = [format!(": {SERVER_TIMING} {text}\n\n").as_bytes(), body].concat().into();
            }
            Some(text) => headers.extend(HeaderValue::try_from(text).map(|it| (SERVER_TIMING, it))),
            None => {}
        }
    }

    /// `None` unless the call was denied, or has gone through all steps.
    fn text(&self) -> Option<String> {
        let steps = self.steps.lock();
        let EndedSteps { durations_us, is_denied, .. } = *steps;
        if !is_denied && durations_us.contains(&None) {
            return None;
        }
        let mut description = if is_denied { ";desc=deny" } else { ";desc=allow" };
        let metrics = STEP_NAMES.iter().zip(durations_us).filter_map(|(name, duration_us)| {
            let whole = duration_us? / 1_000;
            let fraction = duration_us? % 1_000;
            Some(format!("{name};dur={whole}.{fraction:03}{}", std::mem::take(&mut description)))
        });
        Some(metrics.chain(steps.rule.clone()).collect::<Vec<_>>().join(", "))
    }
}
