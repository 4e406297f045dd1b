//! The kinds of record and their fields. Each has a canonical encoding: compact JSON on one line,
//! with a fixed field order. `FORMAT.md` is the normative page.
//!
//! Only the replicated state machine creates records, while it applies an entry, so that every
//! replica writes the same bytes.

mod calls;
mod changes;
mod cluster;
pub(crate) mod declaration;
mod servers;

use alloc::vec::Vec;

pub use self::calls::{
    Approval, DeniedCalls, DenyAuth, HOOK_CAUSE, IntentRecord, ListRecord, NOT_REPORTED_CAUSE,
    OutcomeRecord, ParsedApproval, ParsedChecks, ParsedContext, ParsedDecision, ParsedDenial,
    ParsedDeniedCalls, ParsedDenyAuth, ParsedInputs, ParsedInspection, ParsedIntent, ParsedList,
    ParsedOutcome, ParsedPayload, ParsedPolicy, ParsedRefusals, ParsedReservation, ParsedSender,
    ParsedShadow, ParsedWorkload, PayloadRef, PolicyRef, RecordedChecks, RecordedContext,
    RecordedDecision, RecordedDenial, RecordedInputs, RecordedPayload, RecordedSender,
    RecordedWorkload, RefusedRecord, ReplyInspection, Reservation, ShadowDecision,
};
pub use self::changes::{
    Access, AdminRecord, BaselineRecord, EraseRecord, ParsedAccess, ParsedAdmin, ParsedBaseline,
    ParsedErase, ParsedText, TextRecord, summarize_fields,
};
pub use self::cluster::{
    CensusRecord, ClockRecord, ConfigRecord, GenesisRecord, KeyRecord, Member, NodeRecord,
    ParsedCensus, ParsedClock, ParsedConfig, ParsedGenesis, ParsedKey, ParsedNode, ParsedPrune,
    ParsedSeal, ParsedState, PruneRecord, SealRecord, StateRecord,
};
use self::declaration::records;
pub use self::servers::{
    ConnectionRecord, Manifest, ManifestTool, ParsedConnection, ParsedManifest, ParsedManifestTool,
    ParsedPackage, ParsedSoftware, RecordedPackage, SoftwareRecord,
};
use crate::encode::{RecordWriter, WriteFields as _};
use crate::limits::{ARGUMENTS_MAX, ID_BYTES_MAX, RECORD_BYTES_MAX};

pub use tollbook_text::Micros;

/// The version of the record format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordVersion {
    /// Exactly the original fields of each kind.
    #[default]
    One,
    /// A kind may have more fields than a reader knows.
    Two,
}

/// The fields that every record has.
#[derive(Clone, Copy, Debug)]
pub struct Common<'a> {
    pub version: RecordVersion,
    /// The call that this record is about, as UUID text; absent on records about no call.
    pub call: Option<&'a str>,
    /// The entry's time; equals `wall_us` of the frame.
    pub t: Micros,
    /// The node that proposed the entry; equals `node` of the frame.
    pub node: u32,
}

records! {
    Access = "access": Access<'a> => ParsedAccess,
    Admin = "admin": AdminRecord<'a> => ParsedAdmin,
    Approval = "approval": Approval<'a> => ParsedApproval,
    Baseline = "baseline": BaselineRecord<'a> => ParsedBaseline,
    Census = "census": CensusRecord<'a> => ParsedCensus,
    Clock = "clock": ClockRecord => ParsedClock,
    Config = "config": ConfigRecord<'a> => ParsedConfig,
    Connection = "connection": ConnectionRecord<'a> => ParsedConnection,
    DenyAuth = "deny_auth": DenyAuth<'a> => ParsedDenyAuth,
    Erase = "erase": EraseRecord<'a> => ParsedErase,
    Genesis = "genesis": GenesisRecord<'a> => ParsedGenesis,
    Intent = "intent": IntentRecord<'a> => ParsedIntent,
    Key = "key": KeyRecord<'a> => ParsedKey,
    List = "list": ListRecord<'a> => ParsedList,
    Manifest = "manifest": Manifest<'a> => ParsedManifest,
    Node = "node": NodeRecord<'a> => ParsedNode,
    Outcome = "outcome": OutcomeRecord<'a> => ParsedOutcome,
    Prune = "prune": PruneRecord<'a> => ParsedPrune,
    Refused = "refused": RefusedRecord<'a> => ParsedRefusals,
    /// Created only by [`crate::Head::seal`].
    Seal = "seal": SealRecord<'a> => ParsedSeal,
    Software = "software": SoftwareRecord<'a> => ParsedSoftware,
    State = "state": StateRecord<'a> => ParsedState,
    Text = "text": TextRecord<'a> => ParsedText,
}

impl Record<'_> {
    /// Appends the record's bytes to `out`: the same bytes on every replica, at most
    /// `RECORD_BYTES_MAX` of them, whatever the record holds.
    ///
    /// # Panics
    /// Never: the fields are cut to fit, which the tests show for every kind.
    pub fn encode(&self, common: &Common<'_>, out: &mut Vec<u8>) {
        let start = out.len();
        let mut writer = RecordWriter { out };
        writer.begin(self.kind(), common);
        if let Self::Intent(intent) = self {
            let fields = writer.out.len();
            intent.with_arguments(ARGUMENTS_MAX).write(&mut writer);
            // If nearly all fields are at their limits, they exceed a record. It then has only its
            // first argument key, and the commitment to all arguments.
            if writer.out.len() - start >= RECORD_BYTES_MAX {
                writer.out.truncate(fields);
                intent.with_arguments(1).write(&mut writer);
            }
        } else {
            self.write_fields(&mut writer);
        }
        writer.out.push(b'}');
        assert!(out.len() - start <= RECORD_BYTES_MAX, "field limits add up to less");
    }
}

impl RecordWriter<'_> {
    fn begin(&mut self, kind: &str, common: &Common<'_>) {
        let version = match common.version {
            RecordVersion::One => b'1',
            RecordVersion::Two => b'2',
        };
        self.out.extend_from_slice(b"{\"v\":");
        self.out.push(version);
        self.out.extend_from_slice(b",\"k\":\"");
        self.out.extend_from_slice(kind.as_bytes());
        self.out.push(b'"');
        self.optional_text("call", common.call, ID_BYTES_MAX);
        self.integer("t", common.t.0);
        self.integer("node", u64::from(common.node));
    }
}
