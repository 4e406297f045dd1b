//! Writes untrusted text into reports: as JSON, or escaped for a terminal.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::encode::quote;

/// Escapes untrusted text as records do, so that it is safe to print.
pub(crate) fn shown(text: &str) -> String {
    let quoted = quoted(text);
    let inside = quoted.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inside.unwrap_or(&quoted).to_owned()
}

fn quoted(text: &str) -> String {
    String::from_utf8(quote(text)).unwrap_or_default()
}

#[derive(Default)]
pub(crate) struct ReportJson {
    out: String,
}

impl ReportJson {
    pub(crate) fn raw(&mut self, name: &str, value: &str) {
        self.out.push(if self.out.is_empty() { '{' } else { ',' });
        self.out.push_str(&quoted(name));
        self.out.push(':');
        self.out.push_str(value);
    }

    pub(crate) fn text(&mut self, name: &str, value: &str) {
        self.raw(name, &quoted(value));
    }

    pub(crate) fn optional(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.text(name, value);
        }
    }

    pub(crate) fn integer(&mut self, name: &str, value: u64) {
        self.raw(name, &value.to_string());
    }

    pub(crate) fn list<'a>(&mut self, name: &str, items: impl Iterator<Item = &'a str>) {
        let items: Vec<String> = items.map(quoted).collect();
        self.raw(name, &format!("[{}]", items.join(",")));
    }

    pub(crate) fn finish(self) -> String {
        if self.out.is_empty() { "{}".to_owned() } else { self.out + "}" }
    }
}
