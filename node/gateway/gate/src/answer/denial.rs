//! The texts that an agent receives when its call is denied: first the policy's message, then
//! advice on what to do next. Clients compare the first text, so advice is never added to it.

use jiff::Timestamp;
use uuid::Uuid;

use tollbook_state::command::{CallId, Cause, NotCaptured};
use tollbook_state::{Denial, DenialHint, DeniedBy, Micros};

const DAY_US: u64 = 86_400_000_000;
/// The first text of a lock's denial. The lock's reason is for administrators only.
pub(crate) const LOCKED: &str = "[LOCKED] This access is suspended.";
pub(crate) const LOCKED_ADVICE: &str =
    "Do not retry, and do not try another way. Tell the user to contact an administrator.";
/// For a `not_known` rule that does not ask.
pub(crate) const UNKNOWN_VALUE_ADVICE: &str = "An argument has a value, such as an address, that \
    is not among the user's known values. Do not try another form of it. Tell the user, who can \
    have an administrator add it.";
const OTHER_CALLS_FIRST: &str = "First make your other calls that do not depend on this one, so \
    that they can be decided together.";
/// Replaces the reason `ask` for a held call whose approval an identical call has used.
pub(crate) const DUPLICATE: &str = "duplicate";
/// Replaces the reason `ask` for a held call that can no longer be approved.
pub(crate) const VOID: &str = "void";

/// Replaces the ID of a call whose denial is only counted, and has no record to look up.
pub(crate) const COUNTED: CallId = CallId([0; 16]);

/// The first text of a denial: the rule's message or name, and the state of any approval.
pub(crate) fn first_text(denial: &Denial) -> String {
    // Generated policies may have an empty string in place of a missing message.
    let message = denial.message.as_ref().filter(|text| !text.trim().is_empty());
    let message = message.unwrap_or(&denial.rule);
    let more = match (denial.reason, &denial.request) {
        _ if matches!(denial.by, DeniedBy::Policy(Cause::NotCaptured(_))) => {
            " The arguments must be stored for auditing, and these cannot be."
        }
        (Some("ask"), Some((id, until))) => {
            let until = clock_time(*until, denial.t);
            let other = match &denial.hint {
                Some(DenialHint::OtherApproved(other)) => format!(
                    " Your earlier request {other} for this tool is approved: to use it, repeat \
                     that call with exactly the same arguments."
                ),
                Some(_) | None => String::new(),
            };
            return format!(
                "[APPROVAL NEEDED] {message} Request {id} waits for approval until {until} UTC. \
                 Then make exactly this call again.{other}"
            );
        }
        (Some("refused"), _) => match &denial.hint {
            Some(DenialHint::Rejected(why)) => &format!(" An approver rejected this call: {why}"),
            Some(_) | None => " An approver rejected this call.",
        },
        (Some(DUPLICATE), _) => " An identical call has used the approval.",
        (Some(VOID), _) => {
            " The approval request has expired or was displaced, or the access has changed."
        }
        (Some("too_large"), _) => " The arguments are too large to be approved.",
        (Some("batch"), _) => " Make the call outside a batch, so that it can be approved.",
        (Some("too_many"), _) => " Too many calls are pending approval.",
        (Some("check_failed"), _) => " A required check gave no answer.",
        (Some("marks_lost"), _) => " The gateway cannot tell whether this call repeats another.",
        (Some("marks_full"), _) => " The gateway cannot remember more of this user's calls.",
        _ => "",
    };
    format!("[POLICY DENIED] {message}{more}")
}

