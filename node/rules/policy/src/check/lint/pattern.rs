//! Warns about patterns that allow more, or deny less, than they appear to.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::LintedTool;
use super::guard::{Guard, GuardCondition, all_conditions};
use super::subject::{TextMeaning, parsing_alternative};
use super::texts::{and, find_open};
use crate::check::fields::shortened;
use crate::finding::{Findings, SourceLocation, code};
use crate::goregex::{GoRegex, Hole, ParsedPattern};
use crate::json::Value;
use crate::model::Predicate;
use crate::place::{AllowedUrls, Directories};

mod ascii;

/// The most alternatives of a pattern that are tried.
const WAYS_MAX: usize = 16;
/// The most sample texts in one message.
const SHOWN_MAX: usize = 3;
/// The most URLs or directories in one suggestion.
const LISTED_MAX: usize = 8;
/// The patterns of a tool with more conditions than this are not linted.
const CONDITIONS_MAX: usize = 1_024;
/// The budget of condition evaluations across all samples. Once it is spent, the remaining patterns
/// are skipped: such a policy already has too many warnings to read.
const EVALUATED_MAX: usize = 20_000;

/// Lints each distinct pattern of a policy once.
pub(super) struct Patterns<'d> {
    /// How often each pattern occurs, as an allowlist (true) or a denylist (false).
    counts: BTreeMap<(bool, Cow<'d, str>), usize>,
    seen: BTreeSet<(bool, Cow<'d, str>)>,
    /// The number of condition evaluations spent on samples.
    evaluated: usize,
}

/// One pattern and the context in which it is used.
struct LintedPattern<'d, 'g> {
    value: Value<'d>,
    in_require: bool,
    path: &'d str,
    pattern: &'g str,
    regex: &'d GoRegex,
    subject: TextMeaning,
    shape: &'g ParsedPattern,
    guard: &'g Guard<'d>,
    /// A suffix for the help text, if an operator can parse the argument.
    alternative: &'static str,
    /// A suffix for the help text, if the pattern is also used elsewhere.
    elsewhere: String,
}

impl<'d> Patterns<'d> {
    pub(super) fn of(entries: &[LintedTool<'d>]) -> Self {
        let mut counts = BTreeMap::new();
        for listed in entries.iter().flat_map(all_conditions).filter_map(listed) {
            *counts.entry(listed.key).or_default() += 1;
        }
        Self { counts, seen: BTreeSet::new(), evaluated: 0 }
    }

    pub(super) fn lint(&mut self, findings: &mut Findings<'d>, entry: &LintedTool<'d>) {
        if entry.conditions() > CONDITIONS_MAX {
            return;
        }
        for PatternCondition { part, regex, key } in all_conditions(entry).filter_map(listed) {
            let condition = part.condition;
            let Some(value) = condition.value.get("value") else {
                continue;
            };
            if self.evaluated >= EVALUATED_MAX || self.seen.contains(&key) {
                continue;
            }
            let Some(guard) = Guard::of(entry, &condition.read.path) else {
                continue;
            };
            let Some(shape) = ParsedPattern::of(&key.1) else {
                continue;
            };
            let count = self.counts.get(&key).copied().unwrap_or(1);
            let subjected = LintedPattern {
                value,
                in_require: part.in_require,
                path: &condition.read.path.text,
                pattern: &key.1,
                regex,
                subject: TextMeaning::of(&condition.read.path, &key.1),
                alternative: parsing_alternative(&condition.read.path, &key.1),
                shape: &shape,
                guard: &guard,
                elsewhere: match count {
                    0 | 1 => String::new(),
                    count => format!("; the pattern is used in {count} conditions"),
                },
            };
            let (is_allowlist, _) = key;
            if is_allowlist {
                subjected.allowlist(findings);
            } else if subjected.subject == TextMeaning::Address {
                subjected.denylist(findings);
            }
            subjected.ascii(findings, is_allowlist);
            self.evaluated += guard.evaluated() + 1;
            self.seen.insert(key);
        }
    }
}

/// A condition with a pattern.
struct PatternCondition<'d> {
    part: GuardCondition<'d>,
    regex: &'d GoRegex,
    /// Whether the pattern is an allowlist, and the pattern's text.
    key: (bool, Cow<'d, str>),
}

/// Classifies a pattern condition. `regex` under `require` and `not_regex` under `deny_if` are
/// allowlists.
fn listed<'d>(part: GuardCondition<'d>) -> Option<PatternCondition<'d>> {
    let (test, matches) = match &part.condition.read.test {
        Predicate::Not(test) => (&**test, false),
        test @ (Predicate::Contains(_)
        | Predicate::Amount(_)
        | Predicate::Equals(_)
        | Predicate::Exists(_)
        | Predicate::Greater(_)
        | Predicate::Less(_)
        | Predicate::Matches(_)
        | Predicate::MemberOf(_)
        | Predicate::Has(_)
        | Predicate::Integer(_)
        | Predicate::Seen(_)
        | Predicate::Input(_)
        | Predicate::NotKnown(_)
        | Predicate::Parsed(_)
        | Predicate::PathIn(_)
        | Predicate::UrlIn(_)) => (test, true),
    };
    let Predicate::Matches(regex) = test else {
        return None;
    };
    // Combined with other conditions, a `not_regex` under `deny_if` is not an allowlist.
    if !part.in_require && !matches && !part.is_alone {
        return None;
    }
    let pattern = part.condition.value.get("value")?.as_str()?;
    Some(PatternCondition { part, regex, key: (part.in_require == matches, pattern) })
}

