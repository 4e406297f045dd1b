//! What a table states about itself. [`table!`] is the only place for it: loading, writing, the
//! digest, the archive and the wake-ups of idle streams all follow from there.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::encoding::RowCodec;
use super::kinds::RowKind;

use crate::State;
use crate::audit::entry::Entry;
use crate::codec::CodecError;
use crate::topics::Changed;

/// Declares a table, beside the struct that holds it. Its name must be in `rows/list.rs`, and
/// `rows::row` in scope.
///
/// | Field | Meaning |
/// |---|---|
/// | `in` | The field of [`State`] that has the rows, or a closure that computes them |
/// | `key` | The first bytes of each stored key, and the function in `encoding` for the rest |
/// | `codec` | The function in `encoding` that gives the stored value |
/// | `kind` | The [`RowKind`], by which a restore decides what to do with the rows |
/// | `archive` | The [`ArchiveClass`] |
/// | `insert` | Only for a table with indexes: how a loaded row enters the table and them |
/// | `topics` | Only if an idle stream or a task depends on the rows: see `watch.rs` |
macro_rules! table {
    (
        $name:ident: $key:ty => $value:ty, in $($field:ident).+;
        key: $prefix:literal + $write_key:expr;
        codec: $codec:ident $arguments:tt;
        kind: $kind:ident;
        archive: $class:ident $(($public:expr))?;
        $(topics: $topics:expr;)?
    ) => {
        $crate::rows::table! {
            $name: $key => $value, in $($field).+;
            key: $prefix + $write_key;
            codec: $codec $arguments;
            kind: $kind;
            archive: $class $(($public))?;
            insert: |state, entry, key, value| {
                state.$($field).+.put_row(entry, key, value);
            };
            $(topics: $topics;)?
        }
    };
    ($name:ident: $key:ty => $value:ty, in $($field:ident).+; $($rest:tt)*) => {
        $crate::rows::table! { $name: $key => $value, in |state| &state.$($field).+; $($rest)* }
    };
    (
        $name:ident: $key:ty => $value:ty, in |$state:ident| $rows:expr;
        key: $prefix:literal + $write_key:expr;
        codec: $codec:ident $arguments:tt;
        kind: $kind:ident;
        archive: $class:ident $(($public:expr))?;
        insert: $insert:expr;
        $(topics: $topics:expr;)?
    ) => {
        impl $crate::rows::DeclaredTable for row::$name {
            type Key = $key;
            type Value = $value;
            const PREFIX: &[u8] = $prefix;
            const KIND: $crate::RowKind = $crate::RowKind::$kind;
            const ARCHIVE: $crate::rows::ArchiveClass<$value> =
                $crate::rows::ArchiveClass::$class $(($public))?;
            const WRITE_KEY: fn(&$key, alloc::vec::Vec<u8>) -> alloc::vec::Vec<u8> = $write_key;
            const INSERT: $crate::rows::InsertRow<$key, $value> = $insert;
            $(const TOPICS: fn(&$crate::State, &$key, &mut $crate::Changed) = $topics;)?

            fn codec() -> impl $crate::rows::RowCodec<$key, $value> {
                $crate::rows::encoding::$codec::<$key, $value> $arguments
            }

            fn rows($state: &$crate::State) -> impl $crate::rows::StoredRows<'_, $key, $value> {
                $rows
            }
        }
    };
}

pub(crate) use table;

pub(crate) type InsertRow<K, V> = fn(&mut State, &mut Entry, K, V);

/// Most keys fit, so that they are allocated once.
const USUAL_KEY_BYTES: usize = 96;

/// Implemented by [`table!`].
pub(crate) trait DeclaredTable {
    type Key: Clone + Debug + Hash + Ord + Send + Sync + 'static;
    type Value: Clone + Debug + PartialEq + Send + Sync + 'static;
    const PREFIX: &[u8];
    const KIND: RowKind;
    const ARCHIVE: ArchiveClass<Self::Value>;
    const WRITE_KEY: fn(&Self::Key, Vec<u8>) -> Vec<u8>;
    const INSERT: InsertRow<Self::Key, Self::Value>;
    const TOPICS: fn(&State, &Self::Key, &mut Changed) = |_, _, _| {};

