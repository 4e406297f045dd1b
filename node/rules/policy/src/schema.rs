//! Validates a call's parsed arguments against JSON Schema 2020-12 or draft 7.
//!
//! Schemas come from servers, so compiling and validating both have bounds. Unknown keywords are
//! ignored, as the standard says. A part that cannot be checked is listed in [`Schema::unchecked`]
//! and never makes arguments fail; the rest of the schema is still checked.

mod arguments;
mod build;
mod equal;
mod message;
mod paths;
mod references;
mod validate;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::RangeInclusive;

use thiserror::Error;

pub use self::arguments::{ArgumentSchemas, ArgumentTypes};
pub(crate) use self::paths::{JsonTypes, PathFit, SchemaPaths};
use crate::goregex::SchemaPattern;
use crate::json::{Json, Kind};
use crate::number::Decimal;

/// A compiled JSON Schema.
#[derive(Debug)]
pub struct Schema {
    json: Json,
    /// The checks of each subschema, each with its keyword. The root schema comes first.
    nodes: Vec<Vec<(&'static str, KeywordCheck)>>,
    patterns: Vec<SchemaPattern>,
    /// The first parts that are not checked, and how many there are.
    unchecked: (Vec<UnusableSchemaPart>, usize),
}

impl Schema {
    /// The first few parts that are not checked, and the number of all of them.
    pub fn unchecked(&self) -> (&[UnusableSchemaPart], usize) {
        (&self.unchecked.0, self.unchecked.1)
    }
}

/// Why a schema, or a part of one, cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{keyword}` at `#{place}` {why}")]
pub struct UnusableSchemaPart {
    /// The keyword, safe to show.
    pub keyword: String,
    /// A JSON pointer into the schema, safe to show.
    pub place: String,
    /// The reason, worded to complete the error message.
    pub why: &'static str,
}

/// Why arguments do not pass a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaViolation {
    /// The keyword that failed.
    pub keyword: &'static str,
    /// Whether servers could disagree about the arguments' validity.
    pub indeterminate: bool,
    /// Byte offset of the value in the call.
    at: u32,
}

/// An index into [`Schema::nodes`].
type NodeIndex = usize;

/// The compiled check of one keyword, including the keywords that only qualify it.
#[derive(Debug)]
enum KeywordCheck {
    All(Vec<NodeIndex>),
    /// A numeric bound, as an exact decimal if possible and as a float, and the required ordering.
    Bound(Option<Decimal>, f64, fn(Ordering) -> bool),
    Conditional(NodeIndex, Option<NodeIndex>, Option<NodeIndex>),
    Contains(NodeIndex, RangeInclusive<u64>),
    /// Subschemas, and how many of them must match.
    Count(Vec<NodeIndex>, RangeInclusive<u64>),
    /// A check that applies if the object has this key.
    Dependent(PropertyName, Box<Self>),
    /// Indexes of values in the schema's document.
    Enum(Vec<u32>),
    /// The schemas of the leading elements, and the schema of the rest.
    Items(Vec<NodeIndex>, Option<NodeIndex>),
    Length(Kind, RangeInclusive<u64>),
    MultipleOf(Decimal),
    Never,
    /// An index into [`Schema::patterns`].
    Pattern(usize),
    Properties(Properties),
    PropertyNames(NodeIndex),
    Required(Vec<PropertyName>),
    /// A bit for each [`Kind`], and [`INTEGER`].
    Type(u8),
    /// A keyword that cannot be checked, so it is unknown whether a value matches.
    Unchecked,
    Unique,
}

const INTEGER: u8 = 1 << 7;

#[derive(Debug, Default)]
struct Properties {
    named: Vec<(PropertyName, NodeIndex)>,
    /// Each with an index into [`Schema::patterns`]; `None` if the pattern cannot be checked.
    patterned: Vec<(Option<usize>, NodeIndex)>,
    /// The schemas of optional properties that have a `default`, and the index of that value.
    defaults: BTreeMap<NodeIndex, u32>,
    additional: Option<NodeIndex>,
}

/// The name of a property.
#[derive(Debug)]
struct PropertyName {
    exact: Box<str>,
    folded: Box<str>,
}