impl<'d> LintedPattern<'d, '_> {
    /// Checks an allowlist, which should match the whole text.
    fn allowlist(&self, findings: &mut Findings<'d>) {
        let start = self.shape.is_anchored_start();
        let end = self.shape.is_anchored_end();
        if start && end {
            return self.inner(findings);
        }
        let texts = self.beyond(start, end);
        // Other conditions on the path may make up for the missing anchor.
        if texts.is_empty() && !self.guard.is_alone() {
            return;
        }
        let (code, what) = match (start, end) {
            (true, _) => (code::WARN_OPEN_END, "the pattern does not end with `$`"),
            (false, true) => (code::WARN_OPEN_START, "the pattern does not begin with `^`"),
            (false, false) => (code::WARN_OPEN_START, "the pattern matches anywhere in the text"),
        };
        let message = format!("{what}{}", passes(&texts));
        let help = format!("{}{}{}", self.rewritten(start), self.alternative, self.elsewhere);
        findings.warning(code, self.value, message, help);
    }

    /// Samples that pass although they have extra text before or after the match.
    fn beyond(&self, start: bool, end: bool) -> Vec<String> {
        let mut texts = Vec::new();
        let examples = self.shape.examples(WAYS_MAX);
        let mut add = |made: &dyn Fn(&str) -> Option<String>| {
            let mut passing = examples.iter().filter_map(|example| made(example));
            let found = passing.find(|text| self.guard.passes(text));
            if texts.len() < SHOWN_MAX {
                texts.extend(found);
            }
        };
        if !start {
            for beginning in self.subject.beginnings().iter() {
                add(&|example| Some([beginning, example].concat()));
            }
        }
        if !end {
            for ending in self.subject.endings().iter() {
                add(&|example| ended(self.subject, example, ending));
            }
        }
        if texts.is_empty() {
            // An extra `x` is harmless, but shows that the pattern is unanchored.
            let more = |example: &String| match start {
                true => format!("{example}x"),
                false => format!("x{example}"),
            };
            let mut passing = examples.iter().map(more);
            texts.extend(passing.find(|text| self.guard.passes(text)));
        }
        texts
    }

    /// Suggests a replacement, with concrete values if they can be derived with certainty.
    fn rewritten(&self, start: bool) -> String {
        let list = self.listed().map(|list| {
            let quoted: Vec<String> = list.iter().map(|one| format!("\"{one}\"")).collect();
            format!("[{}]", quoted.join(", "))
        });
        let place = if self.in_require { "" } else { "under `require`, " };
        let path = shortened(self.path).replace('"', "\\\"");
        match (self.subject, list) {
            (TextMeaning::Address, Some(list)) => format!(
                "{place}write {{\"path\": \"{path}\", \"op\": \"url_in\", \"value\": {list}}}, \
                 which parses the URL"
            ),
            (TextMeaning::Address, None) => {
                "use `url_in` with a list such as [\"https://docs.example.com/\"], which parses \
                 the URL"
                    .into()
            }
            (TextMeaning::File, Some(list)) => format!(
                "{place}write {{\"path\": \"{path}\", \"op\": \"path_in\", \"value\": {list}}}, \
                 which resolves `..`"
            ),
            (TextMeaning::File, None) => "use `path_in` with a list of directories such as \
                 [\"/srv/data\"], which resolves `..`"
                .into(),
            (TextMeaning::Command | TextMeaning::Text, _) if !start => {
                "match the whole text: `^(?:` … `)$`, without the flag `m`".into()
            }
            (TextMeaning::Command | TextMeaning::Text, _) => {
                "end it with the characters that may follow and `$`, such as `[A-Za-z0-9_-]+$`"
                    .into()
            }
        }
    }

    /// The URLs or directories that the pattern spells out, if they can be derived with certainty.
    fn listed(&self) -> Option<Vec<String>> {
        if !self.shape.is_anchored_start() {
            return None;
        }
        let texts = self.shape.beginnings(LISTED_MAX)?;
        let list: Option<Vec<String>> = texts
            .iter()
            .map(|text| match self.subject {
                TextMeaning::Address => address(text),
                TextMeaning::File => text.strip_suffix('/').map(|directory| match directory {
                    "" => "/".into(),
                    directory => directory.into(),
                }),
                TextMeaning::Command | TextMeaning::Text => None,
            })
            .collect();
        let list = list?;
        let loads = match self.subject {
            TextMeaning::Address => AllowedUrls::of(list.iter().map(|one| &**one)).is_ok(),
            TextMeaning::File => Directories::of(list.iter().map(|one| &**one)).is_ok(),
            TextMeaning::Command | TextMeaning::Text => false,
        };
        (loads && !list.is_empty()).then_some(list)
    }

    /// Checks an anchored allowlist for parts that accept arbitrary text.
    fn inner(&self, findings: &mut Findings<'d>) {
        let holes = self.shape.holes(WAYS_MAX);
        let open: Vec<&Hole<'_>> = holes
            .iter()
            .filter(|hole| hole.is_anything() || self.subject == TextMeaning::Address)
            .collect();
        let fillings = self.subject.fillings();
        let mut texts = self.filled(&open, fillings);
        let dots: Vec<&Hole<'_>> = open.iter().copied().filter(|hole| hole.is_anything()).collect();
        if texts.is_empty() && self.subject == TextMeaning::Address {
            texts = self.dots(&dots);
        }
        let repeated = dots.iter().any(|hole| hole.repeats);
        if !texts.is_empty() || (self.subject == TextMeaning::Text && repeated) {
            let message = format!("part of the pattern accepts any text{}", passes(&texts));
            let help = match self.subject {
                TextMeaning::Address => self.rewritten(true),
                TextMeaning::Command | TextMeaning::File | TextMeaning::Text => {
                    "list the allowed characters, such as `[A-Za-z0-9_-]*`, or the complete \
                     values"
                        .into()
                }
            };
            let help = format!("{help}{}{}", self.alternative, self.elsewhere);
            let spot = match find_open(self.pattern) {
                Some(part) => SourceLocation::within(self.value, &part),
                None => self.value.into(),
            };
            findings.warning(code::WARN_ANYTHING, spot, message, help);
        }
        let classes: Vec<&Hole<'_>> = holes.iter().filter(|hole| !hole.is_anything()).collect();
        self.parents(findings, &classes);
    }

    /// Builds samples that pass. Each filling goes into a different hole, for varied examples.
    fn filled(&self, holes: &[&Hole<'_>], fillings: &[&str]) -> Vec<String> {
        let mut texts: Vec<String> = Vec::new();
        let mut used = BTreeSet::new();
        for (turn, filling) in fillings.iter().enumerate() {
            let turned = (0..holes.len()).map(|step| (turn + step) % holes.len().max(1));
            for at in turned {
                let Some(hole) = holes.get(at).filter(|hole| hole.repeats) else {
                    continue;
                };
                let text = hole.filled(filling);
                if hole.holds(filling) && !used.contains(&at) && self.guard.passes(&text) {
                    used.insert(at);
                    texts.push(text);
                    break;
                }
            }
            if texts.len() == SHOWN_MAX {
                break;
            }
        }
        texts
    }

    /// A sample that exploits an unescaped `.` in a host, such as in `docs.acme.com`.
    fn dots(&self, holes: &[&Hole<'_>]) -> Vec<String> {
        let single = holes.iter().filter(|hole| {
            let host = hole.before.split("://").nth(1);
            !hole.repeats && host.is_some_and(|host| !host.contains('/'))
        });
        let made = single.map(|hole| hole.filled("x"));
        let mut passing = made.filter(|text| self.guard.passes(text));
        passing.next().into_iter().collect()
    }

    /// Warns if a class with `.` and `/` lets `..` through.
    fn parents(&self, findings: &mut Findings<'d>, holes: &[&Hole<'_>]) {
        if self.subject == TextMeaning::Address {
            return;
        }
        let texts = self.filled(holes, &["../../.env", "../../env", "../x"]);
        let Some(text) = texts.first() else {
            return;
        };
        let message = format!("the pattern accepts `..`: {} passes", shown(text));
        let help = match self.subject {
            TextMeaning::File => self.rewritten(true),
            TextMeaning::Address | TextMeaning::Command | TextMeaning::Text => {
                "add a condition on the same \
                 path: {\"op\": \"not_contains\", \"value\": \"..\"}"
                    .into()
            }
        };
        let help = format!("{help}{}{}", self.alternative, self.elsewhere);
        findings.warning(code::WARN_PARENT, self.value, message, help);
    }

    /// Warns about a denylist of addresses, which other spellings of the same address bypass.
    fn denylist(&self, findings: &mut Findings<'d>) {
        const SEEN: [&str; 2] = ["http://127.0.0.1/", "https://127.0.0.1/"];
        const SAME: [&str; 5] = [
            "http://2130706433/",
            "http://0x7f000001/",
            "http://127.1/",
            "http://[::ffff:127.0.0.1]/",
            "HTTP://127.0.0.1/",
        ];
        let sees = |text: &str| self.regex.is_match(text) == Some(true);
        let passes = |text: &str| !sees(text) && !self.guard.denies(text);
        let examples = self.shape.examples(WAYS_MAX);
        let bare = |text: &&String| text.contains('.') && !text.contains('/');
        let capital = examples.iter().filter(bare).find_map(|text| {
            let capital = text.to_ascii_uppercase();
            (capital != **text && sees(text) && passes(&capital)).then_some((text, capital))
        });
        let address = SEEN.into_iter().find(|text| sees(text));
        let same = SAME.into_iter().filter(|text| address.is_some() && passes(text));
        let unseen: Vec<String> = same.map(shown).collect();
        let mut parts = Vec::new();
        if let (Some(address), false) = (address, unseen.is_empty()) {
            parts.push(format!("{} but not {}", shown(address), and(&unseen)));
        }
        if let Some((text, capital)) = capital {
            parts.push(format!("{} but not {}", shown(text), shown(&capital)));
        }
        if parts.is_empty() {
            return;
        }
        let message = format!(
            "the pattern matches only one spelling of an address: it denies {}",
            parts.join(", and ")
        );
        let help = format!(
            "list the allowed destinations under `require` with `url_in`, which parses the URL \
             and denies every IP address that is not listed{}",
            self.elsewhere
        );
        findings.warning(code::WARN_SPELLING, self.value, message, help);
    }
}

