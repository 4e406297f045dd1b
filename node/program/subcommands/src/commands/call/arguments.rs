//! Turns the command line of `tollbook call` into a tool's arguments.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::Path;

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use tollbook_base::suggest::nearest;
use tollbook_base::text::shown;
use tollbook_policy::json::{Json, Kind, ProfileLimits, parse_any_numbers};
use tollbook_policy::{ArgumentSchemas, ArgumentTypes};
use tollbook_upstream::text_files;
use tollbook_verify::failure::CommandFailure;

use crate::commands::{Failure, warn};

/// More than a gateway accepts by default, and less than one message of the bridge.
const STDIN_BYTES_MAX: u64 = 15 << 20;
/// A double holds every number with this many digits.
const DOUBLE_DIGITS: usize = 15;
/// The most characters of a name, and of a list of names, in a message.
const NAME_CHARS: usize = 100;
const NAMES_CHARS: usize = 600;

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
        let schema = tool.and_then(input_schema);
        let schemas = schema.as_ref().and_then(|json| ArgumentSchemas::of(json.root()));
        let mut typed = BTreeMap::new();
        for (name, text) in values {
            let types =
                schemas.as_ref().map_or(ArgumentTypes::Unknown, |it| it.types_of(&name, &text));
            let json = match types {
                ArgumentTypes::Undeclared { declared } => return Err(undeclared(&name, &declared)),
                ArgumentTypes::Unknown => serde_json::from_str(&text).ok(),
                ArgumentTypes::Declared { kinds, allows_fractions } => {
                    as_json(&name, &text, &kinds, allows_fractions)
                }
            };
            let json = json.map_or_else(|| to_raw_value(&text), Ok);
            typed.insert(name, json.map_err(|error| invalid(&error.to_string()))?);
        }
        to_raw_value(&typed).map_err(|error| invalid(&error.to_string()))
    }
}

/// The names of a tool's arguments.
pub(super) fn names(tool: &Value) -> Vec<String> {
    let schema = input_schema(tool);
    let schemas = schema.as_ref().and_then(|json| ArgumentSchemas::of(json.root()));
    schemas.into_iter().flat_map(|schemas| schemas.names()).collect()
}

fn input_schema(tool: &Value) -> Option<Json> {
    parse_any_numbers(tool.get("inputSchema")?.to_string(), &ProfileLimits::CALL).ok()
}

/// The value as the JSON that it spells, or `None` if it is meant as a string.
fn as_json(
    name: &str,
    text: &str,
    kinds: &[Kind],
    allows_fractions: bool,
) -> Option<Box<RawValue>> {
    let json = serde_json::from_str::<Box<RawValue>>(text).ok();
    let kind = json.as_deref().map_or(Kind::String, kind_of);
    if !kinds.contains(&Kind::String) {
        if !kinds.contains(&kind) {
            let name = shown(name, NAME_CHARS);
            let kind = kind.name();
            warn(&format!("`{name}` is sent as {kind}, which the tool's schema does not allow"));
        }
        return json;
    }
    json.filter(|json| match kind {
        // Quotes choose the string where there is a choice. Otherwise they are a part of the text.
        Kind::String => kinds.iter().any(|kind| !matches!(kind, Kind::String | Kind::Null)),
        Kind::Number => kinds.contains(&kind) && survives_as_number(json.get(), allows_fractions),
        Kind::Null | Kind::Bool | Kind::Array | Kind::Object => kinds.contains(&kind),
    })
}

fn kind_of(json: &RawValue) -> Kind {
    match json.get().as_bytes().first() {
        Some(b'"') => Kind::String,
        Some(b'[') => Kind::Array,
        Some(b'{') => Kind::Object,
        Some(b't' | b'f') => Kind::Bool,
        Some(b'n') => Kind::Null,
        Some(_) | None => Kind::Number,
    }
}

/// Whether a server that reads numbers as doubles gets these digits. A word such as `1e5` is more
/// likely a hash than a number.
fn survives_as_number(number: &str, allows_fractions: bool) -> bool {
    let digits = number.bytes().filter(u8::is_ascii_digit).count();
    digits <= DOUBLE_DIGITS
        && !number.contains(['e', 'E'])
        && (allows_fractions || !number.contains('.'))
}

