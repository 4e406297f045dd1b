//! Applies one Raft entry: updates the state, and writes its payloads, frames and rows. This is
//! where records are encoded and hashed, so a large entry is applied off the consensus thread.
//! So is any entry that may take long, and on a copy of the state, so that no reader waits for it.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::sync::Arc;

use tollbook_audit::frame::Frame;
use tollbook_state::codec::{CodecError, decode_batch};
use tollbook_state::command::{Batch, BatchId, MAX_CLUSTER_VERSION, Micros};
use tollbook_state::{
    Effects, EntryMeta, Member, MemberRole, Membership, Payload, Rejection, State,
};
use tollbook_storage::{Engine, FrameWriteResult, MetaKey, SegmentFrame};

use crate::codec::{AppliedMark, encode_mark};
use crate::fatal::{Fatal, FatalFailure};
use crate::state::SharedState;
use crate::stats::{StatCounters, add};
use crate::types::{EntryPayload, LogEntry, LogId, RaftMembership};

/// The state and the storage that entries are applied to, one entry at a time.
pub(crate) struct EntryApplier<E> {
    pub(crate) engine: Arc<E>,
    pub(crate) state: SharedState,
    pub(crate) counters: Arc<StatCounters>,
    pub(crate) fatal: Fatal,
}

/// What is known of an entry before it is applied.
pub(crate) struct DecodedEntry {
    pub(crate) place: Option<BatchId>,
    /// `None` if it has no batch, or one that is invalid or too large to decode on the way.
    pub(crate) batch: Option<Batch>,
}

impl DecodedEntry {
    pub(crate) fn is_brief(&self, state: &SharedState) -> bool {
        self.batch.as_ref().is_none_or(|batch| state.read().is_brief(batch))
    }

    /// Decodes the batch, unless this node has proposed it and still has it.
    pub(crate) fn decode(&mut self, entry: &LogEntry) {
        if let EntryPayload::Normal(proposal) = &entry.payload
            && self.batch.is_none()
        {
            self.batch = decode_batch(&proposal.batch).ok();
        }
    }
}

impl<E: Engine> EntryApplier<E> {
    /// `mark` is stored with the entry's rows, if it writes any. Returns the entry's effects, and
    /// the number of bytes that were added to the audit log and its payloads.
    pub(crate) fn apply(
        &self,
        entry: &LogEntry,
        mut decoded: DecodedEntry,
        mark: &AppliedMark,
    ) -> io::Result<(Effects, u64)> {
        self.fatal.check()?;
        let index = entry.log_id.index;
        decoded.decode(entry);
        let (effects, versions) = if decoded.is_brief(&self.state) {
            let mut state = self.state.write();
            let (effects, versions) = Self::change_state(&mut state, entry, decoded);
            self.state.note_entry(&effects);
            (effects, versions)
        } else {
            // Calls share the consensus thread, so one that waited for the lock would stop the
            // heartbeats. Nothing else writes to the state meanwhile.
            let mut copy = self.state.read().clone();
            let (effects, versions) = Self::change_state(&mut copy, entry, decoded);
            let mut state = self.state.write();
            std::mem::swap(&mut *state, &mut copy);
            self.state.note_entry(&effects);
            // Freeing the former state can take long.
            drop(state);
            (effects, versions)
        };
        self.reach(versions, index)?;
        if let Some(Rejection::Undecodable(CodecError::UnknownVersion { .. })) = effects.rejected {
            return Err(self.fatal.fail(FatalFailure::Newer { index }));
        }
        // Payloads before their records, so that a reader of a record finds its payload.
        let payload_bytes = self.write_payloads(&effects)?;
        // Write the audit log before the database: a state must never be durable ahead of its
        // frames.
        let bytes = payload_bytes + self.write_frames(&effects.frames)?;
        // A crash here leaves frames ahead of the state. The replay compares them and finds them
        // equal.
        if !effects.writes.is_empty() {
            let written = self.engine.apply(index, &encode_mark(mark), &effects.writes);
            written.map_err(|error| self.fatal.fail(error))?;
            // A crash before the next flush loses these rows, which the replay restores.
        }
        Ok((effects, bytes))
    }

