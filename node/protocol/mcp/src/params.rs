//! Validates the arguments that a tool's schema mirrors in `Mcp-Param-*` headers. Intermediaries
//! may route by those headers, so they must match the values that the policy evaluated.

use tollbook_policy::json::{Kind, Value};

use crate::headers::{HeaderFault, decode, mirrored};

const HEADER: &str = "Mcp-Param-*";

/// Each header's name, in lower case, with the path of its argument.
#[derive(Clone, Debug, Default)]
pub struct ParamHeaders(Vec<(String, Vec<String>)>);

impl ParamHeaders {
    /// Finds each `x-mcp-header` that is reached through `properties` alone.
    pub fn of(schema: Value<'_>) -> Self {
        let mut found = Self::default();
        found.add(schema, &mut Vec::new());
        found
    }

    /// The document's depth limit bounds the recursion.
    fn add(&mut self, schema: Value<'_>, path: &mut Vec<String>) {
        for (key, property) in schema.get("properties").into_iter().flat_map(Value::entries) {
            path.push(key.as_str().unwrap_or_default().into_owned());
            match property.get("x-mcp-header").and_then(Value::as_str) {
                Some(name) => {
                    self.0.push((format!("mcp-param-{name}").to_ascii_lowercase(), path.clone()));
                }
                None => self.add(property, path),
            }
            path.pop();
        }
    }

    /// Whether the schema mirrors no arguments.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The headers that a client must send with these arguments.
    pub fn mirror(&self, arguments: Value<'_>) -> Vec<(&str, String)> {
        let headers = self.0.iter().filter_map(|(name, path)| {
            let value = path.iter().try_fold(arguments, |at, key| at.get(key))?;
            let text = match value.kind() {
                Kind::String => value.as_str()?,
                Kind::Bool | Kind::Number => value.raw().into(),
                Kind::Null | Kind::Array | Kind::Object => return None,
            };
            Some((&**name, mirrored(&text).into_owned()))
        });
        headers.collect()
    }

    /// Compares a request's headers, which `header` gives by name, with its arguments.
    pub fn check<'h>(
        &self,
        arguments: Option<Value<'_>>,
        header: impl Fn(&str) -> Option<&'h [u8]>,
    ) -> Result<(), HeaderFault> {
        self.0.iter().try_for_each(|(name, path)| {
            let value = arguments.and_then(|all| path.iter().try_fold(all, |at, key| at.get(key)));
            let value = value
                .filter(|value| matches!(value.kind(), Kind::Bool | Kind::Number | Kind::String));
            match (value, header(name).map(decode)) {
                (None, None) => Ok(()),
                (Some(value), Some(Some(text))) if value.equals_unquoted(&text) => Ok(()),
                (Some(_), None) => Err(HeaderFault::Absent { header: HEADER }),
                (_, Some(None)) => Err(HeaderFault::Unreadable { header: HEADER }),
                (_, Some(Some(_))) => Err(HeaderFault::Mismatch { header: HEADER }),
            }
        })
    }
}
