//! Stores the text of earlier policy revisions, so that a denial can be shown with its rule,
//! and who wrote each revision.

use alloc::string::String;

use crate::audit::entry::Entry;
use crate::command::{CHANGE_SETS, CONSOLE};
use crate::dispatch::console::ConsoleTables;
use crate::rows::console::{ConsoleRow, FormerText, PolicyAuthors};
use crate::rows::{Policy, Row};
use crate::{State, limits};

impl ConsoleTables {
    pub(crate) fn insert_former(&mut self, former: FormerText) -> ConsoleRow {
        let row = ConsoleRow::Former(former.name.clone(), former.revision);
        self.former_bytes = self.former_bytes.saturating_add(former.text.len());
        self.former.insert((former.name.clone(), former.revision), former);
        row
    }

    pub(crate) fn insert_authors(&mut self, authors: PolicyAuthors) -> ConsoleRow {
        let row = ConsoleRow::Authors(authors.name.clone());
        self.authors.insert(authors.name.clone(), authors);
        row
    }
}

impl State {
    /// The author of a revision. Unknown for revisions from before cluster version 15.
    #[must_use]
    pub fn policy_author(&self, name: &str, revision: u64) -> Option<&str> {
        let mut all = self.console.authors.get(name)?.authors.iter();
        all.find_map(|(of, author)| (*of == revision).then_some(&**author))
    }

    pub(crate) fn keep_author(&mut self, entry: &mut Entry, name: &str, author: (u64, String)) {
        if self.version() < CHANGE_SETS {
            return;
        }
        let mut row = self.console.authors.remove(name).unwrap_or_default();
        let excess = row.authors.len().saturating_sub(limits::POLICY_HISTORY);
        row.authors.drain(..excess);
        row.authors.push(author);
        row.name = name.into();
        entry.touch(Row::Console(self.console.insert_authors(row)));
    }

    pub(crate) fn forget_authors(&mut self, entry: &mut Entry, name: &str) {
        if self.console.authors.remove(name).is_some() {
            entry.touch(Row::Console(ConsoleRow::Authors(name.into())));
        }
    }

    /// The text of a former revision, if it is still retained.
    #[must_use]
    pub fn former_text(&self, name: &str, revision: u64) -> Option<&str> {
        Some(&self.console.former.get(&(name.into(), revision))?.text)
    }

    pub(crate) fn keep_former(
        &mut self,
        entry: &mut Entry,
        Policy { name, revision, text, .. }: Policy,
    ) {
        if self.version() < CONSOLE {
            return;
        }
        self.forget_former(entry, &name, revision.saturating_sub(limits::FORMER_TEXTS));
        let replaced = entry.t;
        entry.touch(Row::Console(self.console.insert_former(FormerText {
            name,
            revision,
            text,
            replaced,
        })));
        let mut excess = self.console.former_bytes.saturating_sub(limits::FORMER_TEXTS_BYTES);
        if excess == 0 {
            return;
        }
        let mut by_age: alloc::vec::Vec<_> = self
            .console
            .former
            .iter()
            .map(|(key, former)| (former.replaced, key.clone(), former.text.len()))
            .collect();
        by_age.sort_unstable();
        for (_, (name, revision), bytes) in by_age {
            if excess == 0 {
                break;
            }
            self.forget_former(entry, &name, revision);
            excess = excess.saturating_sub(bytes);
        }
    }

    /// Deletes a policy's former texts, up to and including revision `last`.
    pub(crate) fn forget_former(&mut self, entry: &mut Entry, name: &str, last: u64) {
        let old = (String::from(name), 0)..=(String::from(name), last);
        for ((name, revision), former) in self.console.former.remove_range(old) {
            self.console.former_bytes = self.console.former_bytes.saturating_sub(former.text.len());
            entry.touch(Row::Console(ConsoleRow::Former(name, revision)));
        }
    }
}
