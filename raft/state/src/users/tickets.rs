//! One-time codes and the sessions of the "My access" page. Only their hashes are stored.

use alloc::vec::Vec;

use crate::apply_helpers::{CommandStepResult, DONE};
use crate::audit::entry::Entry;
use crate::command::{Micros, Ticket, TicketHolder, TokenHash};
use crate::effects::{Bound, CommandResult};
use crate::index::NameIndex;
use crate::rows::encoding::raw_key;
use crate::rows::{Rows, row, table};
use crate::table::KeyTable;
use crate::{State, UserKey, limits};

/// The tickets, by their hashes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TicketTable {
    pub(crate) rows: Rows<row::Ticket>,
    by_user: NameIndex<[u8; 32]>,
    by_end: KeyTable<(Micros, [u8; 32])>,
}

table! {
    Ticket: [u8; 32] => Ticket, in tickets.rows;
    key: b"H" + raw_key;
    codec: value(|ticket| ticket.hash.0);
    kind: Session;
    archive: Elsewhere;
    insert: |state, entry, _, ticket| state.tickets.insert(entry, ticket);
}

impl TicketTable {
    fn insert(&mut self, entry: &mut Entry, ticket: Ticket) {
        let hash = ticket.hash.0;
        self.by_end.insert((ticket.until, hash));
        if let TicketHolder::User(user) = &ticket.holder {
            self.by_user.set(user, hash, true);
        }
        self.rows.insert(entry, hash, ticket);
    }

    fn remove(&mut self, entry: &mut Entry, hash: [u8; 32]) {
        let Some(ticket) = self.rows.remove(entry, &hash) else { return };
        self.by_end.remove(&(ticket.until, hash));
        if let TicketHolder::User(user) = &ticket.holder {
            self.by_user.set(user, hash, false);
        }
    }

    /// Looks up a ticket, which may be used or expired.
    #[must_use]
    pub fn get(&self, hash: &TokenHash) -> Option<&Ticket> {
        self.rows.get(&hash.0)
    }

    /// Ends the sessions and codes that were issued to the SSO user of this name.
    pub(crate) fn remove_of_user(&mut self, entry: &mut Entry, name: &str) {
        let hashes = self.by_user.candidates(name);
        let theirs = hashes.filter_map(|hash| self.rows.get(hash)).filter(|ticket| {
            matches!(&ticket.holder, TicketHolder::User(user) if UserKey::matches(user, name))
        });
        for hash in Vec::from_iter(theirs.map(|ticket| ticket.hash.0)) {
            self.remove(entry, hash);
        }
    }

    pub(crate) fn forget_expired(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_ROWS {
            if !self.forget_oldest(entry, limits::WEEK_US) {
                return;
            }
        }
    }

    /// Deletes the ticket that expires first, if it expired at least `over_us` ago.
    fn forget_oldest(&mut self, entry: &mut Entry, over_us: u64) -> bool {
        let oldest = self.by_end.first().copied();
        let Some((_, hash)) =
            oldest.filter(|(until, _)| until.0.saturating_add(over_us) <= entry.t.0)
        else {
            return false;
        };
        self.remove(entry, hash);
        true
    }
}

impl State {
    pub(crate) fn ticket_put(&mut self, entry: &mut Entry, ticket: Ticket) -> CommandStepResult {
        if self.tickets.get(&ticket.hash).is_some() {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        if self.is_full(Bound::Tickets) && !self.tickets.forget_oldest(entry, 0) {
            return Err(self.full(Bound::Tickets));
        }
        self.tickets.insert(entry, ticket);
        Ok(DONE)
    }

    pub(crate) fn ticket_use(
        &mut self,
        entry: &mut Entry,
        hash: &TokenHash,
        next: Option<Ticket>,
    ) -> CommandStepResult {
        let open =
            self.tickets.get(hash).filter(|ticket| !ticket.is_used && entry.t < ticket.until);
        let used = Ticket { is_used: true, ..open.ok_or(CommandResult::NotFound)?.clone() };
        if let Some(next) = next {
            self.ticket_put(entry, next)?;
        }
        self.tickets.insert(entry, used);
        Ok(DONE)
    }
}
