//! Everything that a node sends to other systems: metrics, traces, audit events, notifications,
//! checkpoints and archived segments. This crate has the formats and the protocols.
//! `node/manage/control` decides which node sends, and stores the delivery position.

pub mod archive;
pub mod bucket;
pub mod compare;
pub mod delivery;
pub mod events;
pub mod metrics;
pub mod notifications;
pub mod sinks;
pub mod traces;
pub mod witness;

use jiff::Timestamp;

use tollbook_audit::Micros;
use tollbook_audit::execution::OutcomeCause;

/// The producer version in events and spans.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// RFC 3339 in UTC, with six decimals.
fn iso_time(time: Micros) -> String {
    const PRINTER: jiff::fmt::temporal::DateTimePrinter =
        jiff::fmt::temporal::DateTimePrinter::new().precision(Some(6));
    let micros = i64::try_from(time.0).unwrap_or(i64::MAX);
    PRINTER.timestamp_to_string(&Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX))
}

/// Whether a call's outcome shows that its server does not work. An error that the server itself
/// returned for one call does not, and neither does anything that the client did.
#[must_use]
pub fn is_server_failure(status: &str, cause: Option<OutcomeCause>) -> bool {
    let has_refused_handshake =
        status == "not_sent" && matches!(cause, Some(OutcomeCause::Http(_)));
    matches!(status, "timeout" | "upstream_down")
        || has_refused_handshake
        || matches!(
            cause,
            Some(
                OutcomeCause::Http(401 | 500..=599)
                    | OutcomeCause::NoConnection
                    | OutcomeCause::NoCredential
                    | OutcomeCause::NoSigningKey
                    | OutcomeCause::NoStream
                    | OutcomeCause::Redirected
                    | OutcomeCause::ReplyUnreadable
                    | OutcomeCause::Stdio
            )
        )
}
