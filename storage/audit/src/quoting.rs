//! Writes untrusted text into reports: as JSON, or escaped for a terminal.

use alloc::borrow::{Cow, ToOwned};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Write as _;

use crate::encode::{is_escaped, quote};

/// Escapes untrusted text as records do, so that it is safe to print.
pub fn shown(text: &str) -> String {
    let quoted = quoted(text);
    let inside = quoted.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inside.unwrap_or(&quoted).to_owned()
}

/// Escapes control characters and bidirectional marks, as records do.
#[must_use]
pub fn clean(text: &str) -> Cow<'_, str> {
    // The first test is much faster, and nearly every text passes it.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) || !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if is_escaped(c) {
            write!(out, "\\u{:04x}", u32::from(c)).unwrap_or_default();
        } else {
            out.push(c);
        }
    }
    Cow::Owned(out)
}

fn quoted(text: &str) -> String {
    String::from_utf8(quote(text)).unwrap_or_default()
}

/// A JSON object that is written field by field.
#[derive(Debug, Default)]
pub struct ReportJson {
    out: String,
}

impl ReportJson {
    pub fn raw(&mut self, name: &str, value: &str) {
        self.out.push(if self.out.is_empty() { '{' } else { ',' });
        self.out.push_str(&quoted(name));
        self.out.push(':');
        self.out.push_str(value);
    }

    pub fn text(&mut self, name: &str, value: &str) {
        self.raw(name, &quoted(value));
    }

    pub fn optional(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.text(name, value);
        }
    }

    pub fn integer(&mut self, name: &str, value: u64) {
        self.raw(name, &value.to_string());
    }

    pub fn list<'a>(&mut self, name: &str, items: impl Iterator<Item = &'a str>) {
        let items: Vec<String> = items.map(quoted).collect();
        self.raw(name, &format!("[{}]", items.join(",")));
    }

    pub fn finish(self) -> String {
        if self.out.is_empty() { "{}".to_owned() } else { self.out + "}" }
    }
}