    fn codec() -> impl RowCodec<Self::Key, Self::Value>;
    fn rows(state: &State) -> impl StoredRows<'_, Self::Key, Self::Value>;

    fn count(state: &State) -> usize {
        Self::rows(state).row_count()
    }

    fn stored_key(key: &Self::Key) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(USUAL_KEY_BYTES);
        bytes.extend_from_slice(Self::PREFIX);
        Self::WRITE_KEY(key, bytes)
    }

    fn stored_value(state: &State, key: &Self::Key) -> Option<Vec<u8>> {
        let value = Self::rows(state).find_row(key)?;
        Some(Self::codec().encode(key, &value))
    }

    fn write_once_value(state: &State, key: &Self::Key) -> Option<Vec<u8>> {
        match Self::ARCHIVE {
            ArchiveClass::WriteOnce => Self::stored_value(state, key),
            ArchiveClass::Private(public_part) => {
                let whole = Self::rows(state).find_row(key)?;
                Some(Self::codec().encode(key, &public_part(&whole)?))
            }
            ArchiveClass::Secret | ArchiveClass::Elsewhere => None,
        }
    }

    fn add_topics(state: &State, key: &Self::Key, changed: &mut Changed) {
        Self::TOPICS(state, key, changed);
    }

    /// Returns the key that belongs to the value, which the loader compares with the stored one.
    fn load(state: &mut State, entry: &mut Entry, bytes: &[u8]) -> Result<Self::Key, CodecError> {
        let (key, value) = Self::codec().decode(bytes)?;
        Self::INSERT(state, entry, key.clone(), value);
        Ok(key)
    }
}

/// The rows of one table, however memory holds them.
pub(crate) trait StoredRows<'s, K, V: Clone + 's>: Sized {
    fn find_row(self, key: &K) -> Option<Cow<'s, V>>;
    /// In ascending order.
    fn row_keys(self) -> impl Iterator<Item = K> + Send + 's;

    fn row_count(self) -> usize {
        self.row_keys().count()
    }
}

/// A single row that is put together from other fields when it is stored.
pub(crate) struct ComputedRow<V>(pub(crate) Option<V>);

impl<'s, V: Clone + 's> StoredRows<'s, (), V> for ComputedRow<V> {
    fn find_row(self, (): &()) -> Option<Cow<'s, V>> {
        self.0.map(Cow::Owned)
    }

    fn row_keys(self) -> impl Iterator<Item = ()> + Send + 's {
        self.0.map(drop).into_iter()
    }
}

/// A table that only some cluster versions store.
impl<'s, K: 's, V: Clone + 's, R> StoredRows<'s, K, V> for Option<R>
where
    R: StoredRows<'s, K, V>,
{
    fn find_row(self, key: &K) -> Option<Cow<'s, V>> {
        self?.find_row(key)
    }

    fn row_keys(self) -> impl Iterator<Item = K> + Send + 's {
        let mut keys = self.map(R::row_keys);
        core::iter::from_fn(move || keys.as_mut()?.next())
    }
}

/// What the archive may do with a table's rows. Secrets, personal profiles and whatever an erasure
/// deletes must never reach write-once storage.
pub(crate) enum ArchiveClass<V> {
    /// Only for what audit records have too, counters, and the hashes of random tokens.
    WriteOnce,
    /// The row has secrets, URLs or command lines, or describes a user. The function gives the part
    /// that decides who may call, which must not depend on erasable objects.
    Private(fn(&V) -> Option<V>),
    Secret,
    /// For rows that no restore uses, or that have objects of their own.
    Elsewhere,
}

impl<V> ArchiveClass<V> {
    pub(super) const fn place(&self) -> ArchivePlace {
        match self {
            Self::WriteOnce => ArchivePlace::WriteOnce,
            Self::Private(_) => ArchivePlace::Private,
            Self::Secret => ArchivePlace::Secret,
            Self::Elsewhere => ArchivePlace::Elsewhere,
        }
    }
}

/// Where the archive stores a kind of row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchivePlace {
    WriteOnce,
    /// Erasable, apart from the key and the fields that decide who may call.
    Private,
    /// Erasable, with its key.
    Secret,
    /// In another object, or nowhere.
    Elsewhere,
}
