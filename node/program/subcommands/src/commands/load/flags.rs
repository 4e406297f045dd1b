//! Parses the flag values of `tollbook load`.

use std::path::Path;
use std::time::Duration;

use serde_json::value::RawValue;

use tollbook_base::text::shown;
use tollbook_base::units;
use tollbook_gate::token::{self, TokenClass};
use tollbook_load::BearerHeader;
use tollbook_mcp::Version;

use crate::commands::Failure;
use crate::commands::policy::text_of;
use crate::commands::text_file::decode_file;

/// The largest request or result.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// The highest rate, in calls per second.
const RATE_MAX: f64 = 10_000_000.0;

pub(super) fn argument(
    name: &'static str,
    found: impl AsRef<Path>,
    wanted: &'static str,
) -> Failure {
    Failure::Argument { name, found: shown(&found.as_ref().to_string_lossy(), 200), wanted }
}

pub(super) fn read_rate(text: &str) -> Option<f64> {
    let rate: f64 = text.trim().parse().ok()?;
    (0.0..=RATE_MAX).contains(&rate).then_some(rate)
}

pub(super) fn read_rates(text: &str) -> Option<(f64, f64)> {
    let (from, to) = text.split_once("..")?;
    let rates = (read_rate(from)?, read_rate(to)?);
    (rates.0.max(rates.1) > 0.0).then_some(rates)
}

pub(super) fn read_length(
    name: &'static str,
    text: &str,
    range: (Duration, Duration),
) -> Result<Duration, Failure> {
    let (least, most) = range;
    let length = units::read_duration(text);
    let length = length.filter(|length| (least..=most).contains(length));
    length.ok_or_else(|| argument(name, text, "a duration, such as `30s`, `5m` or `2h`"))
}

pub(super) fn read_size(name: &'static str, text: &str) -> Result<usize, Failure> {
    let bytes = units::read_size(text).and_then(|bytes| usize::try_from(bytes).ok());
    let bytes = bytes.filter(|bytes| *bytes <= REQUEST_BYTES_MAX);
    bytes.ok_or_else(|| argument(name, text, "a size up to 64 MiB, such as `4096`, `64k` or `1m`"))
}

pub(super) fn read_revision(text: &str) -> Result<Version, Failure> {
    // Earlier revisions send responses on a separate stream.
    let known = Version::of(text).filter(|version| *version >= Version::V2025_03_26);
    let wanted = "`2025-03-26`, `2025-06-18`, `2025-11-25` or `2026-07-28`";
    known.ok_or_else(|| argument("--revision", text, wanted))
}

/// The text of a JSON object, which is not parsed further, so that no number is rounded.
pub(super) fn read_arguments(text: &str) -> Result<String, Failure> {
    let json = match text.strip_prefix('@') {
        None => text.to_owned(),
        Some(path) => text_of(path.as_ref())?,
    };
    let object = serde_json::from_str::<&RawValue>(&json).ok().map(RawValue::get);
    let object = object.filter(|json| json.starts_with('{')).map(str::to_owned);
    object.ok_or_else(|| argument("--arguments", text, "a JSON object, or `@FILE` with one"))
}

/// Reads one token from each line that is not blank.
pub(super) fn read_tokens(path: &Path) -> Result<Vec<BearerHeader>, Failure> {
    let bytes =
        std::fs::read(path).map_err(|source| Failure::File { path: path.to_owned(), source })?;
    let text = decode_file(path, &bytes)?;
    // Concatenated files have a byte order mark on later lines too.
    let lines = text.split(['\n', '\r', '\u{feff}']).map(str::trim).filter(|it| !it.is_empty());
    let tokens = lines.map(|line| {
        let text = line.strip_prefix("Bearer ").unwrap_or(line);
        // An admin token controls a node, and must never be sent to an MCP endpoint.
        let is_admin = token::Token::parse_as(TokenClass::Admin, text).is_ok();
        if is_admin { None } else { BearerHeader::new(text) }
    });
    let tokens = tokens.collect::<Option<Vec<_>>>().filter(|tokens| !tokens.is_empty());
    let wanted = "a file that has one of the endpoint's tokens on each line, and nothing else";
    tokens.ok_or_else(|| argument("--token-file", path, wanted))
}
