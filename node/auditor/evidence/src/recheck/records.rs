//! The fields of call records that a recheck reads. The verifier has accepted these records.

use std::ops::Deref;

use serde::Deserialize;

use tollbook_audit::commitment::ARGUMENTS;
use tollbook_audit::execution::{Execution, OutcomeCause};
use tollbook_audit::read::{IntentView, OutcomeView};
use tollbook_audit::unhex;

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

/// An intent, with what other records and the export add to it.
#[derive(Debug)]
pub(crate) struct CheckedIntent<'a> {
    record: IntentView<'a>,
    /// For a part of a grant without an owner: that grant's ID, from the history.
    pub(crate) parent: Option<String>,
    /// From the export's payloads, and not yet compared with the commitment.
    pub(crate) exported_claims: Option<ExportedClaims>,
}

impl<'a> Deref for CheckedIntent<'a> {
    type Target = IntentView<'a>;

    fn deref(&self) -> &IntentView<'a> {
        &self.record
    }
}

impl<'a> CheckedIntent<'a> {
    pub(crate) fn parse(index: u64, record: &'a [u8]) -> Result<Self, HistoryError> {
        let record = IntentView::parse(record).map_err(|_| HistoryError::Malformed(index))?;
        Ok(Self { record, parent: None, exported_claims: None })
    }

    /// Only a client that runs the call itself can ask its user first.
    pub(crate) fn is_left_to_prompt(&self) -> bool {
        self.context.prompt.is_some() && self.context.reported.is_some()
    }

    pub(crate) fn has_arguments(&self) -> bool {
        !self.argument_keys.is_empty()
            || self.argument_keys_more > 0
            || self.payload.stored.is_some()
    }

    /// The commitment to all arguments.
    pub(crate) fn commitment(&self) -> Option<[u8; 32]> {
        unhex(&self.commitment_to(ARGUMENTS)?)
    }

    /// The arguments' top-level keys, if there are any and the record names all of them in full.
    pub(crate) fn keys(&self) -> Option<Vec<String>> {
        self.whole_argument_keys().filter(|keys| !keys.is_empty())
    }

    /// The grant that counts as the user if there is no owner.
    pub(crate) fn token_holder(&self) -> &str {
        self.parent.as_deref().unwrap_or(&self.grant)
    }

    pub(crate) fn is_own_owner(&self) -> bool {
        self.owner.is_none() && self.parent.is_none()
    }
}

/// An outcome, with the conclusions that a recheck draws from it.
#[derive(Debug)]
pub(crate) struct CheckedOutcome<'a>(OutcomeView<'a>);

impl<'a> Deref for CheckedOutcome<'a> {
    type Target = OutcomeView<'a>;

    fn deref(&self) -> &OutcomeView<'a> {
        &self.0
    }
}

impl<'a> CheckedOutcome<'a> {
    pub(crate) fn parse(index: u64, record: &'a [u8]) -> Result<Self, HistoryError> {
        OutcomeView::parse(record).map(Self).map_err(|_| HistoryError::Malformed(index))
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
            && self.inspection.inspected.as_deref() != Some("withheld")
    }

    /// Whether the call's approval may serve another attempt.
    pub(crate) fn frees_approval(&self) -> bool {
        // Before 1.2.0, an unknown session was recorded like any other 404.
        let is_not_found = self.known_cause() == Some(OutcomeCause::Http(404));
        self.frees_approval_and_marks() || self.may_be_unsent() || is_not_found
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
