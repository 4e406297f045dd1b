//! Writes the records of a partial export and their proof. The first pass finds the objects that
//! the selected calls refer to, and the second pass writes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;

use crate::SignedRecords;
use crate::passes::{CHANGED, each, parse};
use crate::subject::EvidenceSubject;
use tollbook_audit::dir::partial::links::{
    GrantNames, RecordLink, Referent, counts, is_about_user, is_timeless, referents,
};
use tollbook_audit::dir::{self, LogRecord, VerifyOptions, read_checkpoint};
use tollbook_audit::layout::{CHECKPOINT, CHECKPOINTS, note_name};
use tollbook_audit::partial::PartialSelection;
use tollbook_audit::partial::gaps::GapRoots;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{IntentDecision, RecordKind, RecordView};
use tollbook_audit::report::Report;
use tollbook_audit::tree::leaf_hash;

/// Decides which records are exported.
#[derive(Debug)]
pub(crate) struct PartialPlan<'s> {
    selection: &'s PartialSelection,
    subject: &'s EvidenceSubject,
    /// The objects that the calls of the period refer to.
    referred: BTreeSet<Referent>,
    /// Records that are exported to prove a boundary: seals, the newest `prune` record, and each
    /// grant's last numbered record before the period.
    edges: BTreeSet<u64>,
    /// The index of each grant's last numbered record before the period.
    before: BTreeMap<&'s str, u64>,
    /// Grants whose first numbered record after the period has been written.
    closed: BTreeSet<String>,
    /// Calls of the period whose final outcome has not been written yet.
    awaited: BTreeSet<String>,
}

impl<'s> PartialPlan<'s> {
    /// `source` is the verification of the log in `dir`.
    pub(crate) fn new(
        dir: &Path,
        selection: &'s PartialSelection,
        subject: &'s EvidenceSubject,
        source: &Report,
        options: &VerifyOptions,
    ) -> io::Result<Self> {
        let size = source.signed();
        let mut referred = BTreeSet::new();
        let mut before = BTreeMap::new();
        let mut prune = None;
        each(dir, source.first_record..size, |LogRecord { index, bytes, .. }| {
            let Some((text, view)) = parse(bytes) else {
                return Ok(());
            };
            if view.kind == RecordKind::Prune && source.first_record > 0 {
                prune = Some(index);
            }
            let grant = view.gs.and(view.grant).map(|grant| grant.decode());
            if let Some(grant) = grant.and_then(|grant| selection.grants.get(&*grant)) {
                if selection.is_early(view.t) {
                    before.insert(grant.as_str(), index);
                } else if selection.covers(view.t) {
                    referred.extend(referents(&view, &Fields::of(text)));
                }
            }
            Ok(())
        })?;
        // A record ends a subtree, so the seal of the auditor's checkpoint proves its root too.
        let known = options.known.as_deref();
        let known = known.and_then(|path| read_checkpoint(path).ok());
        let sizes = known.map(|(_, known)| known.size).into_iter().chain([size]);
        let seals = sizes.filter_map(|size| size.checked_sub(1));
        Ok(Self {
            selection,
            subject,
            referred,
            edges: before.values().copied().chain(prune).chain(seals).collect(),
            before,
            closed: BTreeSet::new(),
            awaited: BTreeSet::new(),
        })
    }

    pub(crate) fn write(
        mut self,
        dir: &Path,
        source: &Report,
        records: &mut dyn Write,
        proof: &mut dyn Write,
    ) -> io::Result<()> {
        let mut gaps = GapRoots::after(&dir::tree_before(dir, source.first_record)?);
        for record in SignedRecords::open(dir, source)? {
            let (index, record) = record?;
            let (text, view) = parse(&record).ok_or_else(|| io::Error::other(CHANGED))?;
            if self.edges.contains(&index) || self.includes(index, &view, text) {
                gaps.include().try_for_each(|root| proof.write_all(&root))?;
                writeln!(records, "{{\"index\":{index},\"record\":{text}}}")?;
            } else {
                gaps.omit(leaf_hash(&record));
            }
        }
        Ok(())
    }