    /// Applies the entry to the in-memory state. Returns its effects, and the cluster version
    /// before and after it.
    fn change_state(
        state: &mut State,
        entry: &LogEntry,
        decoded: DecodedEntry,
    ) -> (Effects, (u16, u16)) {
        let leader = node_number(entry.log_id.leader_id.node_id);
        let node = decoded.place.map_or(leader, |place| place.node);
        let LogId { leader_id, index } = entry.log_id;
        let mut meta = EntryMeta { term: leader_id.term, log_index: index, node, stamp: None };
        let before = state.version();
        let effects = match &entry.payload {
            EntryPayload::Blank => state.apply(meta, Payload::Blank),
            EntryPayload::Normal(proposal) => {
                meta.stamp = Some(Micros(proposal.stamp));
                let bytes = &proposal.batch;
                match decoded.batch {
                    Some(batch) => {
                        debug_assert!(
                            decode_batch(bytes).as_ref() == Ok(&batch),
                            "other nodes apply the same commands"
                        );
                        state.apply(meta, Payload::OwnBatch(bytes, batch))
                    }
                    None => state.apply(meta, Payload::Batch(bytes)),
                }
            }
            EntryPayload::Membership(membership) => {
                state.apply(meta, Payload::Membership(&members(membership)))
            }
        };
        (effects, (before, state.version()))
    }

    /// Stamps the data directory with a new cluster version before any data of that version is
    /// written, so that older binaries refuse to open it. Fails if this binary does not support it.
    pub(crate) fn reach(&self, versions: (u16, u16), index: u64) -> io::Result<()> {
        let (before, version) = versions;
        if version <= before {
            return Ok(());
        }
        if version > MAX_CLUSTER_VERSION {
            return Err(self.fatal.fail(FatalFailure::Newer { index }));
        }
        let stamp = u32::from(version).to_be_bytes();
        let stamped = self.engine.put_meta(MetaKey::Format, &stamp);
        stamped.and_then(|()| self.engine.sync()).map_err(|error| self.fatal.fail(error))
    }

    fn write_payloads(&self, effects: &Effects) -> io::Result<u64> {
        let store = self.engine.payloads();
        let mut bytes = 0;
        for write in &effects.payloads {
            let parts = write.ciphertexts.iter().map(|ciphertext| IoSlice::new(&ciphertext.0));
            let mut parts: Vec<_> = parts.collect();
            bytes += parts.iter().map(|part| part.len() as u64).sum::<u64>();
            let written = store.write_parts(write.file, write.at, &mut parts);
            written.map_err(|error| self.fatal.fail(error))?;
            // A crash here, or before the next sync, may lose them; the replay writes them again.
        }
        Ok(bytes)
    }

    fn write_frames(&self, frames: &[Frame]) -> io::Result<u64> {
        let mut written = 0;
        for frame in frames {
            let wrote = self.engine.append_frame(SegmentFrame {
                segment: frame.segment_first_index,
                offset: frame.segment_offset,
                frame_no: frame.frame_no,
                bytes: &frame.bytes,
            });
            match wrote.map_err(|error| self.fatal.fail(error))? {
                FrameWriteResult::Compared => add(&self.counters.frames_compared, 1),
                FrameWriteResult::Written => {
                    add(&self.counters.frames_written, 1);
                    written += frame.bytes.len() as u64;
                }
            }
        }
        Ok(written)
    }
}

fn members(membership: &RaftMembership) -> Membership {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let role = |id| {
        if voters.contains(id) { MemberRole::Voter } else { MemberRole::Learner }
    };
    Membership {
        nodes: membership
            .nodes()
            .map(|(id, peer)| Member {
                node: node_number(*id),
                role: role(id),
                name: peer.name.clone(),
                key: peer.verifier_key.clone(),
            })
            .collect(),
    }
}

fn node_number(id: u64) -> u32 {
    u32::try_from(id).expect("options give 32 bits, and the codec reads no more")
}
