//! Temporary files next to the audit log segments. They have their own lock, so that frames can be
//! appended while a peer's segment is being written.

use std::collections::BTreeMap;

use crate::blocking::DiskMutex;
use crate::error::{EngineError, ReceiveSegmentError};
use crate::incoming::{FrameMismatchKind, Incoming, IncomingPart};
use crate::limits::SYNC_INCOMING_BYTES;
use crate::segments::{Files, Segments};

/// One temporary file of each kind.
pub(crate) trait PartFiles {
    /// Creates a new empty file, replacing any previous one. Not durable.
    fn begin(&mut self, part: IncomingPart) -> Result<(), EngineError>;
    /// Appends to the file. Not durable.
    fn append(&mut self, part: IncomingPart, bytes: &[u8]) -> Result<(), EngineError>;
    /// Makes the file's bytes durable.
    fn sync(&mut self, part: IncomingPart) -> Result<(), EngineError>;
}

/// Tracks the current writer of each temporary file.
#[derive(Debug)]
pub(crate) struct PartWriters<P> {
    files: P,
    tickets: u64,
    writers: BTreeMap<IncomingPart, PartWriter>,
}

#[derive(Clone, Copy, Debug)]
struct PartWriter {
    ticket: u64,
    unsynced_bytes: u64,
}

impl<P: PartFiles> PartWriters<P> {
    pub(crate) const fn new(files: P) -> Self {
        Self { files, tickets: 0, writers: BTreeMap::new() }
    }

    /// Verifies received bytes, then writes them.
    pub(crate) fn take<F: Files>(
        &mut self,
        audit_log: &DiskMutex<Segments<F>>,
        incoming: &mut Incoming,
        bytes: &[u8],
    ) -> Result<(), ReceiveSegmentError> {
        let at = incoming.bytes();
        incoming.check(bytes)?;
        let mut writer = match incoming.ticket {
            Some(ticket) => self.writer(incoming, ticket)?,
            None => self.begin(incoming)?,
        };
        if incoming.differs_at.is_none() {
            let held = audit_log.lock().read(incoming.segment, at, bytes.len())?;
            let same = held.iter().zip(bytes).take_while(|(a, b)| a == b).count();
            incoming.differs_at = (same < held.len()).then_some(at.saturating_add(same as u64));
        }
        self.files.append(incoming.part, bytes)?;
        // A crash before the segment is complete leaves a temporary file, which the next start
        // removes.
        writer.unsynced_bytes = writer.unsynced_bytes.saturating_add(bytes.len() as u64);
        if writer.unsynced_bytes >= SYNC_INCOMING_BYTES {
            self.files.sync(incoming.part)?;
            writer.unsynced_bytes = 0;
        }
        self.writers.insert(incoming.part, writer);
        Ok(())
    }

    /// Syncs a complete incoming segment and moves it into place.
    pub(crate) fn put<F: Files>(
        &mut self,
        audit_log: &DiskMutex<Segments<F>>,
        incoming: &Incoming,
    ) -> Result<(), ReceiveSegmentError> {
        incoming.check_whole()?;
        let ticket = incoming.ticket.unwrap_or_default();
        self.writer(incoming, ticket)?;
        self.files.sync(incoming.part)?;
        self.writers.remove(&incoming.part);
        Ok(audit_log.lock().put(incoming)?)
    }

    fn writer(&self, incoming: &Incoming, ticket: u64) -> Result<PartWriter, ReceiveSegmentError> {
        let writer = self.writers.get(&incoming.part);
        let writer = writer.filter(|writer| writer.ticket == ticket).copied();
        Ok(writer.ok_or_else(|| incoming.unfit(FrameMismatchKind::Superseded))?)
    }

    fn begin(&mut self, incoming: &mut Incoming) -> Result<PartWriter, EngineError> {
        self.tickets += 1;
        incoming.ticket = Some(self.tickets);
        self.files.begin(incoming.part)?;
        Ok(PartWriter { ticket: self.tickets, unsynced_bytes: 0 })
    }
}
