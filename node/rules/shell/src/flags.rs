//! Tells flags, their values and operands apart, for a blocklist. It knows only the flags that the
//! rule lists, so a word after any other flag can be read in two ways.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::synopsis::{ListedFlag, Synopsis};
use crate::word::{ShellWord, WordForm};

/// The fewest characters of an abbreviated long flag, with its dashes.
const ABBREVIATION_CHARS: usize = 4;
const SUBCOMMANDS_MAX: usize = 8;
/// The ends of the names of variables that hold flags, as in `CURL_OPTS` and `gitFlags`.
const FLAG_VARIABLES: [&str; 5] = ["args", "flag", "flags", "options", "opts"];

/// What a rule says about the flags of one program.
#[derive(Clone, Copy)]
pub(crate) struct KnownFlags<'a>(pub(crate) Option<&'a Synopsis>);

/// The flag in a word that has a value.
struct FlagWithValue<'t> {
    name: String,
    /// `None` if the value is the next word.
    attached: Option<&'t str>,
}

impl<'a> KnownFlags<'a> {
    pub(crate) fn listed(self, name: &str) -> Option<&'a ListedFlag> {
        self.0?.flags.listed.get(name)
    }

    /// Whether the words from the first operand on are not the program's own, as for `ssh`.
    pub(crate) fn end_at_operand(self) -> bool {
        self.0.is_some_and(Synopsis::is_wrapper)
    }

    /// Whether the word cannot be a cluster of short flags.
    pub(crate) fn is_one_flag(self, text: &str) -> bool {
        text.starts_with("--") || self.0.is_some_and(|it| it.flags.has_single_dash_words)
    }

    /// `None` if the rule does not say, or lists both forms.
    pub(crate) fn takes_value(self, name: &str) -> Option<bool> {
        let flag = self.listed(name)?;
        (flag.value.is_some() != flag.is_allowed_alone).then_some(flag.value.is_some())
    }

    /// The flags in a word, each with the text after it.
    pub(crate) fn parts(self, text: &str) -> Vec<(String, &str)> {
        if self.is_one_flag(text) {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            return Vec::from([(name.into(), value)]);
        }
        let letters = text.char_indices().skip(1).take_while(|it| it.1.is_ascii_alphanumeric());
        letters.map(|(at, it)| (format!("-{it}"), text.get(at + 1..).unwrap_or_default())).collect()
    }

    /// Whether the next word is this flag's value. `None` if that is unknown.
    fn takes_next(self, text: &str) -> Option<bool> {
        if text == "--" || text.contains(['=', '+']) {
            return Some(false);
        }
        let parts = self.0.map(|_| self.parts(text)).filter(|parts| !parts.is_empty())?;
        for (name, rest) in parts {
            if self.takes_value(&name)? {
                return Some(rest.is_empty());
            }
        }
        Some(false)
    }

    /// The positions at which the next operand may be.
    pub(crate) fn operand_positions(self, words: &[ShellWord<'_>], from: usize) -> Vec<usize> {
        let mut found = Vec::new();
        let mut is_value = Some(false);
        for (at, word) in words.iter().enumerate().skip(from) {
            let was_value = is_value.replace(false);
            if was_value == Some(true) {
                continue;
            }
            // Cargo takes its toolchain as in `+nightly`.
            if word.text.starts_with(['-', '+']) {
                is_value = self.takes_next(word.text);
                continue;
            }
            found.push(at);
            if was_value.is_some() {
                break;
            }
        }
        found
    }

    /// The first operands, joined by spaces. They end at an unknown flag, whose value could be any
    /// word. A `*` stands for the first operand that is no plain word.
    pub(crate) fn subcommands(self, words: &[ShellWord<'_>]) -> String {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | ':');
        let mut found = Vec::new();
        let mut rest = words.iter().skip(1);
        while let Some(word) = rest.next().filter(|it| it.text != "--") {
            if word.text.starts_with(['-', '+']) {
                match self.takes_next(word.text) {
                    Some(true) => _ = rest.next(),
                    None if !found.is_empty() => break,
                    Some(false) | None => {}
                }
            } else if word.is_literal() && word.text.chars().all(is_plain) {
                found.push(word.text);
            } else {
                found.push("*");
                break;
            }
        }
        found.truncate(SUBCOMMANDS_MAX);
        found.join(" ")
    }

    /// The values of the flags with these names, wherever they stand before `--`.
    pub(crate) fn values<'w>(
        self,
        words: &[ShellWord<'w>],
        names: &[String],
    ) -> Vec<ShellWord<'w>> {
        let mut found = Vec::new();
        let mut rest = words.iter().skip(1);
        while let Some(word) = rest.next().filter(|it| it.text != "--") {
            let Some(FlagWithValue { name, attached }) = self.with_value(*word, names) else {
                continue;
            };
            let value = attached.map(|text| ShellWord { text, ..*word });
            let value = value.or_else(|| rest.next().copied());
            if names.contains(&name) {
                found.extend(value);
            }
        }
        found
    }

    /// The first unknown word that may become one of these flags.
    pub(crate) fn possible<'w>(
        self,
        words: &[ShellWord<'w>],
        names: &[String],
    ) -> Option<ShellWord<'w>> {
        let mut rest = words.iter().skip(1).copied();
        while let Some(word) = rest.next() {
            if !word.is_literal() {
                if names.iter().any(|name| may_become(word, name)) {
                    return Some(word);
                }
            } else if word.text == "--" {
                break;
            } else if word.text.starts_with('-') && self.takes_next(word.text) == Some(true) {
                rest.next();
            }
        }
        None
    }

    fn with_value<'w>(self, word: ShellWord<'w>, names: &[String]) -> Option<FlagWithValue<'w>> {
        let parts = word.text.starts_with('-').then(|| self.parts(word.text))?;
        let has_value = |(name, rest): &(String, &str)| {
            let listed = self.listed(name);
            // An optional value must be attached, as in `mysql -pSECRET`.
            let is_given = |flag: &ListedFlag| !flag.is_allowed_alone || !rest.is_empty();
            names.contains(name) || listed.is_some_and(|it| it.value.is_some() && is_given(it))
        };
        let (name, rest) = parts.into_iter().find(has_value)?;
        let is_attached = !rest.is_empty() || word.text.ends_with('=') || !word.is_literal();
        Some(FlagWithValue { name, attached: is_attached.then_some(rest) })
    }
}

