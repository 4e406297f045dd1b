//! Parses the flag values of `tollbook load`.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use tollbook_base::text::shown;
use tollbook_base::units;
use tollbook_control::dir::read_value;
use tollbook_gate::token::{self, TokenClass};
use tollbook_load::BearerHeader;
use tollbook_mcp::Version;

use crate::commands::Failure;
use crate::commands::text_file::decode_file;

/// The largest value of `--size`.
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

pub(super) fn read_size(text: &str) -> Result<usize, Failure> {
    let bytes = units::read_size(text).and_then(|bytes| usize::try_from(bytes).ok());
    let bytes = bytes.filter(|bytes| *bytes <= REQUEST_BYTES_MAX);
    bytes.ok_or_else(|| {
        argument("--size", text, "a size up to 64 MiB, such as `4096`, `64k` or `1m`")
    })
}

pub(super) fn read_revision(text: &str) -> Result<Version, Failure> {
    // Earlier revisions send responses on a separate stream.
    let known = Version::of(text).filter(|version| *version >= Version::V2025_03_26);
    let wanted = "`2025-03-26`, `2025-06-18`, `2025-11-25` or `2026-07-28`";
    known.ok_or_else(|| argument("--revision", text, wanted))
}

pub(super) fn read_arguments(text: &str) -> Result<Value, Failure> {
    let wanted = "a JSON object, or `@FILE` with one";
    let json = match text.strip_prefix('@') {
        None => text.as_bytes().to_vec(),
        Some(path) => {
            let bytes = std::fs::read(path)
                .map_err(|source| Failure::File { path: path.into(), source })?;
            decode_file(path.as_ref(), &bytes)?.into_bytes()
        }
    };
    let value: Option<Value> = serde_json::from_slice(&json).ok();
    let value = value.filter(Value::is_object);
    value.ok_or_else(|| argument("--arguments", text, wanted))
}

pub(super) fn read_token(path: &Path) -> Result<BearerHeader, Failure> {
    let text = read_value(path)?;
    let text = text.strip_prefix("Bearer ").unwrap_or(&text);
    let wanted = "a file that holds the endpoint's token and nothing else";
    // Reject an admin token: it controls a node, and must never be sent to an MCP endpoint.
    let is_admin = token::Token::parse_as(TokenClass::Admin, text).is_ok();
    let token = Some(text).filter(|text| !text.is_empty() && !is_admin);
    let token = token.and_then(BearerHeader::new);
    token.ok_or_else(|| argument("--token-file", path, wanted))
}
