//! The types that hold a declared table's rows. They read like the collections inside them, and
//! every way to change a row takes the [`Entry`] and marks the row in it. That entry or a later one
//! writes the marked rows, so none can be forgotten.
//!
//! A marked row is written even if its value is the same, and the audit log has a hash of all
//! writes. So which rows a command marks is part of the stored format.

use alloc::borrow::{Cow, ToOwned};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::Debug;
use core::marker::PhantomData;
use core::ops::{Deref, RangeBounds};

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::declaration::{DeclaredTable, StoredRows};
use super::list::NamedTable;
use super::list::Row;
use crate::audit::entry::Entry;
use crate::table::{InlineTable, StateTable, ValueSlot};

/// A call marks a dozen rows, and hashing their keys costs less than comparing them. The map's
/// order differs between builds and platforms, so nothing may depend on it.
pub(crate) type RowMap<V> = HashMap<Row, V, FixedState>;

/// The rows that an entry has changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct MarkedRows(RowMap<StoredVersion>);

/// What was stored of a row before it was marked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredVersion {
    /// Nothing, because the row was created since.
    Absent,
    MayExist,
}

impl MarkedRows {
    /// Every applied entry changes the meta row, which has its position and time.
    pub(crate) fn of_applied_entry() -> Self {
        Self(RowMap::from_iter([(Row::Meta(()), StoredVersion::MayExist)]))
    }

    pub(crate) fn reserve(&mut self, rows: usize) {
        self.0.reserve(rows);
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, row: &Row) -> bool {
        self.0.contains_key(row)
    }

    /// Only for work whose result does not depend on the order.
    pub(crate) fn in_any_order(&self) -> impl Iterator<Item = &Row> {
        self.0.keys()
    }

    pub(crate) fn with_stored_versions(&self) -> impl Iterator<Item = (&Row, StoredVersion)> {
        self.0.iter().map(|(row, stored)| (row, *stored))
    }

    /// In the order in which they are written.
    pub(crate) fn sorted(&self) -> Vec<&Row> {
        sorted(self.0.keys())
    }
}

pub(crate) fn sorted<'r>(rows: impl Iterator<Item = &'r Row>) -> Vec<&'r Row> {
    let mut rows = Vec::from_iter(rows);
    rows.sort_unstable();
    rows
}

fn mark<T: NamedTable>(entry: &mut Entry, key: T::Key) {
    entry.dirty.0.entry(T::row(key)).or_insert(StoredVersion::MayExist);
}

/// Marks a row that is put together from other fields, one of which is about to change.
pub(crate) fn mark_computed<T: NamedTable<Key = ()>>(entry: &mut Entry) {
    mark::<T>(entry, ());
}

/// A table with any number of rows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rows<T: DeclaredTable, S: Clone = Arc<<T as DeclaredTable>::Value>>(
    StateTable<T::Key, T::Value, S>,
);

/// The same for small values that are cheap to copy.
pub(crate) type InlineRows<T> = Rows<T, <T as DeclaredTable>::Value>;

impl<T: DeclaredTable, S: Clone> Default for Rows<T, S> {
    fn default() -> Self {
        Self(StateTable::default())
    }
}

