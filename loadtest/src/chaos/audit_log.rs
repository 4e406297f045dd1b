//! Reads a node's audit log from its files, as an auditor would.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use serde_json::Value;

use tollbook_audit::dir::Records;

use super::client::traceparent;
use crate::processes::HarnessError;

/// Raw records by index.
pub(super) type RawRecords = BTreeMap<u64, Vec<u8>>;

/// The decision on one call.
#[derive(Clone, Debug)]
pub(super) struct Intent {
    pub(super) index: u64,
    pub(super) label: String,
    pub(super) allowed: bool,
    pub(super) at_us: u64,
    /// The outcome's `status`, and whether the charge was refunded.
    pub(super) outcome: Option<(String, bool)>,
}

/// The parts of an audit log that the invariants check.
#[derive(Debug, Default)]
pub(super) struct AuditRecords {
    /// Keyed by the client's call number.
    pub(super) intents: HashMap<u64, Intent>,
    /// The index of the revocation record, by grant name.
    pub(super) revoked: HashMap<String, u64>,
    /// Calls with a second intent.
    pub(super) twice: Vec<u64>,
}

/// All records in a node's data directory.
pub(super) fn read(dir: &Path) -> Result<RawRecords, HarnessError> {
    let records = Records::open(dir, 0)?;
    let failed = |error: tollbook_audit::dir::RecordsError| HarnessError::new(error.to_string());
    records.map(|record| record.map_err(failed)).collect()
}

impl AuditRecords {
    pub(super) fn of(pages: &RawRecords) -> Self {
        let mut audit_log = Self::default();
        let mut open = HashMap::new();
        for (index, bytes) in pages {
            let record: Value = serde_json::from_slice(bytes).unwrap_or_default();
            let text = |key: &str| record.get(key).and_then(Value::as_str).unwrap_or_default();
            match text("k") {
                "intent" => {
                    let Some(number) = number(text("traceparent")) else {
                        continue;
                    };
                    open.insert(text("call").to_owned(), number);
                    let intent = Intent {
                        index: *index,
                        label: text("label").to_owned(),
                        allowed: text("verdict") == "allow",
                        at_us: record.get("t").and_then(Value::as_u64).unwrap_or_default(),
                        outcome: None,
                    };
                    if audit_log.intents.insert(number, intent).is_some() {
                        audit_log.twice.push(number);
                    }
                }
                "outcome" => {
                    let number = open.get(text("call"));
                    let intent = number.and_then(|number| audit_log.intents.get_mut(number));
                    if let Some(intent) = intent {
                        let refunds = record.get("refunds").and_then(Value::as_array);
                        let refunded = refunds.is_some_and(|refunds| !refunds.is_empty());
                        let before = intent.outcome.as_ref().is_some_and(|outcome| outcome.1);
                        intent.outcome = Some((text("status").to_owned(), refunded || before));
                    }
                }
                "admin" if text("action") == "grant_revoke" => {
                    audit_log.revoked.insert(text("name").to_owned(), *index);
                }
                _ => {}
            }
        }
        audit_log
    }

    /// The number of the grant's allowed calls that were not refunded.
    pub(super) fn charged(&self, label: &str) -> u64 {
        let charged = self.intents.values().filter(|intent| {
            let given_back = intent.outcome.as_ref().is_some_and(|outcome| outcome.1);
            intent.label == label && intent.allowed && !given_back
        });
        u64::try_from(charged.count()).unwrap_or(u64::MAX)
    }
}

/// Extracts the call number from a `traceparent`.
fn number(text: &str) -> Option<u64> {
    let hex = text.split('-').nth(1)?;
    let number = u64::from_str_radix(hex, 16).ok()?;
    (traceparent(number) == text).then_some(number)
}
