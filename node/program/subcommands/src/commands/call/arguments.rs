//! Turns the command line of `tollbook call` into a tool's arguments.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::Path;

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use tollbook_upstream::text_files;
use tollbook_verify::failure::CommandFailure;

use crate::commands::Failure;

/// More than a gateway accepts by default, and less than one message of the bridge.
const STDIN_BYTES_MAX: u64 = 15 << 20;

pub(super) enum GivenArguments {
    Json(Box<RawValue>),
    Values(BTreeMap<String, String>),
}

/// No error repeats a value, which may be a secret.
fn invalid(text: &str) -> Failure {
    CommandFailure::usage(text).into()
}

impl GivenArguments {
    pub(super) fn read(values: &[String], json: Option<&str>) -> Result<Self, Failure> {
        if let Some(json) = json {
            let bytes = if json == "-" { read_stdin()? } else { json.as_bytes().to_vec() };
            let text = text_files::decode(&bytes)
                .map_err(|why| invalid(&format!("`--arguments`: {why}")))?;
            let parsed = serde_json::from_str::<Box<RawValue>>(&text);
            let parsed =
                parsed.map_err(|why| invalid(&format!("`--arguments` is not JSON: {why}")));
            let object = Some(parsed?).filter(|json| json.get().starts_with('{'));
            return object
                .map(Self::Json)
                .ok_or_else(|| invalid("`--arguments` must be an object"));
        }
        let mut all = BTreeMap::new();
        for pair in values {
            let pair = if pair.starts_with(['=', '{']) { None } else { pair.split_once('=') };
            let (name, value) = pair.ok_or_else(|| {
                invalid("write each argument as `NAME=VALUE`, or pass JSON with `--arguments`")
            })?;
            if all.insert(name.to_owned(), value.to_owned()).is_some() {
                return Err(invalid(&format!("`{name}` is given twice; write a list as `[1,2]`")));
            }
        }
        Ok(Self::Values(all))
    }

    /// `tool` is the definition, if the tool is listed.
    pub(super) fn into_json(self, tool: Option<&Value>) -> Result<Box<RawValue>, Failure> {
        let values = match self {
            Self::Json(json) => return Ok(json),
            Self::Values(values) => values,
        };
        let properties = tool.and_then(|tool| tool.pointer("/inputSchema/properties"));
        let typed = values.into_iter().map(|(name, text)| {
            let schema = properties.and_then(|all| all.get(&name));
            let json = serde_json::from_str::<Box<RawValue>>(&text).ok();
            let json = if schema.is_some_and(takes_only_text) { None } else { json };
            Ok((name, json.map_or_else(|| to_raw_value(&text), Ok)?))
        });
        let typed: serde_json::Result<BTreeMap<_, _>> = typed.collect();
        typed.and_then(|all| to_raw_value(&all)).map_err(|error| invalid(&error.to_string()))
    }
}

/// Whether a string is the only type beside `null`.
fn takes_only_text(schema: &Value) -> bool {
    let choices = ["anyOf", "oneOf"].into_iter().filter_map(|key| schema.get(key)?.as_array());
    let types = choices.flatten().chain([schema]).filter_map(|one| one.get("type"));
    let names =
        types.flat_map(|it| it.as_array().map_or_else(|| std::slice::from_ref(it), Vec::as_slice));
    let names = Vec::from_iter(names.filter(|name| *name != "null"));
    !names.is_empty() && names.iter().all(|name| *name == "string")
}

fn read_stdin() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = io::stdin().take(STDIN_BYTES_MAX + 1).read_to_end(&mut bytes);
    let read = read.map_err(|error| CommandFailure::unreadable(Path::new("stdin"), error))?;
    if read as u64 > STDIN_BYTES_MAX {
        return Err(invalid("the arguments have more than 15 MiB; send less"));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_has_the_type_of_its_schema_and_keeps_its_digits() {
        let properties = json!({
            "zip": {"type": "string"},
            "note": {"anyOf": [{"type": "string"}, {"type": "null"}]},
            "amount": {"type": "number"},
        });
        let tool = json!({"inputSchema": {"properties": properties}});
        let values = ["zip=10115", "note=true", "amount=1.10", "ids=[1,2]", "query=a=b"];
        let given = GivenArguments::read(&values.map(str::to_owned), None).unwrap();
        assert_eq!(
            given.into_json(Some(&tool)).unwrap().get(),
            r#"{"amount":1.10,"ids":[1,2],"note":"true","query":"a=b","zip":"10115"}"#
        );
    }
}
