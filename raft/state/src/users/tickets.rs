//! One-time codes and the sessions of the "My access" page. Only their hashes are stored.

use alloc::vec::Vec;

use crate::apply_helpers::{CommandStepResult, DONE};
use crate::audit::entry::Entry;
use crate::command::{Ticket, TicketHolder, TokenHash};
use crate::dispatch::console::ConsoleTables;
use crate::effects::{Bound, CommandResult};
use crate::rows::Row;
use crate::rows::console::ConsoleRow;
use crate::{State, UserKey, limits};

impl ConsoleTables {
    pub(crate) fn insert_ticket(&mut self, ticket: Ticket) -> ConsoleRow {
        let hash = ticket.hash.0;
        self.tickets_by_end.insert((ticket.until, hash));
        if let TicketHolder::User(user) = &ticket.holder {
            self.tickets_by_user.set(user, hash, true);
        }
        self.tickets.insert(hash, ticket);
        ConsoleRow::Ticket(hash)
    }

    fn remove_ticket(&mut self, entry: &mut Entry, hash: [u8; 32]) {
        let Some(ticket) = self.tickets.remove(&hash) else { return };
        self.tickets_by_end.remove(&(ticket.until, hash));
        if let TicketHolder::User(user) = &ticket.holder {
            self.tickets_by_user.set(user, hash, false);
        }
        entry.touch(Row::Console(ConsoleRow::Ticket(hash)));
    }
}

impl State {
    /// Looks up a ticket, which may be used or expired.
    #[must_use]
    pub fn ticket(&self, hash: &TokenHash) -> Option<&Ticket> {
        self.console.tickets.get(&hash.0)
    }

    pub(crate) fn ticket_put(&mut self, entry: &mut Entry, ticket: Ticket) -> CommandStepResult {
        if self.ticket(&ticket.hash).is_some() {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        if self.is_full(Bound::Tickets) && !self.forget_ticket(entry, 0) {
            return Err(self.full(Bound::Tickets));
        }
        entry.touch(Row::Console(self.console.insert_ticket(ticket)));
        Ok(DONE)
    }

    pub(crate) fn ticket_use(
        &mut self,
        entry: &mut Entry,
        hash: &TokenHash,
        next: Option<Ticket>,
    ) -> CommandStepResult {
        let open = self.ticket(hash).filter(|ticket| !ticket.is_used && entry.t < ticket.until);
        let used = Ticket { is_used: true, ..open.ok_or(CommandResult::NotFound)?.clone() };
        if let Some(next) = next {
            self.ticket_put(entry, next)?;
        }
        entry.touch(Row::Console(self.console.insert_ticket(used)));
        Ok(DONE)
    }

    /// Ends the sessions and codes that were issued to the SSO user of this name.
    pub(crate) fn remove_tickets_of(&mut self, entry: &mut Entry, name: &str) {
        let hashes = self.console.tickets_by_user.candidates(name);
        let theirs = hashes.filter_map(|hash| self.console.tickets.get(hash)).filter(|ticket| {
            matches!(&ticket.holder, TicketHolder::User(user) if UserKey::matches(user, name))
        });
        for hash in Vec::from_iter(theirs.map(|ticket| ticket.hash.0)) {
            self.console.remove_ticket(entry, hash);
        }
    }

    pub(crate) fn forget_tickets(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_ROWS {
            if !self.forget_ticket(entry, limits::WEEK_US) {
                return;
            }
        }
    }

    /// Deletes the ticket that expires first, if it expired at least `over_us` ago.
    fn forget_ticket(&mut self, entry: &mut Entry, over_us: u64) -> bool {
        let oldest = self.console.tickets_by_end.first().copied();
        let Some((_, hash)) =
            oldest.filter(|(until, _)| until.0.saturating_add(over_us) <= entry.t.0)
        else {
            return false;
        };
        self.console.remove_ticket(entry, hash);
        true
    }
}
