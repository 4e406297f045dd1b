//! Ordered tables whose copies share their memory, so that a copy of the state costs the same at
//! any size. A change copies only the path to its row, and only while another copy exists.
//!
//! The methods are those of `BTreeMap` and `BTreeSet`.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::marker::PhantomData;
use core::ops::{Bound, RangeBounds};

use immutable_chunkmap::map::Map;

/// Larger chunks save little memory, and make each change after a copy dearer.
const CHUNK_ROWS: usize = 32;

/// How a table holds a value.
pub trait ValueSlot<V>: Clone + Borrow<V> + From<V> {
    fn value_mut(&mut self) -> &mut V;
    fn into_value(self) -> V;
}

impl<V: Clone> ValueSlot<V> for Arc<V> {
    fn value_mut(&mut self) -> &mut V {
        Self::make_mut(self)
    }

    fn into_value(self) -> V {
        Self::unwrap_or_clone(self)
    }
}

impl<V: Clone> ValueSlot<V> for V {
    fn value_mut(&mut self) -> &mut V {
        self
    }

    fn into_value(self) -> V {
        self
    }
}

/// An ordered map. Each value is shared by itself, so a change never copies its neighbours' values.
#[derive(Clone, PartialEq)]
pub struct StateTable<K: Ord + Clone, V, S: Clone = Arc<V>>(Map<K, S, CHUNK_ROWS>, PhantomData<V>);

/// A table of small values that are cheap to copy.
pub(crate) type InlineTable<K, V> = StateTable<K, V, V>;

impl<K: Ord + Clone, V, S: Clone> Default for StateTable<K, V, S> {
    fn default() -> Self {
        Self(Map::new(), PhantomData)
    }
}

impl<K: Ord + Clone + fmt::Debug, V, S: Clone + fmt::Debug> fmt::Debug for StateTable<K, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<K: Ord + Clone, V, S: ValueSlot<V>> StateTable<K, V, S> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.root().is_none()
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key).map(Borrow::borrow)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.get(key).is_some()
    }

    /// Every entry asks several tables for their oldest row, so this builds no iterator.
    pub(crate) fn first_key_value(&self) -> Option<(&K, &V)> {
        let mut node = self.0.root()?;
        while let Some(left) = node.left() {
            node = left;
        }
        node.pairs().next().map(|(key, slot)| (key, slot.borrow()))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.between(Bound::Unbounded, Bound::Unbounded)
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub fn range<Q, R>(&self, keys: R) -> impl DoubleEndedIterator<Item = (&K, &V)>
    where
        Q: ToOwned<Owned = K> + ?Sized,
        R: RangeBounds<Q>,
    {
        self.between(keys.start_bound().map(Q::to_owned), keys.end_bound().map(Q::to_owned))
    }

    fn between(&self, from: Bound<K>, to: Bound<K>) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        // The library's iterator is large, and a chain of them would overflow a stack.
        let rows = self.0.root().map(|_| Box::new(self.0.range::<K, _>((from, to))));
        rows.into_iter().flatten().map(|(key, slot)| (key, slot.borrow()))
    }

    /// The first keys, as long as they are due. Cheap if none is.
    pub(crate) fn due(&self, is_due: impl Fn(&K) -> bool) -> impl Iterator<Item = &K> {
        let first = self.first_key_value().filter(|(key, _)| is_due(key));
        first.into_iter().flat_map(|_| self.keys()).take_while(move |key| is_due(key))
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut_cow(key).map(S::value_mut)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.0.get_or_insert_cow(key, || V::default().into()).value_mut()
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert_cow(key, value.into()).map(S::into_value)
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // The library copies the path before it knows whether the row exists.
        self.0.get(key)?;
        self.0.remove_cow(key).map(S::into_value)
    }

    pub(crate) fn pop_first(&mut self) -> Option<(K, V)> {
        let key = self.first_key_value()?.0.clone();
        self.remove(&key).map(|value| (key, value))
    }

    pub(crate) fn remove_range(&mut self, keys: impl RangeBounds<K>) -> Vec<(K, V)> {
        let keys = Vec::from_iter(self.range(keys).map(|(key, _)| key.clone()));
        keys.into_iter().filter_map(|key| self.remove(&key).map(|value| (key, value))).collect()
    }

    /// Shares a row of another table, if it exists.
    pub(crate) fn share(&mut self, from: &Self, key: &K) {
        if let Some(slot) = from.0.get(key) {
            self.0.insert_cow(key.clone(), slot.clone());
        }
    }

    pub(crate) fn extend(&mut self, rows: impl IntoIterator<Item = (K, V)>) {
        for (key, value) in rows {
            self.insert(key, value);
        }
    }
}

impl<K: Ord + Clone, V, S: ValueSlot<V>> FromIterator<(K, V)> for StateTable<K, V, S> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(rows: I) -> Self {
        let mut table = Self::default();
        table.extend(rows);
        table
    }
}

/// An ordered set.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KeyTable<K: Ord + Clone>(InlineTable<K, ()>);

impl<K: Ord + Clone> Default for KeyTable<K> {
    fn default() -> Self {
        Self(InlineTable::default())
    }
}

impl<K: Ord + Clone> KeyTable<K> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    pub(crate) fn first(&self) -> Option<&K> {
        self.0.first_key_value().map(|(key, ())| key)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.0.keys()
    }

    pub(crate) fn range(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = &K> {
        self.0.range(keys).map(|(key, ())| key)
    }

    /// See [`StateTable::due`].
    pub(crate) fn due(&self, is_due: impl Fn(&K) -> bool) -> impl Iterator<Item = &K> {
        self.0.due(is_due)
    }

    pub(crate) fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    pub(crate) fn remove(&mut self, key: &K) -> bool {
        self.0.remove(key).is_some()
    }

    /// Inserts or removes a key, so that one function can do both for all indexes of a row.
    pub(crate) fn set(&mut self, key: K, is_present: bool) {
        if is_present {
            self.insert(key);
        } else {
            self.remove(&key);
        }
    }

    pub(crate) fn pop_first(&mut self) -> Option<K> {
        self.0.pop_first().map(|(key, ())| key)
    }

    pub(crate) fn extend(&mut self, keys: impl IntoIterator<Item = K>) {
        self.0.extend(keys.into_iter().map(|key| (key, ())));
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::vec::Vec;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::StateTable;

    proptest! {
        #[test]
        fn a_table_and_its_earlier_copies_behave_like_separate_maps(
            steps in vec((0..9_u8, 0..400_u16), 0..1200),
        ) {
            let mut table = StateTable::<u16, usize>::default();
            let mut model = BTreeMap::new();
            let mut copies = Vec::new();
            for (value, (action, key)) in steps.into_iter().enumerate() {
                match action {
                    0 => prop_assert_eq!(table.remove(&key), model.remove(&key)),
                    1 => prop_assert_eq!(table.pop_first(), model.pop_first()),
                    2 => copies.push((table.clone(), model.clone(), key)),
                    3 => {
                        *table.get_or_default(key) ^= value;
                        *model.entry(key).or_default() ^= value;
                    }
                    _ => prop_assert_eq!(table.insert(key, value), model.insert(key, value)),
                }
                prop_assert_eq!(table.is_empty(), model.is_empty());
            }
            for (table, model, key) in copies {
                prop_assert_eq!(table.len(), model.len());
                prop_assert!(table.range(key..).eq(model.range(key..)));
                prop_assert!(table.range(..key).rev().eq(model.range(..key).rev()));
                prop_assert!(table.due(|it| *it < key).eq(model.keys().filter(|it| **it < key)));
            }
        }
    }
}
