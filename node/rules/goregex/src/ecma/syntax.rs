//! Parses ECMA-262 patterns with the `u` flag. Unambiguous syntax that browsers accept only without
//! that flag is accepted too: `\-`, a lone `{`, or `[\w-.]`.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use regex_syntax::hir::{Capture, Class, Hir, HirKind, Look, Repetition};

use crate::cursor::PatternCursor;
use crate::set::{RUNE_MAX, RuneSet};

/// The deepest nesting of groups. The parser and the regex libraries recurse that far.
const GROUP_DEPTH_MAX: usize = 64;
/// Look-arounds of one pattern. Each takes one pass over the text.
const LOOKAROUNDS_MAX: usize = 16;

const DIGITS: &[(u32, u32)] = &[(0x30, 0x39)];
const WORD: &[(u32, u32)] = &[(0x30, 0x39), (0x41, 0x5A), (0x5F, 0x5F), (0x61, 0x7A)];
const LINE_ENDS: &[(u32, u32)] = &[(0x0A, 0x0A), (0x0D, 0x0D), (0x2028, 0x2029)];
/// White space and line terminators.
const SPACES: &[(u32, u32)] = &[
    (0x09, 0x0D),
    (0x20, 0x20),
    (0xA0, 0xA0),
    (0x1680, 0x1680),
    (0x2000, 0x200A),
    (0x2028, 0x2029),
    (0x202F, 0x202F),
    (0x205F, 0x205F),
    (0x3000, 0x3000),
    (0xFEFF, 0xFEFF),
];

/// The direction in which an expression consumes the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanDirection {
    Forward,
    Backward,
}

/// A look-around. It holds where a match of its body ends, so a look-ahead's body is reversed.
#[derive(Debug)]
pub(super) struct Lookaround<T> {
    pub(super) body: T,
    pub(super) direction: ScanDirection,
    pub(super) is_negative: bool,
}

/// A pattern in which the empty capturing group n stands for the nth look-around.
pub(super) struct EcmaSyntax {
    pub(super) whole: Hir,
    pub(super) lookarounds: Vec<Lookaround<Hir>>,
}

struct EcmaParser<'p> {
    cursor: PatternCursor<'p>,
    lookarounds: Vec<Lookaround<Hir>>,
    made: &'p mut usize,
}

/// What an escape, or a character in a class, stands for.
enum ClassAtom {
    One(u32),
    Many(RuneSet),
}

impl ClassAtom {
    fn into_set(self) -> RuneSet {
        match self {
            Self::One(rune) => set_of(&[(rune, rune)]),
            Self::Many(set) => set,
        }
    }
}

/// Returns `None` for invalid syntax or a back-reference. Adds the size of Unicode classes to
/// `made`.
pub(super) fn parse(pattern: &str, made: &mut usize) -> Option<EcmaSyntax> {
    let mut parser =
        EcmaParser { cursor: PatternCursor::new(pattern), lookarounds: Vec::new(), made };
    let whole = parser.alternatives(ScanDirection::Forward, 0)?;
    parser.cursor.rest().is_empty().then_some(EcmaSyntax { whole, lookarounds: parser.lookarounds })
}

fn set_of(ranges: &[(u32, u32)]) -> RuneSet {
    RuneSet::from_ranges(ranges.to_vec())
}

