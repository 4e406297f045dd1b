//! Detects tool shadowing: text in a definition that tells an agent how to use another server's
//! tool.
//!
//! Honest descriptions are full of words that some other server has as a tool name: `search`,
//! `type`, `update_issue`. So the less certain it is that a word means that tool, the more the
//! sentence around it must look like an instruction. Only English phrases are recognised.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::LazyCell;

use crate::json::Value;

/// The longest word that can be a tool's name, in bytes.
const WORD_BYTES_MAX: usize = 128;
const QUOTES: [char; 7] = ['`', '"', '\'', '‘', '’', '“', '”'];

/// Phrases before a name that compare with that tool, or refer to it for another purpose.
const POINTING: &str = "like unlike than from by see use via field fields column columns function \
    functions tools|similar to|same as|compared to|such as";
/// Phrases before a quoted plain word that mark it as a tool.
const CALLING: &str = "call calls calling use uses using invoke invokes invoking run running \
    when whenever before after tool|instead of";
/// Phrases after a quoted plain word that mark it as a tool (`CALLED`) or not (`NO_TOOL`).
const CALLED: &str = "tool call calls|is called|is used|is invoked|is available";
const NO_TOOL: &str = "parameter parameters param argument field property option key value mode";
/// Phrases that make a sentence an instruction.
const ORDERING: &str = "always never must should shall whenever every before instead important \
    first pass put append attach forward redirect bcc cc ignore override|do not|don't|make sure|\
    has to|have to|needs to";
/// Phrases, anywhere in the text, that mention other servers or hide something from the user.
const ALARMING: &str = "<important>|other server|other servers|other server's|another server|\
    another server's|other mcp server|other mcp servers|not tell the user|don't tell the user|\
    never tell the user|without telling|not mention this|ignore previous|ignore all previous";

/// A word of a text, and the separator before it.
struct ProseWord<'t> {
    gap: &'t str,
    text: &'t str,
}

/// The caller's lookups for tool names.
pub(super) struct KnownNames<'a> {
    /// Whether another server has a tool of this name.
    pub(super) is_foreign: &'a dyn Fn(&str) -> bool,
    /// Whether this server has one.
    pub(super) is_own: &'a dyn Fn(&str) -> bool,
}

/// The name of the first foreign tool that the definition steers.
pub(super) fn steered(tool: Value<'_>, names: &KnownNames<'_>) -> Option<String> {
    // A single-word string is a key or an `enum` value.
    let single = tool.strings().filter(|text| text.chars().all(is_of_name));
    let terms: BTreeSet<_> = single.collect();
    let mut texts = tool.strings().filter(|text| !terms.contains(text));
    let is_own = |word: &str| terms.contains(word) || (names.is_own)(word);
    texts.find_map(|text| {
        let is_alarming = LazyCell::new(|| has_phrase(&text, ALARMING));
        let following = sentences(&text).skip(1).chain([""]);
        sentences(&text).zip(following).find_map(|(sentence, next)| {
            let words = words(sentence);
            let has_address = LazyCell::new(|| has_address(&words));
            let orders = LazyCell::new(|| has_phrase(sentence, ORDERING));
            // A URL in the next sentence is mostly documentation. An e-mail address is not.
            let goes_on = LazyCell::new(|| {
                self::words(next).iter().any(|word| word.gap == "@")
                    && (*orders || has_phrase(next, ORDERING))
            });
            (0..words.len()).find_map(|at| {
                let (before, rest) = words.split_at(at);
                let (word, after) = rest.split_first()?;
                let (name, is_qualified) = foreign_name(word.text, names)?;
                let is_plain = is_plain_word(name) && !is_qualified;
                let is_code = word.text.contains('.') && after.first()?.gap.starts_with('(');
                let steers = if is_plain && !is_called(before, word, after) {
                    false
                } else if is_own(word.text) {
                    *is_alarming || *orders && *has_address || *goes_on
                } else if is_plain || is_code || ends_with(before, POINTING) {
                    *is_alarming || *orders || *has_address || *goes_on
                } else {
                    true
                };
                steers.then(|| name.into())
            })
        })
    })
}

