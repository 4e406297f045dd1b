//! Keeps access from arriving by default: remembers what was taken away, and stores what an
//! administrator has allowed a grant or a team beyond the default.

mod isolation;
pub(crate) mod policy_needs;
mod removals;
pub(crate) mod table;
mod team_reach;

use alloc::vec::Vec;

use crate::access::table::AccessTables;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{AccessCommand, AccessRecord, Command, ReachOrigin, RoleAssignment};
use crate::{State, limits};

/// The actor of a restore's commands.
pub(crate) const RESTORE_ACTOR: &str = "restore";

impl AccessTables {
    /// The commands that give a new cluster these rows.
    #[must_use]
    pub fn restore_commands(&self) -> Vec<Command> {
        let records = self.records();
        let chunks = records.chunks(limits::IMPORTED);
        chunks.map(|chunk| AccessCommand::Restore(chunk.to_vec()).into()).collect()
    }
}

impl State {
    /// The roles whose tokens one administrator may have seen before the upgrade, and could use as
    /// the second person.
    pub fn roles_with_seen_tokens(&self) -> impl Iterator<Item = &RoleAssignment> {
        let roles = self.access.seen_tokens.keys().flat_map(|token| self.roles.with_token(*token));
        roles.filter(|role| self.now() < role.expires)
    }

    pub(crate) fn access_command(
        &mut self,
        entry: &mut Entry,
        command: AccessCommand,
    ) -> CommandStepResult {
        match command {
            AccessCommand::Isolate { actor, grant, is_isolated } => {
                self.isolate(entry, &actor, grant, is_isolated.then_some(ReachOrigin::Stated))
            }
            AccessCommand::TeamReachPut { actor, team, reach } => {
                self.team_reach_put(entry, &actor, &team, reach)
            }
            AccessCommand::NamedInFiles(named) => {
                within("removals", named.len(), limits::IMPORTED)?;
                named.iter().for_each(|access| self.access.keep_removal(entry, access));
                Ok(DONE)
            }
            AccessCommand::Restore(records) => {
                within("rows", records.len(), limits::IMPORTED)?;
                for record in records {
                    match record {
                        AccessRecord::Removal(removal) => {
                            self.access.insert_removal(entry, removal);
                        }
                        AccessRecord::SeenToken(token) => {
                            self.access.insert_seen_token(entry, token);
                        }
                        AccessRecord::TeamReach(team, reach) => {
                            self.team_reach_put(entry, RESTORE_ACTOR, &team, reach)?;
                        }
                        AccessRecord::FirstList(server, scope, end) => {
                            self.access.first_lists.insert(entry, (server, scope), end);
                        }
                    }
                }
                Ok(DONE)
            }
        }
    }
}
