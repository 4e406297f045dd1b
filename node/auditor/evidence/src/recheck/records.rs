//! The fields of call records that a recheck reads. The verifier has accepted these records.

use serde::Deserialize;
use serde_json::value::RawValue;

use tollbook_audit::execution::{Execution, OutcomeCause, frees_approval_and_marks};
use tollbook_audit::unhex;

use crate::borrowed_text::BorrowedText;
use crate::calls::ExportedClaims;
use crate::history::HistoryError;

/// Marks the end of a string that was truncated to fit its record.
pub(crate) const CUT: char = '…';

pub(crate) fn parse<'a, T: Deserialize<'a>>(
    index: u64,
    record: &'a [u8],
) -> Result<T, HistoryError> {
    let text = str::from_utf8(record).ok();
    let parsed = text.and_then(|text| serde_json::from_str(text).ok());
    parsed.ok_or(HistoryError::Malformed(index))
}

/// The call that an intent resumes. Quotes inside strings are escaped, so the search can match only
/// the field itself.
pub(super) fn resumed_by(intent: &str) -> Option<&str> {
    const FIELD: &str = ",\"resumes\":\"";
    // `contains` is vectorised, and `split_once` is not.
    if !intent.contains(FIELD) {
        return None;
    }
    Some(intent.split_once(FIELD)?.1.split_once('"')?.0)
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(crate) struct CheckedIntent<'a> {
    pub(crate) call: BorrowedText<'a>,
    pub(crate) t: u64,
    pub(crate) grant: BorrowedText<'a>,
    pub(crate) label: BorrowedText<'a>,
    pub(crate) owner: Option<BorrowedText<'a>>,
    /// For a part of a grant without an owner: that grant's ID, from the history.
    #[serde(skip)]
    pub(crate) parent: Option<String>,
    pub(crate) server: BorrowedText<'a>,
    pub(crate) server_name: BorrowedText<'a>,
    pub(crate) method: BorrowedText<'a>,
    pub(crate) tool: Option<BorrowedText<'a>>,
    pub(crate) tool_definition: Option<BorrowedText<'a>>,
    verdict: BorrowedText<'a>,
    pub(crate) reason: Option<BorrowedText<'a>>,
    pub(crate) policy: Option<NamedPolicy<'a>>,
    pub(crate) policy_team: Option<BorrowedText<'a>>,
    /// Names and digests.
    #[serde(default)]
    pub(crate) guardrails: Vec<(BorrowedText<'a>, BorrowedText<'a>)>,
    pub(crate) grant_revision: u64,
    #[serde(default)]
    pub(crate) reservations: Vec<RecordedAmount<'a>>,
    argument_keys: Option<&'a RawValue>,
    #[serde(default)]
    argument_keys_more: u64,
    commitments: Option<&'a RawValue>,
    clear: Option<&'a RawValue>,
    pub(crate) resumes: Option<BorrowedText<'a>>,
    pub(crate) sign_in: Option<BorrowedText<'a>>,
    pub(crate) request: Option<BorrowedText<'a>>,
    reported: Option<BorrowedText<'a>>,
    prompt: Option<BorrowedText<'a>>,
    pub(crate) payload: Option<&'a RawValue>,
    pub(crate) payload_missing: Option<BorrowedText<'a>>,
    pub(crate) groups: Option<BorrowedText<'a>>,
    pub(crate) local_time: Option<BorrowedText<'a>>,
    pub(crate) claims_commitment: Option<BorrowedText<'a>>,
    pub(crate) mark_key: Option<BorrowedText<'a>>,
    /// Hashes and expiry times.
    #[serde(default)]
    pub(crate) marks: Vec<(BorrowedText<'a>, u64)>,
    /// Names and decisions.
    #[serde(default)]
    pub(crate) checks: Vec<(BorrowedText<'a>, BorrowedText<'a>)>,
    /// From the export's payloads, and not yet compared with the commitment.
    #[serde(skip)]
    pub(crate) exported_claims: Option<ExportedClaims>,
}

impl CheckedIntent<'_> {
    pub(crate) fn is_allowed(&self) -> bool {
        &*self.verdict == "allow"
    }

    /// Only a client that runs the call itself can ask its user first.
    pub(crate) const fn is_left_to_prompt(&self) -> bool {
        self.prompt.is_some() && self.reported.is_some()
    }

    pub(crate) const fn has_arguments(&self) -> bool {
        self.argument_keys.is_some() || self.argument_keys_more > 0 || self.payload.is_some()
    }

    /// The commitment to all arguments. Quotes inside strings are escaped, so the search finds only
    /// that item of the list.
    pub(crate) fn commitment(&self) -> Option<[u8; 32]> {
        let (_, rest) = self.commitments?.get().split_once("[\"args\",\"")?;
        unhex(rest.split_once('"')?.0)
    }

    /// The arguments' top-level keys, if the record names all of them in full.
    pub(crate) fn keys(&self) -> Option<Vec<String>> {
        let keys: Vec<String> = serde_json::from_str(self.argument_keys?.get()).ok()?;
        let is_whole = self.argument_keys_more == 0 && !keys.iter().any(|key| key.ends_with(CUT));
        is_whole.then_some(keys)
    }

    /// The argument paths and values that the policy recorded in plain text.
    pub(crate) fn clear(&self) -> Vec<(String, String)> {
        let clear = self.clear.and_then(|clear| serde_json::from_str(clear.get()).ok());
        clear.unwrap_or_default()
    }
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(crate) struct NamedPolicy<'a> {
    pub(crate) name: BorrowedText<'a>,
    pub(crate) revision: u64,
    pub(crate) digest: BorrowedText<'a>,
}