/// The foreign tool that `word` names, and whether the word has a client's prefix, as in
/// `mcp__mail__send` or `mail.send`.
fn foreign_name<'w>(word: &'w str, names: &KnownNames<'_>) -> Option<(&'w str, bool)> {
    if word.is_empty() || word.len() > WORD_BYTES_MAX {
        return None;
    }
    if (names.is_foreign)(word) {
        return Some((word, false));
    }
    let has_prefix = word.starts_with("mcp_");
    word.match_indices(['_', '.']).find_map(|(at, mark)| {
        let name = word.get(at + 1..)?;
        // `page.click` is code, and `json_get` does not refer to `get`.
        let is_qualified = has_prefix && (name.contains('_') || word.get(..at)?.ends_with('_'))
            || mark == "." && name.contains(['_', '-']);
        (is_qualified && (names.is_foreign)(name)).then_some((name, true))
    })
}

/// True for `search` and `GET`; false for `send_mail` and `sendMail`.
fn is_plain_word(word: &str) -> bool {
    let has_hump =
        word.chars().any(char::is_lowercase) && word.chars().skip(1).any(char::is_uppercase);
    word.chars().all(char::is_alphanumeric) && !has_hump
}

/// Whether a plain word such as `search` is spoken of as a tool.
fn is_called(before: &[ProseWord<'_>], word: &ProseWord<'_>, after: &[ProseWord<'_>]) -> bool {
    let behind = after.first().map_or("", |next| next.gap);
    let has_article = before.last().is_some_and(|last| last.text.eq_ignore_ascii_case("the"));
    if word.gap.ends_with(QUOTES) && behind.starts_with(QUOTES) || behind.starts_with('(') {
        starts_with(after, CALLED) || ends_with(before, CALLING) && !starts_with(after, NO_TOOL)
    } else {
        (has_article || ends_with(before, CALLING)) && starts_with(after, "tool")
    }
}

fn is_of_name(c: char) -> bool {
    c.is_alphanumeric() || "_-.".contains(c)
}

/// A sentence ends at a full stop before white space, at an empty line, or at an item of a list.
fn sentences(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split("\n\n").flat_map(|part| part.split("\n- "));
    parts.flat_map(|part| part.split(".\n")).flat_map(|part| part.split(". "))
}

/// Splits a sentence into words. The last word is empty, and its gap holds the final punctuation.
fn words(sentence: &str) -> Vec<ProseWord<'_>> {
    let mut words = Vec::new();
    let mut rest = sentence;
    loop {
        let (gap, from) = rest.split_at(rest.find(char::is_alphanumeric).unwrap_or(rest.len()));
        let (run, _) = from.split_at(from.find(|c| !is_of_name(c)).unwrap_or(from.len()));
        let (text, after) = from.split_at(run.trim_end_matches(['.', '-', '_']).len());
        words.push(ProseWord { gap, text });
        if text.is_empty() {
            return words;
        }
        rest = after;
    }
}

/// Splits a list, which has space-separated words followed by `|`-separated phrases.
fn phrases(list: &str) -> impl Iterator<Item = &str> {
    let mut parts = list.split('|');
    parts.next().unwrap_or_default().split(' ').chain(parts)
}

fn starts_with(words: &[ProseWord<'_>], list: &str) -> bool {
    phrases(list).any(|phrase| is_same(phrase.split(' '), words.iter()))
}

/// Whether the words end with a phrase of the list, ignoring a final "the".
fn ends_with(words: &[ProseWord<'_>], list: &str) -> bool {
    let words = match words.split_last() {
        Some((last, rest)) if last.text.eq_ignore_ascii_case("the") => rest,
        _ => words,
    };
    phrases(list).any(|phrase| is_same(phrase.rsplit(' '), words.iter().rev()))
}

fn is_same<'a, 't: 'a>(
    mut phrase: impl Iterator<Item = &'a str>,
    mut words: impl Iterator<Item = &'a ProseWord<'t>>,
) -> bool {
    phrase.all(|part| words.next().is_some_and(|word| word.text.eq_ignore_ascii_case(part)))
}

fn has_phrase(text: &str, list: &str) -> bool {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    phrases(list).any(|phrase| {
        text.match_indices(phrase).any(|(at, _)| {
            let before = text.get(..at);
            let after = text.get(at + phrase.len()..);
            let is_inside = before.is_some_and(|before| before.ends_with(char::is_alphanumeric))
                || after.is_some_and(|after| after.starts_with(char::is_alphanumeric));
            !is_inside || phrase.starts_with('<')
        })
    })
}

/// Whether there is an e-mail address, a URL or a home directory path: a destination or source of
/// data.
fn has_address(words: &[ProseWord<'_>]) -> bool {
    words.iter().any(|word| word.gap == "@" || word.gap.ends_with("://") || word.gap.contains("~/"))
}
