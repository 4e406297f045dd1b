//! The simulated disk's payload files.

use std::collections::BTreeMap;
use std::io::IoSlice;

use parking_lot::MutexGuard;

use crate::error::EngineError;
use crate::payloads::{OwnWrites, PayloadNote, PayloadStamps, PayloadStore, unexplained};

use super::{Disk, DiskContents, DiskStep, SeededPicker};

/// The payload folder of a simulated disk.
#[derive(Clone, Debug, Default)]
pub(super) struct MemoryPayloads {
    files: BTreeMap<u64, MemoryPayloadFile>,
    notes: BTreeMap<PayloadNote, Vec<u8>>,
    /// The last stamp that a file was given.
    stamps: u64,
    own: BTreeMap<u64, OwnWrites>,
    /// Planted bug: syncs skip the payload files.
    skips_syncs: bool,
}

#[derive(Clone, Debug, Default)]
struct MemoryPayloadFile {
    bytes: Vec<u8>,
    /// None until the file's name is durable.
    durable: Option<Vec<u8>>,
    /// Offset and content of the writes since the last sync.
    unsynced: Vec<(usize, Vec<u8>)>,
    stamp: u64,
}

impl MemoryPayloads {
    /// With `picks`, simulates a power loss: each unsynced write survives fully, partly or not at
    /// all.
    pub(super) fn crash(&mut self, picks: Option<&mut SeededPicker>) {
        let Some(picks) = picks else { return };
        self.files.retain(|_, file| file.durable.is_some() || picks.below(2) == 0);
        for file in self.files.values_mut() {
            if file.unsynced.is_empty() {
                continue;
            }
            let durable = file.durable.get_or_insert_default();
            for (at, mut bytes) in file.unsynced.drain(..) {
                bytes.truncate(picks.below(2 * bytes.len() + 1));
                overwrite(durable, at, &bytes);
            }
            file.bytes.clone_from(durable);
            self.stamps += 1;
            file.stamp = self.stamps;
        }
    }
}

fn overwrite(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    let end = at.saturating_add(bytes.len());
    file.resize(file.len().max(end), 0);
    if let Some(place) = file.get_mut(at..end) {
        place.copy_from_slice(bytes);
    }
}

impl Disk {
    /// The payload files as they are now, by number.
    #[must_use]
    pub fn payloads(&self) -> BTreeMap<u64, Vec<u8>> {
        let platter = self.lock();
        let files = platter.payloads.files.iter();
        files.map(|(number, file)| (*number, file.bytes.clone())).collect()
    }

    /// The bytes of each payload file that would survive a power loss.
    #[must_use]
    pub fn durable_payloads(&self) -> BTreeMap<u64, Vec<u8>> {
        let platter = self.lock();
        let files = platter.payloads.files.iter();
        files.filter_map(|(number, file)| Some((*number, file.durable.clone()?))).collect()
    }

    /// Changes, creates or deletes payload files behind the engine's back, durably.
    pub fn edit_payloads(&self, edit: impl FnOnce(&mut BTreeMap<u64, Vec<u8>>)) {
        let mut edited = self.payloads();
        edit(&mut edited);
        let payloads = &mut self.lock().payloads;
        let before = std::mem::take(&mut payloads.files).into_iter();
        for (number, file) in before {
            if edited.get(&number) == Some(&file.bytes) {
                payloads.files.insert(number, file);
            } else {
                payloads.own.insert(number, OwnWrites::Disturbed);
            }
        }
        for (number, bytes) in edited {
            payloads.stamps += 1;
            let file = MemoryPayloadFile {
                durable: Some(bytes.clone()),
                bytes,
                unsynced: Vec::new(),
                stamp: payloads.stamps,
            };
            payloads.files.entry(number).or_insert(file);
        }
    }

    /// Plants a bug: syncs no longer cover the payload files.
    pub fn skip_payload_syncs(&self) {
        self.lock().payloads.skips_syncs = true;
    }
}

/// The payload folder of a disk, as one boot sees it.
#[derive(Clone, Debug)]
pub(super) struct DiskPayloads {
    disk: Disk,
    boot: u64,
}

impl DiskPayloads {
    pub(super) fn new(disk: &Disk, boot: u64) -> Self {
        // A new process knows nothing of what happened to the files before it.
        disk.lock().payloads.own.clear();
        let disk = disk.clone();
        Self { disk, boot }
    }

    fn powered(&self) -> Result<MutexGuard<'_, DiskContents>, EngineError> {
        let platter = self.disk.lock();
        platter.power(self.boot).map(|()| platter)
    }

    fn step(&self, step: DiskStep) -> Result<MutexGuard<'_, DiskContents>, EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, step).map(|()| platter)
    }
}

impl PayloadStore for DiskPayloads {
    fn write_parts(
        &self,
        number: u64,
        at: u64,
        parts: &mut [IoSlice<'_>],
    ) -> Result<(), EngineError> {
        let payloads = &mut self.step(DiskStep::Write)?.payloads;
        let before = payloads.files.get(&number).map(|file| file.stamp);
        let own = OwnWrites::Since(before);
        payloads.own.entry(number).or_insert(own);
        payloads.stamps += 1;
        let file = payloads.files.entry(number).or_default();
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        let bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        overwrite(&mut file.bytes, at, &bytes);
        file.unsynced.push((at, bytes));
        file.stamp = payloads.stamps;
        Ok(())
    }

    fn read(&self, number: u64, at: u64, length: usize) -> Result<Vec<u8>, EngineError> {
        let platter = self.powered()?;
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        let file = platter.payloads.files.get(&number);
        let rest = file.and_then(|file| file.bytes.get(at..));
        let rest = rest.unwrap_or_default();
        Ok(rest.get(..length).unwrap_or(rest).to_vec())
    }

    fn sync(&self) -> Result<(), EngineError> {
        let mut platter = self.powered()?;
        let mut files = platter.payloads.files.values();
        if platter.payloads.skips_syncs || files.all(|file| file.unsynced.is_empty()) {
            return Ok(());
        }
        platter.step(self.boot, DiskStep::Sync)?;
        for file in platter.payloads.files.values_mut() {
            let durable = file.durable.get_or_insert_default();
            for (at, bytes) in file.unsynced.drain(..) {
                overwrite(durable, at, &bytes);
            }
        }
        Ok(())
    }

    fn remove(&self, number: u64, bytes_max: u64) -> Result<bool, EngineError> {
        let payloads = &mut self.step(DiskStep::Write)?.payloads;
        let file = payloads.files.get(&number);
        if file.is_none_or(|file| file.bytes.len() as u64 > bytes_max) {
            return Ok(false);
        }
        payloads.files.remove(&number);
        payloads.own.remove(&number);
        Ok(true)
    }

    fn changed(&self, stamps: &mut PayloadStamps) -> Result<Vec<u64>, EngineError> {
        let payloads = &mut self.powered()?.payloads;
        let files = payloads.files.iter();
        let now = files.map(|(number, file)| (*number, file.stamp)).collect();
        Ok(unexplained(stamps, now, &std::mem::take(&mut payloads.own)))
    }

    fn note(&self, note: PayloadNote) -> Result<Vec<u8>, EngineError> {
        let platter = self.powered()?;
        let content = platter.payloads.notes.get(&note);
        Ok(content.cloned().unwrap_or_default())
    }

    fn put_note(&self, note: PayloadNote, content: &[u8]) -> Result<(), EngineError> {
        let mut platter = self.step(DiskStep::Write)?;
        platter.payloads.notes.insert(note, content.to_vec());
        Ok(())
    }
}
