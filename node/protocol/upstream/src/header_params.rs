//! Copies tool arguments into headers (2026-07-28, `x-mcp-header`), so that intermediaries need not
//! parse the body. Stdio clients do not do this themselves.

use std::collections::HashMap;

use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use serde_json::Value;

use tollbook_mcp::headers::mirrored;

/// Tools that are remembered; a server with more gets no such headers for the others.
const TOOLS_MAX: usize = 4096;
/// The maximum nesting depth of an annotated argument.
const DEPTH_MAX: usize = 16;

/// A header, and the path of its argument.
type Param = (HeaderName, Vec<String>);

/// The arguments of each tool that are copied into headers, from the server's latest tool lists.
#[derive(Debug, Default)]
pub struct HeaderParams(Mutex<HashMap<String, Vec<Param>>>);

impl HeaderParams {
    /// Records the annotations in a `tools/list` response.
    pub fn note(&self, answer: &Value) {
        let tools = answer.pointer("/result/tools").and_then(Value::as_array);
        let mut known = self.0.lock();
        for tool in tools.into_iter().flatten() {
            let Some(name) = tool.get("name").and_then(Value::as_str) else {
                continue;
            };
            let mut params = Vec::new();
            if let Some(schema) = tool.get("inputSchema") {
                find(schema, &mut Vec::new(), &mut params);
            }
            if params.is_empty() {
                known.remove(name);
            } else if known.len() < TOOLS_MAX {
                known.insert(name.to_owned(), params);
            }
        }
    }

    /// Whether any argument of this tool is copied.
    pub fn has_any_of(&self, tool: &str) -> bool {
        self.0.lock().contains_key(tool)
    }

    /// The headers of a `tools/call`.
    pub fn of(&self, message: &Value) -> Vec<(HeaderName, HeaderValue)> {
        let name = message.pointer("/params/name").and_then(Value::as_str);
        let known = self.0.lock();
        let params = name.and_then(|name| known.get(name)).into_iter().flatten();
        let header = |(header, path): &Param| {
            let arguments = message.pointer("/params/arguments")?;
            let value = path.iter().try_fold(arguments, |at, key| at.get(key))?;
            let text = match value {
                Value::Bool(_) | Value::Number(_) => value.to_string(),
                Value::String(text) => text.clone(),
                // Null, arrays and objects have no header form.
                Value::Null | Value::Array(_) | Value::Object(_) => return None,
            };
            let value = HeaderValue::try_from(&*mirrored(&text)).ok()?;
            Some((header.clone(), value))
        };
        params.filter_map(header).collect()
    }
}

/// Finds annotated properties. As the specification requires, only `properties` is followed.
fn find(schema: &Value, path: &mut Vec<String>, found: &mut Vec<Param>) {
    let properties = schema.get("properties").and_then(Value::as_object);
    for (key, property) in properties.into_iter().flatten() {
        path.push(key.clone());
        let header = property.get("x-mcp-header").and_then(Value::as_str);
        let header = header.map(|header| HeaderName::try_from(format!("mcp-param-{header}")));
        if let Some(Ok(header)) = header {
            found.push((header, path.clone()));
        } else if path.len() < DEPTH_MAX {
            find(property, path, found);
        }
        path.pop();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn annotated_arguments_become_headers_and_no_others_do() {
        let params = HeaderParams::default();
        let of = |kind: &str, header: &str| json!({ "type": kind, "x-mcp-header": header });
        params.note(&json!({ "result": { "tools": [{ "name": "t", "inputSchema": {
            "properties": {
                "region": of("string", "Region"),
                "at": { "properties": { "zone": of("integer", "Zone") } },
                "dry": of("boolean", "Dry"),
                "bad": of("string", "no header"),
                "rest": { "type": "string" },
            },
        } }] } }));
        let call = |name: &str, arguments: Value| {
            let message = json!({ "params": { "name": name, "arguments": arguments } });
            let mut headers = params.of(&message);
            headers.sort_by(|one, other| one.0.as_str().cmp(other.0.as_str()));
            let text = |(name, value): (HeaderName, HeaderValue)| {
                format!("{name}: {}", value.to_str().unwrap())
            };
            headers.into_iter().map(text).collect::<Vec<_>>()
        };
        let all = json!({ "region": "süd", "at": { "zone": 7 }, "dry": true, "rest": "x" });
        assert_eq!(
            call("t", all),
            ["mcp-param-dry: true", "mcp-param-region: =?base64?c8O8ZA==?=", "mcp-param-zone: 7"]
        );
        assert!(call("t", json!({ "region": null })).is_empty());
        assert!(call("other", json!({ "region": "x" })).is_empty());
    }
}
