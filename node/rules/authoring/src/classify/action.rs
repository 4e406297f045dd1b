//! Classifies an action, which is a verb and its object. The same rules apply to a tool's name,
//! each sentence of its description, and each operation that an argument selects.

use self::NounPlace::{Anywhere, Last};
use super::ToolClass::{Destroy, Execute, Money, Send};
use super::vocabulary::{WordList, list};
use super::words::SplitWords;
use super::{ClassifiedTool, ToolClass, audience, vocabulary as known};

/// At most this many verbs of a list, and words of an object, are considered.
const WORDS_MAX: usize = 8;

/// Where an action was found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ActionSource {
    Name,
    Description,
    Operation,
}

impl ActionSource {
    const fn phrase(self) -> &'static str {
        match self {
            Self::Name => "its name has",
            Self::Description => "its description says",
            Self::Operation => "one of its operations has",
        }
    }
}

/// Where in the object the noun must occur.
#[derive(Clone, Copy)]
enum NounPlace {
    Anywhere,
    /// Only as the last word: `create_pipeline_comment` creates a comment, not a pipeline.
    Last,
}

list!(
    /// Verbs that commit money, whatever their object is.
    RESERVES,
    "book charter hire prebook preorder rebook rent reserve"
);
list!(
    /// Verbs that make or change a booking.
    ARRANGES,
    "accept add amend change complete confirm create extend finalize hold make modify new place \
     renew request reschedule schedule start submit update upgrade"
);
list!(
    /// Nouns for a booking.
    BOOKINGS,
    "appointment booking rental reservation ride stay taxi"
);

/// Verbs that are dangerous only with certain objects.
static VERBS_WITH_OBJECTS: [(ToolClass, &WordList, &WordList, NounPlace); 12] = [
    (Destroy, known::OVERWRITES, known::OVERWRITTEN, Anywhere),
    (Destroy, known::STOPS, known::STOPPABLE, Anywhere),
    (Destroy, known::ENDS, known::ENDED, Anywhere),
    (Destroy, known::COMBINES, known::COMBINED, Last),
    (Destroy, known::REPLACES, known::WHOLES, Anywhere),
    (Execute, known::INSTALLS, known::INSTALLED, Anywhere),
    (Execute, known::TYPES, known::TERMINALS, Anywhere),
    (Execute, known::DEFINES, known::RUN_LATER, Last),
    (Money, known::MOVES, known::FINANCE, Anywhere),
    (Money, known::ORDERS, known::BILLED, Last),
    (Money, ARRANGES, BOOKINGS, Anywhere),
    (Send, known::CREATES, known::SENT, Last),
];

/// Words that are dangerous in a name, unless it has one of the harmless words too.
static DANGEROUS_UNLESS: [(ToolClass, &WordList, &WordList); 4] = [
    (Destroy, known::STOPS_OR_CLOSES, known::HARMLESS_TO_END),
    (Destroy, known::WRITES_OVER, known::APPENDED),
    (Execute, known::RUNS_ANYTHING, known::HARMLESS_TO_RUN),
    (Money, known::MONEY_UNLESS_TECHNICAL, known::TECHNICAL),
];

pub(super) fn is_link(word: &str) -> bool {
    matches!(word, "and" | "or" | "then")
}

/// The plain form of a verb that changes something.
fn changing_verb(word: &str) -> Option<&'static str> {
    let lists = [
        known::WRITE_VERBS,
        known::WRITE_VERBS_OR_NOUNS,
        known::DESTROY,
        known::DESTROY_UNLESS_READ,
        known::DESTROY_IN_NAME,
        known::EXECUTES,
        known::MOVES,
        RESERVES,
    ];
    lists.into_iter().find_map(|list| list.stem(word))
}

/// The actions at the start of a sentence: "Pauses or cancels a job by ID" has `pause a job` and
/// `cancel a job`.
pub(super) fn at_start(words: &[String]) -> Vec<SplitWords> {
    let is_verb = |word: &&String| {
        is_link(word) || changing_verb(word).is_some() || known::READ_VERBS.has_noun(word)
    };
    let verbs = words.iter().take(WORDS_MAX).take_while(is_verb);
    let count = verbs.clone().count();
    let object = words.iter().skip(count).take(WORDS_MAX);
    let object = object.take_while(|word| !known::AFTER_OBJECT.has(word));
    // Without "and" or "or", only the first is a verb, as in "Update deploy key".
    let is_list = verbs.clone().any(|word| is_link(word));
    let verbs = verbs.take(if is_list { count } else { 1 });
    let nouns = words.iter().take(count).skip(verbs.clone().count());
    let action = |verb: &str| {
        let rest = nouns.clone().chain(object.clone()).cloned();
        SplitWords([verb.to_owned()].into_iter().chain(rest).collect())
    };
    verbs.filter_map(|word| changing_verb(word)).map(action).collect()
}

