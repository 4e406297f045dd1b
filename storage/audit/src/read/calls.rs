//! Intents and outcomes with all their fields, for everything that reads calls from the audit log.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Deref;

use super::{RecordError, RecordKind, begin, finish};
use crate::decode::{ReadFields, ReadItem as _, RecordString};
use crate::encode::CUT;
use crate::execution::{Execution, OutcomeCause, frees_approval_and_marks};
use crate::record::ParsedDecision;
use crate::record::{ParsedDenial, ParsedIntent, ParsedOutcome};

/// A record about a call. It dereferences to the fields of its kind.
#[derive(Clone, Debug)]
pub struct CallRecord<'a, F> {
    pub call: RecordString<'a>,
    /// Microseconds since the Unix epoch.
    pub t: u64,
    pub node: u32,
    pub fields: F,
}

pub type IntentView<'a> = CallRecord<'a, ParsedIntent<'a>>;
pub type OutcomeView<'a> = CallRecord<'a, ParsedOutcome<'a>>;

impl<F> Deref for CallRecord<'_, F> {
    type Target = F;

    fn deref(&self) -> &F {
        &self.fields
    }
}

fn parse<'a, F: ReadFields<'a>>(
    wanted: RecordKind,
    record: &'a [u8],
) -> Result<CallRecord<'a, F>, RecordError> {
    let (kind, mut cursor) = begin(record)?;
    if kind != wanted {
        return Err(RecordError::Kind);
    }
    let record = CallRecord {
        call: cursor.field("call", RecordString::read_item)?,
        t: cursor.integer("t")?,
        node: cursor.small("node")?,
        fields: F::read(&mut cursor)?,
    };
    finish(cursor)?;
    Ok(record)
}

impl<'a> IntentView<'a> {
    pub fn parse(record: &'a [u8]) -> Result<Self, RecordError> {
        parse(RecordKind::Intent, record)
    }

    #[must_use]
    pub const fn is_allowed(&self) -> bool {
        self.denial().is_none()
    }

    #[must_use]
    pub const fn denial(&self) -> Option<&ParsedDenial<'a>> {
        match &self.fields.verdict {
            ParsedDecision::Allow => None,
            ParsedDecision::Deny(denial) => Some(denial),
        }
    }

    /// The rule that denied the call.
    #[must_use]
    pub fn rule(&self) -> Option<&str> {
        Some(&self.denial()?.rule)
    }

    /// Why the call was denied, if not by a rule's conditions.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        self.denial()?.reason.as_deref()
    }

    /// The arguments' top-level keys, if the record names all of them in full.
    #[must_use]
    pub fn whole_argument_keys(&self) -> Option<Vec<String>> {
        let keys = Vec::from_iter(self.argument_keys.iter().map(String::from));
        let is_whole = self.argument_keys_more == 0 && !keys.iter().any(|key| key.ends_with(CUT));
        is_whole.then_some(keys)
    }

    /// The commitment to the value at this path, in hex.
    #[must_use]
    pub fn commitment_to(&self, path: &str) -> Option<RecordString<'a>> {
        Some(self.commitments.iter().find(|(found, _)| **found == *path)?.1)
    }
}

impl<'a> OutcomeView<'a> {
    pub fn parse(record: &'a [u8]) -> Result<Self, RecordError> {
        parse(RecordKind::Outcome, record)
    }

    /// `None` without a cause, and for one that this version does not know.
    #[must_use]
    pub fn known_cause(&self) -> Option<OutcomeCause> {
        OutcomeCause::parse(self.cause.as_deref()?)
    }

    #[must_use]
    pub fn execution(&self) -> Execution {
        Execution::of(&self.status, self.cause.as_deref())
    }

    #[must_use]
    pub fn frees_approval_and_marks(&self) -> bool {
        frees_approval_and_marks(&self.status, self.cause.as_deref())
    }
}
