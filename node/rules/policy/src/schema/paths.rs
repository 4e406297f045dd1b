//! Follows a policy's path through a JSON Schema, to find whether the schema declares it. Whatever
//! the schema leaves open, or is too large to search, is unknown and never undeclared.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::build::is_draft_7;
use super::references::References;
use crate::json::{Kind, Value};
use crate::path::PathStep;

/// Keywords whose schemas apply to the same value.
const IN_PLACE: [&str; 8] =
    ["allOf", "anyOf", "oneOf", "if", "then", "else", "dependentSchemas", "dependencies"];

/// A set of JSON types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct JsonTypes(u8);

impl JsonTypes {
    pub(crate) const ANY: Self = Self(u8::MAX);

    pub(crate) fn of(kinds: impl IntoIterator<Item = Kind>) -> Self {
        Self(kinds.into_iter().fold(0, |bits, kind| bits | 1 << kind as u8))
    }

    pub(crate) const fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn has(self, kind: Kind) -> bool {
        self.overlaps(Self::of([kind]))
    }

    /// Such as `a number or a string`.
    pub(crate) fn text(self) -> String {
        let all = [Kind::Bool, Kind::Number, Kind::String, Kind::Array, Kind::Object];
        let names = Vec::from_iter(all.into_iter().filter(|it| self.has(*it)).map(Kind::name));
        if names.is_empty() { Kind::Null.name().into() } else { names.join(" or ") }
    }

    /// The types that a subschema's `type` names. `None` if it has none.
    pub(super) fn declared_by(schema: Value<'_>) -> Option<Self> {
        if schema.as_bool() == Some(false) {
            return Some(Self::default());
        }
        let named = schema.get("type")?;
        let kinds = named.strings().map(|name| match &*name {
            "array" => Some(Kind::Array),
            "boolean" => Some(Kind::Bool),
            "integer" | "number" => Some(Kind::Number),
            "null" => Some(Kind::Null),
            "object" => Some(Kind::Object),
            "string" => Some(Kind::String),
            _ => None,
        });
        Some(kinds.collect::<Option<Vec<_>>>().map_or(Self::ANY, Self::of))
    }
}

/// How a path fits a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathFit {
    /// The path may exist, with one of the needed types.
    Fits,
    /// The value at the path, or on the way to it, has none of the needed types.
    OtherType { declared: JsonTypes, needed: JsonTypes },
    /// The schema lists the properties of an object, and the key of this step is not among them.
    Undeclared { step: usize, declared: Vec<String> },
}

pub(crate) struct SchemaPaths<'d> {
    pub(super) root: Value<'d>,
    references: References<'d>,
}

/// All subschemas that can apply to one value.
pub(super) struct ValueSchemas<'d> {
    pub(super) all: Vec<Value<'d>>,
    /// Those that refer to no others.
    leaves: Vec<Value<'d>>,
}

impl<'d> SchemaPaths<'d> {
    pub(crate) fn of(root: Value<'d>) -> Option<Self> {
        let is_draft_7 = root.get("$schema").and_then(is_draft_7).unwrap_or(false);
        Some(Self { root, references: References::of(root, is_draft_7)? })
    }

    /// Each field that is read takes a step from `budget`.
    pub(crate) fn fit(&self, steps: &[PathStep], needed: JsonTypes, budget: &mut usize) -> PathFit {
        self.known_fit(steps, needed, budget).unwrap_or(PathFit::Fits)
    }

    fn known_fit(
        &self,
        steps: &[PathStep],
        needed: JsonTypes,
        budget: &mut usize,
    ) -> Option<PathFit> {
        let mut here = self.applicable(vec![self.root], budget)?;
        for (at, step) in steps.iter().enumerate() {
            let container = match step {
                PathStep::Key { .. } => Kind::Object,
                PathStep::Index(_) | PathStep::Every => Kind::Array,
            };
            if let Some(other) = here.other_type(JsonTypes::of([container])) {
                return Some(other);
            }
            let next = match step {
                PathStep::Key { exact, .. } => here.properties(exact, budget)?,
                PathStep::Index(_) | PathStep::Every => here.items()?,
            };
            if let (PathStep::Key { exact, .. }, true) = (step, next.is_empty()) {
                let declared = here.closed_names(exact)?;
                return Some(PathFit::Undeclared { step: at, declared });
            }
            here = self.applicable(next, budget)?;
        }
        here.other_type(needed)
    }

