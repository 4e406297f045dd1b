//! Fuzzes the regex engines. The input is a pattern, a separator byte and the text to search.

use tollbook_policy::goregex::{GoRegex, PatternLimits, SKIP_BYTES_MAX};

use crate::naive;

/// This byte never occurs in UTF-8.
const BETWEEN: u8 = 0xFF;
/// Longer than the texts that the full DFA is used for.
const LONG: usize = 600;
/// The size of one DFA state, with all byte classes, for each byte that can start a match.
const SKIP_STATES_BYTES_MAX: usize = SKIP_BYTES_MAX * 1_280;
/// Up to these lengths, the brute-force matcher is cheap.
const NAIVE_TEXT: usize = 24;
const NAIVE_PATTERN: usize = 32;

/// A rejected pattern must have a valid error position. Otherwise all engines must agree with each
/// other and, for a simple pattern, with the brute-force matcher.
///
/// # Panics
/// If that does not hold.
pub fn regex(data: &[u8]) {
    let at = data.iter().position(|byte| *byte == BETWEEN);
    let (pattern, text) = data.split_at(at.unwrap_or(data.len()));
    let text = text.strip_prefix(&[BETWEEN]).unwrap_or_default();
    let (Ok(pattern), Ok(text)) = (std::str::from_utf8(pattern), std::str::from_utf8(text)) else {
        return;
    };
    let table = PatternLimits::default();
    let lazy = PatternLimits { dfa_bytes_max: 0, ..PatternLimits::default() };
    // Leaves only the engine of last resort.
    let threads = PatternLimits { dfa_bytes_max: 0, lazy_steps_max: 0, ..PatternLimits::default() };
    let naive = (pattern.len() <= NAIVE_PATTERN).then(|| naive::Pattern::plain(pattern));
    let naive = naive.flatten();
    let mut regexes = Vec::new();
    for limits in [&table, &lazy, &threads] {
        match GoRegex::new(pattern, limits) {
            Ok(regex) => {
                let size = regex.size_bytes();
                assert!(size <= sizes(pattern, limits), "{size}: {pattern:?}");
                regexes.push(regex);
            }
            Err(error) => {
                assert!(pattern.is_char_boundary(error.at), "{error}");
                assert!(naive.is_none(), "{pattern:?} is plain: {error}");
                assert!(regexes.is_empty(), "{pattern:?} is refused by some: {error}");
            }
        }
    }
    let long = format!("{text}{}{text}", " ".repeat(LONG));
    for text in [text, &long] {
        let naive = if text.len() <= NAIVE_TEXT { naive.as_ref() } else { None };
        let mut known = naive.map(|naive| naive.is_match(text));
        for regex in &regexes {
            // A search may give up, but must not give a different result.
            let found = regex.is_match(text);
            if let (Some(known), Some(found)) = (known, found) {
                assert_eq!(found, known, "{pattern:?} in {text:?}");
            }
            known = known.or(found);
        }
    }
    // Earlier searches must not affect the result.
    for regex in &regexes {
        let short = regex.is_match(text);
        let other = regex.is_match(&long);
        assert_eq!((regex.is_match(text), regex.is_match(&long)), (short, other), "{pattern:?}");
    }
}

fn sizes(pattern: &str, limits: &PatternLimits) -> usize {
    pattern.len() + limits.nfa_bytes_max + limits.dfa_bytes_max + SKIP_STATES_BYTES_MAX
}
