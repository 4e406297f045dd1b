//! The macros that declare records. One declaration gives the struct that is encoded, its encoder,
//! the struct that is parsed, and its strict parser, so that these cannot disagree.
//!
//! A field is `name: type(limits)`, with `as "key"` after the name if the record has another key.
//! Fields are in the order of the record. Each type is a method of `RecordWriter` and of
//! `RecordCursor`:
//!
//! | Type | In the record |
//! |---|---|
//! | `text`, `optional_text` | A string of at most so many bytes |
//! | `group_text` | A `text` that is absent if its optional group is |
//! | `integer`, `small`, `time`, `port` | A number: 64 bits, 32 bits, microseconds, or optional |
//! | `count`, `flag` | A number or `true`; absent if zero or false |
//! | `boolean` | `true` or `false` |
//! | `list` | At most so many items, with a limit for each string of an item; absent if empty |
//! | `cut_list` | A `list`, and the number of omitted items as `<key>_more` |
//! | `group`, `optional_group` | The fields of another declaration, as the record's own |
//! | `optional_object` | The fields of another declaration, as an object |
//! | `sealed` | `<key>_commitment` and a ciphertext, in hex |
//! | `decision`, `payload` | The `verdict` with its denial; `payload` or `payload_missing` |

pub(super) type TextPair<'a> = (&'a str, &'a str);

