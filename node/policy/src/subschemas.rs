//! The keywords under which a JSON Schema has further schemas.

/// How a keyword holds schemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holds {
    /// One, or a list of them.
    Directly,
    /// Each under a name.
    ByName,
}

pub(crate) fn holds(keyword: &str) -> Option<Holds> {
    match keyword {
        "additionalItems"
        | "additionalProperties"
        | "allOf"
        | "anyOf"
        | "contains"
        | "else"
        | "if"
        | "items"
        | "not"
        | "oneOf"
        | "prefixItems"
        | "propertyNames"
        | "then"
        | "contentSchema"
        | "unevaluatedItems"
        | "unevaluatedProperties" => Some(Holds::Directly),
        "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties"
        | "properties" => Some(Holds::ByName),
        _ => None,
    }
}
