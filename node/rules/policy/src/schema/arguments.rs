//! What a tool's schema says about its arguments, for a client that must give each value a type.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::paths::{JsonTypes, SchemaPaths, ValueSchemas};
use crate::json::{Kind, Value};

/// The most fields that are read to answer one question.
const FIELDS_MAX: usize = 1 << 20;

/// A tool's `inputSchema`, read through `$ref` and all choices.
pub struct ArgumentSchemas<'d> {
    paths: SchemaPaths<'d>,
    /// The subschemas that apply to the object of all arguments.
    top: ValueSchemas<'d>,
}

/// The types that a schema allows for one argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArgumentTypes {
    /// The schema does not say.
    Unknown,
    Declared {
        kinds: Vec<Kind>,
        /// Whether a number may have a fraction.
        allows_fractions: bool,
    },
    /// The schema lists these arguments, and takes no others.
    Undeclared { declared: Vec<String> },
}

impl core::fmt::Debug for ArgumentSchemas<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("ArgumentSchemas").finish_non_exhaustive()
    }
}

impl<'d> ArgumentSchemas<'d> {
    /// `None` if the schema refers to something that it does not contain.
    pub fn of(schema: Value<'d>) -> Option<Self> {
        let paths = SchemaPaths::of(schema)?;
        let top = paths.applicable(vec![paths.root], &mut { FIELDS_MAX })?;
        Some(Self { paths, top })
    }

    /// The arguments that any of the schema's choices has.
    pub fn names(&self) -> BTreeSet<String> {
        let names =
            self.properties().flat_map(Value::entries).filter_map(|(name, _)| name.as_str());
        names.map(String::from).collect()
    }

    /// `text` is the value as it was typed.
    pub fn types_of(&self, name: &str, text: &str) -> ArgumentTypes {
        let declared = Vec::from_iter(self.properties().filter_map(|all| all.get(name)));
        if !declared.is_empty() {
            return self.types_allowed_by(declared, text);
        }
        let is_any_choice_open = self.top.properties(name, &mut { FIELDS_MAX }).is_none();
        match self.top.closed_names(name) {
            Some(declared) if !is_any_choice_open => ArgumentTypes::Undeclared { declared },
            Some(_) | None => {
                let others = self.top.all.iter().filter_map(|it| it.get("additionalProperties"));
                self.types_allowed_by(others.filter(|it| it.kind() == Kind::Object).collect(), text)
            }
        }
    }

    fn properties(&self) -> impl Iterator<Item = Value<'d>> {
        self.top.all.iter().filter_map(|schema| schema.get("properties"))
    }

    fn types_allowed_by(&self, schemas: Vec<Value<'d>>, text: &str) -> ArgumentTypes {
        let Some(applicable) = self.paths.applicable(schemas, &mut { FIELDS_MAX }) else {
            return ArgumentTypes::Unknown;
        };
        let mut kinds = Vec::new();
        let mut allows_fractions = false;
        let mut lists_strings = false;
        for schema in applicable.all {
            // Listed values are more exact than `type`, which many enumerations leave out.
            let listed = schema.get("enum").into_iter().flat_map(Value::elements);
            let listed = Vec::from_iter(listed.chain(schema.get("const")));
            if !listed.is_empty() {
                // Beside a number, a list of other words must not turn the value into a string.
                let could_be_meant = listed.iter().filter(|value| {
                    value.raw() == text || value.as_str().is_none_or(|word| word == text)
                });
                kinds.extend(could_be_meant.map(|value| value.kind()));
                lists_strings |= listed.iter().any(|value| value.kind() == Kind::String);
                allows_fractions |= listed.iter().any(|value| value.kind() == Kind::Number);
            } else if let Some(types) = JsonTypes::declared_by(schema) {
                let all =
                    [Kind::Null, Kind::Bool, Kind::Number, Kind::String, Kind::Array, Kind::Object];
                kinds.extend(all.into_iter().filter(|kind| types.has(*kind)));
                let mut names = schema.get("type").into_iter().flat_map(Value::strings);
                allows_fractions |= types == JsonTypes::ANY || names.any(|name| name == "number");
            }
        }
        if lists_strings && kinds.iter().all(|kind| *kind == Kind::Null) {
            kinds.push(Kind::String);
        }
        if kinds.is_empty() {
            return ArgumentTypes::Unknown;
        }
        ArgumentTypes::Declared { kinds, allows_fractions }
    }
}
