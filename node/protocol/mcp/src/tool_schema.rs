//! Finds the tool definitions that MCP's schema forbids. Strict clients reject a whole list for one
//! of them.

use serde_json::Value;

use crate::versions::Era;

const HINTS: [&str; 4] = ["destructiveHint", "idempotentHint", "openWorldHint", "readOnlyHint"];

/// What is wrong with a tool's definition in this era, if anything is.
pub fn schema_fault(definition: &str, era: Era) -> Option<&'static str> {
    let tool: Value = serde_json::from_str(definition).ok()?;
    let is_output = |schema: &Value| match era {
        Era::Legacy => is_object_schema(schema, era),
        Era::Modern => schema.is_object(),
    };
    let is_annotations = |all: &Value| {
        all.is_object()
            && all.get("title").is_none_or(Value::is_string)
            && HINTS.iter().all(|hint| all.get(hint).is_none_or(Value::is_boolean))
    };
    let is_icons = |icons: &Value| {
        let has_source = |icon: &Value| icon.get("src").is_some_and(Value::is_string);
        icons.as_array().is_some_and(|icons| icons.iter().all(has_source))
    };
    if !tool.get("inputSchema").is_some_and(|schema| is_object_schema(schema, era)) {
        Some("its `inputSchema` is not a schema of the type `object`")
    } else if !tool.get("outputSchema").is_none_or(is_output) {
        Some("its `outputSchema` is not a schema of the type `object`")
    } else if !["description", "title"].iter().all(|it| tool.get(it).is_none_or(Value::is_string)) {
        Some("its `title` or `description` is not a string")
    } else if !tool.get("annotations").is_none_or(is_annotations) {
        Some("its `annotations` have a value of the wrong type")
    } else if !tool.get("icons").is_none_or(is_icons) {
        Some("its `icons` are not a list of objects with a `src`")
    } else if !["_meta", "execution"].iter().all(|it| tool.get(it).is_none_or(Value::is_object)) {
        Some("its `_meta` or `execution` is not an object")
    } else {
        None
    }
}

fn is_object_schema(schema: &Value, era: Era) -> bool {
    let is_schema = |value: &Value| value.is_object() || era == Era::Modern && value.is_boolean();
    let is_properties =
        |all: &Value| all.as_object().is_some_and(|all| all.values().all(is_schema));
    let is_names = |all: &Value| all.as_array().is_some_and(|all| all.iter().all(Value::is_string));
    schema.get("type").is_some_and(|name| name == "object")
        && schema.get("properties").is_none_or(is_properties)
        && schema.get("required").is_none_or(is_names)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_definition_is_evaluated_by_the_schema_of_its_client() {
        for (key, value, legacy, modern) in [
            ("description", json!("Reads a file."), true, true),
            ("description", json!(null), false, false),
            ("inputSchema", json!({"$schema": "draft-07"}), false, false),
            ("inputSchema", json!({"type": "object", "required": true}), false, false),
            ("inputSchema", json!({"type": "object", "properties": {"a": true}}), false, true),
            ("outputSchema", json!({"type": "array"}), false, true),
            ("annotations", json!({"readOnlyHint": "true"}), false, false),
            ("icons", json!([{"url": "a.png"}]), false, false),
        ] {
            let mut tool = json!({"name": "read", "inputSchema": {"type": "object"}});
            tool[key] = value;
            let is_valid = |era| schema_fault(&tool.to_string(), era).is_none();
            assert_eq!([Era::Legacy, Era::Modern].map(is_valid), [legacy, modern], "{tool}");
        }
    }
}
