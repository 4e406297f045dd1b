//! The tables of known values: each holder's key, sets, and filter of supplied values.
//!
//! The filter is a Bloom filter, which has a fixed size and forgets nothing. An agent that floods
//! it only keeps results from adding values.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::audit::entry::Entry;
use crate::command::{
    HolderKey, Label, Micros, SetHolder, ValueFingerprint, ValueHash, ValueSource,
};
use crate::limits;
use crate::rows::encoding::postcard_key;
use crate::rows::{GroupedRows, Rows, row, table};
use crate::table::{KeyTable, StateTable};
use crate::times::{micros, micros_option};

/// Words of the filter that are stored in one row.
const BLOCK_WORDS: u16 = 32;

type FilterBlock = [u64; BLOCK_WORDS as usize];
type SetId = (SetHolder, Label);
type ValueId = (SetHolder, Label, ValueHash);
type StoredSet = StateTable<ValueHash, KnownValue>;

/// Sorts before every value.
pub(crate) const FIRST_VALUE: ValueId =
    (SetHolder::Shared, Label::new_static(""), ValueHash([0; 16]));

/// One value of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownValue {
    pub kind: Label,
    pub source: ValueSource,
    #[serde(with = "micros")]
    pub added: Micros,
    #[serde(with = "micros_option")]
    pub until: Option<Micros>,
    /// Encrypted with the holder's key.
    pub sealed: Vec<u8>,
}