    /// Visits each subschema once, so references may form cycles.
    pub(super) fn applicable(
        &self,
        mut pending: Vec<Value<'d>>,
        budget: &mut usize,
    ) -> Option<ValueSchemas<'d>> {
        let mut found = ValueSchemas { all: Vec::new(), leaves: Vec::new() };
        let mut visited = BTreeSet::new();
        while let Some(schema) = pending.pop() {
            *budget = budget.checked_sub(1 + schema.len())?;
            if !visited.insert(schema.index()) {
                continue;
            }
            if schema.get("$dynamicRef").or_else(|| schema.get("$recursiveRef")).is_some() {
                return None;
            }
            let before = pending.len();
            if schema.get("$ref").is_some() {
                pending.push(self.references.target(schema)?);
            }
            for keyword in IN_PLACE {
                match schema.get(keyword) {
                    Some(list) if list.kind() == Kind::Array => pending.extend(list.elements()),
                    Some(map) if keyword.starts_with("depend") => {
                        pending.extend(map.entries().map(|(_, one)| one));
                    }
                    other => pending.extend(other),
                }
            }
            found.all.push(schema);
            if pending.len() == before {
                found.leaves.push(schema);
            }
        }
        Some(found)
    }
}

impl<'d> ValueSchemas<'d> {
    fn other_type(&self, needed: JsonTypes) -> Option<PathFit> {
        let is_typed = self.leaves.iter().all(|leaf| JsonTypes::declared_by(*leaf).is_some());
        let types = self.all.iter().filter_map(|schema| JsonTypes::declared_by(*schema));
        let declared = JsonTypes(types.fold(0, |bits, kinds| bits | kinds.0));
        let is_other = is_typed && !self.leaves.is_empty() && !declared.overlaps(needed);
        is_other.then_some(PathFit::OtherType { declared, needed })
    }

    /// The leaves that a value of this type can match.
    fn leaves_for(&self, kind: Kind) -> impl Iterator<Item = &Value<'d>> {
        self.leaves
            .iter()
            .filter(move |it| JsonTypes::declared_by(**it).is_none_or(|it| it.has(kind)))
    }

    /// The schemas of a property. `None` if one alternative permits any object.
    pub(super) fn properties(&self, key: &str, budget: &mut usize) -> Option<Vec<Value<'d>>> {
        let says_nothing =
            |it: &Value<'d>| it.get("properties").is_none() && it.get("required").is_none();
        if self.leaves_for(Kind::Object).any(says_nothing) {
            return None;
        }
        let mut found = Vec::new();
        for properties in self.all.iter().filter_map(|schema| schema.get("properties")) {
            *budget = budget.checked_sub(properties.len())?;
            found.extend(properties.get(key));
        }
        Some(found)
    }

    /// The declared properties. `None` if the object may have the undeclared `key`.
    pub(super) fn closed_names(&self, key: &str) -> Option<Vec<String>> {
        let is_open = |schema: &Value<'d>| {
            let others = ["additionalProperties", "unevaluatedProperties", "patternProperties"];
            let mut required = schema.get("required").into_iter().flat_map(Value::elements);
            others.iter().filter_map(|it| schema.get(it)).any(|it| it.as_bool() != Some(false))
                || required.any(|name| name.is_str(key))
        };
        let lists = Vec::from_iter(self.all.iter().filter_map(|schema| schema.get("properties")));
        if lists.is_empty() || self.all.iter().any(is_open) {
            return None;
        }
        let names =
            lists.into_iter().flat_map(Value::entries).filter_map(|(name, _)| name.as_str());
        Some(BTreeSet::from_iter(names.map(String::from)).into_iter().collect())
    }

    /// The schemas of the elements. `None` unless all elements have one.
    fn items(&self) -> Option<Vec<Value<'d>>> {
        let has_one = |schema: &Value<'d>| {
            schema.get("items").is_some_and(|items| items.kind() == Kind::Object)
                && schema.get("prefixItems").is_none()
        };
        if !self.leaves_for(Kind::Array).all(has_one) {
            return None;
        }
        let items = Vec::from_iter(self.all.iter().filter_map(|schema| schema.get("items")));
        (!items.is_empty()).then_some(items)
    }
}
