//! Reads the text files that an auditor brings, so that none is silently misread.

use encoding_rs::{Encoding, UTF_8};
use serde::de::DeserializeOwned;

use tollbook_audit::text_files;
use tollbook_policy::json::{self, Json, ParseErrorKind, line_and_column};

use crate::history::ANY_SIZE;

/// Decodes a ledger or a review sheet, and ends each line with `\n`. A byte order mark overrides
/// the label. Invalid bytes become U+FFFD, which the caller rejects in the columns that it reads.
pub fn decode(bytes: &[u8], label: Option<&str>) -> Result<String, String> {
    if matches!(bytes, [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..]) {
        return Err("it is a workbook or an archive; save the sheet as CSV".to_owned());
    }
    let named = match label {
        Some(label) => Encoding::for_label(label.as_bytes())
            .ok_or_else(|| format!("`--encoding` cannot be `{label}`; try `windows-1252`"))?,
        None => UTF_8,
    };
    let (text, encoding, _) = named.decode(bytes);
    // A saved mapping can outlive the ledger's encoding, and most encodings accept any bytes.
    if encoding != UTF_8
        && encoding.is_ascii_compatible()
        && !bytes.is_ascii()
        && str::from_utf8(bytes).is_ok()
    {
        return Err(format!("it is UTF-8, not {}; give `--encoding utf-8`", encoding.name()));
    }
    if text.lines().next().is_some_and(|line| line.contains('\0')) {
        return Err(
            "it has NUL bytes, like UTF-16 without a byte order mark; save it as UTF-8".to_owned()
        );
    }
    Ok(with_line_feeds(&text))
}

/// Decodes a policy, facts or a mapping, in which every character matters.
pub fn decode_whole(bytes: &[u8]) -> Result<String, String> {
    let text = text_files::decode(bytes).map_err(|error| error.to_string())?;
    Ok(with_line_feeds(&text))
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Parses JSON as strictly as the gateway does. `first_line` is where the text begins in its file.
pub(crate) fn parse_json(text: &str, first_line: u32) -> Result<Json, String> {
    json::parse_any_numbers(text.to_owned(), &ANY_SIZE).map_err(|error| {
        let line = first_line.saturating_add(line_and_column(text, error.at).0 - 1);
        let is_ambiguous = matches!(error.kind, ParseErrorKind::Profile(_));
        let remedy = if is_ambiguous { "keep only what you mean" } else { "correct the JSON" };
        format!("line {line}: {error}; {remedy}")
    })
}

/// Serde alone would keep the last of two equal keys.
pub(crate) fn read_json<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    parse_json(text, 1)?;
    serde_json::from_str(text).map_err(|error| error.to_string())
}
