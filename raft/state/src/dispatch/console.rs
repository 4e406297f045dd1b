//! Command dispatch for two-person approval, policy history and tickets.

use crate::State;
use crate::apply_helpers::ApproverRuling;
pub use crate::approvals::two_person::{TOKEN_ACTOR, link_actor};
use crate::audit::entry::Entry;
use crate::command::ConsoleCommand;
use crate::effects::CommandResult;

impl State {
    pub(crate) fn console_command(
        &mut self,
        entry: &mut Entry,
        command: ConsoleCommand,
    ) -> CommandResult {
        let (Ok(result) | Err(result)) = match command {
            ConsoleCommand::Propose(id, change, kind) => {
                self.propose(entry, id, change, None, kind, None)
            }
            ConsoleCommand::ProposePlan(id, change, kind, read) => {
                self.propose(entry, id, change, None, kind, Some(&read))
            }
            ConsoleCommand::Decide { user, request, refusal } => {
                self.decide_change(entry, &user, &request, ApproverRuling::of(refusal.as_deref()))
            }
            ConsoleCommand::Force { actor, setting, reason } => {
                self.force_two_person_mode(entry, &actor, setting, reason)
            }
            ConsoleCommand::TicketPut(ticket) => self.ticket_put(entry, ticket),
            ConsoleCommand::TicketUse(hash, next) => self.ticket_use(entry, &hash, next),
        };
        result
    }
}
