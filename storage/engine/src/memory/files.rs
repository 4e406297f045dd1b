//! The simulated disk's files: audit log segments and their auxiliary files.

use std::collections::BTreeMap;

use crate::error::EngineError;
use crate::incoming::IncomingPart;
use crate::parts::PartFiles;
use crate::segments::Files;

use super::{AuxiliaryFile, Disk, DiskContents, DiskStep, File};

/// A directory of the disk, as one boot sees it.
#[derive(Debug)]
pub(super) struct DiskFiles {
    pub(super) disk: Disk,
    pub(super) boot: u64,
}

impl DiskFiles {
    fn change(
        &self,
        segment: u64,
        step: DiskStep,
        change: impl FnOnce(&mut File),
    ) -> Result<(), EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, step)?;
        change(platter.files.entry(segment).or_default());
        Ok(())
    }
}

impl Files for DiskFiles {
    fn list(&self) -> Result<BTreeMap<u64, u64>, EngineError> {
        let platter = self.disk.lock();
        Ok(platter.files.iter().map(|(&name, file)| (name, file.bytes.len() as u64)).collect())
    }

    fn read_at(&self, segment: u64, offset: u64, length: usize) -> Result<Vec<u8>, EngineError> {
        let platter = self.disk.lock();
        platter.power(self.boot)?;
        Ok(platter.files.get(&segment).map_or_else(Vec::new, |file| file.read_at(offset, length)))
    }

    fn create(&mut self, segment: u64) -> Result<(), EngineError> {
        self.change(segment, DiskStep::Write, |_| {})
    }

    fn append(&mut self, segment: u64, offset: u64, bytes: &[u8]) -> Result<(), EngineError> {
        let mut platter = self.disk.lock();
        let powered = platter.power(self.boot).is_ok();
        let step = platter.step(self.boot, DiskStep::Write);
        let file = platter.files.entry(segment).or_default();
        if step.is_ok() {
            assert_eq!(file.bytes.len() as u64, offset, "a segment grows at its end");
            file.bytes.extend_from_slice(bytes);
        } else if powered {
            // The write during which power was lost may have partly reached the disk.
            file.bytes.extend_from_slice(bytes.get(..bytes.len() / 2).unwrap_or_default());
        }
        step
    }

    fn cut(&mut self, segment: u64, length: u64) -> Result<(), EngineError> {
        self.change(segment, DiskStep::Write, |file| {
            file.bytes.truncate(usize::try_from(length).unwrap_or(usize::MAX));
            file.synced = file.bytes.len();
        })
    }

    fn sync(&mut self, segment: u64) -> Result<(), EngineError> {
        self.change(segment, DiskStep::Sync, |file| {
            file.synced = file.bytes.len();
        })
    }

    fn place(&mut self, part: IncomingPart, segment: u64) -> Result<(), EngineError> {
        match part {
            IncomingPart::Head => self.rename(AuxiliaryFile::Part(part), |platter, file| {
                platter.asides.insert(AuxiliaryFile::Staged, file);
            }),
            IncomingPart::Segment => self.rename(AuxiliaryFile::Part(part), |platter, file| {
                platter.files.insert(segment, file);
            }),
        }
    }

    fn staged(&self) -> Result<Option<u64>, EngineError> {
        let staged = |file: &File| file.bytes.len() as u64;
        Ok(self.disk.lock().asides.get(&AuxiliaryFile::Staged).map(staged))
    }

    fn read_staged(&self, offset: u64, length: usize) -> Result<Vec<u8>, EngineError> {
        let platter = self.disk.lock();
        platter.power(self.boot)?;
        Ok(platter
            .asides
            .get(&AuxiliaryFile::Staged)
            .map_or_else(Vec::new, |file| file.read_at(offset, length)))
    }

    fn adopt(&mut self, segment: u64) -> Result<(), EngineError> {
        self.rename(AuxiliaryFile::Staged, |platter, file| {
            platter.files.insert(segment, file);
        })
    }

    fn discard(&mut self) -> Result<(), EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, DiskStep::Write)?;
        platter.asides.remove(&AuxiliaryFile::Staged);
        Ok(())
    }

    fn remove(&mut self, segment: u64) -> Result<(), EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, DiskStep::Write)?;
        platter.files.remove(&segment);
        Ok(())
    }
}

impl DiskFiles {
    /// Takes two steps. If power is lost at the first, nothing is renamed. If it is lost at the
    /// second, the directory sync, the rename has happened.
    fn rename(
        &self,
        from: AuxiliaryFile,
        to: impl FnOnce(&mut DiskContents, File),
    ) -> Result<(), EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, DiskStep::Write)?;
        if let Some(file) = platter.asides.remove(&from) {
            to(&mut platter, file);
        }
        platter.step(self.boot, DiskStep::Sync)
    }

    fn change_part(
        &self,
        part: IncomingPart,
        step: DiskStep,
        change: impl FnOnce(&mut File),
    ) -> Result<(), EngineError> {
        let mut platter = self.disk.lock();
        platter.step(self.boot, step)?;
        change(platter.asides.entry(AuxiliaryFile::Part(part)).or_default());
        Ok(())
    }
}

impl PartFiles for DiskFiles {
    fn begin(&mut self, part: IncomingPart) -> Result<(), EngineError> {
        self.change_part(part, DiskStep::Write, |file| *file = File::default())
    }

    fn append(&mut self, part: IncomingPart, bytes: &[u8]) -> Result<(), EngineError> {
        self.change_part(part, DiskStep::Write, |file| {
            file.bytes.extend_from_slice(bytes);
        })
    }

    fn sync(&mut self, part: IncomingPart) -> Result<(), EngineError> {
        self.change_part(part, DiskStep::Sync, |file| file.synced = file.bytes.len())
    }
}
