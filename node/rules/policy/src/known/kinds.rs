//! The kinds of known values, and how each is compared. Nothing is trimmed, decoded or mapped, so a
//! padded, split or look-alike value never equals a known one.

use alloc::string::String;

use crate::constant::number;
use crate::detect::is_invisible;
use crate::json::Value;
use crate::limits::{KNOWN_VALUE_BYTES, URL_OR_PATH_BYTES};

/// What a set holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ValueKind {
    Email,
    Host,
    Account,
    Id,
}

impl ValueKind {
    pub const ALL: [Self; 4] = [Self::Email, Self::Host, Self::Account, Self::Id];

    /// The name used in policies and audit records.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Email => "email",
            Self::Host => "host",
            Self::Account => "account",
            Self::Id => "id",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Describes a valid value, for error messages.
    pub const fn expected(self) -> &'static str {
        match self {
            Self::Email => "one ASCII address without a display name, such as `anna@example.com`",
            Self::Host => "an ASCII host or HTTP URL without wildcards, such as `docs.example.com`",
            Self::Account => {
                "ASCII letters and digits, optionally with hyphens or in groups of four"
            }
            Self::Id => "at most 256 bytes, without invisible characters or surrounding spaces",
        }
    }

    /// The form in which a text is compared. `None` if it is not a value of this kind.
    pub fn normalize(self, text: &str) -> Option<String> {
        if text.len() > URL_OR_PATH_BYTES {
            return None;
        }
        let normal = match self {
            Self::Email => is_email(text).then(|| text.to_ascii_lowercase()),
            Self::Host => host(text).map(str::to_ascii_lowercase),
            Self::Account => is_account(text).then(|| text.replace(' ', "").to_ascii_uppercase()),
            Self::Id => is_id(text).then(|| text.into()),
        };
        normal.filter(|normal| (1..=KNOWN_VALUE_BYTES).contains(&normal.len()))
    }

    /// Like [`Self::normalize`]. An integer equals the string of its digits.
    pub(crate) fn read(self, value: Value<'_>) -> Option<String> {
        match value.number_text() {
            Some(text) if text.contains(['.', 'e', 'E']) || number(value).is_none() => None,
            Some(digits) => self.normalize(digits),
            None => self.normalize(&value.as_str()?),
        }
    }
}

fn is_word(text: &str, signs: &[u8]) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || signs.contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

fn is_domain(text: &str) -> bool {
    text.contains('.') && text.split('.').all(|label| is_word(label, b"-"))
}

fn is_email(text: &str) -> bool {
    text.split_once('@')
        .is_some_and(|(local, domain)| is_word(local, b"._+-'") && is_domain(domain))
}

/// The host and port of a URL that all parsers read alike, and that contains no second URL.
fn host(text: &str) -> Option<&str> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("https", text));
    let before_path = rest.split('/').next()?;
    let authority = before_path.split(['?', '#']).next()?;
    let (domain, port) = authority.split_once(':').unwrap_or((authority, "0"));
    let is_plain = ["http", "https"].iter().any(|it| it.eq_ignore_ascii_case(scheme))
        && !rest.contains(|c: char| c == '\\' || c.is_whitespace() || c.is_control())
        && !rest.contains("://")
        && !before_path.contains('@')
        && is_word(port, b"")
        && port.parse::<u16>().is_ok();
    (is_plain && is_domain(domain)).then_some(authority)
}

/// Spaces are valid only as in a printed IBAN.
fn is_account(text: &str) -> bool {
    match text.rsplit_once(' ') {
        None => is_word(text, b"-"),
        Some((groups, last)) => {
            groups.split(' ').all(|group| group.len() == 4 && is_word(group, b""))
                && last.len() <= 4
                && is_word(last, b"")
        }
    }
}

fn is_id(text: &str) -> bool {
    text.trim() == text && !text.contains(|c: char| c.is_control() || is_invisible(c))
}
