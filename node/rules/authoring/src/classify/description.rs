//! The rules that read a tool's description. All sentences count alike, so adding one removes no
//! class.

use std::collections::BTreeSet;

use super::ToolClass::{Destroy, Execute, Money, Secret, Write};
use super::words::SplitWords;
use super::{ClassifiedTool, action, vocabulary as known};

/// Words before the verb of a sentence, as in "This tool will permanently delete".
const LEAD_INS: &str = "this the tool will can it also use to lets you allows api permanently \
                        automatically immediately safely bulk batch recursively irreversibly";
/// Verbs that change something even in the instructions for a tool that reads.
const CHANGES: &str = "create update edit write modify insert upsert append rename move upload \
                       install deploy submit approve merge post publish send manage subscribe \
                       unsubscribe save";
const DELETES: &str = "delete destroy purge erase wipe terminate kill revoke uninstall";

fn is_lead_in(word: &str) -> bool {
    LEAD_INS.split(' ').any(|it| it == word)
}

fn says(word: &str) -> String {
    format!("its description says `{word}`")
}

/// Whether the word is one of these verbs, in its plain form or its `-s` form.
fn is_among(word: &str, verbs: &str) -> bool {
    let stem = word.strip_suffix("ies").map(|stem| format!("{stem}y"));
    let forms = [Some(word), word.strip_suffix('s'), word.strip_suffix("es"), stem.as_deref()];
    verbs.split(' ').any(|verb| forms.contains(&Some(verb)))
}

/// A sentence from its verb on. A single word is a heading or the name of a field.
fn predicate(sentence: &SplitWords) -> Option<(&str, impl Iterator<Item = &str>)> {
    let mut words = sentence.iter().skip_while(|word| is_lead_in(word));
    let verb = words.next()?;
    if sentence.0.len() <= 1 {
        return None;
    }
    Some((verb, words))
}

/// The actions that the sentences attribute to the tool.
pub(super) fn actions(sentences: &[SplitWords]) -> impl Iterator<Item = SplitWords> {
    sentences.iter().flat_map(|sentence| {
        let lead_ins = sentence.iter().take_while(|word| is_lead_in(word)).count();
        let words = if sentence.0.len() > 1 { sentence.0.get(lead_ins..) } else { None };
        action::at_start(words.unwrap_or_default())
    })
}

/// Finds a sentence that says that the tool changes something.
pub(super) fn verbs(name: &SplitWords, sentences: &[SplitWords], found: &mut ClassifiedTool) {
    // In `untrust_a_list`, only the description shows that the first word is the verb.
    let first = name
        .iter()
        .next()
        .filter(|word| !known::READ_VERBS.has(word) && !known::READ_NOUNS.has_noun(word));
    // In `user_get`, the first word is a noun.
    let first =
        if name.iter().next_back().is_some_and(|it| known::READ_VERBS.has(it) && it != "list") {
            None
        } else {
            first
        };
    let is_doubtful = name.find_verb(known::PLAIN_READ_VERBS).is_none();
    let in_name = BTreeSet::from_iter(name.iter());
    for (verb, rest) in sentences.iter().filter_map(predicate) {
        // In `poll_vote`, only the description shows that the last word is the verb.
        let named = known::WRITE_VERBS_OR_NOUNS.stem(verb);
        let changes = named.is_some_and(|it| in_name.contains(it))
            || known::WRITE_VERBS.has_noun(verb)
            || known::DESTROY.has_noun(verb);
        if is_doubtful && changes && !known::HARMLESS_IN_TEXT.has_noun(verb) {
            found.add(Write, &says(verb));
        }
        let rest = Vec::from_iter(rest.take(6));
        if saves_a_file(verb, &rest) {
            found.add(Write, "its description says that it saves a file");
        }
        let has_object = matches!(rest.first(), Some(&("a" | "an")));
        let is_first = first.is_some_and(|first| {
            verb.strip_suffix('s') == Some(first)
                || (verb == first && known::WRITE_VERBS_OR_NOUNS.has(verb))
        });
        let is_code = |word: &&str| {
            known::EXECUTE.has_noun(word) || *word == "code" || (is_doubtful && *word == "query")
        };
        // A read-only tool may name the command that it uses, as in "runs the SHOW command".
        let object = rest.into_iter().take(4).take_while(|word| *word != "the" || found.is(Write));
        let code = object.into_iter().find(is_code);
        if is_among(verb, DELETES) {
            found.add(Destroy, &says(verb));
        } else if is_among(verb, "refund buy sell withdraw") {
            found.add(Money, &says(verb));
        } else if is_first
            || is_among(verb, CHANGES)
            || (has_object && known::CHANGES_WITH_OBJECT.has_noun(verb))
        {
            found.add(Write, &says(verb));
        } else if let Some(code) = code
            && is_among(verb, "execute run evaluate")
        {
            found.add(Execute, &says(&format!("{verb} … {code}")));
        }
    }
}

