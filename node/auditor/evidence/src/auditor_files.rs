//! Reads the text files that an auditor brings, so that none is silently misread.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use serde::de::DeserializeOwned;

use tollbook_policy::json::{self, Json, ParseErrorKind, line_and_column};

use crate::history::ANY_SIZE;

/// Decodes a ledger, and ends each line with `\n`. Invalid bytes become U+FFFD, which matters only
/// in the columns that are read.
pub fn decode(bytes: &[u8], label: Option<&str>) -> Result<String, String> {
    let encoding = match (label, bytes) {
        (_, [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..]) => {
            return Err("it is a workbook or an archive; save the sheet as CSV".to_owned());
        }
        (Some(label), _) => Encoding::for_label(label.as_bytes())
            .ok_or_else(|| format!("`--encoding` cannot be `{label}`; try `windows-1252`"))?,
        (None, [1..=255, 0, ..]) => UTF_16LE,
        (None, [0, 1..=255, ..]) => UTF_16BE,
        (None, _) => UTF_8,
    };
    // A saved mapping can outlive the bank's encoding, and other text is hardly ever valid UTF-8.
    let is_utf_8 = encoding.is_ascii_compatible() && str::from_utf8(bytes).is_ok();
    let encoding = if is_utf_8 { UTF_8 } else { encoding };
    let text = encoding.decode(bytes).0.replace("\r\n", "\n");
    Ok(if text.contains('\r') { text.replace('\r', "\n") } else { text })
}

/// Like [`decode`], for a policy, facts or a mapping, in which every character matters.
pub fn decode_whole(bytes: &[u8]) -> Result<String, String> {
    let text = decode(bytes, None)?;
    match text.find(char::REPLACEMENT_CHARACTER) {
        Some(at) => {
            let (line, _) = line_and_column(&text, at);
            Err(format!("line {line}: it is not UTF-8; save it as UTF-8"))
        }
        None => Ok(text),
    }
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
