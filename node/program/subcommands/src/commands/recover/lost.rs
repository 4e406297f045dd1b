//! The signed records that the archive has and a survivor lacks: `recover` shows them, and then
//! charges their calls and applies their restrictions.

use std::error::Error;
use std::fs;

use serde::Deserialize;
use serde::de::IgnoredAny;
use tempfile::TempDir;

use tollbook_archive::{Archive, ArchiveComparison, ArchiveError, LostRecords};
use tollbook_audit::Head;
use tollbook_audit::dir::{LogFolder, Records, segments};
use tollbook_audit::read::RecordKind;
use tollbook_audit::trust::Trust;
use tollbook_base::text::{plural, shown};
use tollbook_control::archive::ArchiveStores;
use tollbook_control::audit_log::rollback::{log_loss, lost_range};
use tollbook_control::config::Config;
use tollbook_control::dir::Dir;
use tollbook_daemon::offline::local_store::OfflineCluster;
use tollbook_daemon::offline::replay::{LaterRecords, replay_commands};
use tollbook_daemon::offline::restore::{credential_set_by, describe_loss};
use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{LogLoss, RecoveryCommand, SetHolder, TwoPersonMode};
use tollbook_state::{CommandResult, State};
use tollbook_upstream::with_causes;

use super::ACTOR;
use crate::commands::replayed::{applied_rows, change_line, missing_rows};
use crate::commands::run::{failure, of_node};
use crate::commands::{Exit, Failure, Output, note, out, warn};

/// Further changes are only counted before the confirmation.
const CHANGES_SHOWN_MAX: usize = 50;
const CHANGE_CHARACTERS_MAX: usize = 300;
const EMPTY_ARCHIVE: &str =
    "it has no record of this audit log, so `archive.url` may be wrong, or its volume not mounted";

type EvidenceResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// A verified copy of the lost records, and what they have.
pub(super) struct LostEvidence {
    archive: Archive,
    trust: Trust,
    loss: LogLoss,
    copy: TempDir,
    allowed_calls: usize,
    /// The marks that the survivor cannot store.
    marks: usize,
    changes: Vec<RecordedChange>,
}

#[derive(Deserialize)]
struct LostIntent {
    verdict: String,
    #[serde(default)]
    marks: Vec<IgnoredAny>,
}

impl LostEvidence {
    /// `None` if there is no archive, or it has nothing that the survivor lacks. The survivor's
    /// Raft log may still supply the first of the records.
    pub(super) fn find(dir: &Dir, config: &Config, state: &State) -> EvidenceResult<Option<Self>> {
        let Some(stores) = ArchiveStores::for_command(config, warn)? else {
            note("archive   none is configured, so it is not known what the other nodes had");
            return Ok(None);
        };
        let archive = Archive::new(stores.write_once, &config.cluster.origin, Default::default());
        let trust = Trust::parse(&fs::read(dir.trust_policy())?)?;
        let log = dir.log();
        let last_segment = segments(&log)?.pop().unwrap_or(0);
        let last = Records::open(&log, last_segment)?.map_while(Result::ok).last();
        let size = last.map_or(last_segment, |(index, _)| index + 1);
        let end = archive.end(&trust)?;
        let uploaded = end.size();
        let ArchiveComparison::Lost(lost) = end.compare(&LogFolder::from(&log), size)? else {
            // A volume that is not mounted, or a wrong prefix, also has nothing.
            if uploaded == 0 {
                return Err(EMPTY_ARCHIVE.into());
            }
            note(&format!(
                "archive   has {uploaded} of this node's {size} records; it is not known what the \
                 other nodes had beyond them"
            ));
            return Ok(None);
        };
        let loss = log_loss(&lost, &config.archive);
        if state.recovery.losses().iter().any(|known| known.loss.root == loss.root) {
            note(&format!("archive   has {}, whose loss is already recorded", lost_range(&loss)));
            return Ok(None);
        }
        let first =
            lost.first.ok_or("its records cannot be read; run `tollbook archive verify`")?;
        note(&format!("archive   has {}, which this node lacks; reading them", lost_range(&loss)));
        let copy = TempDir::with_prefix("tollbook-recover-")?;
        archive.copy_lost(&LogFolder::from(&log), first, &lost.end, copy.path())?;
        let changes = Vec::new();
        let mut found = Self { archive, trust, loss, copy, allowed_calls: 0, marks: 0, changes };
        found.count(first)?;
        if takes_marks(dir, state)? {
            found.marks = 0;
        }
        Ok(Some(found))
    }

