//! One view of a record of any kind, for searches, filters and tables.

use std::cell::RefCell;

use serde::Deserialize;
use simd_json::Buffers;
use simd_json::serde::from_slice_with_buffers;

pub use crate::borrowed_text::BorrowedText;

/// The fields that records are selected or listed by. They have the names of the audit log's
/// format, and a record has only those of its kind.
#[derive(Debug, Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'r"))]
pub struct RecordFields<'r> {
    /// The kind of record.
    pub k: BorrowedText<'r>,
    /// Only in `seal` records, and in the lines that the admin API returns.
    pub index: u64,
    /// Microseconds since the Unix epoch.
    pub t: u64,
    #[serde(rename = "from")]
    pub address: Option<BorrowedText<'r>>,
    pub call: Option<BorrowedText<'r>>,
    pub grant: Option<BorrowedText<'r>>,
    pub label: Option<BorrowedText<'r>>,
    pub owner: Option<BorrowedText<'r>>,
    pub server: Option<BorrowedText<'r>>,
    pub server_name: Option<BorrowedText<'r>>,
    pub method: Option<BorrowedText<'r>>,
    pub tool: Option<BorrowedText<'r>>,
    pub verdict: Option<BorrowedText<'r>>,
    pub rule: Option<BorrowedText<'r>>,
    pub conversation: Option<BorrowedText<'r>>,
    pub request: Option<BorrowedText<'r>>,
    pub status: Option<BorrowedText<'r>>,
    pub cause: Option<BorrowedText<'r>>,
    pub actor: Option<BorrowedText<'r>>,
    pub action: Option<BorrowedText<'r>>,
    pub target: Option<BorrowedText<'r>>,
    pub name: Option<BorrowedText<'r>>,
    pub event: Option<BorrowedText<'r>>,
    pub source: Option<BorrowedText<'r>>,
    pub reason: Option<BorrowedText<'r>>,
    pub origin: Option<BorrowedText<'r>>,
    pub host: Option<BorrowedText<'r>>,
    pub port: Option<u64>,
    pub decision: Option<BorrowedText<'r>>,
    pub change: Option<BorrowedText<'r>>,
    pub reported_name: Option<BorrowedText<'r>>,
    pub reported_version: Option<BorrowedText<'r>>,
    pub package: Option<BorrowedText<'r>>,
    pub package_version: Option<BorrowedText<'r>>,
    pub count: Option<u64>,
    pub offered: Option<u64>,
    pub shown: Option<u64>,
}

impl<'r> RecordFields<'r> {
    /// Reads a record of the gateway's own audit log with simd-json, which rewrites `copy`.
    /// Verification and rechecks trust no record, and have strict readers of their own.
    pub fn read(record: &'r [u8], copy: &'r mut Vec<u8>) -> Option<Self> {
        thread_local! {
            static BUFFERS: RefCell<Buffers> = RefCell::default();
        }
        record.clone_into(copy);
        BUFFERS.with_borrow_mut(|buffers| from_slice_with_buffers(copy, buffers).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_with_any_value_that_the_encoder_writes() {
        for other in ["18446744073709551615", "true", r#""\udb40\udc01\u0000""#, r#"[{"a":[]}]"#] {
            let record = format!(r#"{{"k":"intent","other":{other},"t":7,"tool":"a\"\u00e9"}}"#);
            let mut copy = Vec::new();
            let fields = RecordFields::read(record.as_bytes(), &mut copy).expect(other);
            assert_eq!((fields.t, fields.tool.as_deref()), (7, Some("a\"é")));
        }
        assert!(RecordFields::read(b"{\"k\":", &mut Vec::new()).is_none());
    }
}