    fn includes(&mut self, index: u64, view: &RecordView<'_>, text: &str) -> bool {
        let selection = self.selection;
        let is_selected = |grant: &str| selection.grants.contains(grant);
        if let (Some(_), Some(grant)) = (view.gs, view.grant) {
            let grant = grant.decode();
            return is_selected(&grant) && self.includes_numbered(&grant, view);
        }
        let fields = Fields::of(text);
        if self.subject.is_own_account(index, view, &fields) == Some(false) {
            return false;
        }
        let links_names =
            !selection.other_names.is_empty() && self.subject.directory.is_source(index);
        // Configuration from before the period still applies in it, and records that explain the
        // period may have been written after it.
        let is_relevant = !selection.is_late(view.t) || is_timeless(view) || links_names;
        if is_relevant && is_about_user(selection, view, &fields) {
            return true;
        }
        match RecordLink::of(view, &fields) {
            RecordLink::Grant(grant)
                if matches!(view.kind, RecordKind::Connection | RecordKind::DenyAuth) =>
            {
                is_selected(&grant) && selection.covers(view.t)
            }
            RecordLink::Grant(grant) if view.kind == RecordKind::Approval => {
                let is_used = || referents(view, &fields).any(|one| self.referred.contains(&one));
                is_selected(&grant) && (selection.covers(view.t) || is_used())
            }
            RecordLink::Grant(grant) => {
                // A later rename shows that the period's records are the user's.
                let is_rename = || GrantNames::of(view, &fields).is_some_and(|of| of.is_rename);
                is_selected(&grant) && (is_relevant || is_rename())
            }
            RecordLink::Referent(one) => is_relevant && self.referred.contains(&one),
            RecordLink::Census => {
                let mut counted = counts(view, &fields).peekable();
                // A census of records that are left out would look like a gap.
                let has_begun = |grant: &str| self.before.get(grant).is_none_or(|at| *at < index);
                let is_wanted = |grant: &str| is_selected(grant) && has_begun(grant);
                counted.peek().is_some() && counted.all(|(grant, _)| is_wanted(&grant))
            }
            RecordLink::Log => match view.genesis {
                Some(genesis) => genesis.prior.is_some(),
                // Settings that explain which records and payloads exist.
                None => is_relevant && fields.text("target").is_some(),
            },
            RecordLink::Other => false,
        }
    }

    fn includes_numbered(&mut self, grant: &str, view: &RecordView<'_>) -> bool {
        if self.selection.is_early(view.t) {
            return false;
        }
        let is_late = self.selection.is_late(view.t);
        let call = view.call.map_or("", |call| call.raw());
        let ends_awaited = view.kind == RecordKind::Outcome && self.awaited.contains(call);
        let status = view.status.map(|status| status.raw());
        if ends_awaited && !matches!(status, Some("unknown" | "detached")) {
            self.awaited.remove(call);
        }
        if !is_late {
            if view.verdict == Some(IntentDecision::Allow) && self.selection.until.is_some() {
                self.awaited.insert(call.to_owned());
            }
            return true;
        }
        let is_edge = !self.closed.contains(grant) && self.closed.insert(grant.to_owned());
        is_edge || ends_awaited
    }
}

/// The signed checkpoint that the verification of the log accepted.
pub(crate) fn checkpoint_of(
    dir: &Path,
    source: &Report,
    options: &VerifyOptions,
) -> io::Result<String> {
    let log = dir::log_dir(dir);
    let size = source.signed();
    // The numbered file comes first, because witnesses' signatures are added to it.
    let own = [log.join(CHECKPOINTS).join(note_name(size)), log.join(CHECKPOINT)];
    let files = own.into_iter().chain(options.known.clone());
    let mut notes = files.filter_map(|path| read_checkpoint(&path).ok());
    let note = notes.find(|(_, checkpoint)| checkpoint.size == size);
    note.map(|(text, _)| text).ok_or_else(|| io::Error::other(CHANGED))
}
