//! Static analysis of a pattern for lints: whether it is anchored, which strings it matches, and
//! where it accepts almost anything. Nothing here decides a call, and generated examples must be
//! tested against the compiled pattern before use.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use regex_syntax::hir::{Class, Hir, HirKind, Look, Repetition};

use super::class::Library;
use super::{PatternLimits, parse, unicode};

/// The longest example that is generated, in bytes.
const TEXT_BYTES_MAX: usize = 512;
/// The largest class whose characters are enumerated.
const CLASS_CHARS_MAX: u32 = 4;
/// The preferred characters to represent a class in an example.
const LIKELY: [char; 7] = ['a', '1', 'x', 'A', '-', '_', ' '];
/// A class that has all of these is taken to accept anything; no ordinary class does.
const ANYTHING: [char; 6] = ['a', ' ', ';', '/', '\'', 'é'];

/// The syntax tree of a pattern.
#[derive(Debug)]
pub struct ParsedPattern(Hir);

/// A position in a pattern that matches a character class, once or repeatedly.
#[derive(Clone, Debug)]
pub struct Hole<'s> {
    /// An example of the text before the hole.
    pub before: String,
    /// An example of the text after the hole.
    pub after: String,
    /// Whether the hole can take more than one character.
    pub repeats: bool,
    /// The minimum number of characters.
    pub least: u32,
    class: &'s Class,
}

impl Hole<'_> {
    /// Whether every character of the text is in the class.
    pub fn holds(&self, text: &str) -> bool {
        text.chars().all(|c| has(self.class, c))
    }

    /// Whether the class is `.` or nearly as wide.
    pub fn is_anything(&self) -> bool {
        ANYTHING.iter().all(|c| has(self.class, *c))
    }

    /// A complete example, with `text` in the hole.
    pub fn filled(&self, text: &str) -> String {
        [&*self.before, text, &*self.after].concat()
    }
}

impl ParsedPattern {
    /// Parses a pattern; `None` if it is invalid.
    pub fn of(pattern: &str) -> Option<Self> {
        let limits = PatternLimits::default();
        if pattern.len() > limits.pattern_bytes_max {
            return None;
        }
        let mut library = Library::new(unicode::GO);
        parse::parse(pattern, &limits, &mut library).ok().map(Self)
    }

    /// Whether every match begins where the text does.
    pub fn is_anchored_start(&self) -> bool {
        self.0.properties().look_set_prefix().contains(Look::Start)
    }

    /// Whether every match ends where the text does.
    pub fn is_anchored_end(&self) -> bool {
        self.0.properties().look_set_suffix().contains(Look::End)
    }

    /// Up to `most` short examples, one for each alternative in the pattern.
    pub fn examples(&self, most: usize) -> Vec<String> {
        examples(&self.0, most)
    }

    /// Every text that the pattern matches, ignoring assertions and an open tail such as `.*`.
    /// `None` if there are more than `most`, or they cannot be enumerated.
    pub fn beginnings(&self, most: usize) -> Option<Vec<String>> {
        let HirKind::Concat(parts) = self.0.kind() else {
            return language(&self.0, most);
        };
        let mut parts = parts.as_slice();
        while let Some((last, rest)) = parts.split_last() {
            if !matches!(last.kind(), HirKind::Look(Look::End)) && !is_open_tail(last) {
                break;
            }
            parts = rest;
        }
        joined(parts, most)
    }

    /// Up to `most` positions that match a character class.
    pub fn holes(&self, most: usize) -> Vec<Hole<'_>> {
        holes(&self.0, most)
    }
}

fn has(class: &Class, c: char) -> bool {
    match class {
        Class::Unicode(class) => {
            class.ranges().iter().any(|range| (range.start()..=range.end()).contains(&c))
        }
        Class::Bytes(class) => class.ranges().iter().any(|range| {
            (u32::from(range.start())..=u32::from(range.end())).contains(&u32::from(c))
        }),
    }
}

