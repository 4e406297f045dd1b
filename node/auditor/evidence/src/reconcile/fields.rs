//! Pairs a column of the auditor's file with a value of a call, and reads that value.

use std::str::FromStr;

use tollbook_policy::json::Value;
use tollbook_policy::{PathPart, is_omitted, path_parts};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CallValue {
    Arguments(Vec<PathPart>),
    Result(Vec<PathPart>),
    /// The call's ID, which signed requests give to the server.
    Call,
    User,
}

/// `COLUMN=PATH`, where the path can end in `/100` if the call counts in cents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnPair {
    pub(super) column: String,
    pub(super) path: String,
    pub(super) source: CallValue,
    /// The number of zeros in the divisor.
    pub(super) scale: u8,
}

impl FromStr for ColumnPair {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "expected COLUMN=PATH, where PATH is `call`, `user`, or begins with \
                            `args.` or `result.`, as in `amount=args.amount`";
        let (column, whole) = text.split_once('=').filter(|it| !it.0.is_empty()).ok_or(FORM)?;
        let divided = whole.rsplit_once("/1").filter(|it| it.1.bytes().all(|byte| byte == b'0'));
        let (path, zeros) = divided.unwrap_or((whole, ""));
        let source = match (path, path.strip_prefix("result")) {
            ("call", _) => Some(CallValue::Call),
            ("user", _) => Some(CallValue::User),
            (_, Some(rest)) => path_parts(&format!("args{rest}")).map(CallValue::Result),
            (_, None) => path_parts(path).map(CallValue::Arguments),
        };
        Ok(Self {
            column: column.trim().to_owned(),
            path: path.to_owned(),
            source: source.ok_or(FORM)?,
            scale: u8::try_from(zeros.len()).map_err(|_| FORM)?,
        })
    }
}

impl ColumnPair {
    /// Whether the path has `[*]`, so that a call can stand for several rows.
    pub(super) fn is_list(&self) -> bool {
        matches!(&self.source, CallValue::Arguments(path) | CallValue::Result(path)
            if path.contains(&PathPart::Every))
    }
}

/// Appends the text of each value at a path; an absent one is empty. False if the policy has
/// omitted the value from the payload.
pub(super) fn texts_at(value: Option<Value<'_>>, path: &[PathPart], out: &mut Vec<String>) -> bool {
    let Some(value) = value.filter(|value| !value.is_null()) else {
        out.push(String::new());
        return true;
    };
    match path.split_first() {
        _ if is_omitted(value) => false,
        Some((PathPart::Key(key), rest)) => texts_at(value.get(key), rest, out),
        Some((PathPart::Index(at), rest)) => texts_at(value.element(*at), rest, out),
        Some((PathPart::Every, rest)) if value.raw().starts_with('[') => {
            value.elements().all(|element| texts_at(Some(element), rest, out))
        }
        Some((PathPart::Every, rest)) => texts_at(None, rest, out),
        None => {
            let text = value.as_str();
            out.push(text.as_deref().unwrap_or_else(|| value.raw()).trim().to_owned());
            true
        }
    }
}
