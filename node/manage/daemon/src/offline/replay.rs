//! Accounts for the records that a state lacks: those after the rows of a backup or an archive, and
//! those that an archive has beyond a survivor's.
//!
//! Calls charge their quotas, labels and marks. Erasures, quarantines and the changes that take
//! access away take effect. Any other administrative change is listed and gets a lock. The state
//! machine applies all that in memory.
//! Records that no checkpoint covers may be forged, so they can only restrict.

mod erasures;
mod legacy;
mod listing;
mod locks;
mod restrictions;
mod tools;
mod usage;

use std::collections::BTreeMap;
use std::mem::take;
use std::path::Path;

use serde::Serialize;
use thiserror::Error;
use uuid::Uuid;

use tollbook_audit::actions::ObjectKind;
use tollbook_audit::dir::{Records, RecordsError};
use tollbook_audit::read::{IntentView, OutcomeView, RecordKind};
use tollbook_base::times::time;
use tollbook_evidence::history::{HistoryError, RecordedChange};
use tollbook_state::command::{
    Batch, BatchId, Command, ConsoleCommand, GrantId, LockTarget, Micros, ServerId, TwoPersonMode,
};
use tollbook_state::{CommandResult, EntryMeta, Payload, State, codec};

use self::legacy::LegacyReplay;
use self::usage::PendingUsage;
use super::ACTOR;

/// Why the records could not be replayed.
#[derive(Debug, Error)]
pub enum ReplayError {
    #[error("cannot open the archive's records")]
    Open(#[from] std::io::Error),
    #[error("cannot read the archive's records")]
    Records(#[from] RecordsError),
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The state machine has rejected a command. This ends a restore only if no lock can stand in.
    #[error("cannot replay {0} from the archive's records; restore from a backup")]
    Refused(&'static str),
}

/// A change that the restored cluster lacks.
#[derive(Clone, Debug, Serialize)]
pub struct MissingChange {
    #[serde(flatten)]
    pub change: RecordedChange,
    /// What stays disabled until the change is repeated.
    pub disabled: Option<String>,
    /// The command that repeats it.
    pub repeat: String,
}

/// What a replay has done, and what it could not do.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    /// The changes that took access away, and are in force.
    pub applied: Vec<RecordedChange>,
    pub missing: Vec<MissingChange>,
    /// The expiry of each mark that the state could not take.
    pub lost_marks: Vec<Micros>,
}

/// The records that a state does not include.
#[derive(Clone, Copy, Debug)]
pub struct LaterRecords<'a> {
    /// A verified backup, or the unpacked and verified archive.
    pub log: &'a Path,
    /// The size of the newest accepted checkpoint.
    pub signed: u64,
    /// Only if version 1.0.0 or 1.1.0 wrote the state: the number of records whose changes the
    /// credentials and known values include.
    pub legacy_secrets: Option<u64>,
}

/// Applies the records after `state` to it.
pub fn replay(state: &mut State, later: LaterRecords<'_>) -> Result<Replayed, ReplayError> {
    let first = state.head().map_or(0, tollbook_audit::Head::size);
    let mut replay = StateReplay::new(state);
    // The recorded changes had their approvals.
    replay.set_two_person(TwoPersonMode::Never)?;
    replay_from(&mut replay, later, first)
}

/// Returns the commands that give a running cluster with this state the records from `first` on.
/// They leave two-person approval on, because a crash between them must not.
pub fn replay_commands(
    mut state: State,
    later: LaterRecords<'_>,
    first: u64,
) -> Result<(Replayed, Vec<Command>), ReplayError> {
    let mut replay = StateReplay::new(&mut state);
    let replayed = replay_from(&mut replay, later, first)?;
    Ok((replayed, replay.commands))
}

fn replay_from(
    replay: &mut StateReplay<'_>,
    later: LaterRecords<'_>,
    first: u64,
) -> Result<Replayed, ReplayError> {
    if let Some(secrets) = later.legacy_secrets {
        let mut legacy = LegacyReplay::new(secrets);
        // Texts and renames stand after the records that depend on them.
        each_record(later, first, |index, record| legacy.look_ahead(index, record))?;
        replay.legacy = legacy;
        replay.is_legacy = true;
    }
    each_record(later, first, |index, record| {
        let replayed = replay.record(index, record);
        replay.lock_if_refused(index, replayed)
    })?;
    // From here on, a record can only add to the usage of the signed ones.
    let flushed = replay.flush_usage();
    replay.lock_if_refused(later.signed, flushed)?;
    // Readable unsigned records are left by an interrupted upload, or by a deleted checkpoint.
    for (index, record) in Records::open(later.log, first.max(later.signed))?.map_while(Result::ok)
    {
        let replayed = replay.unsigned_record(index, &record);
        replay.lock_if_refused(index, replayed)?;
    }
    let flushed = replay.flush_usage();
    replay.lock_if_refused(later.signed, flushed)?;
    replay.finish()
}

fn each_record(
    later: LaterRecords<'_>,
    first: u64,
    mut take: impl FnMut(u64, &[u8]) -> Result<(), ReplayError>,
) -> Result<(), ReplayError> {
    for record in Records::open(later.log, first)? {
        let (index, record) = record?;
        if index >= later.signed {
            break;
        }
        take(index, &record)?;
    }
    Ok(())
}

/// What became of a recorded change.
enum ChangeResult {
    /// The state has it, or it does not concern a restored cluster.
    Done,
    /// The state lacks it, which allows no call that the lost cluster denied.
    Missing,
    /// The same, because this part of the object was disabled.
    Disabled(&'static str),
    /// The state lacks it, so these calls must be locked.
    Locked(LockTarget),
}

struct StateReplay<'a> {
    state: &'a mut State,
    /// The time of the record that is being replayed.
    t: Micros,
    /// Whether changes are rebuilt, and not only listed.
    is_legacy: bool,
    legacy: LegacyReplay,
    /// The setting at the end of the replay.
    two_person: TwoPersonMode,
    usage: PendingUsage,
    /// For each user, a revoked grant through which the state knows the user.
    stand_ins: BTreeMap<String, GrantId>,
    missing: Vec<(MissingChange, Option<LockTarget>)>,
    applied: Vec<RecordedChange>,
    lost_marks: Vec<Micros>,
    /// All that the state has accepted.
    commands: Vec<Command>,
}

impl<'a> StateReplay<'a> {
    fn new(state: &'a mut State) -> Self {
        Self {
            t: state.now(),
            two_person: state.changes.two_person_mode(),
            state,
            is_legacy: false,
            legacy: LegacyReplay::default(),
            usage: PendingUsage::default(),
            stand_ins: BTreeMap::new(),
            missing: Vec::new(),
            applied: Vec::new(),
            lost_marks: Vec::new(),
            commands: Vec::new(),
        }
    }

