//! Tables and command dispatch for two-person approval, policy history and tickets.

use alloc::string::String;
use alloc::vec::Vec;

use crate::State;
use crate::apply_helpers::ApproverRuling;
pub use crate::approvals::two_person::{TOKEN_ACTOR, link_actor};
use crate::audit::entry::Entry;
use crate::codec::{CodecError, decode, encode};
use crate::command::{ConsoleCommand, Micros, Ticket};
use crate::effects::CommandResult;
use crate::index::NameIndex;
use crate::rows::console::{
    self as rows, ChangeControl, ChangeRequest, ConsoleRow, FormerText, PolicyAuthors,
};
use crate::table::{KeyTable, StateTable};

/// The stored rows and their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConsoleTables {
    pub(crate) control: Option<ChangeControl>,
    pub(crate) changes: StateTable<String, ChangeRequest>,
    pub(crate) changes_by_end: KeyTable<(Micros, String)>,
    pub(crate) former: StateTable<(String, u64), FormerText>,
    pub(crate) former_bytes: usize,
    pub(crate) authors: StateTable<String, PolicyAuthors>,
    pub(crate) tickets: StateTable<[u8; 32], Ticket>,
    pub(crate) tickets_by_user: NameIndex<[u8; 32]>,
    pub(crate) tickets_by_end: KeyTable<(Micros, [u8; 32])>,
}

impl ConsoleTables {
    pub(crate) fn rows(&self) -> impl Iterator<Item = ConsoleRow> {
        let former =
            self.former.keys().cloned().map(|(name, revision)| ConsoleRow::Former(name, revision));
        former
            .chain(self.control.iter().map(|_| ConsoleRow::Control))
            .chain(self.changes.keys().cloned().map(ConsoleRow::Change))
            .chain(self.tickets.keys().copied().map(ConsoleRow::Ticket))
            .chain(self.authors.keys().cloned().map(ConsoleRow::Authors))
    }

    pub(crate) fn value(&self, row: &ConsoleRow) -> Option<Vec<u8>> {
        match row {
            ConsoleRow::Authors(name) => self.authors.get(name).map(encode),
            ConsoleRow::Change(id) => self.changes.get(id).map(ChangeRequest::to_row),
            ConsoleRow::Control => self.control.as_ref().map(encode),
            ConsoleRow::Former(name, revision) => {
                self.former.get(&(name.clone(), *revision)).map(encode)
            }
            ConsoleRow::Ticket(hash) => self.tickets.get(hash).map(encode),
        }
    }

    /// Loads one row and returns its identity; `None` if the key belongs to none of these tables.
    pub(crate) fn load(
        &mut self,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<ConsoleRow>, CodecError> {
        Ok(Some(match key.first().copied() {
            Some(rows::AUTHORS) => self.insert_authors(decode(value)?),
            Some(rows::CHANGE) => self.insert_change(ChangeRequest::from_row(value)?),
            Some(rows::CONTROL) => {
                self.control = Some(decode(value)?);
                ConsoleRow::Control
            }
            Some(rows::FORMER) => self.insert_former(decode(value)?),
            Some(rows::TICKET) => self.insert_ticket(decode(value)?),
            Some(_) | None => return Ok(None),
        }))
    }
}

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
                self.force(entry, &actor, setting, reason)
            }
            ConsoleCommand::TicketPut(ticket) => self.ticket_put(entry, ticket),
            ConsoleCommand::TicketUse(hash, next) => self.ticket_use(entry, &hash, next),
        };
        result
    }
}
