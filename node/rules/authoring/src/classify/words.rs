//! Splits names and descriptions into lower-case words, and looks them up in word lists.

use super::vocabulary::{self as known, WordList};

/// The words of a name or a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SplitWords(pub(super) Vec<String>);

impl SplitWords {
    /// Splits at punctuation and at the capitals of `camelCase` and `HTTPRequest`.
    pub(crate) fn of(text: &str) -> Self {
        let mut words = Vec::new();
        for part in text.split(|c: char| !c.is_alphanumeric()) {
            let chars: Vec<char> = part.chars().collect();
            let is = |at: usize, test: fn(char) -> bool| chars.get(at).copied().is_some_and(test);
            let mut word = String::new();
            for (at, c) in chars.iter().enumerate() {
                let follows_small = at > 0 && !is(at - 1, char::is_uppercase);
                let ends_acronym = is(at + 1, char::is_lowercase) && is(at + 2, char::is_lowercase);
                if c.is_uppercase() && (follows_small || ends_acronym) && !word.is_empty() {
                    words.push(tollbook_policy::folded(&std::mem::take(&mut word)));
                }
                word.push(*c);
            }
            words.extend((!word.is_empty()).then(|| tollbook_policy::folded(&word)));
        }
        Self(words)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// The first word that is in the list, in the singular or the plural.
    pub(super) fn find(&self, list: &WordList) -> Option<&str> {
        self.iter().find(|word| list.has_noun(word))
    }

    /// The first word that is in the list exactly.
    pub(super) fn find_verb(&self, list: &WordList) -> Option<&str> {
        self.iter().find(|word| list.has(word))
    }

    /// The first word, or else word pair, that means credentials.
    pub(super) fn find_secret(&self) -> Option<String> {
        let word = self.find(known::SECRET).map(str::to_owned);
        word.or_else(|| self.find_pair(known::SECRET_PAIRS))
    }

    /// The first two neighbouring words that are in the list as `first_second`.
    pub(super) fn find_pair(&self, list: &WordList) -> Option<String> {
        let pairs = self.0.windows(2).map(|pair| pair.join("_"));
        pairs.into_iter().find(|pair| list.has_noun(pair))
    }
}

/// Splits a text into sentences and list items. A line that begins with a lower-case letter
/// continues the previous line, unless its first word is a destructive verb. An identifier such as
/// `create_issue` at the start of a sentence is skipped, because it is not a verb.
pub(super) fn sentences(text: &str) -> Vec<SplitWords> {
    let mut joined = String::with_capacity(text.len());
    for line in text.lines().map(str::trim) {
        let first = line.split(' ').next().unwrap_or_default();
        let continues = line.starts_with(char::is_lowercase) && !known::DESTROY.has_noun(first);
        joined.extend([if continues { " " } else { "\n" }, line]);
    }
    let parts = joined.split(['\n', '!', '?', ';', ':', ']', '|']);
    let words = |part: &str| {
        let tokens = part.split_whitespace();
        let is_no_word =
            |it: &&str| it.trim_matches('_').contains('_') || !it.contains(char::is_alphanumeric);
        let tokens = tokens.skip_while(is_no_word);
        SplitWords(tokens.flat_map(|token| SplitWords::of(token).0).collect())
    };
    let all = parts.flat_map(|line| line.split(". ")).map(words);
    all.filter(|words| !words.0.is_empty()).collect()
}

/// The first word of any sentence that is in the list.
pub(super) fn find<'w>(sentences: &'w [SplitWords], list: &WordList) -> Option<&'w str> {
    sentences.iter().find_map(|words| words.find(list))
}