impl<T: DeclaredTable, S: Clone> Deref for Rows<T, S> {
    type Target = StateTable<T::Key, T::Value, S>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T: NamedTable, S: ValueSlot<T::Value>> Rows<T, S> {
    /// Returns the value that it replaces.
    pub(crate) fn insert(
        &mut self,
        entry: &mut Entry,
        key: T::Key,
        value: T::Value,
    ) -> Option<T::Value> {
        let row = T::row(key.clone());
        let old = self.0.insert(key, value);
        let stored = if old.is_none() { StoredVersion::Absent } else { StoredVersion::MayExist };
        entry.dirty.0.entry(row).or_insert(stored);
        old
    }

    pub(crate) fn put_row(&mut self, entry: &mut Entry, key: T::Key, value: T::Value) {
        self.insert(entry, key, value);
    }

    /// Marks the row only if it exists.
    pub(crate) fn remove<Q>(&mut self, entry: &mut Entry, key: &Q) -> Option<T::Value>
    where
        T::Key: Borrow<Q>,
        Q: Ord + ToOwned<Owned = T::Key> + ?Sized,
    {
        let old = self.0.remove(key)?;
        mark::<T>(entry, key.to_owned());
        Some(old)
    }

    pub(crate) fn remove_range(
        &mut self,
        entry: &mut Entry,
        keys: impl RangeBounds<T::Key>,
    ) -> Vec<(T::Key, T::Value)> {
        let removed = self.0.remove_range(keys);
        for (key, _) in &removed {
            mark::<T>(entry, key.clone());
        }
        removed
    }

    /// Writes the row as it is, or its deletion if it does not exist.
    pub(crate) fn write_again(&self, entry: &mut Entry, key: T::Key) {
        mark::<T>(entry, key);
    }

    pub(crate) fn get_mut<Q>(&mut self, entry: &mut Entry, key: &Q) -> Option<&mut T::Value>
    where
        T::Key: Borrow<Q>,
        Q: Ord + ToOwned<Owned = T::Key> + ?Sized,
    {
        let value = self.0.get_mut(key)?;
        mark::<T>(entry, key.to_owned());
        Some(value)
    }

    pub(crate) fn get_or_default(&mut self, entry: &mut Entry, key: T::Key) -> &mut T::Value
    where
        T::Value: Default,
    {
        mark::<T>(entry, key.clone());
        self.0.get_or_default(key)
    }

    /// Reads every row, and changes the wanted ones.
    pub(crate) fn change_where(
        &mut self,
        entry: &mut Entry,
        is_wanted: impl Fn(&T::Value) -> bool,
        mut change: impl FnMut(&mut T::Value),
    ) {
        let wanted = self.0.iter().filter(|(_, value)| is_wanted(value));
        for key in Vec::from_iter(wanted.map(|(key, _)| key.clone())) {
            if let Some(value) = self.get_mut(entry, &key) {
                change(value);
            }
        }
    }

    /// Shares a row with a team's view, which is never stored.
    pub(crate) fn share(&mut self, from: &Self, key: &T::Key) {
        self.0.share(&from.0, key);
    }
}

impl<'s, T, S> StoredRows<'s, T::Key, T::Value> for &'s Rows<T, S>
where
    T: DeclaredTable,
    S: ValueSlot<T::Value> + Send + Sync,
{
    fn find_row(self, key: &T::Key) -> Option<Cow<'s, T::Value>> {
        self.0.get(key).map(Cow::Borrowed)
    }

    fn row_keys(self) -> impl Iterator<Item = T::Key> + Send + 's {
        self.0.keys().cloned()
    }

    fn row_count(self) -> usize {
        self.0.len()
    }
}

/// A table whose keys are a group and a member, such as a server and a tool's name. Each group is
/// a table of its own, and none is empty.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupedRows<T: DeclaredTable, G: Ord + Clone, M: Ord + Clone>(
    InlineTable<G, StateTable<M, T::Value>>,
);

impl<T: DeclaredTable, G: Ord + Clone, M: Ord + Clone> Default for GroupedRows<T, G, M> {
    fn default() -> Self {
        Self(InlineTable::default())
    }
}

