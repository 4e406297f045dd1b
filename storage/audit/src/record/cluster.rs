//! The records about the cluster and the audit log itself.

use super::declaration::fields;
use crate::decode::RecordString;
use crate::decode::{ReadFields, RecordCursor, RecordError};
use crate::encode::{ItemLimits, RecordWriter, WriteFields, WriteItem};
use crate::hex;
use crate::limits::{
    CENSUS_MAX, ID_BYTES_MAX, MEMBERS_MAX, NAME_BYTES_MAX, TEXT_BYTES_MAX, UNUSED_BYTES_MAX,
    UNUSED_MAX, WINDOW_BYTES_MAX,
};

fields! {
    /// The first record, which identifies the log.
    #[derive(Clone, Copy, Debug)]
    pub struct GenesisRecord<'a> => ParsedGenesis {
        /// C2SP origin line, `<name>/tollbook/<cluster uuid>`.
        origin: text(TEXT_BYTES_MAX),
        /// C2SP verifier key of the log key (`name+hash+base64`).
        log_key: text(TEXT_BYTES_MAX),
        /// (node id, C2SP verifier key of that node's cosigning key).
        members: cut_list<(u32, &'a str), (u32, RecordString<'a>)>(
            MEMBERS_MAX, [2 * NAME_BYTES_MAX]
        ),
        /// The version of Tollbook that created the log.
        software: text(NAME_BYTES_MAX),
        /// Three-line body of the last note of the log that this one continues, after a restore.
        prior: optional_text(TEXT_BYTES_MAX),
    }
}

fields! {
    /// The record counts of the grants that have had a record since the last census.
    #[derive(Clone, Copy, Debug)]
    pub struct CensusRecord<'a> => ParsedCensus {
        /// (public id of the grant, `gs` of its newest record).
        grants: cut_list<(&'a str, u64), (RecordString<'a>, u64)>(CENSUS_MAX, [ID_BYTES_MAX]),
    } from version 2 {
        /// Grants that were asked about and have no numbered record.
        unused: list<&'a str, RecordString<'a>>(UNUSED_MAX, [UNUSED_BYTES_MAX]),
    }
}

fields! {
    /// Authorises nodes to delete old records. They retain the hashes that prove the rest.
    #[derive(Clone, Copy, Debug)]
    pub struct PruneRecord<'a> => ParsedPrune {
        /// As in [`AdminRecord`].
        actor: text(NAME_BYTES_MAX),
        /// Index of the first record that is retained.
        before: integer,
        /// Hex digest of all grants, policies and servers, which the pruned records described.
        objects: text(ID_BYTES_MAX),
    }
}

fields! {
    /// Raft membership.
    #[derive(Clone, Copy, Debug)]
    pub struct ConfigRecord<'a> => ParsedConfig {
        /// `config_epoch` of the frames from this one on.
        epoch: small,
        /// The members from here on.
        members: cut_list<Member<'a>, (u32, RecordString<'a>, RecordString<'a>)>(
            MEMBERS_MAX, [WINDOW_BYTES_MAX, 2 * NAME_BYTES_MAX]
        ),
    }
}

/// One member as a `config` record names it.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// The node ID.
    pub node: u32,
    /// `voter` or `learner`.
    pub role: &'a str,
    /// C2SP verifier key of its cosigning key.
    pub key: &'a str,
}

fields! {
    /// The log key changed. Checkpoints after this record are signed by the new key.
    #[derive(Clone, Copy, Debug)]
    pub struct KeyRecord<'a> => ParsedKey {
        /// `config_epoch` of the frames from this one on.
        epoch: small,
        /// As in [`AdminRecord`].
        actor: text(NAME_BYTES_MAX),
        /// C2SP verifier key of the log key until here.
        former: text(TEXT_BYTES_MAX),
        /// C2SP verifier key of the log key from here on.
        log_key: text(TEXT_BYTES_MAX),
    } from version 2 {
        /// The text of a [`SignedKeyChange`](crate::key_change::SignedKeyChange).
        signatures: optional_text(TEXT_BYTES_MAX),
    }
}

