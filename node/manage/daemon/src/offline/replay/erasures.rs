//! Replays erasures of day keys.

use serde::Deserialize;

use tollbook_state::command::Command;

use super::{ACTOR, StateReplay, grant_id};

const DAY_US: u64 = 86_400_000_000;

#[derive(Debug, Deserialize)]
pub(super) struct ReplayedErasure {
    grant: String,
    day: u64,
}

impl StateReplay<'_> {
    /// The archive's keys are usually newer than its records, and then this changes nothing.
    pub(super) fn erase(&mut self, erasure: &ReplayedErasure) {
        let day = u32::try_from(erasure.day / DAY_US).ok();
        if let Some((grant, day)) = grant_id(&erasure.grant).zip(day) {
            self.run(Command::Erase { actor: ACTOR.to_owned(), grant, day });
        }
    }
}