/// Many servers drop an unknown argument without a word, and would run another call than was meant.
fn undeclared(name: &str, declared: &[String]) -> Failure {
    let names = || declared.iter().map(String::as_str);
    let outer = name.split_once('.').filter(|(outer, _)| names().any(|it| it == *outer));
    let advice = match (outer, nearest(name, names())) {
        (Some((outer, inner)), _) => format!("write it as JSON: {outer}='{{\"{inner}\": …}}'"),
        (None, Some(near)) => format!("did you mean `{near}`?"),
        (None, None) if declared.is_empty() => "it takes none".to_owned(),
        (None, None) => format!("it takes {}", declared.join(", ")),
    };
    invalid(&format!(
        "the tool has no argument `{}`, so no call was made; {}\n\
         `--arguments` sends any JSON as it is",
        shown(name, NAME_CHARS),
        shown(&advice, NAMES_CHARS)
    ))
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

    /// The arguments that are sent, or the error.
    fn sent(schema: &Value, values: &[&str]) -> String {
        let values = Vec::from_iter(values.iter().map(|value| (*value).to_owned()));
        let given = GivenArguments::read(&values, None).unwrap();
        match given.into_json(Some(&json!({"inputSchema": schema}))) {
            Ok(json) => json.get().to_owned(),
            Err(failure) => failure.to_string(),
        }
    }

    #[test]
    fn a_value_has_a_type_that_its_schema_allows_and_keeps_its_digits() {
        let nullable =
            json!({"anyOf": [{"anyOf": [{"not": {}}, {"type": "string"}]}, {"type": "null"}]});
        let text_or_number = json!({"type": ["string", "number"]});
        let word_or_number = json!({"oneOf": [{"enum": ["NONE", "7"]}, {"type": "number"}]});
        for (property, typed, expected) in [
            (word_or_number.clone(), "1234567890123456789", "1234567890123456789"),
            (word_or_number, "NONE", r#""NONE""#),
            (json!({"type": "string"}), "10115", r#""10115""#),
            (json!({"type": "string"}), r#""a b""#, r#""\"a b\"""#),
            (json!({"$ref": "#/$defs/Year"}), "2026", r#""2026""#),
            (json!({"allOf": [{"$ref": "#/$defs/Year"}], "title": "x"}), "2026", r#""2026""#),
            (nullable.clone(), "5551234567", r#""5551234567""#),
            (nullable, "null", "null"),
            (json!({"type": ["array", "string"]}), "2026", r#""2026""#),
            (json!({"type": ["array", "string"]}), "[1]", "[1]"),
            (json!({"type": ["integer", "string"]}), "1.5", r#""1.5""#),
            (text_or_number.clone(), "12", "12"),
            (text_or_number.clone(), r#""12""#, r#""12""#),
            (text_or_number.clone(), "1234e56", r#""1234e56""#),
            (text_or_number, "1234567890123456789", r#""1234567890123456789""#),
            (json!({"type": "integer"}), "1234567890123456789012", "1234567890123456789012"),
            (json!({"type": "number"}), "1.10", "1.10"),
            (json!({}), "a=b", r#""a=b""#),
        ] {
            let choice = json!({"properties": {"it": property}});
            let schema = json!({"oneOf": [choice], "$defs": {"Year": {"enum": ["2025", "2026"]}}});
            assert_eq!(sent(&schema, &[&format!("it={typed}")]), format!(r#"{{"it":{expected}}}"#));
        }
    }

    #[test]
    fn an_undeclared_name_is_refused_unless_the_schema_is_open() {
        let mut schema = json!({"type": "object", "properties": {"filter": {"type": "object"}}});
        assert!(sent(&schema, &["filtre={}"]).contains("did you mean `filter`?"));
        assert!(sent(&schema, &["filter.status=open"]).contains(r#"filter='{"status": …}'"#));
        schema["additionalProperties"] = json!({"type": "string"});
        assert_eq!(sent(&schema, &["page=2"]), r#"{"page":"2"}"#);
        assert_eq!(sent(&json!({"type": "object"}), &["page=2"]), r#"{"page":2}"#);
    }
}
