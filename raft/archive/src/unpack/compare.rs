//! Compares an unpacked archive's payloads, day keys and points with what its records require.

use std::collections::BTreeMap;

use tollbook_audit::Micros;
use tollbook_audit::payload::{PayloadFault, PayloadFiles, first_record_since};
use tollbook_audit::read::{RecordKind, RecordView};
use tollbook_state::State;
use tollbook_state::command::GrantId;

use super::{Unpacked, Unpacking};
use crate::error::{ArchiveError, ObjectFault};
use crate::layout::ArchivedFile;
use crate::required::{DAY_US, signed_records};

impl Unpacking<'_> {
    /// Unpacks the payloads too. `state` has the loaded rows.
    pub(super) fn compare(
        &mut self,
        unpacked: &Unpacked,
        state: Option<&State>,
        tell: &mut dyn FnMut(&str),
    ) -> Result<(), ArchiveError> {
        let empty = State::new();
        let retained = self.first_retained(state.unwrap_or(&empty))?;
        self.payloads(retained, tell)?;
        tell("comparing the payloads, keys and states with the records");
        let with_keys = if self.keys.is_empty() { None } else { state };
        if let Some((at, state)) = unpacked.state.zip(with_keys)
            && unpacked.is_legacy
        {
            self.compare_private_rows(at, state);
        }
        let first = retained.max(unpacked.first_record).max(self.required.pruned_before);
        self.compare_payloads(first, with_keys);
        self.compare_legacy_states()?;
        self.compare_points()
    }

    /// The first record whose payload must exist. The mark in the erasable place is exact but not
    /// signed, so it counts only as far as the log's retention allows.
    fn first_retained(&mut self, state: &State) -> Result<u64, ArchiveError> {
        let Self { required, keys, .. } = &*self;
        let until = Micros(required.expired_until_us(state.capture().retention_us));
        let allowed = first_record_since(self.into, until, self.signed);
        let allowed = allowed.map_err(ArchiveError::at(&self.log))?.max(required.pruned_before);
        let claimed = keys.expired_before();
        if keys.is_empty() {
            return Ok(allowed);
        }
        // A mark above all records is no fault if they have all expired.
        if claimed.min(self.signed) > allowed {
            self.problems.push(ObjectFault::ExpiresEarly.of(&keys.expiry_key(claimed)));
            return Ok(allowed);
        }
        Ok(claimed)
    }

    /// Checks that each settled record from `first` on has its payload, and the key for it.
    /// `with_keys` knows the archive's day keys.
    fn compare_payloads(&mut self, first: u64, with_keys: Option<&State>) {
        let lacks_key = |grant: String, day: u64| {
            let id = grant.as_bytes().try_into().map(GrantId).ok().zip(u32::try_from(day).ok());
            let is_held =
                |state: &State| id.is_some_and(|(id, day)| state.day_keys.get(&id, day).is_some());
            !with_keys.is_none_or(is_held) && !self.required.erased.contains_key(&(grant, day))
        };
        let mut files = PayloadFiles::open(self.into);
        let mut faults = BTreeMap::new();
        let mut first_day = None;
        let mut keyless = BTreeMap::new();
        for (index, record) in signed_records(self.into, first, self.settled) {
            let Ok(view) = RecordView::parse(&record) else { break };
            let first_day = *first_day.get_or_insert(view.t.0 / DAY_US);
            let Some(payload) = view.payload else { continue };
            match files.read(index, &payload) {
                Ok(_) | Err(PayloadFault::Expired) => {}
                Err(PayloadFault::Changed) => {
                    faults.entry(payload.file).or_insert(ObjectFault::WrongPayloads(index));
                }
                Err(PayloadFault::Cut | PayloadFault::Missing | PayloadFault::Unreadable) => {
                    faults.entry(payload.file).or_insert(ObjectFault::LacksPayloads(index));
                }
            }
            // Pruning deletes the keys of earlier days, which a call around midnight can have.
            if let Some((grant, day)) = day_key_of(&view).filter(|(_, day)| *day >= first_day)
                && lacks_key(grant, day)
            {
                keyless.entry(day).or_insert(index);
            }
        }
        for (file, fault) in faults {
            let folder = ArchivedFile::Payloads(file).folder(&self.archive.log);
            if !self.problems.iter().any(|known| known.key.starts_with(&folder)) {
                self.problems.push(fault.of(&folder));
            }
        }
        for (day, index) in keyless {
            self.problems.push(ObjectFault::LacksDayKey(index).of(&self.keys.day_key_pattern(day)));
        }
    }
}

/// The grant and the day of an intent's key. A call's ID begins with its time in milliseconds.
fn day_key_of(record: &RecordView<'_>) -> Option<(String, u64)> {
    if record.kind != RecordKind::Intent {
        return None;
    }
    let call = record.call?.raw();
    let millis = u64::from_str_radix(&call.get(..13)?.replace('-', ""), 16).ok()?;
    Some((record.grant?.decode().into_owned(), millis / (DAY_US / 1_000)))
}
