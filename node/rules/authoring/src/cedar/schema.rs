//! The Cedar types of a tool's arguments, and the schema that declares them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::Value;

use tollbook_policy::{PathPart, folded};

use super::lex::string_literal;

const DEPTH_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum CedarType {
    /// Nothing says which type it is. It is declared as a string.
    #[default]
    Unknown,
    String,
    Long,
    Decimal,
    Bool,
    Set(Box<Self>),
    Record(BTreeMap<String, Self>),
}

impl CedarType {
    pub(super) fn of_schema(schema: &Value, depth: usize) -> Self {
        let is_null = |one: &&Value| one.get("type").is_some_and(|kind| kind == "null");
        let alternatives = schema.get("anyOf").and_then(Value::as_array).into_iter().flatten();
        if let [only] = Vec::from_iter(alternatives.filter(|one| !is_null(one)))[..] {
            return Self::of_schema(only, depth);
        }
        let inner = |schema| Self::of_schema(schema, depth + 1);
        match schema.get("type").and_then(Value::as_str) {
            Some("string") => Self::String,
            Some("integer") => Self::Long,
            Some("number") => Self::Decimal,
            Some("boolean") => Self::Bool,
            Some("array") if depth < DEPTH_MAX => {
                Self::Set(Box::new(schema.get("items").map(inner).unwrap_or_default()))
            }
            Some("object") if depth < DEPTH_MAX => {
                let all = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
                Self::Record(all.map(|(name, schema)| (name.clone(), inner(schema))).collect())
            }
            Some(_) | None => Self::Unknown,
        }
    }

    /// The type at a path. If it is still unknown, it is set to `guess`. `None` if the path does
    /// not fit the types, or if two fields along the path differ only in case.
    pub(super) fn at(&mut self, path: &[PathPart], guess: Self) -> Option<Self> {
        let Some((step, rest)) = path.split_first() else {
            if *self == Self::Unknown {
                *self = guess;
            }
            return Some(self.clone());
        };
        match (step, &mut *self) {
            (PathPart::Key(_), Self::Unknown) => *self = Self::Record(BTreeMap::new()),
            (PathPart::Every, Self::Unknown) => *self = Self::Set(Box::default()),
            _ => {}
        }
        match (step, self) {
            (PathPart::Key(key), Self::Record(fields)) => {
                let spelling = folded(key);
                let is_alone = fields.keys().all(|other| other == key || folded(other) != spelling);
                is_alone.then(|| fields.entry(key.clone()).or_default())?.at(rest, guess)
            }
            (PathPart::Every, Self::Set(element)) => element.at(rest, guess),
            _ => None,
        }
    }

    /// Every field is optional, so that the policies must test for it.
    fn write(&self, out: &mut String, indent: usize) {
        match self {
            Self::Unknown | Self::String => *out += "String",
            Self::Long => *out += "Long",
            Self::Decimal => *out += "decimal",
            Self::Bool => *out += "Bool",
            Self::Set(element) => {
                *out += "Set<";
                element.write(out, indent);
                *out += ">";
            }
            Self::Record(fields) if fields.is_empty() => *out += "{}",
            Self::Record(fields) => {
                *out += "{\n";
                for (name, field) in fields {
                    _ = write!(out, "{:indent$}  {}?: ", "", string_literal(name));
                    field.write(out, indent + 2);
                    *out += ",\n";
                }
                _ = write!(out, "{:indent$}}}", "");
            }
        }
    }
}

/// The schema for these actions, each with the type of its input.
pub(super) fn text<'a>(actions: impl Iterator<Item = (String, &'a CedarType)>) -> String {
    let mut out = "namespace AgentCore {\n  entity OAuthUser = { id: String } tags String;\n  \
                   entity IamEntity = { id: String };\n  entity Gateway;\n\n  action \"Mcp\";\n  \
                   action \"CallTool\" in [\"Mcp\"];\n"
        .to_owned();
    for (action, input) in actions {
        _ = write!(
            out,
            "\n  action {} in [\"CallTool\"] appliesTo {{\n    principal: [OAuthUser, \
             IamEntity],\n    \
             resource: [Gateway],\n    context: {{\n      input: ",
            string_literal(&action)
        );
        input.write(&mut out, 6);
        out += "\n    }\n  };\n";
    }
    out + "}\n"
}
