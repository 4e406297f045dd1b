//! The JSON Schema keywords that contain subschemas.

/// How a keyword's value contains subschemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubschemaForm {
    /// One schema, or a list of schemas.
    Directly,
    /// A map from names to schemas.
    ByName,
}

pub(crate) fn holds(keyword: &str) -> Option<SubschemaForm> {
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
        | "unevaluatedProperties" => Some(SubschemaForm::Directly),
        "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties"
        | "properties" => Some(SubschemaForm::ByName),
        _ => None,
    }
}
