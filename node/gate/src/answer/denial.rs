//! What an agent reads when its call of a tool is denied.

use jiff::Timestamp;

use tollbook_state::{Denial, Micros};

const DAY_US: u64 = 86_400_000_000;

/// The rule's message, or its name, and what the agent can do.
pub(crate) fn told(denial: &Denial) -> String {
    // Programs write an empty text where they have none.
    let message = denial
        .message
        .as_ref()
        .filter(|text| !text.trim().is_empty());
    let message = message.unwrap_or(&denial.rule);
    let more = match (denial.reason, &denial.request) {
        (Some("ask"), Some((id, until))) => {
            let until = clock_time(*until, denial.t);
            return format!(
                "[APPROVAL NEEDED] {message} Request {id} waits for a person until {until} UTC. \
                 Then make exactly this call again."
            );
        }
        (Some("refused"), _) => " A person has refused this call.",
        (Some("too_large"), _) => " Nobody can approve arguments of over 16 KiB.",
        (Some("batch"), _) => " Make the call outside a batch, so that a person can approve it.",
        (Some("too_many"), _) => " Too many calls wait for a person already.",
        _ => "",
    };
    format!("[POLICY DENIED] {message}{more}")
}

/// With its date where that is a day or more away.
fn clock_time(time: Micros, now: Micros) -> String {
    let format = if time.0.saturating_sub(now.0) < DAY_US {
        "%H:%M"
    } else {
        "%F %H:%M"
    };
    let time = Timestamp::from_microsecond(time.0.cast_signed()).unwrap_or(Timestamp::MAX);
    time.strftime(format).to_string()
}
