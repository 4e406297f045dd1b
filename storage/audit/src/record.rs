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

pub use self::calls::{
    Approval, DeniedCalls, DenyAuth, HOOK_CAUSE, IntentRecord, ListRecord, NOT_REPORTED_CAUSE,
    OutcomeRecord, ParsedApproval, ParsedChecks, ParsedContext, ParsedDenial, ParsedDeniedCalls,
    ParsedDenyAuth, ParsedInputs, ParsedInspection, ParsedIntent, ParsedList, ParsedOutcome,
    ParsedPolicy, ParsedRefusals, ParsedReservation, ParsedSender, ParsedShadow, ParsedWorkload,
    PayloadRef, PolicyRef, RecordedChecks, RecordedContext, RecordedDecision, RecordedDenial,
    RecordedInputs, RecordedPayload, RecordedSender, RecordedWorkload, RefusedRecord,
    ReplyInspection, Reservation, ShadowDecision,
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