    fn record(&mut self, index: u64, record: &[u8]) -> Result<(), ReplayError> {
        if RecordKind::Intent.is_of(record) {
            let intent = IntentView::parse(record).map_err(|_| HistoryError::Malformed(index))?;
            self.intent(&intent, &intent.call, intent.t)
        } else if RecordKind::Outcome.is_of(record) {
            self.outcome(&OutcomeView::parse(record).map_err(|_| HistoryError::Malformed(index))?)
        } else if RecordKind::Erase.is_of(record) {
            self.erase(&parse(index, record)?);
            Ok(())
        } else if RecordKind::Manifest.is_of(record) {
            self.manifest(parse(index, record)?);
            Ok(())
        } else if RecordKind::Admin.is_of(record) {
            let change = RecordedChange::parse(index, record)?;
            self.advance_to(change.t)?;
            let result =
                if self.is_legacy { self.rebuild(&change)? } else { self.signed_change(&change)? };
            self.note(change, result);
            Ok(())
        } else {
            Ok(())
        }
    }

    /// It refunds and erases nothing, and its time does not count, since that could end a lock.
    fn unsigned_record(&mut self, index: u64, record: &[u8]) -> Result<(), ReplayError> {
        if RecordKind::Intent.is_of(record) {
            let intent = IntentView::parse(record).map_err(|_| HistoryError::Malformed(index))?;
            // No real call has this ID, so its marks cannot replace that call's.
            let call = Uuid::from_u128(index.into()).to_string();
            self.intent(&intent, &call, self.t.0)?;
        } else if RecordKind::Admin.is_of(record) {
            let change = RecordedChange::parse(index, record)?;
            let result = self.list(&change)?;
            self.note(change, result);
        }
        Ok(())
    }

