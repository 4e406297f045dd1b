//! Indexes that find rows by something other than their key. They are not stored: loading a row
//! enters it again.

use core::borrow::Borrow;

use tollbook_audit::fold_letter;

use crate::table::{InlineTable, KeyTable};

/// The IDs of rows by a value that many of them share, such as their server. No group is empty.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupIndex<K: Ord + Clone, Id: Ord + Clone>(InlineTable<K, KeyTable<Id>>);

impl<K: Ord + Clone, Id: Ord + Clone> Default for GroupIndex<K, Id> {
    fn default() -> Self {
        Self(InlineTable::default())
    }
}

impl<K: Ord + Clone, Id: Ord + Clone> GroupIndex<K, Id> {
    pub(crate) fn set(&mut self, key: &K, id: Id, is_present: bool) {
        let group = self.0.get_or_default(key.clone());
        group.set(id, is_present);
        if group.is_empty() {
            self.0.remove(key);
        }
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&KeyTable<Id>>
    where
        K: Borrow<Q>,
    {
        self.0.get(key)
    }
}

/// The IDs of rows by a name, in any letter case. It stores only a hash of the name, so the caller
/// must compare the names of the rows that it finds.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NameIndex<Id: Ord + Clone>(KeyTable<(u64, Option<Id>)>);

impl<Id: Ord + Clone> Default for NameIndex<Id> {
    fn default() -> Self {
        Self(KeyTable::default())
    }
}

impl<Id: Ord + Clone> NameIndex<Id> {
    pub(crate) fn set(&mut self, name: &str, id: Id, is_present: bool) {
        self.0.set((hash_of(name), Some(id)), is_present);
    }

    /// In the order of their IDs.
    pub(crate) fn candidates(&self, name: &str) -> impl Iterator<Item = &Id> + use<'_, Id> {
        let hash = hash_of(name);
        // `None` sorts before every ID.
        let later = self.0.range((hash, None)..);
        later.map_while(move |(found, id)| if *found == hash { id.as_ref() } else { None })
    }
}

/// FNV-1a. A collision costs only one more comparison.
fn hash_of(name: &str) -> u64 {
    name.chars().map(fold_letter).fold(0xcbf2_9ce4_8422_2325, |hash, letter| {
        (hash ^ u64::from(letter)).wrapping_mul(0x0100_0000_01b3)
    })
}
