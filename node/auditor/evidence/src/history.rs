//! The configuration as the audit log describes it: each change, each object at any point of the
//! log, and the texts of policies and tool definitions by their digests.
//!
//! An `admin` record describes its object before and after the change, and a `baseline` record
//! describes one that did not change. So an object's state is known from the record before a point,
//! or else from the record after it. Where neither describes it, it is unknown, never absent.

mod access;
mod change;
mod locks;
mod sso;
mod teams;
mod texts;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use thiserror::Error;

use tollbook_audit::Micros;
use tollbook_audit::actions::AdminAction;
pub(crate) use tollbook_audit::actions::ObjectKind;
use tollbook_audit::read::RecordKind;
use tollbook_audit::users::UserDirectory;
use tollbook_policy::json::ProfileLimits;

pub use self::access::{AccessLock, AccessRow, AccessTable, CallableTools};
pub use self::change::{ChangeFilter, ChangedField, FilteredUsers, RecordedChange};
pub(crate) use self::locks::{LockSubject, PlacedLocks};
use self::sso::SsoDecisions;
use self::texts::RecordedTexts;
pub use self::texts::{TextError, TextKind};

/// The cluster version from which records describe changes and payloads can be captured.
const DESCRIBED_FROM: u64 = 14;
/// Bytes of records that one history keeps in memory.
const HISTORY_BYTES_MAX: usize = 1 << 30;

/// For JSON that a gateway has already accepted, under limits that its operator may have raised.
pub(crate) const ANY_SIZE: ProfileLimits = ProfileLimits {
    document_bytes: 1 << 30,
    depth: 256,
    nodes: 1 << 24,
    object_keys: 1 << 20,
    key_bytes: 1 << 20,
    number_bytes: 1 << 16,
};

/// The kinds of record that a history reads. For other kinds, it tracks only the time.
pub const HISTORY_KINDS: [RecordKind; 5] = [
    RecordKind::Admin,
    RecordKind::Baseline,
    RecordKind::Genesis,
    RecordKind::Manifest,
    RecordKind::Text,
];

/// Why a history cannot be built.
#[derive(Debug, Error)]
pub enum HistoryError {
    /// A record does not have the fields of its kind.
    #[error("record {0} is malformed; check the audit log with `tollbook audit verify`")]
    Malformed(u64),
    /// The changes and texts do not fit in memory.
    #[error(
        "the audit log has more than 1 GiB of configuration changes; export one grant or user, and \
         use that export"
    )]
    TooLarge,
}

/// Whether a history follows the states of such objects, because decisions depend on them.
const fn is_followed(kind: ObjectKind) -> bool {
    match kind {
        ObjectKind::Check
        | ObjectKind::Grant
        | ObjectKind::Guardrails
        | ObjectKind::Lock
        | ObjectKind::Pinning
        | ObjectKind::Policy
        | ObjectKind::Role
        | ObjectKind::Server
        | ObjectKind::SsoRules
        | ObjectKind::Suspension
        | ObjectKind::Team
        | ObjectKind::TeamObject
        | ObjectKind::Tool => true,
        ObjectKind::Capture
        | ObjectKind::Cluster
        | ObjectKind::Configuration
        | ObjectKind::Confirmation
        | ObjectKind::Credential
        | ObjectKind::Destination
        | ObjectKind::Endpoint
        | ObjectKind::Hold
        | ObjectKind::Issuer
        | ObjectKind::Label
        | ObjectKind::Mark
        | ObjectKind::OAuth
        | ObjectKind::Process
        | ObjectKind::Proposal
        | ObjectKind::Retention
        | ObjectKind::Review
        | ObjectKind::Scim
        | ObjectKind::Set
        | ObjectKind::Shadow
        | ObjectKind::SignIn
        | ObjectKind::TwoPerson
        | ObjectKind::User => false,
    }
}

#[derive(Clone, Copy, Debug)]
struct VersionRise {
    t: u64,
    from: u16,
    to: u16,
}

/// An object that exists.
#[derive(Debug)]
pub(crate) struct ObjectFields {
    pub(crate) revision: u64,
    fields: Vec<(String, String)>,
}

impl ObjectFields {
    /// A field's value, if it is set.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let found = self.fields.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// A field that holds a time. An error means that it is set, but not to a time.
    pub(crate) fn time(&self, name: &str) -> Result<Option<u64>, ()> {
        let read = |text| micros_of(text).ok_or(());
        self.get(name).map(read).transpose()
    }
}

