//! Stores the text of earlier policy revisions, so that a denial can be shown with its rule,
//! and who wrote each revision.

use alloc::string::String;

use crate::audit::entry::Entry;
use crate::command::{CHANGE_SETS, CONSOLE};
use crate::rows::console::{FormerText, PolicyAuthors};
use crate::rows::encoding::raw_key;
use crate::rows::{Policy, Rows, row, table};
use crate::{State, limits};

/// Former revisions of policies, and the authors of all revisions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PolicyHistoryTables {
    former: Rows<row::FormerPolicy>,
    former_bytes: usize,
    authors: Rows<row::Authors>,
}

table! {
    FormerPolicy: (String, u64) => FormerText, in policy_history.former;
    key: b"F" + |(name, revision), bytes| raw_key(name, raw_key(revision, bytes));
    codec: value(|former| (former.name.clone(), former.revision));
    kind: FormerPolicy;
    archive: WriteOnce;
    insert: |state, entry, _, former| state.policy_history.insert_former(entry, former);
}

table! {
    Authors: String => PolicyAuthors, in policy_history.authors;
    key: b"G" + raw_key;
    codec: value(|authors| authors.name.clone());
    kind: FormerPolicy;
    archive: WriteOnce;
}

impl PolicyHistoryTables {
    fn insert_former(&mut self, entry: &mut Entry, former: FormerText) {
        self.former_bytes = self.former_bytes.saturating_add(former.text.len());
        self.former.insert(entry, (former.name.clone(), former.revision), former);
    }

    pub(crate) fn share(&mut self, from: &Self, name: &String) {
        self.authors.share(&from.authors, name);
        for (key, _) in from.former.range((name.clone(), 0)..=(name.clone(), u64::MAX)) {
            self.former.share(&from.former, key);
        }
    }

    /// The author of a revision. Unknown for revisions from before cluster version 15.
    #[must_use]
    pub fn author(&self, name: &str, revision: u64) -> Option<&str> {
        let mut all = self.authors.get(name)?.authors.iter();
        all.find_map(|(of, author)| (*of == revision).then_some(&**author))
    }

    pub(crate) fn forget_authors(&mut self, entry: &mut Entry, name: &str) {
        self.authors.remove(entry, name);
    }

    /// The text of a former revision, if it is still retained.
    #[must_use]
    pub fn former_text(&self, name: &str, revision: u64) -> Option<&str> {
        Some(&self.former.get(&(name.into(), revision))?.text)
    }

    /// Deletes a policy's former texts, up to and including revision `last`.
    pub(crate) fn forget_former(&mut self, entry: &mut Entry, name: &str, last: u64) {
        let old = (String::from(name), 0)..=(String::from(name), last);
        for (_, former) in self.former.remove_range(entry, old) {
            self.former_bytes = self.former_bytes.saturating_sub(former.text.len());
        }
    }
}

impl State {
    pub(crate) fn keep_author(&mut self, entry: &mut Entry, name: &str, author: (u64, String)) {
        if self.version() < CHANGE_SETS {
            return;
        }
        let row = self.policy_history.authors.get_or_default(entry, name.into());
        let excess = row.authors.len().saturating_sub(limits::POLICY_HISTORY);
        row.authors.drain(..excess);
        row.authors.push(author);
        row.name = name.into();
    }

    pub(crate) fn keep_former(
        &mut self,
        entry: &mut Entry,
        Policy { name, revision, text, .. }: Policy,
    ) {
        if self.version() < CONSOLE {
            return;
        }
        self.policy_history.forget_former(
            entry,
            &name,
            revision.saturating_sub(limits::FORMER_TEXTS),
        );
        let replaced = entry.t;
        self.policy_history.insert_former(entry, FormerText { name, revision, text, replaced });
        let mut excess =
            self.policy_history.former_bytes.saturating_sub(limits::FORMER_TEXTS_BYTES);
        if excess == 0 {
            return;
        }
        let mut by_age: alloc::vec::Vec<_> = self
            .policy_history
            .former
            .iter()
            .map(|(key, former)| (former.replaced, key.clone(), former.text.len()))
            .collect();
        by_age.sort_unstable();
        for (_, (name, revision), bytes) in by_age {
            if excess == 0 {
                break;
            }
            self.policy_history.forget_former(entry, &name, revision);
            excess = excess.saturating_sub(bytes);
        }
    }
}
