//! Payload capture in the simulated gateway. The state machine does not decrypt, so a "ciphertext"
//! is a sequence of bytes that the oracle can compute again from the call.

use tollbook_state::command::{
    CallId, Captured, Ciphertext, Command, IntentField, IntentFrom, OutcomeField,
};

use crate::audit_log::call_text;

/// The payload for a call's record of this kind.
pub(crate) fn ciphertext(call: &str, kind: &str) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(call.as_bytes()).update(kind.as_bytes());
    let length = hasher.finalize().as_bytes().first().copied().unwrap_or(0);
    let mut bytes = vec![0; 32 + usize::from(length)];
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}

fn captured(call: CallId, kind: &str) -> Captured {
    Captured::Stored(Ciphertext(ciphertext(&call_text(call), kind).into()))
}

/// The same intent or outcome with its payloads, and the calls whose arguments it has. `None` for
/// other commands.
pub(crate) fn with_payloads(command: &Command) -> Option<(Command, Vec<CallId>)> {
    if let Command::Outcome(outcome) = command {
        let result = OutcomeField::Payload(captured(outcome.call, "outcome"));
        return Some((Command::OutcomeWith(outcome.clone(), vec![result]), vec![]));
    }
    let (asked, mut fields) = if let Command::Intent(intent) = command {
        let asked =
            IntentFrom { intent: intent.clone(), clear: Vec::new(), from: None, resumes: None };
        (asked, Vec::new())
    } else if let Command::IntentControlled(asked, None, controls) = command {
        (asked.clone(), vec![IntentField::Controls(controls.clone())])
    } else {
        return None;
    };
    let elements = asked.intent.elements.iter();
    let calls: Vec<CallId> = elements.map(|element| element.call).collect();
    let arguments = |call: &CallId| IntentField::Payload(*call, captured(*call, "intent"));
    fields.extend(calls.iter().map(arguments));
    Some((Command::IntentWith(asked, fields), calls))
}