/// The second text of a denial: what to change or wait for, and the call ID for an administrator.
/// `hint` names the arguments to change, and `link` is the page on which the user can confirm.
pub(crate) fn advice(
    denial: &Denial,
    is_about_task: bool,
    hint: Option<&str>,
    link: Option<&str>,
) -> String {
    let advice = match (denial.reason, &denial.hint, denial.by) {
        (_, _, DeniedBy::Lock(id)) => &format!("{LOCKED_ADVICE} Lock ID: {id}."),
        _ if let Some(hint) = hint => hint,
        (Some("ask"), ..) if let Some(link) = link => &format!(
            "Ask the user to confirm the call at {link} in their browser. Do not open the link \
             yourself, and do not change the arguments. {OTHER_CALLS_FIRST}"
        ),
        (Some("ask"), ..) => &format!(
            "Tell the user which request is pending approval, and do not change the arguments. \
             {OTHER_CALLS_FIRST}"
        ),
        (Some("refused"), ..) => "Do not repeat this call. Tell the user, or find another way.",
        (Some(DUPLICATE), ..) => "Use the result of the other call, and do not repeat this one.",
        (Some(VOID), ..) => "Tell the user. If the call is still wanted, make it again.",
        (_, _, DeniedBy::Policy(Cause::NotCaptured(NotCaptured::TooLarge))) => {
            "Send shorter arguments, or tell the user that an administrator must raise the \
             capture limit."
        }
        (Some("too_large"), ..) => "Send shorter arguments.",
        (_, _, DeniedBy::Policy(Cause::NotCaptured(NotCaptured::OverBudget))) => {
            "This grant has used up today's storage for large arguments. Send arguments of at most \
             256 KiB, or wait until 00:00 UTC."
        }
        (_, _, DeniedBy::Policy(Cause::NotCaptured(NotCaptured::NoKey))) => {
            "This grant has no encryption key for today. Wait until 00:00 UTC, or ask the user \
             for a new grant."
        }
        (Some("batch"), ..) => "Send the call by itself.",
        (Some("check_failed"), ..) => {
            "Try again later. If it fails again, tell the user to contact an administrator."
        }
        (Some("marks_full" | "marks_lost"), ..) => {
            "Do not retry. Tell the user to contact an administrator."
        }
        (Some("too_many"), ..) => "Wait until the pending requests are decided, then call again.",
        (Some("amount"), ..) => {
            "Give the amount that a quota counts, as a positive number. It must be whole, or have \
             no more decimal places than the quota allows."
        }
        (Some("indeterminate"), ..) => {
            "A rule cannot evaluate an argument. Send each in its plain form and its usual type."
        }
        (_, Some(DenialHint::ResetsAt(time)), _) => &format!(
            "The call would exceed a rate limit or quota, which resets at {} UTC. Wait until then.",
            clock_time(*time, denial.t)
        ),
        (_, Some(DenialHint::Seen), _) => {
            "The rule applies because of data that the user received earlier. That stops counting \
             after 25 hours, or when an approver resets it."
        }
        (_, _, DeniedBy::Policy(Cause::Pin { .. } | Cause::NoSchema(_))) => {
            "Use a tool from the current list, or wait until an administrator reviews this one."
        }
        (_, _, DeniedBy::Policy(Cause::Rule { .. })) => {
            "The same call will be denied again. Change the arguments, or ask the user to have an \
             administrator change the policy."
        }
        (_, _, DeniedBy::Limit(_)) => {
            "This call alone exceeds a quota, so waiting does not help. Ask for a smaller amount, \
             or send less data."
        }
        (_, _, DeniedBy::Policy(_)) => {
            "The policy does not allow this with any arguments. Use something else, or ask the \
             user to have an administrator change the policy."
        }
    };
    let ran = if is_about_task {
        "The task's own call may have run, so do not repeat it."
    } else {
        "The call did not run."
    };
    if denial.call == COUNTED {
        return format!("{ran} {advice}");
    }
    format!("{ran} {advice} Call ID: {}", Uuid::from_bytes(denial.call.0))
}

/// Formats a time, with its date if it is a day or more away.
fn clock_time(time: Micros, now: Micros) -> String {
    let format = if time.0.saturating_sub(now.0) < DAY_US { "%H:%M" } else { "%F %H:%M" };
    let time = Timestamp::from_microsecond(time.0.cast_signed()).unwrap_or(Timestamp::MAX);
    time.strftime(format).to_string()
}
