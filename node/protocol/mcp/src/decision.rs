//! The gateway's statement, in a response of its own, of what it decided and whether the call ran.
//! Clients can rely on it and on the gateway's error codes, because servers cannot use either.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use aho_corasick::packed::Searcher;
use memchr::memmem::find;
use serde_json::Value;

use crate::inspect::RawFields;
use crate::meta::with_meta;

/// The key in the `_meta` of a result, or of an error's `data`.
const KEY: &str = "tollbook/decision";
const GATEWAY_CODES: RangeInclusive<f64> = -31_099.0..=-31_000.0;
/// JSON-RPC's "internal error", which replaces a gateway's code.
const INTERNAL_ERROR: &str = "-32603";
/// A task holds its call's result or error, and a notification's `params` hold a task.
const NESTING_MAX: u8 = 3;
/// A text with the key has one of these, because an escape could spell any of its letters.
const SIGNS_OF_KEY: [&str; 2] = ["/decision", r"\u00"];

/// Finds the signs of the key or of an error in one pass. `None` without vector instructions.
static SIGNS: LazyLock<Option<Searcher>> =
    LazyLock::new(|| Searcher::new(SIGNS_OF_KEY.into_iter().chain([r#""error""#])));

/// What became of a request for which the client does not get the server's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallFate {
    Denied,
    /// It waits for approval.
    Pending,
    /// The gateway could not evaluate or record it.
    Undecided,
    /// It was allowed, and did not reach the server's tool.
    NotSent,
    MayHaveRun,
    /// It ran, and its response is blocked or unusable.
    Ran,
}

impl CallFate {
    const ALL: [Self; 6] =
        [Self::Denied, Self::Pending, Self::Undecided, Self::NotSent, Self::MayHaveRun, Self::Ran];

    /// The values of `decision` and `execution`.
    const fn words(self) -> [&'static str; 2] {
        match self {
            Self::Denied => ["deny", "did_not_run"],
            Self::Pending => ["ask", "did_not_run"],
            Self::Undecided => ["none", "did_not_run"],
            Self::NotSent => ["allow", "did_not_run"],
            Self::MayHaveRun => ["allow", "may_have_run"],
            Self::Ran => ["allow", "ran"],
        }
    }

    /// Reads the statement in a result or in an error's `data`. `None` if the server has responded.
    pub fn stated_in(object: &Value) -> Option<Self> {
        let stated = object.get("_meta")?.get(KEY)?;
        let words = ["decision", "execution"].map(|field| stated.get(field)?.as_str());
        Some(
            Self::ALL
                .into_iter()
                .find(|it| it.words().map(Some) == words)
                .unwrap_or(Self::MayHaveRun),
        )
    }

    /// Adds the statement to a response that the gateway has made. `None` if that is no JSON-RPC
    /// response, or an error whose `data` is no object.
    pub fn added_to(self, response: &[u8]) -> Option<Vec<u8>> {
        with_statement(response, self.words())
    }

    /// Like [`Self::added_to`], for a request that continues an earlier call. That call may have
    /// run, whatever became of the request.
    pub fn added_to_continuation(self, response: &[u8]) -> Option<Vec<u8>> {
        let [decision, _] = self.words();
        let [_, execution] = Self::MayHaveRun.words();
        match self {
            Self::MayHaveRun | Self::Ran => self.added_to(response),
            Self::Denied | Self::Pending => with_statement(response, [decision, execution]),
            // These messages say that nothing was sent, which a model would apply to the call.
            Self::Undecided | Self::NotSent => {
                let noted = with_continuation_note(response);
                let noted = noted.as_deref().map_or(response, str::as_bytes);
                with_statement(noted, [decision, execution])
            }
        }
    }
}

fn with_statement(response: &[u8], words: [&str; 2]) -> Option<Vec<u8>> {
    let [decision, execution] = words;
    let statement = format!(r#"{{"decision":"{decision}","execution":"{execution}"}}"#);
    let envelope = fields(str::from_utf8(response).ok()?)?;
    let Some(error) = envelope.get("error") else {
        return with_meta(response, KEY, &statement);
    };
    let error = fields(error)?;
    let data = fields(error.get("data").unwrap_or("{}"))?;
    let data = data.with("_meta", &format!(r#"{{"{KEY}":{statement}}}"#));
    Some(envelope.with("error", &error.with("data", &data)).into_bytes())
}

/// `None` if the response is no error.
fn with_continuation_note(response: &[u8]) -> Option<String> {
    let envelope = fields(str::from_utf8(response).ok()?)?;
    let error = fields(envelope.get("error")?)?;
    let open = error.get("message")?.strip_suffix('"')?;
    let message = format!("{open}; the call that this request continues may have run\"");
    Some(envelope.with("error", &error.with("message", &message)))
}

/// A server's message without the gateway's key and error codes. `None` if it has neither.
pub fn without_imitation(message: &[u8]) -> Option<Vec<u8>> {
    if SIGNS.as_ref().is_some_and(|signs| signs.find(message).is_none()) {
        return None;
    }
    cleaned(str::from_utf8(message).ok()?, NESTING_MAX).map(String::into_bytes)
}

fn may_have_key(json: &[u8]) -> bool {
    SIGNS_OF_KEY.iter().any(|sign| find(json, sign.as_bytes()).is_some())
}

fn fields(object: &str) -> Option<RawFields<'_>> {
    RawFields::read(object, &[]).ok()
}

/// `None` if the object needs no change. One that cannot be read is not forwarded anyway.
fn cleaned(object: &str, nesting_left: u8) -> Option<String> {
    let all = fields(object)?;
    let mut changed: Option<String> = None;
    for key in ["_meta", "error", "result", "params"] {
        let value = all.get(key).filter(|value| value.starts_with('{'));
        let new = value.and_then(|value| match key {
            "_meta" => cleaned_meta(value),
            "error" => cleaned_error(value),
            _ => cleaned(value, nesting_left.checked_sub(1)?),
        });
        if let Some(new) = new {
            changed = Some(fields(changed.as_deref().unwrap_or(object))?.with(key, &new));
        }
    }
    changed
}

fn cleaned_meta(meta: &str) -> Option<String> {
    match fields(meta) {
        Some(all) => all.only(|key| key != KEY),
        None => may_have_key(meta.as_bytes()).then(|| "{}".to_owned()),
    }
}

fn cleaned_error(error: &str) -> Option<String> {
    let Ok(all) = RawFields::read(error, &["code", "data"]) else {
        let message = "the server's error could be read in two ways";
        return Some(format!(r#"{{"code":{INTERNAL_ERROR},"message":"{message}"}}"#));
    };
    let data = all.get("data").filter(|data| data.starts_with('{'));
    let data = data.and_then(|data| match fields(data) {
        Some(_) => cleaned(data, 0),
        None => may_have_key(data.as_bytes()).then(|| "{}".to_owned()),
    });
    let changed = data.map(|data| all.with("data", &data));
    // Clients read `-31003.0` and `"-31003"` too.
    let code = all.get("code").and_then(|code| match serde_json::from_str(code).ok()? {
        Value::String(text) => text.trim().parse().ok(),
        other @ (Value::Null
        | Value::Bool(_)
        | Value::Number(_)
        | Value::Array(_)
        | Value::Object(_)) => other.as_f64(),
    });
    if !code.is_some_and(|code| GATEWAY_CODES.contains(&code)) {
        return changed;
    }
    Some(fields(changed.as_deref().unwrap_or(error))?.with("code", INTERNAL_ERROR))
}