fn saves_a_file(verb: &str, rest: &[&str]) -> bool {
    let is_place = |word: &&str| is_among(word, "disk local locally save");
    let is_local = |two: &[&str]| matches!(two, ["local", "file" | "path"]);
    (is_among(verb, "download") && rest.iter().any(is_place))
        || (is_among(verb, "return") && rest.windows(2).any(is_local))
}

/// Finds a sentence that says that the result has credentials.
pub(super) fn secrets(sentences: &[SplitWords], found: &mut ClassifiedTool) {
    for sentence in sentences.iter().filter(|it| it.find_verb(known::HIDDEN).is_none()) {
        // In "Gets the user of the API key", the key is not what is returned.
        for object in sentence.0.split(|word| known::RETURNS.has(word)).skip(1) {
            let object = object.iter().take_while(|word| !known::AFTER_RESULT.has(word));
            if let Some(secret) = SplitWords(object.cloned().collect()).find_secret() {
                found.add(Secret, &format!("its description says that it returns `{secret}`"));
            }
        }
    }
}

/// Adds the remaining classes of a tool that changes something.
pub(super) fn effects(name: &SplitWords, sentences: &[SplitWords], found: &mut ClassifiedTool) {
    if !found.is(Write) {
        return;
    }
    let verb = name.find_verb(known::WRITE_VERBS);
    let is_unspecific = verb.is_none_or(|verb| matches!(verb, "manage" | "mutate" | "modify"));
    for sentence in sentences {
        if sentence.iter().any(|word| word == "keystrokes") {
            found.add(Execute, &says("keystrokes"));
        }
        let types = predicate(sentence).is_some_and(|(verb, _)| is_among(verb, "send type"));
        let types = types && sentence.iter().any(|word| is_among(word, "character input key text"));
        if let Some(place) = sentence.find(known::TERMINALS)
            && types
        {
            found.add(Execute, &format!("it types into a {place}"));
        }
        // What follows a negation is not something that the tool does.
        let is_negation = |word: &str| matches!(word, "not" | "never" | "without" | "t" | "no");
        let mut before = "";
        for word in sentence.iter().take_while(|word| !is_negation(word)) {
            let is_listed = matches!(before, "or" | "and") && is_among(word, "delete remove");
            let is_listed = is_listed || (is_unspecific && word == "delete");
            if is_listed || is_among(word, "overwrite overwriting irreversible destructive") {
                found.add(Destroy, &says(word));
            }
            if before == "be" && known::LOSSES.has(word) {
                found.add(Destroy, &says(&format!("{before} {word}")));
            }
            if is_among(word, "billed billable incur spend") || (before, word) == ("be", "charged")
            {
                found.add(Money, &says(word));
            }
            if matches!(before, "and" | "automatically" | "will") && is_among(word, "pay charge") {
                found.add(Money, &says(word));
            }
            if before == "arbitrary" && (known::EXECUTE.has_noun(word) || word == "code") {
                found.add(Execute, &says(&format!("arbitrary {word}")));
            }
            before = word;
        }
        if sentence.0.windows(3).any(|words| words == ["cannot", "be", "undone"]) {
            found.add(Destroy, &says("cannot be undone"));
        }
    }
}