/// An object's state at one point, according to the log.
#[derive(Clone, Debug)]
pub(crate) enum ObjectState {
    Exists(Arc<ObjectFields>),
    Absent,
    Unknown,
}

impl ObjectState {
    fn of(revision: u64, fields: impl Iterator<Item = (String, String)>) -> Self {
        let fields: Vec<_> = fields.filter(|(_, value)| !value.is_empty()).collect();
        if fields.is_empty() {
            Self::Absent
        } else {
            Self::Exists(Arc::new(ObjectFields { revision, fields }))
        }
    }

    pub(crate) fn fields(&self) -> Option<&ObjectFields> {
        match self {
            Self::Exists(fields) => Some(fields),
            Self::Absent | Self::Unknown => None,
        }
    }
}

/// One record about an object.
#[derive(Debug)]
struct ObjectStep {
    index: u64,
    before: ObjectState,
    after: ObjectState,
}

/// The fields of `baseline`, `manifest` and `genesis` records that a history needs.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DescribingFields {
    t: u64,
    object: String,
    target: String,
    name: String,
    revision: u64,
    fields: Vec<(String, String)>,
    server: String,
    tool: Option<String>,
    state: String,
    prior: Option<String>,
}

/// The configuration history of one audit log. Add the log's records in order.
#[derive(Debug, Default)]
pub struct History {
    /// By kind and key: a grant's or server's ID, a policy's name, a user, or `SERVER/TOOL`.
    objects: BTreeMap<ObjectKind, BTreeMap<String, Vec<ObjectStep>>>,
    /// The time and index of each step.
    times: Vec<(u64, u64)>,
    texts: RecordedTexts,
    sso: SsoDecisions,
    users: UserDirectory,
    /// For each server, the time of the first record about one of its tools.
    first_listed: BTreeMap<String, u64>,
    /// The times of the first and the last record.
    span: Option<(u64, u64)>,
    beginning: LogBeginning,
    baseline: BaselineProgress,
    /// The index at which the cluster was upgraded to version 14; `None` if no record says so.
    upgraded_at: Option<u64>,
    /// Each rise of the cluster version, in order.
    versions: Vec<VersionRise>,
    is_partial: bool,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LogBeginning {
    #[default]
    Pruned,
    New,
    Restored,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum BaselineProgress {
    #[default]
    None,
    Begun,
    Complete,
}

impl History {
    /// An empty history for a partial export, which says nothing about objects that it leaves out.
    #[must_use]
    pub fn of_partial_export() -> Self {
        Self { is_partial: true, ..Self::default() }
    }

    /// Adds the next record.
    pub fn add(&mut self, index: u64, record: &[u8]) -> Result<(), HistoryError> {
        let t = time_of(record).ok_or(HistoryError::Malformed(index))?;
        self.reaches(Micros(t));
        self.users.add(index, record);
        let Some(kind) = HISTORY_KINDS.into_iter().find(|kind| kind.is_of(record)) else {
            return Ok(());
        };
        let is_kept = if kind == RecordKind::Admin {
            self.add_change(RecordedChange::parse(index, record)?)
        } else if kind == RecordKind::Text {
            self.texts.add(index, record)?
        } else {
            let fields = serde_json::from_slice(record);
            let fields = fields.map_err(|_| HistoryError::Malformed(index))?;
            self.add_description(index, kind, fields)
        };
        self.bytes += if is_kept { record.len() } else { 0 };
        if self.bytes > HISTORY_BYTES_MAX {
            return Err(HistoryError::TooLarge);
        }
        Ok(())
    }

    /// Marks the history as complete up to this time, as on a running node.
    pub fn reaches(&mut self, Micros(t): Micros) {
        let (first, last) = self.span.unwrap_or((t, t));
        self.span = Some((first, last.max(t)));
    }

    /// Notes the time of the log's first record, where [`Self::add`] gets only some kinds.
    pub fn begins_with(&mut self, record: &[u8]) {
        self.span = time_of(record).map(|t| (t, t));
    }

    /// Notes the time of the log's newest record, where [`Self::add`] gets only some kinds.
    pub fn ends_with(&mut self, record: &[u8]) {
        if let Some(t) = time_of(record) {
            self.reaches(Micros(t));
        }
    }

    /// The time up to which all changes are known.
    #[must_use]
    pub fn end(&self) -> Micros {
        Micros(self.span.map_or(0, |(_, last)| last))
    }

    /// The users that the records name.
    #[must_use]
    pub const fn users(&self) -> &UserDirectory {
        &self.users
    }

    /// Whether the records are those of a partial export.
    pub(crate) const fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Each server's ID, with the last name that a record gives it.
    #[must_use]
    pub fn server_names(&self) -> BTreeMap<String, String> {
        let name = |step: &ObjectStep| {
            let fields = step.after.fields().or_else(|| step.before.fields())?;
            fields.get("name").map(String::from)
        };
        let servers = self.objects.get(&ObjectKind::Server).into_iter().flatten();
        servers
            .filter_map(|(id, steps)| Some((id.clone(), steps.iter().rev().find_map(name)?)))
            .collect()
    }

    /// The recorded text whose digest begins with these hex digits. The match must be unique.
    pub fn text(&self, digest: &str) -> Result<(TextKind, &str), TextError> {
        self.texts.find(digest)
    }

    fn add_change(&mut self, change: RecordedChange) -> bool {
        self.sso.add(&change);
        let rises =
            |field: &ChangedField| field.before.parse().is_ok_and(|v: u64| v < DESCRIBED_FROM);
        if change.action() == AdminAction::Version && change.fields.iter().any(rises) {
            self.upgraded_at = Some(change.index);
        }
        if change.action() == AdminAction::Version {
            let from = change.fields.first().and_then(|field| field.before.parse().ok());
            let to = u16::try_from(change.revision).unwrap_or(u16::MAX);
            self.versions.push(VersionRise { t: change.t, from: from.unwrap_or(0), to });
        }
        let kind = change.object;
        // The state of a tool comes from `manifest` records.
        if !is_followed(kind) || kind == ObjectKind::Tool {
            return false;
        }
        let is_removal = change.action.ends_with("_remove");
        let former = change.revision.saturating_sub((!is_removal).into());
        let (before, after) = if change.fields.is_empty() {
            // Before version 14, a record says only whether the object existed.
            let absent_if = |is_absent| {
                if is_absent { ObjectState::Absent } else { ObjectState::Unknown }
            };
            let is_over = is_removal || change.action() == AdminAction::GrantRevoke;
            (absent_if(change.revision == 1 && !is_removal), absent_if(is_over))
        } else {
            let fields = change.fields.iter();
            let before = fields.clone().map(|f| (f.name.clone(), f.before.clone()));
            let after = fields.map(|f| (f.name.clone(), f.after.clone()));
            (ObjectState::of(former, before), ObjectState::of(change.revision, after))
        };
        let index = change.index;
        self.push(kind, change.target, change.t, ObjectStep { index, before, after });
        true
    }

    fn add_description(&mut self, index: u64, kind: RecordKind, record: DescribingFields) -> bool {
        if kind == RecordKind::Genesis {
            self.beginning = record.prior.map_or(LogBeginning::New, |_| LogBeginning::Restored);
            return false;
        }
        if let Some(tool) = record.tool {
            let key = format!("{}/{tool}", record.server);
            let after = ObjectState::of(0, [("state".to_owned(), record.state)].into_iter());
            let before = ObjectState::Unknown;
            self.first_listed.entry(record.server).or_insert(record.t);
            self.push(ObjectKind::Tool, key, record.t, ObjectStep { index, before, after });
            return true;
        }
        let Some(kind) = ObjectKind::parse(&record.object).filter(|kind| is_followed(*kind)) else {
            self.baseline = match (self.baseline, &*record.object) {
                (BaselineProgress::None, "begin") => BaselineProgress::Begun,
                (BaselineProgress::Begun, "end") => BaselineProgress::Complete,
                (progress, _) => progress,
            };
            return false;
        };
        let mut key = record.target;
        if kind == ObjectKind::Tool {
            self.first_listed.entry(key.clone()).or_insert(record.t);
            key = format!("{key}/{}", record.name);
        }
        let after = ObjectState::of(record.revision, record.fields.into_iter());
        let before = after.clone();
        self.push(kind, key, record.t, ObjectStep { index, before, after });
        true
    }

    fn push(&mut self, kind: ObjectKind, key: String, t: u64, step: ObjectStep) {
        let key = if matches!(kind, ObjectKind::Role | ObjectKind::Suspension) {
            user_key(&key)
        } else {
            key
        };
        self.times.push((t, step.index));
        let objects = self.objects.entry(kind).or_default();
        objects.entry(key).or_default().push(step);
    }

    /// Whether every object that existed during the log has a record in it.
    pub(crate) fn is_complete(&self) -> bool {
        let is_whole = self.beginning == LogBeginning::New;
        !self.is_partial && (is_whole || self.baseline == BaselineProgress::Complete)
    }

    /// Whether the record at this index was written before the cluster reached version 14.
    pub(crate) fn is_before_upgrade(&self, index: u64) -> bool {
        self.upgraded_at.is_some_and(|upgrade| index < upgrade)
    }

    /// The cluster version at a time. `None` if the records do not show it.
    pub(crate) fn cluster_version(&self, t: u64) -> Option<u16> {
        let next = self.versions.iter().find(|rise| t < rise.t);
        next.map(|rise| rise.from).or_else(|| Some(self.versions.last()?.to))
    }

    fn steps(&self, kind: ObjectKind, key: &str) -> &[ObjectStep] {
        let steps = self.objects.get(&kind).and_then(|all| all.get(key));
        steps.map_or(&[], Vec::as_slice)
    }

    /// An object's state just before the record with this index, and the index of its next record.
    pub(crate) fn state(&self, kind: ObjectKind, key: &str, index: u64) -> (&ObjectState, u64) {
        let steps = self.steps(kind, key);
        let (earlier, later) = steps.split_at(steps.partition_point(|step| step.index < index));
        let told = [earlier.last().map(|step| &step.after), later.first().map(|step| &step.before)];
        let mut told = told.into_iter().flatten();
        let state = told.find(|state| !matches!(state, ObjectState::Unknown));
        let untold = if steps.is_empty() && self.is_complete() {
            &ObjectState::Absent
        } else {
            &ObjectState::Unknown
        };
        let next = later.first().map_or(u64::MAX, |step| step.index);
        (state.unwrap_or(untold), next)
    }

    /// Whether this user was suspended just before the record with this index. A partial export
    /// cannot tell, because it may lack the end of a suspension.
    pub(crate) fn is_suspended(&self, user: Option<&str>, index: u64) -> bool {
        let is_known = !self.is_partial && self.objects.contains_key(&ObjectKind::Suspension);
        is_known
            && user.is_some_and(|user| {
                let (state, _) = self.state(ObjectKind::Suspension, &user_key(user), index);
                state.fields().is_some()
            })
    }

    /// Whether the log has the record that created this grant for the first time.
    pub(crate) fn has_creation_of(&self, grant: &str) -> bool {
        let first = self.steps(ObjectKind::Grant, grant).first();
        self.beginning != LogBeginning::Restored
            && first.is_some_and(|step| matches!(step.before, ObjectState::Absent))
    }

    /// The time of the first record about one of this server's tools.
    pub(crate) fn first_listed(&self, server: &str) -> Option<u64> {
        self.first_listed.get(server).copied()
    }

    /// The time of an object's last record before this index.
    pub(crate) fn changed_at(&self, kind: ObjectKind, key: &str, index: u64) -> Option<u64> {
        let steps = self.steps(kind, key);
        let step = steps.get(steps.partition_point(|step| step.index < index).checked_sub(1)?)?;
        let at = self.times.partition_point(|(_, of)| *of < step.index);
        self.times.get(at).map(|(t, _)| *t)
    }

    /// The times of the first record and of the last.
    pub(crate) fn time_span(&self) -> (u64, u64) {
        self.span.unwrap_or_default()
    }

    /// The time before which calls may have been made that this log does not have.
    pub(crate) fn calls_known_from(&self) -> u64 {
        match (self.beginning, self.span) {
            (LogBeginning::New, _) | (_, None) => 0,
            (LogBeginning::Pruned | LogBeginning::Restored, Some((first, _))) => first,
        }
    }

    pub(crate) fn text_of(&self, kind: TextKind, digest: &str) -> Option<&str> {
        self.texts.get(kind, digest)
    }
}

/// The `t` of a record, without parsing the rest.
fn time_of(record: &[u8]) -> Option<u64> {
    const NAME: &[u8] = b",\"t\":";
    let at = record.windows(NAME.len()).position(|bytes| bytes == NAME)?;
    let digits = record.get(at + NAME.len()..)?.split(|byte| *byte == b',').next()?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Reads an RFC 3339 time as microseconds since the Unix epoch.
pub(crate) fn micros_of(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_microsecond()).ok()
}

/// A time as RFC 3339 in UTC.
#[must_use]
pub fn rfc_3339(t: u64) -> String {
    let time = i64::try_from(t).ok().and_then(|t| jiff::Timestamp::from_microsecond(t).ok());
    time.map_or_else(|| t.to_string(), |time| format!("{time:.6}"))
}

/// Case-folds a user's name. As in the gateway, only letters with a one-to-one case mapping fold.
pub(crate) fn user_key(name: &str) -> String {
    name.chars().map(tollbook_audit::fold_letter).collect()
}