fields! {
    /// A timestamp was more than a second behind the log's clock, which was paused instead of going
    /// back; or an operator accepted a clock jump.
    #[derive(Clone, Copy, Debug)]
    pub struct ClockRecord => ParsedClock {
        /// The timestamp from the proposer's or leader's clock.
        stamp: time,
        /// Whether an operator accepted the jump. If not, the clock was paused.
        accepted: boolean,
    }
}

fields! {
    /// The last leaf of a checkpoint, alone in its frame. It puts the frame headers before it under
    /// the signed root.
    #[derive(Clone, Copy, Debug)]
    pub struct SealRecord<'a> => ParsedSeal {
        /// Hex of the chain head before this frame (its own `prev_frame_hash`).
        chain: text(ID_BYTES_MAX),
        /// Its own index, which is `first_index`.
        index: integer,
        /// `frame_no`
        frame: integer,
        term: integer,
        log_index: integer,
        config_epoch: small,
        /// Hex SHA-256 of the three-line body of the previous note; absent for the first.
        previous: optional_text(ID_BYTES_MAX),
        /// Hash of the newest externally cosigned checkpoint.
        beacon: optional_text(ID_BYTES_MAX),
    }
}

fields! {
    /// A digest of the replicated state, written right before a seal. A node whose state has
    /// diverged therefore computes a different root.
    #[derive(Clone, Copy, Debug)]
    pub struct StateRecord<'a> => ParsedState {
        /// Hex; only nodes can compute it.
        digest: text(ID_BYTES_MAX),
    }
}

/// A node lifecycle event. `FORMAT.md` lists the fields of each event.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeRecord<'a> {
    /// `start`, `stop`, `refused`, `lead` or `recovered`.
    pub event: &'a str,
    /// Random for each process start; written as 16 hex digits.
    pub boot: Option<u64>,
    /// The version of Tollbook.
    pub software: Option<&'a str>,
    /// The number of this start of the data directory, from 1.
    pub start: Option<u64>,
    /// The term that the node leads.
    pub term: Option<u64>,
    /// `config_epoch` of the frames from this one on.
    pub epoch: Option<u32>,
}

impl WriteFields for NodeRecord<'_> {
    fn write(&self, writer: &mut RecordWriter<'_>) {
        writer.text("event", self.event, ID_BYTES_MAX);
        // A 64-bit ID, not a quantity: always a string, so that no reader rounds it.
        let boot = self.boot.map(|boot| hex(&boot.to_be_bytes()));
        writer.optional_text("boot", boot.as_deref(), ID_BYTES_MAX);
        writer.optional_text("software", self.software, NAME_BYTES_MAX);
        let epoch = self.epoch.map(u64::from);
        for (name, number) in [("start", self.start), ("term", self.term), ("epoch", epoch)] {
            if let Some(number) = number {
                writer.integer(name, number);
            }
        }
    }
}

/// What the verifier needs of a [`NodeRecord`]. Its fields depend on its event, so it is the one
/// kind that `fields!` does not declare.
#[derive(Clone, Copy, Debug, Default)]
pub struct ParsedNode {
    pub term: Option<u64>,
    pub epoch: Option<u32>,
}

impl ReadFields<'_> for ParsedNode {
    fn is_field(name: &str) -> bool {
        name == "event"
    }

    fn read(cursor: &mut RecordCursor<'_>) -> Result<Self, RecordError> {
        let mut node = Self::default();
        match cursor.raw_text("event")?.raw() {
            "lead" => {
                cursor.add_known_fields(|name| name == "term");
                node.term = Some(cursor.integer("term")?);
            }
            "recovered" => {
                cursor.add_known_fields(|name| matches!(name, "boot" | "epoch"));
                cursor.raw_text("boot")?;
                node.epoch = Some(cursor.small("epoch")?);
            }
            "refused" | "start" => {
                cursor.add_known_fields(|name| matches!(name, "boot" | "software" | "start"));
                cursor.raw_text("boot")?;
                cursor.raw_text("software")?;
                cursor.integer("start")?;
            }
            _ => {
                cursor.add_known_fields(|name| matches!(name, "boot" | "software"));
                cursor.raw_text("boot")?;
                cursor.raw_text("software")?;
            }
        }
        Ok(node)
    }
}

impl WriteItem for Member<'_> {
    fn write_item(&self, writer: &mut RecordWriter<'_>, limits: &mut ItemLimits<'_>) {
        (self.node, self.role, self.key).write_item(writer, limits);
    }
}