impl KnownValue {
    #[must_use]
    pub fn is_active(&self, now: Micros) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    pub(super) fn has_terms_of(&self, other: &Self) -> bool {
        (&self.kind, self.source, self.until) == (&other.kind, other.source, other.until)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownTables {
    keys: Rows<row::HolderKey>,
    sets: GroupedRows<row::KnownValue, SetId, ValueHash>,
    filters: Rows<row::Supplied>,
    by_end: KeyTable<(Micros, ValueId)>,
    /// The number of values in all sets.
    pub(crate) count: usize,
    /// Stands for every set that has no value.
    empty: StoredSet,
}

table! {
    HolderKey: SetHolder => HolderKey, in known.keys;
    key: b"=\x01\x00" + postcard_key;
    codec: tagged_pair(0);
    kind: KnownValue;
    archive: Secret;
}

table! {
    KnownValue: (SetId, ValueHash) => KnownValue, in known.sets;
    key: b"=\x01\x01" + postcard_key;
    codec: tagged_pair(1);
    kind: KnownValue;
    archive: Secret;
    insert: |state, entry, ((holder, set), hash), value| {
        state.known.insert(entry, (holder, set, hash), value);
    };
}

// One row is one block of a filter.
table! {
    Supplied: (SetHolder, u16) => FilterBlock, in known.filters;
    key: b"=\x01\x02" + postcard_key;
    codec: tagged_pair(2);
    kind: KnownValue;
    archive: Secret;
}

impl KnownTables {
    /// A copy for reading, with only some sets of these holders.
    pub(crate) fn part(
        &self,
        holders: &BTreeSet<SetHolder>,
        is_kept: impl Fn(&str) -> bool,
    ) -> Self {
        let mut part = Self::default();
        for holder in holders {
            part.keys.share(&self.keys, holder);
            let later = self.sets.range((*holder, Label::default())..).map(|(set, _)| set);
            for set in later.take_while(|(of, _)| of == holder).filter(|(_, name)| is_kept(name)) {
                part.sets.share(&self.sets, set);
            }
        }
        part
    }

    pub(super) fn set_names(&self) -> impl Iterator<Item = &(SetHolder, Label)> {
        self.sets.keys()
    }

    /// The number of values in the largest set.
    pub(crate) fn highest_count(&self) -> usize {
        self.sets.values().map(StoredSet::len).max().unwrap_or(0)
    }

    pub(super) fn starting_at<'t>(
        &'t self,
        (holder, name, hash): &ValueId,
    ) -> impl Iterator<Item = (ValueId, &'t KnownValue)> + use<'t> {
        let first = (*holder, name.clone());
        let hash = *hash;
        self.sets.range(first.clone()..).flat_map(move |(id, set)| {
            let from = if *id == first { hash } else { FIRST_VALUE.2 };
            set.range(from..).map(|(hash, value)| ((id.0, id.1.clone(), *hash), value))
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    pub(super) fn insert_key(&mut self, entry: &mut Entry, holder: SetHolder, key: HolderKey) {
        self.keys.insert(entry, holder, key);
    }

    pub(super) fn insert(&mut self, entry: &mut Entry, id: ValueId, value: KnownValue) {
        self.remove(entry, &id);
        self.by_end.extend(value.until.map(|until| (until, id.clone())));
        let (holder, set, hash) = id;
        self.sets.put_row(entry, ((holder, set), hash), value);
        self.count = self.count.saturating_add(1);
    }

    /// Returns whether the value was stored.
    pub(super) fn remove(&mut self, entry: &mut Entry, id: &ValueId) -> bool {
        let (holder, set, hash) = id.clone();
        let Some(value) = self.sets.remove(entry, ((holder, set), hash)) else {
            return false;
        };
        if let Some(until) = value.until {
            self.by_end.remove(&(until, id.clone()));
        }
        self.count = self.count.saturating_sub(1);
        true
    }

    /// Removes all of a holder's values, and returns their number.
    pub(super) fn clear(&mut self, entry: &mut Entry, holder: SetHolder) -> usize {
        let all = self.starting_at(&(holder, FIRST_VALUE.1, FIRST_VALUE.2)).map(|(id, _)| id);
        let own = Vec::from_iter(all.take_while(|id| id.0 == holder));
        own.iter().filter(|id| self.remove(entry, id)).count()
    }

    /// Deletes a holder's key, and everything that depends on it.
    pub(crate) fn erase(&mut self, entry: &mut Entry, holder: SetHolder) {
        if self.keys.remove(entry, &holder).is_some() {
            self.clear(entry, holder);
        }
        self.clear_supplied(entry, holder);
    }

    pub(crate) fn forget_expired(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_ROWS {
            let oldest = self.by_end.first().filter(|(until, _)| *until <= entry.t);
            let Some((_, id)) = oldest.cloned() else {
                return;
            };
            self.remove(entry, &id);
        }
    }

    pub(super) fn supply(
        &mut self,
        entry: &mut Entry,
        holder: SetHolder,
        all: &[ValueFingerprint],
    ) {
        if self.keys.contains_key(&holder) {
            self.set_bits(entry, holder, all.iter().copied());
        }
    }

    /// Needs no key, because a full filter means the same under every key.
    pub(crate) fn set_bits(
        &mut self,
        entry: &mut Entry,
        holder: SetHolder,
        all: impl Iterator<Item = ValueFingerprint>,
    ) {
        for ValueFingerprint { word, bits } in
            all.filter(|it| holder != SetHolder::Shared && it.word < limits::SUPPLIED_WORDS)
        {
            let at = word / BLOCK_WORDS;
            let block = self.filters.get_or_default(entry, (holder, at));
            if let Some(word) = block.get_mut(usize::from(word % BLOCK_WORDS)) {
                *word |= bits;
            }
        }
    }

    /// The holders that have a filter and no key, because it was erased.
    pub(super) fn erased_holders(&self) -> impl Iterator<Item = SetHolder> {
        let first_blocks = self.filters.keys().filter(|(_, at)| *at == 0);
        first_blocks.map(|(holder, _)| *holder).filter(|holder| !self.keys.contains_key(holder))
    }

    /// The words of a holder's filter that have bits set.
    pub(super) fn supplied(&self, holder: SetHolder) -> impl Iterator<Item = ValueFingerprint> {
        let blocks = self.filters.range((holder, 0)..=(holder, u16::MAX));
        let words = blocks
            .flat_map(|((_, at), block)| (at.saturating_mul(BLOCK_WORDS)..=u16::MAX).zip(*block));
        words.filter(|(_, bits)| *bits != 0).map(|(word, bits)| ValueFingerprint { word, bits })
    }

    pub(super) fn clear_supplied(&mut self, entry: &mut Entry, holder: SetHolder) {
        self.filters.remove_range(entry, (holder, 0)..=(holder, u16::MAX));
    }

    #[must_use]
    pub fn holder_key(&self, holder: SetHolder) -> Option<HolderKey> {
        self.keys.get(&holder).copied()
    }

    /// All holders that have a key. No other holder has values.
    pub fn holder_keys(&self) -> impl Iterator<Item = (SetHolder, HolderKey)> {
        self.keys.iter().map(|(holder, key)| (*holder, *key))
    }

    /// A holder's sets that have values, ordered by name.
    pub fn sets_of(&self, holder: SetHolder) -> impl Iterator<Item = (&Label, &StoredSet)> {
        let all = self.sets.range((holder, Label::default())..);
        all.map_while(move |((of, name), set)| (*of == holder).then_some((name, set)))
    }

    /// The values of one set. Some may have just expired.
    #[must_use]
    pub fn values_of(&self, holder: SetHolder, set: &str) -> &StoredSet {
        self.sets.get(&(holder, Label::new(set))).unwrap_or(&self.empty)
    }

    #[must_use]
    pub fn contains(&self, holder: SetHolder, set: &str, hash: &ValueHash, now: Micros) -> bool {
        self.values_of(holder, set).get(hash).is_some_and(|value| value.is_active(now))
    }

    /// Whether an agent of the holder may have supplied a value with this fingerprint.
    #[must_use]
    pub fn is_supplied(
        &self,
        holder: SetHolder,
        ValueFingerprint { word, bits }: ValueFingerprint,
    ) -> bool {
        let block = self.filters.get(&(holder, word / BLOCK_WORDS));
        let stored = block.and_then(|block| block.get(usize::from(word % BLOCK_WORDS)));
        stored.is_some_and(|stored| stored & bits == bits)
    }

    /// Whether any value counts as supplied by an agent of the holder.
    #[must_use]
    pub fn has_supplied(&self, holder: SetHolder) -> bool {
        self.supplied(holder).next().is_some()
    }

    /// The percentage of bits that are set in a holder's filter of supplied values. From about 50
    /// on, results fail to add a noticeable share of their values.
    #[must_use]
    pub fn supplied_percent(&self, holder: SetHolder) -> u32 {
        const ALL_BITS: u32 = limits::SUPPLIED_WORDS as u32 * u64::BITS;
        let set: u32 = self.supplied(holder).map(|word| word.bits.count_ones()).sum();
        set.saturating_mul(100) / ALL_BITS
    }
}