    fn count(&mut self, first: u64) -> EvidenceResult<()> {
        for record in Records::open(self.copy.path(), first)? {
            let (index, record) = record?;
            if index >= self.loss.size {
                break;
            }
            if RecordKind::Intent.is_of(&record) {
                let intent: LostIntent = serde_json::from_slice(&record)?;
                self.allowed_calls += usize::from(intent.verdict == "allow");
                self.marks += intent.marks.len();
            } else if RecordKind::Admin.is_of(&record) {
                self.changes.push(RecordedChange::parse(index, &record)?);
            }
        }
        Ok(())
    }

    pub(super) fn print(&self) {
        let calls = plural(self.allowed_calls, "allowed call");
        note(&format!("lost      {calls} and {}", plural(self.changes.len(), "change")));
        for change in self.changes.iter().take(CHANGES_SHOWN_MAX) {
            note(&format!("          {}", shown(&change_line(change), CHANGE_CHARACTERS_MAX)));
        }
        note(
            "the calls will count for quotas and marks, and the changes that take access away will \
             be applied. Only the archive will have these records: keep it as evidence, and set \
             `archive.url`, and any `archive.keys_url`, to a new prefix",
        );
    }

    /// The credentials and marks that cannot be carried over to this state, in words.
    pub(super) fn secrets(&self) -> Option<String> {
        let credentials = self.changes.iter().filter_map(credential_set_by).collect();
        describe_loss(credentials, self.marks)
    }

    /// Gives the recovered node what it can have of the lost records, and records the loss.
    pub(super) async fn apply(
        &self,
        alone: &OfflineCluster,
        dir: &Dir,
        config: &Config,
    ) -> Result<(), Failure> {
        let failed = |error: &dyn Error| {
            let message = format!(
                "the node is recovered and locked, but lacks the archive's revocations and quota \
                 usage: {}; run this command again",
                with_causes(error)
            );
            failure("TB-RECOVER", Exit::Failed, ArchiveError::Store(message))
        };
        // The node has applied its Raft log by now, so fewer records may be lost.
        let state = alone.state();
        let size = state.head().map_or(0, Head::size);
        let Some(lost) =
            compare(&self.archive, &self.trust, dir, size).map_err(|it| failed(&it))?
        else {
            note("this node's Raft log had those records, so none is lost");
            return Ok(());
        };
        let first = lost.first.max(self.loss.first).unwrap_or_default();
        let later =
            LaterRecords { log: self.copy.path(), signed: self.loss.size, legacy_secrets: None };
        let (replayed, mut commands) =
            replay_commands(state.clone(), later, first).map_err(|it| failed(&it))?;
        if let Some(until) = replayed.lost_marks.iter().max() {
            commands.extend(state.lost_mark_commands(ACTOR, *until));
            warn("marks are lost, so the rules that test them deny; see `tollbook status`");
        }
        // This comes last, so that the command can be repeated until then.
        let loss = LogLoss { first: Some(first), ..log_loss(&lost, &config.archive) };
        commands.push(RecoveryCommand::LossFound { actor: ACTOR.into(), loss, lock: None }.into());
        let results = alone.commit(&commands).await.map_err(of_node)?;
        for result in results {
            if !matches!(result, CommandResult::Put { .. } | CommandResult::Recorded { .. }) {
                warn(&format!("a lost change was not applied: {result}; repeat those below"));
            }
        }
        let rows = [applied_rows(&replayed.applied), missing_rows(&replayed.missing)].concat();
        out::object(Output::Table, &(), &rows)
    }
}

/// Whether the survivor can store the marks of lost calls, for which it needs the marks' key.
fn takes_marks(dir: &Dir, state: &State) -> EvidenceResult<bool> {
    if state.changes.two_person_mode() == TwoPersonMode::Everything {
        return Ok(false);
    }
    if state.known.holder_key(SetHolder::Marks).is_some() {
        return Ok(true);
    }
    // The stored state of a killed node is older than its log, in which a mark shows the key.
    let later = Records::open(&dir.log(), state.head().map_or(0, Head::size))?;
    let intents = later.map_while(Result::ok).filter(|(_, it)| RecordKind::Intent.is_of(it));
    let mut intents = intents.flat_map(|(_, it)| serde_json::from_slice::<LostIntent>(&it));
    Ok(intents.any(|intent| !intent.marks.is_empty()))
}

fn compare(
    archive: &Archive,
    trust: &Trust,
    dir: &Dir,
    size: u64,
) -> Result<Option<LostRecords>, ArchiveError> {
    Ok(match archive.end(trust)?.compare(&LogFolder::from(&dir.log()), size)? {
        ArchiveComparison::Continues(_) => None,
        ArchiveComparison::Lost(lost) => Some(lost),
    })
}
