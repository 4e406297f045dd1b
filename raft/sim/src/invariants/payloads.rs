//! After healing, every member has the payload of every call that reached a server, byte for byte,
//! and every other payload that a record refers to.

use std::collections::BTreeMap;

use tollbook_audit::payload::{PayloadRef, reference_in};

use super::{Evidence, InvariantMonitor};
use crate::audit_log::call_text;
use crate::capture::ciphertext;

pub(super) fn check(evidence: &Evidence<'_>, _witness: &InvariantMonitor) -> Result<(), String> {
    let mut arguments: BTreeMap<&str, PayloadRef> = BTreeMap::new();
    for (index, entry) in evidence.audit_log.entries.iter().enumerate() {
        let Some(payload) = reference_in(&entry.bytes) else {
            continue;
        };
        let call = entry.text("call");
        let kind = entry.kind();
        if kind == "intent" {
            arguments.insert(call, payload);
        }
        for (node, files) in evidence.payloads {
            if stored(files, &payload) != Some(&ciphertext(call, kind)) {
                return Err(format!(
                    "node {node} lacks the payload of record {index}, the {kind} of call {call}"
                ));
            }
        }
    }
    let history = evidence.history;
    let sent = history.captured.iter();
    for call in sent.filter(|call| history.sent.contains_key(call)) {
        let call = call_text(*call);
        if !arguments.contains_key(call.as_str()) {
            return Err(format!("call {call} was sent, and has no payload"));
        }
    }
    Ok(())
}

fn stored<'a>(files: &'a BTreeMap<u64, Vec<u8>>, payload: &PayloadRef) -> Option<&'a [u8]> {
    let rest = files.get(&payload.file)?;
    let rest = rest.get(usize::try_from(payload.at).ok()?..)?;
    rest.get(..usize::try_from(payload.bytes).ok()?)
}