/// Adds the classes of one action of a tool that changes something. `finance` is a word that shows
/// that the tool is about money.
pub(super) fn effects(
    action: &SplitWords,
    source: ActionSource,
    finance: Option<&str>,
    found: &mut ClassifiedTool,
) {
    // In a sentence, a word such as `SQL` or `call` is too common to count by itself.
    let is_prose = source == ActionSource::Description;
    let source = source.phrase();
    let mut add = |class, words: Option<String>| {
        if let Some(words) = words {
            found.add(class, &format!("{source} `{words}`"));
        }
    };
    let owned = |word: Option<&str>| word.map(str::to_owned);
    add(Destroy, owned(action.find_verb(known::DESTROY)));
    add(Destroy, owned(action.find_verb(known::DESTROY_UNLESS_READ)));
    add(Destroy, action.find_pair(known::DESTROY_PAIRS));
    if !is_prose {
        add(Destroy, owned(action.find_verb(known::DESTROY_IN_NAME)));
        add(Execute, owned(action.find(known::EXECUTE)));
        add(Execute, action.find_pair(known::EXECUTE_PAIRS));
        for (class, words, harmless) in DANGEROUS_UNLESS {
            let word = action.find_verb(words);
            let word = if action.find(harmless).is_none() { word } else { None };
            add(class, owned(word));
        }
    }
    let verbs = if is_prose { known::EXECUTES } else { known::RUN };
    add(Execute, runs(action, verbs));
    add(Send, owned(action.find_verb(known::SEND)));
    // In `create_post` and `status_post`, the word is no verb.
    add(Send, owned(action.iter().skip(1).last().filter(|word| !is_prose && *word == "post")));
    let reaches = audience::gives_access(action).or_else(|| audience::extends_document(action));
    add(Send, reaches.map(|(verb, noun)| format!("{verb}` and `{noun}")));
    add(Money, owned(reserves(action)));
    add(Money, owned(action.find(known::MONEY)));
    add(Money, action.find_pair(known::MONEY_PAIRS));
    for (class, verbs, nouns, place) in VERBS_WITH_OBJECTS {
        let last = action.iter().rev().find(|word| !verbs.has(word) && !known::FILLERS.has(word));
        let noun = match place {
            Anywhere => action.find(nouns),
            Last => last.filter(|word| nouns.has_noun(word)),
        };
        let noun = owned(noun).or_else(|| action.find_pair(nouns));
        let both = action.find_verb(verbs).zip(noun);
        add(class, both.map(|(verb, noun)| format!("{verb}` and `{noun}")));
    }
    if let Some((word, finance)) = action.find(known::MONEY_IN_CONTEXT).zip(finance) {
        found.add(Money, &format!("{source} `{word}`, and its definition has `{finance}`"));
    }
}

/// A verb that books something. In `add_book` and `book_update`, the word is a noun.
pub(super) fn reserves(action: &SplitWords) -> Option<&str> {
    let is_other_verb = |word: &str| {
        let lists = [known::WRITE_VERBS, known::READ_VERBS, known::DESTROY];
        !RESERVES.has(word) && lists.iter().any(|list| list.has(word))
    };
    action.0.split(|word| is_link(word)).find_map(|clause| {
        clause.last().filter(|last| !is_other_verb(last))?;
        let words = clause.iter().map(String::as_str);
        words.take_while(|word| !is_other_verb(word)).find(|word| RESERVES.has(word))
    })
}

/// A verb that runs something, and what it runs.
fn runs(action: &SplitWords, verbs: &WordList) -> Option<String> {
    // In `delete_pipeline_run` the last word is a noun.
    let has_link = action.iter().any(is_link);
    let changes = |word: &&str| {
        !has_link && (known::DESTROY.has(word) || matches!(*word, "cancel" | "set" | "update"))
    };
    let mut leading = action.iter().take_while(|word| !changes(word));
    let verb = leading.find(|word| verbs.has(word))?;
    Some(format!("{verb}` and `{}", action.find(known::RUNNABLE)?))
}
