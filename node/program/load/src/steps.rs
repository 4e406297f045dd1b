//! Where a gateway spends the time of a call, according to its `Server-Timing` header.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use crate::histogram::LatencyHistogram;

/// In a stream, a comment that begins like this takes the place of the header.
pub(crate) const TIMING_COMMENT: &[u8] = b": server-timing ";

/// A step of a call in the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GatewayStep {
    Decision,
    Intent,
    Server,
    Outcome,
}

impl GatewayStep {
    const ALL: [Self; 4] = [Self::Decision, Self::Intent, Self::Server, Self::Outcome];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Decision => "decision",
            Self::Intent => "intent",
            Self::Server => "server",
            Self::Outcome => "outcome",
        }
    }
}

/// The steps of one call, and the rule that has denied it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerTiming {
    pub(crate) is_denied: bool,
    durations_us: [Option<u64>; GatewayStep::ALL.len()],
    pub(crate) rule: Option<String>,
    /// Set if the rule is a limit whose window has no room left.
    pub(crate) limit: Option<PolicyLimit>,
}

/// A rate limit or quota of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyLimit {
    pub max: u64,
    /// `minute`, `hour`, `day` or `month`.
    pub window: String,
    /// `grant`, `owner`, `policy` or `server`.
    pub scope: String,
}

impl ServerTiming {
    /// `None` if the header names no decision, like that of any other server or proxy.
    pub(crate) fn parse(header: &[u8]) -> Option<Self> {
        let mut is_denied = None;
        let mut durations_us = [None; GatewayStep::ALL.len()];
        let mut rule = None;
        let mut limit = None;
        for metric in str::from_utf8(header).ok()?.split(',') {
            let (name, parameters) = metric.split_once(';').unwrap_or((metric, ""));
            let name = name.trim();
            let parameter = |key: &str| {
                let mut all = parameters.split(';').filter_map(|it| it.trim().split_once('='));
                all.find(|(name, _)| *name == key).map(|(_, value)| value.trim_matches('"'))
            };
            let mut steps = GatewayStep::ALL.into_iter().zip(&mut durations_us);
            if let Some((_, duration_us)) = steps.find(|(step, _)| step.name() == name) {
                *duration_us = parameter("dur").and_then(micros);
            }
            match (name, parameter("desc")) {
                ("decision", Some("allow")) => is_denied = Some(false),
                ("decision", Some("deny")) => is_denied = Some(true),
                ("rule", Some(encoded)) => {
                    rule = Some(percent_decode_str(encoded).decode_utf8_lossy().into_owned());
                    limit = PolicyLimit::of(parameter);
                }
                _ => {}
            }
        }
        Some(Self { is_denied: is_denied?, durations_us, rule, limit })
    }

    pub(crate) const fn decision_us(&self) -> Option<u64> {
        let [decision_us, ..] = self.durations_us;
        decision_us
    }
}

impl PolicyLimit {
    fn of<'h>(parameter: impl Fn(&str) -> Option<&'h str>) -> Option<Self> {
        Some(Self {
            max: parameter("max")?.parse().ok()?,
            window: parameter("window")?.to_owned(),
            scope: parameter("scope")?.to_owned(),
        })
    }

    /// How much the counter may grow in a second, on average.
    pub(crate) fn per_second(&self) -> Option<f64> {
        let seconds = match &*self.window {
            "minute" => 60.0,
            "hour" => 3_600.0,
            "day" => 86_400.0,
            "month" => 31.0 * 86_400.0,
            _ => return None,
        };
        Some(self.max as f64 / seconds)
    }

    /// Whether each user has a counter of their own.
    pub(crate) fn is_per_user(&self) -> bool {
        matches!(&*self.scope, "grant" | "owner")
    }
}

fn micros(millis: &str) -> Option<u64> {
    let duration =
        std::time::Duration::try_from_secs_f64(millis.parse::<f64>().ok()? / 1e3).ok()?;
    u64::try_from((duration.as_nanos() + 500) / 1_000).ok()
}

/// The durations of each step, for allowed and for denied calls.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepTally(BTreeMap<(bool, GatewayStep), LatencyHistogram>);

/// The figures of one step, for the allowed or the denied calls of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepSummary {
    pub denied: bool,
    pub step: GatewayStep,
    pub calls: u64,
    pub mean_ms: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
}

impl StepSummary {
    /// Which calls the figures are about.
    pub const fn subject(&self) -> &'static str {
        if self.denied { "denied" } else { "allowed" }
    }
}

impl StepTally {
    pub(crate) fn record(&mut self, timing: &ServerTiming) {
        for (step, duration_us) in GatewayStep::ALL.into_iter().zip(timing.durations_us) {
            if let Some(duration_us) = duration_us {
                self.0.entry((timing.is_denied, step)).or_default().record(duration_us);
            }
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (key, durations) in &other.0 {
            self.0.entry(*key).or_default().add(durations);
        }
    }

    pub(crate) fn summaries(&self) -> Vec<StepSummary> {
        // A quantile is the middle of its bin, and a short step has a bin for each microsecond.
        let millis = |us: Option<f64>| Some(us?.floor() / 1_000.0);
        let summaries = self.0.iter().filter_map(|(&(denied, step), durations)| {
            Some(StepSummary {
                denied,
                step,
                calls: durations.calls(),
                mean_ms: millis(durations.mean())?,
                p50_ms: millis(durations.quantile(0.5))?,
                p99_ms: millis(durations.quantile(0.99))?,
            })
        });
        summaries.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowed_and_denied_calls_are_counted_apart() {
        let mut tally = StepTally::default();
        for header in [
            "decision;dur=0.041;desc=allow, intent;dur=0.2, server;dur=0.1, outcome;dur=0.123",
            "cdn-cache;desc=HIT, decision; desc=deny; dur=0.029,intent;dur=0.15",
        ] {
            tally.record(&ServerTiming::parse(header.as_bytes()).unwrap());
        }
        let summaries = tally.summaries();
        let found =
            summaries.iter().map(|it| format!("{} {} {}", it.subject(), it.step.name(), it.p50_ms));
        let expected = [
            "allowed decision 0.041",
            "allowed intent 0.2",
            "allowed server 0.1",
            "allowed outcome 0.123",
            "denied decision 0.029",
            "denied intent 0.15",
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_denial_names_its_rule_and_limit() {
        let rule = r#"rule;desc="/a%2C%20b";max=300;window=minute;scope=owner"#;
        let header = format!("decision;dur=0.1;desc=deny, {rule}");
        let timing = ServerTiming::parse(header.as_bytes()).unwrap();
        assert_eq!(timing.rule.as_deref(), Some("/a, b"));
        assert_eq!(timing.limit.unwrap().per_second(), Some(5.0));
    }

    #[test]
    fn other_headers_and_impossible_durations_are_ignored() {
        for header in ["", "server;dur=5", "db;dur=53;desc=allow", "decision;dur=1"] {
            assert_eq!(ServerTiming::parse(header.as_bytes()), None, "{header}");
        }
        let odd = b"decision;desc=deny;dur=NaN, intent;dur=-1, server;dur=1e300, outcome;dur";
        assert_eq!(ServerTiming::parse(odd).unwrap().durations_us, [None; 4]);
    }
}