    fn note(&mut self, change: RecordedChange, result: ChangeResult) {
        let (disabled, lock) = match result {
            ChangeResult::Done => return,
            ChangeResult::Missing => (None, None),
            ChangeResult::Disabled(what) => (Some(what.to_owned()), None),
            ChangeResult::Locked(target) => (None, Some(target)),
        };
        let mut repeat = listing::repeating_command(&change);
        // The records of tools name their server only by its ID.
        if let Some(server) = server_id(&change.target).and_then(|id| self.state.servers.get(&id)) {
            repeat = format!("{repeat} {}", server.name);
        }
        self.missing.push((MissingChange { change, disabled, repeat }, lock));
    }

    /// Without what was refused, any call might be one that the lost cluster denied. But a restore
    /// that fails helps nobody, so an administrator decides.
    fn lock_if_refused(
        &mut self,
        index: u64,
        replayed: Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        let Err(ReplayError::Refused(what)) = replayed else {
            return replayed;
        };
        if self.missing.iter().all(|(it, _)| it.change.name != what) {
            let change = RecordedChange {
                index,
                t: self.t.0,
                time: time(self.t),
                actor: ACTOR.to_owned(),
                action: "not_replayed".to_owned(),
                object: ObjectKind::Cluster,
                target: String::new(),
                name: what.to_owned(),
                revision: 0,
                fields: Vec::new(),
            };
            let repeat = format!("compare the archive's records near {index} with this cluster");
            let missing = MissingChange { change, disabled: None, repeat };
            self.missing.push((missing, Some(LockTarget::default())));
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Replayed, ReplayError> {
        let mut missing = Vec::new();
        for (mut change, target) in take(&mut self.missing) {
            if let Some(target) = target {
                let lock = self.lock_for_repair(target, &change.change)?;
                change.disabled = lock.map(|id| format!("the calls that lock {id} stops"));
            }
            missing.push(change);
        }
        self.set_two_person(self.two_person)?;
        Ok(Replayed {
            applied: take(&mut self.applied),
            missing,
            lost_marks: take(&mut self.lost_marks),
        })
    }

    fn set_two_person(&mut self, setting: TwoPersonMode) -> Result<(), ReplayError> {
        let actor = ACTOR.to_owned();
        let reason = Some(ACTOR.to_owned());
        if self.state.changes.two_person_mode() != setting {
            self.run(ConsoleCommand::Force { actor, setting, reason });
        }
        let is_set = self.state.changes.two_person_mode() == setting;
        if is_set { Ok(()) } else { Err(ReplayError::Refused("the two-person setting")) }
    }

    /// Applies a command as an entry of its own, and returns whether the state has accepted it.
    fn run(&mut self, command: impl Into<Command>) -> bool {
        let last = self.state.applied();
        let (term, log_index) = last.map_or((0, 1), |it| (it.term, it.log_index + 1));
        // No real node has the number 0, so no batch of the lost cluster has this ID.
        let place = BatchId { node: 0, boot: 1, sequence: log_index };
        let batch = Batch { place, commands: vec![command.into()] };
        let meta = EntryMeta { term, log_index, node: place.node, stamp: Some(self.t) };
        let effects = self.state.apply(meta, Payload::Batch(&codec::encode_batch(&batch)));
        let is_accepted = matches!(
            effects.receipts.and_then(|it| it.results.into_iter().next()),
            Some(CommandResult::Put { .. } | CommandResult::Recorded { .. })
        );
        if is_accepted {
            self.commands.extend(batch.commands);
        }
        is_accepted
    }

    /// [`ChangeResult::Done`] if there is a command and the state accepts it.
    fn run_or(
        &mut self,
        command: Option<impl Into<Command>>,
        otherwise: ChangeResult,
    ) -> ChangeResult {
        if command.is_some_and(|command| self.run(command)) {
            return ChangeResult::Done;
        }
        otherwise
    }
}

fn parse<T: serde::de::DeserializeOwned>(index: u64, record: &[u8]) -> Result<T, HistoryError> {
    serde_json::from_slice(record).map_err(|_| HistoryError::Malformed(index))
}

fn grant_id(text: &str) -> Option<GrantId> {
    text.as_bytes().try_into().ok().map(GrantId)
}

fn server_id(text: &str) -> Option<ServerId> {
    Uuid::try_parse(text).ok().map(|id| ServerId(id.into_bytes()))
}
