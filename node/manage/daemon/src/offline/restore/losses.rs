//! The credentials and the marks that a restore or a recovery loses.

use tollbook_audit::actions::AdminAction;
use tollbook_base::text::plural;
use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{Command, Micros, RecoveryCommand, SetHolder};
use tollbook_state::{Credential, GATEWAY_ACTOR, State};

use super::credentials::RestoreKey;
use crate::offline::ACTOR;
use crate::offline::replay::Replayed;

/// Further credentials are only counted.
const CREDENTIALS_NAMED_MAX: usize = 10;

/// Whether the restore can decrypt day keys, known values and the marks' key.
pub(super) fn has_payload_secret(state: &State, key: Option<&RestoreKey>) -> bool {
    let mut secrets = state.credentials.iter().filter(|one| one.payload_generation().is_some());
    key.is_some() && secrets.all(Credential::has_value)
}

pub(super) fn keeps_marks(state: &State, has_key: bool) -> bool {
    has_key && state.known.holder_key(SetHolder::Marks).is_some()
}

/// The expiry of each active mark that is lost.
pub(super) fn lost_marks(
    state: &State,
    has_key: bool,
    replayed: &Replayed,
    now: Micros,
) -> Vec<Micros> {
    let mut lost = replayed.lost_marks.clone();
    if !keeps_marks(state, has_key) {
        lost.extend(state.marks.iter().map(|mark| mark.until));
    }
    lost.retain(|until| now < *until);
    lost
}

/// Makes the rules on these marks deny, and those on marks that an earlier restore has lost.
pub(super) fn lost_mark_commands(state: &State, lost: &[Micros], now: Micros) -> Vec<Command> {
    let earlier = state.recovery.lost_marks(now).map(|(name, until)| {
        let names = vec![name.to_owned()];
        RecoveryCommand::MarksLost { actor: ACTOR.to_owned(), names, until }.into()
    });
    let new = lost.iter().max().map(|until| state.lost_mark_commands(ACTOR, *until));
    earlier.chain(new.into_iter().flatten()).collect()
}

/// The credential to which a user's change gave a value, which no record has.
pub fn credential_set_by(change: &RecordedChange) -> Option<String> {
    let is_set = change.action() == AdminAction::CredentialSet && change.actor != GATEWAY_ACTOR;
    is_set.then(|| change.name.clone())
}

/// `None` if nothing is lost.
pub fn describe_loss(mut credentials: Vec<String>, marks: usize) -> Option<String> {
    credentials.sort_unstable();
    credentials.dedup();
    let count = credentials.len();
    if count > CREDENTIALS_NAMED_MAX {
        credentials.truncate(CREDENTIALS_NAMED_MAX);
        credentials.push("…".to_owned());
    }
    let mut parts = Vec::new();
    if count > 0 {
        parts.push(format!("{} ({})", plural(count, "credential"), credentials.join(", ")));
    }
    if marks > 0 {
        parts.push(format!("{} of earlier calls", plural(marks, "mark")));
    }
    (!parts.is_empty()).then(|| parts.join(" and "))
}
