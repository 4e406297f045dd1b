//! The fields of call records that a recheck reads. The verifier has accepted these records.

use serde::Deserialize;
use serde_json::value::RawValue;

use tollbook_audit::unhex;

use crate::borrowed_text::BorrowedText;
use crate::calls::ExportedClaims;
use crate::history::HistoryError;

/// Marks the end of a string that was truncated to fit its record.
pub(super) const CUT: char = '…';

pub(super) fn parse<'a, T: Deserialize<'a>>(
    index: u64,
    record: &'a [u8],
) -> Result<T, HistoryError> {
    let text = str::from_utf8(record).ok();
    let parsed = text.and_then(|text| serde_json::from_str(text).ok());
    parsed.ok_or(HistoryError::Malformed(index))
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(super) struct CheckedIntent<'a> {
    pub(super) call: BorrowedText<'a>,
    pub(super) t: u64,
    pub(super) grant: BorrowedText<'a>,
    pub(super) label: BorrowedText<'a>,
    pub(super) owner: Option<BorrowedText<'a>>,
    /// For a part of a grant without an owner: that grant's ID, from the history.
    #[serde(skip)]
    pub(super) parent: Option<String>,
    pub(super) server: BorrowedText<'a>,
    pub(super) server_name: BorrowedText<'a>,
    pub(super) method: BorrowedText<'a>,
    pub(super) tool: Option<BorrowedText<'a>>,
    pub(super) tool_definition: Option<BorrowedText<'a>>,
    verdict: BorrowedText<'a>,
    pub(super) reason: Option<BorrowedText<'a>>,
    pub(super) policy: Option<NamedPolicy<'a>>,
    pub(super) policy_team: Option<BorrowedText<'a>>,
    /// Names and digests.
    #[serde(default)]
    pub(super) guardrails: Vec<(BorrowedText<'a>, BorrowedText<'a>)>,
    pub(super) grant_revision: u64,
    #[serde(default)]
    pub(super) reservations: Vec<RecordedAmount<'a>>,
    argument_keys: Option<&'a RawValue>,
    #[serde(default)]
    argument_keys_more: u64,
    commitments: Option<&'a RawValue>,
    clear: Option<&'a RawValue>,
    pub(super) resumes: Option<BorrowedText<'a>>,
    pub(super) sign_in: Option<BorrowedText<'a>>,
    pub(super) request: Option<BorrowedText<'a>>,
    reported: Option<BorrowedText<'a>>,
    prompt: Option<BorrowedText<'a>>,
    pub(super) payload: Option<&'a RawValue>,
    pub(super) payload_missing: Option<BorrowedText<'a>>,
    pub(super) groups: Option<BorrowedText<'a>>,
    pub(super) local_time: Option<BorrowedText<'a>>,
    pub(super) claims_commitment: Option<BorrowedText<'a>>,
    pub(super) mark_key: Option<BorrowedText<'a>>,
    /// Hashes and expiry times.
    #[serde(default)]
    pub(super) marks: Vec<(BorrowedText<'a>, u64)>,
    /// Names and verdicts.
    #[serde(default)]
    pub(super) checks: Vec<(BorrowedText<'a>, BorrowedText<'a>)>,
    /// From the export's payloads, and not yet compared with the commitment.
    #[serde(skip)]
    pub(super) exported_claims: Option<ExportedClaims>,
}

impl CheckedIntent<'_> {
    pub(super) fn is_allowed(&self) -> bool {
        &*self.verdict == "allow"
    }

    /// Only a client that runs the call itself can ask its user first.
    pub(super) const fn is_left_to_prompt(&self) -> bool {
        self.prompt.is_some() && self.reported.is_some()
    }

    pub(super) const fn has_arguments(&self) -> bool {
        self.argument_keys.is_some() || self.argument_keys_more > 0 || self.payload.is_some()
    }

    /// The commitment to all arguments. Quotes inside strings are escaped, so the search finds only
    /// that item of the list.
    pub(super) fn commitment(&self) -> Option<[u8; 32]> {
        let (_, rest) = self.commitments?.get().split_once("[\"args\",\"")?;
        unhex(rest.split_once('"')?.0)
    }

    /// The arguments' top-level keys, if the record names all of them in full.
    pub(super) fn keys(&self) -> Option<Vec<String>> {
        let keys: Vec<String> = serde_json::from_str(self.argument_keys?.get()).ok()?;
        let is_whole = self.argument_keys_more == 0 && !keys.iter().any(|key| key.ends_with(CUT));
        is_whole.then_some(keys)
    }

    /// The argument paths and values that the policy recorded in plain text.
    pub(super) fn clear(&self) -> Vec<(String, String)> {
        let clear = self.clear.and_then(|clear| serde_json::from_str(clear.get()).ok());
        clear.unwrap_or_default()
    }
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(super) struct NamedPolicy<'a> {
    pub(super) name: BorrowedText<'a>,
    pub(super) revision: u64,
    pub(super) digest: BorrowedText<'a>,
}

/// A reservation or a refund.
#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(super) struct RecordedAmount<'a> {
    pub(super) counter: BorrowedText<'a>,
    pub(super) window: BorrowedText<'a>,
    pub(super) scope: BorrowedText<'a>,
    pub(super) window_start: u64,
    pub(super) amount: u64,
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(super) struct CheckedOutcome<'a> {
    pub(super) call: BorrowedText<'a>,
    pub(super) t: u64,
    pub(super) grant: BorrowedText<'a>,
    status: BorrowedText<'a>,
    cause: Option<BorrowedText<'a>>,
    #[serde(default)]
    pub(super) refunds: Vec<RecordedAmount<'a>>,
    #[serde(default)]
    pub(super) seen: Vec<(BorrowedText<'a>, u64)>,
    inspected: Option<BorrowedText<'a>>,
    #[serde(default)]
    pub(super) checks: Vec<(BorrowedText<'a>, BorrowedText<'a>)>,
}

impl CheckedOutcome<'_> {
    /// Whether the call may not have reached the server. Only then can quota be refunded.
    pub(super) fn may_be_unsent(&self) -> bool {
        let was_sent = matches!(self.cause.as_deref(), Some("reply_cut" | "no_reply"));
        &*self.status == "not_sent" || (&*self.status == "upstream_down" && !was_sent)
    }

    /// Whether the gateway has passed a server's result on to the client.
    pub(super) fn has_delivered_result(&self) -> bool {
        matches!(&*self.status, "ok" | "tool_error")
            && self.cause.is_none()
            && self.inspected.as_deref() != Some("withheld")
    }

    /// Whether the call's approval may serve another attempt.
    pub(super) fn frees_approval(&self) -> bool {
        let cause = self.cause.as_deref();
        self.may_be_unsent() || matches!(cause, Some("http_401" | "http_404" | "http_407"))
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct CheckedApproval {
    pub(super) call: String,
    pub(super) t: u64,
    pub(super) grant: String,
    pub(super) request: String,
    #[serde(rename = "person")]
    pub(super) user: String,
    pub(super) decision: String,
    pub(super) policy_digest: String,
    pub(super) tool_definition: Option<String>,
}

impl CheckedIntent<'_> {
    /// The grant that counts as the user if there is no owner.
    pub(super) fn token_holder(&self) -> &str {
        self.parent.as_deref().unwrap_or(&self.grant)
    }

    pub(super) const fn is_own_owner(&self) -> bool {
        self.owner.is_none() && self.parent.is_none()
    }
}