/// A reservation or a refund.
#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(crate) struct RecordedAmount<'a> {
    pub(crate) counter: BorrowedText<'a>,
    pub(crate) window: BorrowedText<'a>,
    pub(crate) scope: BorrowedText<'a>,
    pub(crate) window_start: u64,
    pub(crate) amount: u64,
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(crate) struct CheckedOutcome<'a> {
    pub(crate) call: BorrowedText<'a>,
    pub(crate) t: u64,
    pub(crate) grant: BorrowedText<'a>,
    status: BorrowedText<'a>,
    cause: Option<BorrowedText<'a>>,
    #[serde(default)]
    pub(crate) refunds: Vec<RecordedAmount<'a>>,
    #[serde(default)]
    pub(crate) seen: Vec<(BorrowedText<'a>, u64)>,
    inspected: Option<BorrowedText<'a>>,
    pub(crate) payload: Option<&'a RawValue>,
    pub(crate) result_commitment: Option<BorrowedText<'a>>,
    #[serde(default)]
    pub(crate) checks: Vec<(BorrowedText<'a>, BorrowedText<'a>)>,
}

impl CheckedOutcome<'_> {
    pub(crate) fn execution(&self) -> Execution {
        Execution::of(&self.status, self.cause.as_deref())
    }

    /// Whether the call may not have reached the server. Only then can quota be refunded.
    pub(crate) fn may_be_unsent(&self) -> bool {
        match &*self.status {
            "rpc_error" => false,
            // The first cluster versions recorded no causes.
            "upstream_down" if self.cause.is_none() => true,
            _ => self.execution() == Execution::DidNotRun,
        }
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        &*self.status == "ok"
    }

    /// Whether the server has reported an error.
    pub(crate) fn has_failed(&self) -> bool {
        self.execution() == Execution::Ran && !self.has_succeeded()
    }

    /// Whether the gateway has passed a server's result on to the client.
    pub(crate) fn has_delivered_result(&self) -> bool {
        matches!(&*self.status, "ok" | "tool_error")
            && self.cause.is_none()
            && self.inspected.as_deref() != Some("withheld")
    }

    /// Whether the call's approval may serve another attempt.
    pub(crate) fn frees_approval(&self) -> bool {
        let cause = self.cause.as_deref();
        // Before 1.2.0, an unknown session was recorded like any other 404.
        let is_not_found = cause.and_then(OutcomeCause::parse) == Some(OutcomeCause::Http(404));
        frees_approval_and_marks(&self.status, cause) || self.may_be_unsent() || is_not_found
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct CheckedApproval {
    pub(crate) call: String,
    pub(crate) t: u64,
    pub(crate) grant: String,
    pub(crate) request: String,
    #[serde(rename = "person")]
    pub(crate) user: String,
    pub(crate) decision: String,
    pub(crate) policy_digest: String,
    pub(crate) tool_definition: Option<String>,
}

impl CheckedIntent<'_> {
    /// The grant that counts as the user if there is no owner.
    pub(crate) fn token_holder(&self) -> &str {
        self.parent.as_deref().unwrap_or(&self.grant)
    }

    pub(crate) const fn is_own_owner(&self) -> bool {
        self.owner.is_none() && self.parent.is_none()
    }
}
