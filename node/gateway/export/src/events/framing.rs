//! The framing that delimits the events sent to a receiver.

use tollbook_audit::Micros;
use tollbook_state::command::{DestinationKind, EventFormat};

use super::EventEncoding;
use crate::iso_time;

/// The syslog facility `log audit`, with the severities `warning` and `informational`.
const PRIORITY_WARNING: u8 = 13 * 8 + 4;
const PRIORITY_INFO: u8 = 13 * 8 + 6;

/// How the events of a batch are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventFraming {
    /// A line feed after each event.
    Lines,
    /// RFC 5424 messages, each prefixed with its length (RFC 5425).
    Syslog,
    /// Objects for Splunk's `/services/collector/event`.
    Splunk,
}

impl EventFraming {
    /// The framing for a kind of destination.
    #[must_use]
    pub fn of(kind: DestinationKind) -> Self {
        if kind == DestinationKind::Syslog {
            Self::Syslog
        } else if kind == DestinationKind::Splunk {
            Self::Splunk
        } else {
            Self::Lines
        }
    }
}

/// Appends an event, which has this time and name, to a batch. No event has a line feed.
pub(super) fn write(
    encoding: &EventEncoding,
    time: Micros,
    name: &str,
    is_warning: bool,
    event: &[u8],
    body: &mut Vec<u8>,
) {
    // A node's name has only letters, digits, `.`, `-` and `_`.
    let host = &encoding.node;
    let format = encoding.format.name();
    match encoding.framing {
        EventFraming::Lines => {
            body.extend(event);
            body.push(b'\n');
        }
        EventFraming::Syslog => {
            let priority = if is_warning { PRIORITY_WARNING } else { PRIORITY_INFO };
            let head = format!("<{priority}>1 {} {host} tollbook - {name} - ", iso_time(time));
            body.extend(format!("{} {head}", head.len() + event.len()).as_bytes());
            body.extend(event);
        }
        EventFraming::Splunk => {
            let seconds = time.0 / 1_000_000;
            let micros = time.0 % 1_000_000;
            let head = format!(
                "{{\"time\":{seconds}.{micros:06},\"host\":\"{host}\",\"source\":\"tollbook\",\
                 \"sourcetype\":\"tollbook:{format}\",\"event\":"
            );
            body.extend(head.as_bytes());
            if encoding.format == EventFormat::Cef {
                let text = serde_json::Value::from(String::from_utf8_lossy(event));
                body.extend(text.to_string().as_bytes());
            } else {
                body.extend(event);
            }
            body.extend(b"}\n");
        }
    }
}
