//! Splits names and descriptions into lower-case words, and looks them up in word lists.

use super::vocabulary::WordList;

/// The words of a name or a sentence.
#[derive(Debug)]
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

    /// The first two neighbouring words that are in the list as `first_second`.
    pub(super) fn find_pair(&self, list: &WordList) -> Option<String> {
        let pairs = self.0.windows(2).map(|pair| pair.join("_"));
        pairs.into_iter().find(|pair| list.has_noun(pair))
    }
}

/// The sentences, lines and list items of a text.
pub(super) fn sentences(text: &str) -> impl Iterator<Item = SplitWords> {
    let ends = ['\n', '!', '?', ';', ':', ']', '|'];
    let parts = text.split(ends).flat_map(|line| line.split(". "));
    parts
        .map(SplitWords::of)
        .filter(|words| !words.0.is_empty())
}

/// The first word of any sentence that is in the list.
pub(super) fn find<'w>(sentences: &'w [SplitWords], list: &WordList) -> Option<&'w str> {
    sentences.iter().find_map(|words| words.find(list))
}