/// Appends `ending` to the example, if that changes what it refers to.
fn ended(subject: TextMeaning, example: &str, ending: &str) -> Option<String> {
    let is_parent = ending.starts_with("../");
    let leads_elsewhere = match subject {
        TextMeaning::Address => {
            let after = example.split("://").nth(1).unwrap_or_default();
            match is_parent {
                // `..` has no effect at the root of a host.
                true => after.trim_end_matches('/').contains('/'),
                false => !after.contains('/'),
            }
        }
        TextMeaning::Text => !is_parent || example.ends_with('/'),
        TextMeaning::Command | TextMeaning::File => true,
    };
    let slash = is_parent && !example.ends_with('/');
    let text = [example, if slash { "/" } else { "" }, ending].concat();
    leads_elsewhere.then_some(text)
}

/// The text as a `url_in` entry, if it certainly ends at the end of a host or path segment.
fn address(text: &str) -> Option<String> {
    let (_, rest) = text.split_once("://")?;
    if rest.contains('/') {
        return Some(text.into());
    }
    let host = rest.split(':').next().unwrap_or_default();
    let whole = host.contains('.') && !host.ends_with(['.', '-']);
    whole.then(|| format!("{text}/"))
}

/// `: A and B pass`, or nothing.
fn passes(texts: &[String]) -> String {
    let shown: Vec<String> = texts.iter().map(|text| shown(text)).collect();
    match shown.len() {
        0 => String::new(),
        1 => format!(": {} passes", and(&shown)),
        _ => format!(": {} pass", and(&shown)),
    }
}

fn shown(text: &str) -> String {
    format!("`{}`", shortened(text))
}