/// Whether this is an optional suffix that accepts anything, such as `.*` or `(/.*)?`.
fn is_open_tail(hir: &Hir) -> bool {
    let HirKind::Repetition(Repetition { min: 0, max, sub, .. }) = hir.kind() else {
        return false;
    };
    match sub.kind() {
        HirKind::Class(class) => max.is_none() && ANYTHING.iter().all(|c| has(class, *c)),
        HirKind::Concat(parts) => {
            let slash =
                |hir: &Hir| matches!(hir.kind(), HirKind::Literal(text) if *text.0 == *b"/");
            match parts.as_slice() {
                [first, last] => slash(first) && is_open_tail(last),
                _ => false,
            }
        }
        HirKind::Empty
        | HirKind::Literal(_)
        | HirKind::Look(_)
        | HirKind::Repetition(_)
        | HirKind::Capture(_)
        | HirKind::Alternation(_) => false,
    }
}

/// Every text that an expression matches, if there are at most `most`.
fn language(hir: &Hir, most: usize) -> Option<Vec<String>> {
    let texts = match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => vec![String::new()],
        HirKind::Literal(text) => vec![core::str::from_utf8(&text.0).ok()?.to_owned()],
        HirKind::Class(Class::Unicode(class)) => {
            let size = |(lo, hi): (char, char)| u32::from(hi) - u32::from(lo) + 1;
            let ranges = class.ranges().iter().map(|range| (range.start(), range.end()));
            let count = ranges.clone().map(size).fold(0, u32::saturating_add);
            if count > CLASS_CHARS_MAX {
                return None;
            }
            ranges.flat_map(|(lo, hi)| lo..=hi).map(String::from).collect()
        }
        HirKind::Class(Class::Bytes(_)) => return None,
        HirKind::Repetition(Repetition { min, max, sub, .. }) => match (min, max) {
            (0, Some(1)) => {
                let mut texts = language(sub, most)?;
                texts.insert(0, String::new());
                texts
            }
            (1, Some(1)) => language(sub, most)?,
            (_, _) => return None,
        },
        HirKind::Capture(group) => language(&group.sub, most)?,
        HirKind::Concat(parts) => joined(parts, most)?,
        HirKind::Alternation(branches) => {
            let mut texts = Vec::new();
            for branch in branches {
                texts.extend(language(branch, most)?);
                if texts.len() > most {
                    return None;
                }
            }
            texts
        }
    };
    (texts.len() <= most).then_some(texts)
}

fn joined(parts: &[Hir], most: usize) -> Option<Vec<String>> {
    let mut texts = vec![String::new()];
    for part in parts {
        let endings = language(part, most)?;
        texts = texts
            .iter()
            .flat_map(|text| endings.iter().map(move |ending| [&**text, &**ending].concat()))
            .collect();
        let longest = texts.iter().map(String::len).max().unwrap_or_default();
        if texts.len() > most || longest > TEXT_BYTES_MAX {
            return None;
        }
    }
    Some(texts)
}

/// The first example of an expression; empty if it would be too long.
fn first(hir: &Hir) -> String {
    examples(hir, 1).pop().unwrap_or_default()
}

fn examples(hir: &Hir, most: usize) -> Vec<String> {
    let mut texts = match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => vec![String::new()],
        HirKind::Literal(text) => vec![String::from_utf8_lossy(&text.0).into_owned()],
        HirKind::Class(class) => vec![likely(class)],
        HirKind::Repetition(Repetition { min, sub, .. }) => {
            let once = examples(sub, most);
            let times = (*min).max(1) as usize;
            let repeat = |text: &String| {
                let fits = text.len().saturating_mul(times) <= TEXT_BYTES_MAX;
                if fits { text.repeat(times) } else { String::new() }
            };
            let nothing = (*min == 0).then(String::new);
            nothing.into_iter().chain(once.iter().map(repeat)).collect()
        }
        HirKind::Capture(group) => examples(&group.sub, most),
        HirKind::Concat(parts) => {
            let firsts: Vec<String> = parts.iter().map(first).collect();
            let mut texts = vec![firsts.concat()];
            for (at, part) in parts.iter().enumerate() {
                // Check before recursing, so that one example takes one traversal at any depth.
                if texts.len() >= most {
                    break;
                }
                let others = examples(part, most);
                if others.len() > 1 {
                    let (before, after) = around(&firsts, at);
                    let others = others.iter().skip(1);
                    texts.extend(others.map(|text| [&*before, text, &*after].concat()));
                }
            }
            texts
        }
        HirKind::Alternation(branches) => {
            let mut texts = Vec::new();
            for branch in branches {
                texts.extend(examples(branch, most));
                if texts.len() >= most {
                    break;
                }
            }
            texts
        }
    };
    texts.truncate(most);
    texts.retain(|text| text.len() <= TEXT_BYTES_MAX);
    texts
}

