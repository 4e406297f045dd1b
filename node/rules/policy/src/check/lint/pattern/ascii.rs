//! Warns about character classes that are ASCII-only in Go but not in other regex engines.

use alloc::borrow::ToOwned as _;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{LintedPattern, WAYS_MAX, shown};
use crate::check::lint::texts::{and, escapes};
use crate::finding::{Findings, code};

impl<'d> LintedPattern<'d, '_> {
    /// Warns about `\d` and similar classes. The effect depends on whether the pattern is an
    /// allowlist or a denylist.
    pub(super) fn ascii(&self, findings: &mut Findings<'d>, in_require: bool) {
        let found = escapes(self.pattern);
        let names: Vec<String> = found.iter().map(|name| format!("`{name}`")).collect();
        let verb = if found.len() == 1 { "is" } else { "are" };
        let names = &format!("{} {verb}", and(&names));
        let text = self.beyond_ascii(&found);
        let is_boundary = |name: &&str| matches!(*name, "\\b" | "\\B");
        let only_boundaries = found.iter().all(is_boundary);
        let message = match (&text, in_require) {
            _ if found.is_empty() => match self.folded() {
                Some(folded) if in_require => format!(
                    "`(?i)` also matches non-ASCII letters: {} passes",
                    shown(&escaped(&folded))
                ),
                _ => return,
            },
            (Some(text), true) => format!(
                "{} ASCII only: {} is denied, although other regex engines accept it",
                names,
                shown(text)
            ),
            (Some(text), false) => format!(
                "{} ASCII only: {} does not match and is not denied here",
                names,
                shown(text)
            ),
            (None, _) if only_boundaries => format!(
                "{} ASCII only: a letter such as `é` counts as the end of a word, so that \
                 more {} than a word by itself",
                names,
                if in_require { "passes" } else { "is denied" }
            ),
            (None, true) => format!(
                "{} ASCII only: text in other scripts may not be evaluated as you intend",
                names
            ),
            (None, false) => {
                format!("{} ASCII only: text in other scripts may not be denied", names)
            }
        };
        let help = match found.is_empty() {
            true => "list the intended letters, such as `[Kk]`".to_owned(),
            false => written_out(&found),
        };
        findings.warning(
            code::WARN_ASCII,
            self.value,
            message,
            format!("{help}{}", self.elsewhere),
        );
    }

    /// A text that the pattern does not match, but would if its classes were Unicode-aware.
    fn beyond_ascii(&self, found: &BTreeSet<&str>) -> Option<String> {
        let any = |names: &[&str]| names.iter().any(|name| found.contains(name));
        let words = any(&["\\w", "[:word:]", "[:alnum:]"]);
        let pairs = [
            ("1", "\u{ff11}", words || any(&["\\d", "[:digit:]"])),
            (" ", "\u{a0}", any(&["\\s", "[:space:]"])),
            ("a", "é", words || any(&["[:alpha:]"])),
        ];
        let holes = self.shape.holes(WAYS_MAX);
        let asked = pairs.into_iter().filter(|(_, _, asked)| *asked);
        asked.into_iter().find_map(|(plain, other, _)| {
            holes.iter().find_map(|hole| {
                let times = usize::try_from(hole.least.clamp(1, 16)).ok()?;
                let differ = hole.holds(plain) && !hole.holds(other);
                let text = hole.filled(&other.repeat(times));
                let found = |text: &str| self.regex.is_match(text);
                let seen = found(&hole.filled(&plain.repeat(times))) == Some(true);
                (differ && seen && found(&text) == Some(false)).then_some(text)
            })
        })
    }

    /// A text with a non-ASCII letter that `(?i)` folds to one of the pattern's letters.
    fn folded(&self) -> Option<String> {
        if !self.pattern.contains("(?i") {
            return None;
        }
        let regex = self.regex;
        let other = |c: char| match c {
            'k' | 'K' => '\u{212a}',
            's' | 'S' => '\u{17f}',
            c => c,
        };
        let examples = self.shape.examples(WAYS_MAX);
        examples.into_iter().find_map(|text| {
            let folded: String = text.chars().map(other).collect();
            (folded != text && regex.is_match(&folded) == Some(true)).then_some(folded)
        })
    }
}

/// Escapes non-ASCII characters, so that look-alikes of ASCII are visible.
fn escaped(text: &str) -> String {
    let mut shown = String::new();
    for c in text.chars() {
        match c.is_ascii() {
            true => shown.push(c),
            false => shown.extend(c.escape_unicode()),
        }
    }
    shown
}

fn written_out(found: &BTreeSet<&str>) -> String {
    let classes: Vec<String> = found
        .iter()
        .filter_map(|name| {
            let class = match *name {
                "\\d" | "[:digit:]" => "[0-9]",
                "\\D" => "[^0-9]",
                "\\w" | "[:word:]" => "[0-9A-Za-z_]",
                "\\W" => "[^0-9A-Za-z_]",
                "\\s" | "[:space:]" => "[\\t\\n\\f\\r ]",
                "\\S" => "[^\\t\\n\\f\\r ]",
                "[:alpha:]" => "[A-Za-z]",
                "[:alnum:]" => "[0-9A-Za-z]",
                _ => return None,
            };
            Some(format!("`{class}` for `{name}`"))
        })
        .collect();
    match classes.is_empty() {
        true => "ignore this if it is intended; `\\pL` matches a letter of any script".to_owned(),
        false => format!(
            "if this is intended, make it explicit: {}; otherwise `\\pN`, `\\pL` and `\\pZ` \
             cover every script",
            and(&classes)
        ),
    }
}