impl<T: DeclaredTable, G: Ord + Clone, M: Ord + Clone> Deref for GroupedRows<T, G, M> {
    type Target = InlineTable<G, StateTable<M, T::Value>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T: NamedTable<Key = (G, M)>, G: Ord + Clone, M: Ord + Clone> GroupedRows<T, G, M> {
    pub(crate) fn put_row(&mut self, entry: &mut Entry, key: (G, M), value: T::Value) {
        mark::<T>(entry, key.clone());
        self.0.get_or_default(key.0).insert(key.1, value);
    }

    /// Marks the row only if it exists.
    pub(crate) fn remove(&mut self, entry: &mut Entry, key: (G, M)) -> Option<T::Value> {
        let group = self.0.get_mut(&key.0)?;
        let old = group.remove(&key.1)?;
        if group.is_empty() {
            self.0.remove(&key.0);
        }
        mark::<T>(entry, key);
        Some(old)
    }

    pub(crate) fn remove_group(&mut self, entry: &mut Entry, group: &G) {
        for member in self.0.remove(group).unwrap_or_default().keys() {
            mark::<T>(entry, (group.clone(), member.clone()));
        }
    }

    /// Shares a group with a team's view, which is never stored.
    pub(crate) fn share(&mut self, from: &Self, group: &G) {
        self.0.share(&from.0, group);
    }
}

impl<'s, T, G, M> StoredRows<'s, (G, M), T::Value> for &'s GroupedRows<T, G, M>
where
    T: DeclaredTable<Key = (G, M)>,
    G: Ord + Clone + Send + Sync,
    M: Ord + Clone + Send + Sync,
{
    fn find_row(self, (group, member): &(G, M)) -> Option<Cow<'s, T::Value>> {
        self.0.get(group)?.get(member).map(Cow::Borrowed)
    }

    fn row_keys(self) -> impl Iterator<Item = (G, M)> + Send + 's {
        self.0.iter().flat_map(|(group, members)| {
            members.keys().map(|member| (group.clone(), member.clone()))
        })
    }
}

/// A table with one row or none.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OptionalRow<T: DeclaredTable, S = <T as DeclaredTable>::Value>(
    Option<S>,
    PhantomData<T>,
);

impl<T: DeclaredTable, S> Default for OptionalRow<T, S> {
    fn default() -> Self {
        Self(None, PhantomData)
    }
}

impl<T: DeclaredTable, S> Deref for OptionalRow<T, S> {
    type Target = Option<S>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T: NamedTable<Key = ()>, S: From<T::Value>> OptionalRow<T, S> {
    pub(crate) fn get_mut(&mut self, entry: &mut Entry) -> &mut Option<S> {
        mark::<T>(entry, ());
        &mut self.0
    }

    pub(crate) fn set(&mut self, entry: &mut Entry, value: Option<T::Value>) {
        *self.get_mut(entry) = value.map(S::from);
    }

    pub(crate) fn put_row(&mut self, entry: &mut Entry, (): (), value: T::Value) {
        self.set(entry, Some(value));
    }
}

impl<'s, T: DeclaredTable, S: Borrow<T::Value>> StoredRows<'s, (), T::Value>
    for &'s OptionalRow<T, S>
{
    fn find_row(self, (): &()) -> Option<Cow<'s, T::Value>> {
        self.0.as_ref().map(|slot| Cow::Borrowed(slot.borrow()))
    }

    fn row_keys(self) -> impl Iterator<Item = ()> + Send + 's {
        self.0.as_ref().map(drop).into_iter()
    }
}

/// A table with one row, which is not stored while it has the default value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DefaultRow<T: DeclaredTable>(T::Value);

impl<T: DeclaredTable<Value: Default>> Default for DefaultRow<T> {
    fn default() -> Self {
        Self(T::Value::default())
    }
}

impl<T: DeclaredTable> Deref for DefaultRow<T> {
    type Target = T::Value;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T: NamedTable<Key = ()>> DefaultRow<T> {
    pub(crate) fn get_mut(&mut self, entry: &mut Entry) -> &mut T::Value {
        mark::<T>(entry, ());
        &mut self.0
    }

    pub(crate) fn put_row(&mut self, entry: &mut Entry, (): (), value: T::Value) {
        *self.get_mut(entry) = value;
    }
}

impl<'s, T: DeclaredTable<Value: Default>> StoredRows<'s, (), T::Value> for &'s DefaultRow<T> {
    fn find_row(self, (): &()) -> Option<Cow<'s, T::Value>> {
        (self.0 != T::Value::default()).then_some(Cow::Borrowed(&self.0))
    }

    fn row_keys(self) -> impl Iterator<Item = ()> + Send + 's {
        self.find_row(&()).map(drop).into_iter()
    }
}
