//! Checks across records: each grant's sequence numbers have no gap, and each outcome follows its
//! own intent.
//!
//! Apart from the active revisions, this is the only verifier state that grows with the log: one
//! number for each grant, and an entry for each call that is open, or ended as `unknown` or
//! `detached`.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::check::Check;
use crate::read::{IntentDecision, RecordKind, RecordText, RecordView};

/// The state of the calls in the records read so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calls {
    /// Highest `gs` of each grant.
    grants: BTreeMap<String, u64>,
    /// Allowed intents without an outcome.
    open: BTreeMap<String, OpenIntent>,
    /// Grants of calls whose outcome is `unknown` or `detached`; one late outcome may still come.
    awaited: BTreeMap<String, String>,
    /// Earlier records are unavailable: sequence numbers may start anywhere, and an outcome's
    /// intent may be missing.
    within: bool,
}

/// An allowed intent without an outcome.
#[derive(Clone, Debug)]
pub(crate) struct OpenIntent {
    /// The index of its record.
    pub(crate) index: u64,
    grant: String,
}

impl Calls {
    pub(crate) fn open(&self) -> impl ExactSizeIterator<Item = (&String, &OpenIntent)> {
        self.open.iter()
    }

    pub(crate) const fn allow_missing_start(&mut self) {
        self.within = true;
    }

    pub(crate) fn record(&mut self, index: u64, view: &RecordView<'_>) -> Result<(), Check> {
        if let (Some(gs), Some(grant)) = (view.gs, view.grant) {
            self.sequence(gs, grant)?;
        }
        match view.kind {
            RecordKind::Intent => self.intent(index, view),
            RecordKind::Outcome => self.outcome(view),
            RecordKind::Census => self.census(view),
            RecordKind::Access
            | RecordKind::Admin
            | RecordKind::Approval
            | RecordKind::Baseline
            | RecordKind::Clock
            | RecordKind::Config
            | RecordKind::Connection
            | RecordKind::DenyAuth
            | RecordKind::Erase
            | RecordKind::Genesis
            | RecordKind::Key
            | RecordKind::List
            | RecordKind::Manifest
            | RecordKind::Newer
            | RecordKind::Node
            | RecordKind::Prune
            | RecordKind::Refused
            | RecordKind::Seal
            | RecordKind::Software
            | RecordKind::State
            | RecordKind::Text => Ok(()),
        }
    }

    fn sequence(&mut self, gs: u64, grant: RecordText<'_>) -> Result<(), Check> {
        let last = self.grants.get_mut(grant.raw());
        let first = if self.within { gs } else { 1 };
        let expected = last.as_ref().map_or(first, |last| last.saturating_add(1));
        if gs != expected {
            return Err(Check::GrantSequence { expected, found: gs });
        }
        match last {
            Some(last) => *last = gs,
            None => drop(self.grants.insert(grant.raw().into(), gs)),
        }
        Ok(())
    }

    fn census(&self, view: &RecordView<'_>) -> Result<(), Check> {
        let is = |grant: RecordText<'_>| self.grants.get(grant.raw()).copied();
        let agrees = |(grant, gs)| is(grant).map_or(self.within, |is| is == gs);
        if view.counted().all(agrees) { Ok(()) } else { Err(Check::Census) }
    }

    fn intent(&mut self, index: u64, view: &RecordView<'_>) -> Result<(), Check> {
        let (Some(call), Some(grant)) = (view.call, view.grant) else {
            return Err(Check::CallMissing);
        };
        if self.open.contains_key(call.raw()) {
            return Err(Check::CallTwice);
        }
        if view.verdict == Some(IntentDecision::Allow) {
            let open = OpenIntent { index, grant: grant.raw().into() };
            self.open.insert(call.raw().into(), open);
        }
        Ok(())
    }

    fn outcome(&mut self, view: &RecordView<'_>) -> Result<(), Check> {
        let (Some(call), Some(grant), Some(status)) = (view.call, view.grant, view.status) else {
            return Err(Check::CallMissing);
        };
        let is_awaited = matches!(status.raw(), "unknown" | "detached");
        let of = if view.late {
            if is_awaited {
                return Err(Check::OutcomeLate);
            }
            let of = self.awaited.remove(call.raw());
            of.ok_or(Check::OutcomeLate)
        } else {
            let open = self.open.remove(call.raw()).map(|open| open.grant);
            open.ok_or(Check::OutcomeWithoutIntent)
        };
        match of {
            Ok(of) if of != grant.raw() => return Err(Check::OutcomeGrant),
            Err(check) if !self.within => return Err(check),
            Ok(_) | Err(_) => {}
        }
        if is_awaited {
            self.awaited.insert(call.raw().into(), grant.raw().into());
        }
        Ok(())
    }
}