/// One character of a class.
fn likely(class: &Class) -> String {
    let known = LIKELY.into_iter().find(|c| has(class, *c));
    let first = match class {
        Class::Unicode(class) => class.ranges().first().map(|range| range.start()),
        Class::Bytes(class) => class.ranges().first().map(|range| char::from(range.start())),
    };
    known.or(first).map(String::from).unwrap_or_default()
}

/// The concatenated parts before and after index `at`.
fn around(parts: &[String], at: usize) -> (String, String) {
    let before = parts.get(..at).unwrap_or_default().concat();
    let after = parts.get(at + 1..).unwrap_or_default().concat();
    (before, after)
}

fn holes(hir: &Hir, most: usize) -> Vec<Hole<'_>> {
    let hole = |class, repeats, least| Hole {
        least,
        before: String::new(),
        after: String::new(),
        repeats,
        class,
    };
    let mut found = match hir.kind() {
        HirKind::Class(class) => vec![hole(class, false, 1)],
        HirKind::Repetition(Repetition { min, max, sub, .. }) => match sub.kind() {
            HirKind::Class(class) if max.is_none_or(|max| max > 1) => {
                vec![hole(class, true, *min)]
            }
            HirKind::Empty
            | HirKind::Literal(_)
            | HirKind::Class(_)
            | HirKind::Look(_)
            | HirKind::Repetition(_)
            | HirKind::Capture(_)
            | HirKind::Concat(_)
            | HirKind::Alternation(_) => holes(sub, most),
        },
        HirKind::Capture(group) => holes(&group.sub, most),
        HirKind::Concat(parts) => {
            let firsts: Vec<String> = parts.iter().map(first).collect();
            let mut found = Vec::new();
            for (at, part) in parts.iter().enumerate() {
                let inner = holes(part, most);
                if inner.is_empty() {
                    continue;
                }
                let (_, after) = around(&firsts, at);
                let ways = ways(parts.get(..at).unwrap_or_default(), most);
                for way in &ways {
                    found.extend(inner.iter().map(|hole| Hole {
                        before: [way, &*hole.before].concat(),
                        after: [&*hole.after, &*after].concat(),
                        ..hole.clone()
                    }));
                }
                if found.len() >= most {
                    break;
                }
            }
            found
        }
        HirKind::Alternation(branches) => {
            let mut found = Vec::new();
            for branch in branches {
                found.extend(holes(branch, most));
                if found.len() >= most {
                    break;
                }
            }
            found
        }
        HirKind::Empty | HirKind::Literal(_) | HirKind::Look(_) => Vec::new(),
    };
    found.truncate(most);
    found.retain(|hole| hole.before.len() + hole.after.len() <= TEXT_BYTES_MAX);
    found
}

/// Examples of the text before a hole, varying the last alternation that precedes it.
fn ways(parts: &[Hir], most: usize) -> Vec<String> {
    let choice = parts.iter().rposition(|part| matches!(part.kind(), HirKind::Alternation(_)));
    let firsts: Vec<String> = parts.iter().map(first).collect();
    let Some((at, part)) = choice.and_then(|at| Some((at, parts.get(at)?))) else {
        return vec![firsts.concat()];
    };
    let (before, after) = around(&firsts, at);
    let texts = examples(part, most.min(4));
    texts.iter().map(|text| [&*before, text, &*after].concat()).collect()
}