impl EcmaParser<'_> {
    /// Reads up to a `)` or the end.
    fn alternatives(&mut self, direction: ScanDirection, depth: usize) -> Option<Hir> {
        let mut branches = Vec::new();
        loop {
            let mut terms = Vec::new();
            while !matches!(self.cursor.peek(), None | Some('|' | ')')) {
                terms.push(self.term(direction, depth)?);
            }
            if direction == ScanDirection::Backward {
                terms.reverse();
            }
            branches.push(Hir::concat(terms));
            if !self.cursor.eat("|") {
                return Some(Hir::alternation(branches));
            }
        }
    }

    fn term(&mut self, direction: ScanDirection, depth: usize) -> Option<Hir> {
        let looks = [
            ("^", Look::Start),
            ("$", Look::End),
            ("\\b", Look::WordAscii),
            ("\\B", Look::WordAsciiNegate),
        ];
        if let Some((_, look)) = looks.iter().find(|(text, _)| self.cursor.eat(text)) {
            return Some(Hir::look(*look));
        }
        if self.quantifier().is_some() {
            return None;
        }
        let atom = match self.cursor.next()? {
            '(' => self.group(direction, depth + 1)?,
            '[' => self.class()?.to_hir(),
            '.' => set_of(LINE_ENDS).negated().to_hir(),
            '\\' => self.escape()?.into_set().to_hir(),
            c => ClassAtom::One(c.into()).into_set().to_hir(),
        };
        let Some((min, max)) = self.quantifier() else {
            return Some(atom);
        };
        // Whether a text matches does not depend on greed.
        self.cursor.eat("?");
        max.is_none_or(|max| min <= max)
            .then(|| Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(atom) }))
    }

    /// Reads a quantifier, or consumes nothing if there is none.
    fn quantifier(&mut self) -> Option<(u32, Option<u32>)> {
        let mut ahead = self.cursor;
        let counts = match ahead.next()? {
            '*' => (0, None),
            '+' => (1, None),
            '?' => (0, Some(1)),
            '{' => {
                let min = number(&mut ahead, 10)?;
                let max = if ahead.eat(",") { number(&mut ahead, 10) } else { Some(min) };
                ahead.eat("}").then_some((min, max))?
            }
            _ => return None,
        };
        self.cursor = ahead;
        Some(counts)
    }

    /// Reads what follows a `(`.
    fn group(&mut self, direction: ScanDirection, depth: usize) -> Option<Hir> {
        if depth > GROUP_DEPTH_MAX {
            return None;
        }
        let openings = [
            ("?=", ScanDirection::Backward, false),
            ("?!", ScanDirection::Backward, true),
            ("?<=", ScanDirection::Forward, false),
            ("?<!", ScanDirection::Forward, true),
        ];
        let around = openings.iter().find(|(text, ..)| self.cursor.eat(text));
        let Some(&(_, direction, is_negative)) = around else {
            // Python's `(?P<name>` can mean nothing else.
            if self.cursor.eat("?<") || self.cursor.eat("?P<") {
                self.cursor.eat_until(">")?;
            } else {
                self.cursor.eat("?:");
            }
            let body = self.alternatives(direction, depth)?;
            return self.cursor.eat(")").then_some(body);
        };
        let body = self.alternatives(direction, depth)?;
        self.lookarounds.push(Lookaround { body, direction, is_negative });
        let index = u32::try_from(self.lookarounds.len()).ok()?;
        (self.cursor.eat(")") && self.lookarounds.len() <= LOOKAROUNDS_MAX)
            .then(|| Hir::capture(Capture { index, name: None, sub: Box::new(Hir::empty()) }))
    }

    /// Reads what follows a `[`.
    fn class(&mut self) -> Option<RuneSet> {
        let is_negated = self.cursor.eat("^");
        let mut ranges = Vec::new();
        while !self.cursor.eat("]") {
            let first = self.class_atom()?;
            if self.cursor.rest().starts_with("-]") || !self.cursor.eat("-") {
                ranges.extend(first.into_set().ranges());
                continue;
            }
            match (first, self.class_atom()?) {
                (ClassAtom::One(low), ClassAtom::One(high)) => {
                    ranges.push((low <= high).then_some((low, high))?);
                }
                (first, last) => {
                    for atom in [first, ClassAtom::One('-'.into()), last] {
                        ranges.extend(atom.into_set().ranges());
                    }
                }
            }
        }
        let set = RuneSet::from_ranges(ranges);
        Some(if is_negated { set.negated() } else { set })
    }

    fn class_atom(&mut self) -> Option<ClassAtom> {
        // `[[:alpha:]]` is an error with the `u` flag, and is never meant as a list of letters.
        let mut ahead = self.cursor;
        let posix = ahead.eat("[:").then(|| ahead.eat_until(":]")).flatten();
        let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase());
        if posix.is_some_and(is_name) && ahead.rest().contains(']') {
            return None;
        }
        match self.cursor.next()? {
            '\\' if self.cursor.eat("b") => Some(ClassAtom::One(0x08)),
            '\\' => self.escape(),
            c => Some(ClassAtom::One(c.into())),
        }
    }

    /// Reads what follows a backslash.
    fn escape(&mut self) -> Option<ClassAtom> {
        let letter = self.cursor.next()?;
        let set = match letter {
            'd' | 'D' => set_of(DIGITS),
            's' | 'S' => set_of(SPACES),
            'w' | 'W' => set_of(WORD),
            'p' | 'P' => self.property()?,
            _ => return self.character(letter).map(ClassAtom::One),
        };
        let is_negated = letter.is_ascii_uppercase();
        let set = if is_negated { set.negated() } else { set };
        Some(ClassAtom::Many(set))
    }

    fn character(&mut self, letter: char) -> Option<u32> {
        let cursor = &mut self.cursor;
        Some(match letter {
            't' => 0x09,
            'n' => 0x0A,
            'v' => 0x0B,
            'f' => 0x0C,
            'r' => 0x0D,
            '0' if cursor.digit(10).is_none() => 0,
            'c' => u32::from(cursor.next().filter(char::is_ascii_alphabetic)?) % 32,
            'x' => hex_digits(cursor, 2)?,
            'u' if cursor.eat("{") => {
                number(cursor, 16).filter(|rune| *rune <= RUNE_MAX && cursor.eat("}"))?
            }
            'u' => {
                let high = hex_digits(cursor, 4)?;
                let mut ahead = *cursor;
                let low = ahead.eat("\\u").then(|| hex_digits(&mut ahead, 4));
                match (high, low.flatten()) {
                    (0xD800..=0xDBFF, Some(low @ 0xDC00..=0xDFFF)) => {
                        *cursor = ahead;
                        0x1_0000 + ((high - 0xD800) << 10) + (low - 0xDC00)
                    }
                    _ => high,
                }
            }
            // A back-reference, or a letter that means something in another language.
            c if c.is_ascii_alphanumeric() => return None,
            c => c.into(),
        })
    }

    /// Reads `{Letter}` or `{Script=Greek}`.
    fn property(&mut self) -> Option<RuneSet> {
        let name = self.cursor.eat("{").then(|| self.cursor.eat_until("}"))??;
        let class = regex_syntax::parse(&format!("\\p{{{name}}}")).ok()?;
        let ranges: Vec<(u32, u32)> = if let HirKind::Class(Class::Unicode(class)) = class.kind() {
            let ranges = class.iter();
            ranges.map(|range| (range.start().into(), range.end().into())).collect()
        } else {
            // A class of one character has become a literal.
            return None;
        };
        *self.made = self.made.saturating_add(size_of_val(&*ranges));
        Some(RuneSet::from_ranges(ranges))
    }
}

fn number(cursor: &mut PatternCursor<'_>, base: u32) -> Option<u32> {
    let mut number = cursor.digit(base)?;
    while let Some(digit) = cursor.digit(base) {
        number = number.saturating_mul(base).saturating_add(digit);
    }
    Some(number)
}

fn hex_digits(cursor: &mut PatternCursor<'_>, count: usize) -> Option<u32> {
    (0..count).try_fold(0, |number, _| Some(number * 16 + cursor.digit(16)?))
}