/// The Rust type of a field before it is encoded.
macro_rules! written_type {
    (text) => { &'a str };
    (group_text) => { &'a str };
    (optional_text) => { Option<&'a str> };
    (port) => { Option<u16> };
    (sealed) => { Option<(&'a [u8; 32], &'a [u8])> };
    (decision) => { RecordedDecision<'a> };
    (payload) => { Option<RecordedPayload<'a>> };
    (list $item:ty) => { &'a [$item] };
    (cut_list $item:ty) => { &'a [$item] };
    (group $fields:ty) => { $fields };
    (optional_group $fields:ty) => { Option<$fields> };
    (optional_object $fields:ty) => { Option<$fields> };
    ($scalar:ident) => { $crate::record::declaration::parsed_type!($scalar) };
}

/// The Rust type of a field after it is parsed.
macro_rules! parsed_type {
    (text) => { $crate::decode::RecordString<'a> };
    (group_text) => { Option<$crate::decode::RecordString<'a>> };
    (optional_text) => { Option<$crate::decode::RecordString<'a>> };
    (integer) => { u64 };
    (count) => { u64 };
    (small) => { u32 };
    (port) => { Option<u32> };
    (time) => { tollbook_text::Micros };
    (boolean) => { bool };
    (flag) => { bool };
    (sealed) => { $crate::decode::ParsedSealed<'a> };
    (decision) => { ParsedDecision<'a> };
    (payload) => { ParsedPayload<'a> };
    (list $item:ty) => { $crate::decode::RecordList<'a, $item> };
    (cut_list $item:ty) => { $crate::decode::RecordList<'a, $item> };
    (group $fields:ty) => { $fields };
    (optional_group $fields:ty) => { $fields };
    (optional_object $fields:ty) => { Option<$fields> };
}

/// The key of a field in the record. A type with two keys gets both.
macro_rules! key {
    (cut_list $($name:tt)+) => { $crate::record::declaration::key!(+ "_more" $($name)+) };
    (sealed $($name:tt)+) => { $crate::record::declaration::key!(+ "_commitment" $($name)+) };
    (payload $($name:tt)+) => { $crate::record::declaration::key!(+ "_missing" $($name)+) };
    (+ $suffix:literal $field:ident $key:literal) => { [$key, concat!($key, $suffix)] };
    (+ $suffix:literal $field:ident) => {
        [stringify!($field), concat!(stringify!($field), $suffix)]
    };
    ($type:ident $field:ident $key:literal) => { $key };
    ($type:ident $field:ident) => { stringify!($field) };
}

/// Whether `$name` is one of a field's keys.
macro_rules! is_key {
    ($name:ident, $key:expr, group $fields:ty) => {
        <$fields>::is_field($name)
    };
    ($name:ident, $key:expr, optional_group $fields:ty) => {
        <$fields>::is_field($name)
    };
    ($name:ident, $key:expr, cut_list $item:ty) => {
        $key.contains(&$name)
    };
    ($name:ident, $key:expr, sealed) => {
        $key.contains(&$name)
    };
    ($name:ident, $key:expr, payload) => {
        $key.contains(&$name)
    };
    ($name:ident, $key:expr, $type:ident $($parsed:ty)?) => {
        $key == $name
    };
}

/// Declares the fields of a record, or of a part of one: `struct Written => Parsed { … }`. The
/// fields in a second block, `from version 2 { … }`, must be optional.
macro_rules! fields {
    (
        $(#[$meta:meta])*
        pub struct $written:ident $(<$a:lifetime>)? => $parsed:ident { $($first:tt)* }
        $(from version 2 { $($later:tt)* })?
    ) => {
        fields! { @ [$(#[$meta])*] $written $parsed [$($a)?]
            [|cursor, _empty| cursor] { $($first)* }
            $([|cursor, empty| if cursor.newer.is_some() { cursor } else { empty }] { $($later)* })?
        }
    };
    (@ [$(#[$meta:meta])*] $written:ident $parsed:ident [$($a:lifetime)?] $(
        [|$cursor:ident, $empty:ident| $source:expr] { $(
            $(#[$doc:meta])*
            $field:ident $(as $key:literal)?: $type:ident
            $(<$written_part:ty, $parsed_part:ty>)? $(($($limit:expr),*))?,
        )* }
    )*) => {
        $(#[$meta])*
        pub struct $written $(<$a>)? {$($(
            $(#[$doc])*
            pub $field: $crate::record::declaration::written_type!($type $($written_part)?),
        )*)*}

        #[doc = concat!("A parsed [`", stringify!($written), "`].")]
        #[derive(Clone, Debug)]
        pub struct $parsed $(<$a>)? {$($(
            $(#[$doc])*
            pub $field: $crate::record::declaration::parsed_type!($type $($parsed_part)?),
        )*)*}

        impl $(<$a>)? $crate::encode::WriteFields for $written $(<$a>)? {
            fn write(&self, writer: &mut $crate::encode::RecordWriter<'_>) {$($(
                let key = $crate::record::declaration::key!($type $field $($key)?);
                writer.$type(key, self.$field $($(, $limit)*)?);
            )*)*}
        }

        impl<'a> $crate::decode::ReadFields<'a> for $parsed $(<$a>)? {
            fn is_field(name: &str) -> bool {
                use $crate::record::declaration::{is_key, key};
                $($(is_key!(name, key!($type $field $($key)?), $type $($parsed_part)?) ||)*)* false
            }

            #[inline]
            fn read(
                cursor: &mut $crate::decode::RecordCursor<'a>,
            ) -> Result<Self, $crate::decode::RecordError> {
                $(
                    // A record of version 1 has no later fields, so they are read from no text.
                    let $empty = &mut $crate::decode::RecordCursor::new("");
                    let $cursor = &mut *cursor;
                    let source = $source;
                    $(
                        let key = $crate::record::declaration::key!($type $field $($key)?);
                        let $field = source.$type(key $($(, $limit)*)?)?;
                    )*
                )*
                Ok(Self { $($($field,)*)* })
            }
        }
    };
}

/// Lists the kinds of record: `Variant = "name": Written => Parsed`.
macro_rules! records {
    ($($(#[$doc:meta])* $kind:ident = $name:literal: $written:ty => $parsed:ident,)*) => {
        /// One record, before encoding. Any string or list is accepted: the encoder visibly
        /// truncates values over their limit (see `limits`), so no content can make encoding fail.
        #[derive(Clone, Debug)]
        #[expect(clippy::large_enum_variant, reason = "lives for one call of `encode`")]
        pub enum Record<'a> {
            $($(#[$doc])* $kind($written),)*
        }

        impl Record<'_> {
            /// The value of `k`.
            #[must_use]
            pub const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => $name,)*
                }
            }

            pub(crate) fn write_fields(&self, writer: &mut $crate::encode::RecordWriter<'_>) {
                match self {
                    $(Self::$kind(fields) => $crate::encode::WriteFields::write(fields, writer),)*
                }
            }
        }

        /// The value of `k`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum RecordKind {
            $($kind,)*
            /// A kind that only a newer version knows, in a record of version 2 or later.
            Newer,
        }

        impl RecordKind {
            /// Every known kind, in the order of the enum.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$kind),*];

            /// The name in records; `newer` for an unknown kind.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                    Self::Newer => "newer",
                }
            }

            /// The kind of this name.
            #[must_use]
            pub fn parse(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$kind),)*
                    _ => None,
                }
            }

            /// Tells whether a key is one of this kind's own.
            pub(crate) fn is_field(self) -> fn(&str) -> bool {
                use $crate::decode::ReadFields as _;
                match self {
                    $(Self::$kind => $parsed::is_field,)*
                    Self::Newer => |name| matches!(name, "gs" | "grant"),
                }
            }

            /// Checks the fields of this kind, and discards them.
            pub(crate) fn check_fields(
                self,
                cursor: &mut $crate::decode::RecordCursor<'_>,
            ) -> Result<(), $crate::decode::RecordError> {
                use $crate::decode::ReadFields as _;
                match self {
                    $(Self::$kind => $parsed::read(cursor).map(drop),)*
                    Self::Newer => Ok(()),
                }
            }
        }
    };
}

pub(crate) use {fields, is_key, key, parsed_type, records, written_type};
