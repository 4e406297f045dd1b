//! Splits English text and identifiers into words, and relates words to each other.

use std::sync::LazyLock;

const STOP_WORDS: &str = "a about an and any are as at be by can could did do does for from has \
    have how i if in into is it its me my need of off on or our out over please so some that \
    the their them there these this to up us use want was we were what when where which who will \
    with you your";

/// The verbs that indicate each kind of action in a query or a tool's name.
const VERBS: [(ToolAction, &str); 4] = [
    (
        ToolAction::Read,
        "are check describe did does fetch find get has have how inspect is list look query read \
         recall retrieve search see show view what when where which who why",
    ),
    (
        ToolAction::Create,
        "add create insert leave log make new post publish put raise send upload upsert",
    ),
    (ToolAction::Change, "change edit modify move patch rename replace set update"),
    (ToolAction::Delete, "clear del delete destroy drop erase forget remove uninstall wipe"),
];

/// The stems of a query phrase of one or two words, and the stems of a synonym that tools use.
type Synonym = (Vec<String>, Vec<String>);

static SYNONYMS: LazyLock<Vec<Synonym>> = LazyLock::new(|| {
    let stems = |phrase: &str| phrase.split('+').map(stem).collect::<Vec<_>>();
    let lines = include_str!("synonyms.txt").lines();
    let mut all = Vec::new();
    for line in lines.filter(|line| !line.starts_with('#')) {
        let (said, meant) = line.split_once('=').unwrap_or((line, line));
        for said in said.split_whitespace() {
            all.extend(meant.split_whitespace().map(|meant| (stems(said), stems(meant))));
        }
    }
    all
});

/// The kind of action that a query asks for or a tool performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ToolAction {
    Read,
    Create,
    Change,
    Delete,
}

impl ToolAction {
    pub(super) fn of(word: &str) -> Option<Self> {
        let has = |verbs: &str| verbs.split(' ').any(|verb| verb == word);
        VERBS.iter().find(|(_, verbs)| has(verbs)).map(|(action, _)| *action)
    }
}

/// Runs of letters and digits in lower case. `camelCase` is split, and also kept whole, so that
/// `GitHub` matches `github`.
pub(super) fn words(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    for run in text.split(|letter: char| !letter.is_alphanumeric()) {
        let first = all.len();
        let mut start = 0;
        let mut before = 'A';
        for (at, letter) in run.char_indices() {
            if letter.is_uppercase() && !before.is_uppercase() {
                all.extend(run.get(start..at).map(str::to_lowercase));
                start = at;
            }
            before = letter;
        }
        all.extend(run.get(start..).filter(|rest| !rest.is_empty()).map(str::to_lowercase));
        if all.len() > first + 1 {
            all.push(run.to_lowercase());
        }
    }
    all
}

pub(super) fn is_stop_word(word: &str) -> bool {
    STOP_WORDS.split(' ').any(|stop| stop == word)
}

/// Removes the endings of plurals and tenses, so that `creates`, `created` and `create` are equal.
pub(super) fn stem(word: &str) -> String {
    let without = |word: &'_ str, ending: &str| {
        let rest = word.strip_suffix(ending).filter(|rest| rest.len() >= 3);
        rest.map(str::to_owned)
    };
    if let Some(rest) = without(word, "ies").or_else(|| without(word, "ied")) {
        return rest + "y";
    }
    let is_plural = !word.ends_with("ss") && !word.ends_with("us");
    let singular = if is_plural { without(word, "s") } else { None };
    let word = singular.unwrap_or_else(|| word.to_owned());
    let mut endings = ["ing", "ed", "e"].into_iter();
    let mut stem = endings.find_map(|ending| without(&word, ending)).unwrap_or(word);
    if matches!(stem.as_bytes(), [_, _, .., one, two] if one == two && one.is_ascii_alphabetic()) {
        stem.pop();
    }
    stem
}

/// The synonyms of the word or phrase at the start of `stems`.
pub(super) fn synonyms(stems: &[String]) -> Vec<&'static [String]> {
    let found = SYNONYMS.iter().filter(|(said, meant)| stems.starts_with(said) && said != meant);
    found.map(|(_, meant)| &**meant).collect()
}