/// Whether the line shows that an unknown word may become the flag. Any other is taken for an
/// operand, because nothing tells it from those of `kill $PID` and `find "$dir"`.
fn may_become(word: ShellWord<'_>, flag: &str) -> bool {
    let start = word.text;
    match word.form {
        WordForm::Literal | WordForm::Glob => false,
        WordForm::Split if start.contains(char::is_whitespace) => splits_into(start, flag),
        WordForm::Unknown | WordForm::Split if start.is_empty() => holds_flags(word.source, flag),
        // A short flag usually has a long form too.
        WordForm::Unknown | WordForm::Split => {
            start == "--" || (flag.starts_with(start) && flag != start)
        }
    }
}

/// Whether the word begins with a variable that is named for flags, or has this one as its default.
fn holds_flags(source: &str, flag: &str) -> bool {
    let Some(variable) = source.trim_start_matches('"').strip_prefix('$') else {
        return false;
    };
    let inner = variable.strip_prefix('{').and_then(|it| it.split('}').next());
    let text = inner.unwrap_or(variable);
    let after = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
    let name = text.strip_suffix(after).unwrap_or_default().to_ascii_lowercase();
    let default = after.trim_start_matches(':').strip_prefix(['-', '+', '=']);
    text.starts_with(['@', '*'])
        || FLAG_VARIABLES.iter().any(|it| name.ends_with(it))
        || (inner.is_some() && default.is_some_and(|it| splits_into(it, flag)))
}

fn splits_into(text: &str, flag: &str) -> bool {
    // The first word stands for the program.
    let words = [""].into_iter().chain(text.split_whitespace());
    has_flag(&Vec::from_iter(words.map(ShellWord::of)), flag)
}

/// Whether the flag is among the words: also in a cluster, with a value, or abbreviated.
pub(crate) fn has_flag(words: &[ShellWord<'_>], flag: &str) -> bool {
    let is_flag = |text: &str| {
        let name = text.split('=').next().unwrap_or(text);
        match (name.strip_prefix("--"), flag.strip_prefix('-')) {
            _ if name == flag => true,
            (Some(_), _) => name.len() >= ABBREVIATION_CHARS && flag.starts_with(name),
            (None, Some(letter)) if letter.len() == 1 && name.starts_with('-') => {
                let mut cluster = name.split(|c: char| !c.is_ascii_alphabetic());
                cluster.nth(1).is_some_and(|letters| letters.contains(letter))
            }
            (None, _) => false,
        }
    };
    let mut texts = words.iter().skip(1).map(|word| word.text).filter(|it| it.starts_with('-'));
    texts.find(|text| *text == "--" || is_flag(text)).is_some_and(is_flag)
}
