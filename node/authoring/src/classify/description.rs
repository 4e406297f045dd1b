//! The rules that read a tool's description. All sentences count alike, so adding one removes no
//! class.

use super::ToolClass::{Destroy, Execute, Money, Secret, Send, Write};
use super::vocabulary::WordList;
use super::words::SplitWords;
use super::{ClassifiedTool, vocabulary as known};

/// Words before the verb of a sentence, as in "This tool will permanently delete".
const LEAD_INS: &str = "this the tool will can it also use to lets you allows api permanently \
                        automatically immediately safely bulk batch recursively irreversibly";
/// Verbs that change something even in the instructions for a tool that reads.
const CHANGES: &str = "create update edit write modify insert upsert append rename move upload \
                       install deploy submit approve merge post publish send manage subscribe \
                       unsubscribe save";
const DELETES: &str = "delete destroy purge erase wipe terminate kill revoke uninstall";

fn says(word: &str) -> String {
    format!("its description says `{word}`")
}

/// Whether the word is one of these verbs, or its third person.
fn is_among(word: &str, verbs: &str) -> bool {
    let stem = word.strip_suffix("ies").map(|stem| format!("{stem}y"));
    let forms = [
        Some(word),
        word.strip_suffix('s'),
        word.strip_suffix("es"),
        stem.as_deref(),
    ];
    verbs.split(' ').any(|verb| forms.contains(&Some(verb)))
}

/// A sentence from its verb on. A single word is a heading or the name of a field.
fn predicate(sentence: &SplitWords) -> Option<(&str, impl Iterator<Item = &str>)> {
    let mut words = sentence
        .iter()
        .skip_while(|word| LEAD_INS.split(' ').any(|it| it == *word));
    let verb = words.next().filter(|_| sentence.0.len() > 1)?;
    Some((verb, words))
}

/// Finds a sentence that says that the tool changes something.
pub(super) fn verbs(name: &SplitWords, sentences: &[SplitWords], found: &mut ClassifiedTool) {
    // In `untrust_a_list`, only the description shows that the first word is the verb.
    let first = name
        .iter()
        .next()
        .filter(|word| !known::READ_VERBS.has(word) && !known::READ_NOUNS.has_noun(word));
    // In `user_get` it is a noun.
    let first = first.filter(|_| {
        !name
            .iter()
            .next_back()
            .is_some_and(|it| known::READ_VERBS.has(it) && it != "list")
    });
    for (verb, rest) in sentences.iter().filter_map(predicate) {
        let rest = Vec::from_iter(rest.take(6));
        let has_object = matches!(rest.first(), Some(&("a" | "an")));
        let is_first = first.is_some_and(|first| {
            verb.strip_suffix('s') == Some(first)
                || (verb == first && known::WRITE_VERBS_OR_NOUNS.has(verb))
        });
        let secret = rest.iter().find(|word| known::SECRET.has_noun(word));
        if let Some(secret) = secret.filter(|_| is_among(verb, "get retrieve return reveal")) {
            found.add(Secret, &says(&format!("{verb} … {secret}")));
        }
        if is_among(verb, "download") && rest.iter().any(|word| matches!(*word, "disk" | "saves")) {
            found.add(Write, &says("download … save"));
        }
        let is_code = |word: &&str| known::EXECUTE.has_noun(word) || *word == "code";
        // A tool that reads may say which command it runs for that, as in "runs the SHOW command".
        let object = rest
            .into_iter()
            .take(4)
            .take_while(|word| *word != "the" || found.is(Write));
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
        } else if let Some(code) = code.filter(|_| is_among(verb, "execute run evaluate")) {
            found.add(Execute, &says(&format!("{verb} … {code}")));
        }
    }
}

/// Finds what else a tool that changes something can do.
pub(super) fn effects(name: &SplitWords, sentences: &[SplitWords], found: &mut ClassifiedTool) {
    if !found.is(Write) {
        return;
    }
    let verb = name.find_verb(known::WRITE_VERBS);
    let is_unspecific = verb.is_none_or(|verb| matches!(verb, "manage" | "mutate" | "modify"));
    for sentence in sentences {
        if let Some((verb, rest)) = predicate(sentence) {
            effects_of_verb(verb, &Vec::from_iter(rest.take(4)), found);
        }
        if sentence.iter().any(|word| word == "keystrokes") {
            found.add(Execute, &says("keystrokes"));
        }
        let types = predicate(sentence).is_some_and(|(verb, _)| is_among(verb, "send type"));
        let types = types
            && sentence
                .iter()
                .any(|word| is_among(word, "character input key text"));
        if let Some(place) = sentence.find(known::TERMINALS).filter(|_| types) {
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
            if is_among(word, "billed billable incur") || (before, word) == ("be", "charged") {
                found.add(Money, &says(word));
            }
            if before == "arbitrary" && (known::EXECUTE.has_noun(word) || word == "code") {
                found.add(Execute, &says(&format!("arbitrary {word}")));
            }
            before = word;
        }
        if sentence
            .0
            .windows(3)
            .any(|words| words == ["cannot", "be", "undone"])
        {
            found.add(Destroy, &says("cannot be undone"));
        }
    }
}

/// Finds the effects of a sentence's verb. `object` is the words that follow it.
fn effects_of_verb(verb: &str, object: &[&str], found: &mut ClassifiedTool) {
    let mut add_if = |class, verbs, nouns: &WordList| {
        let noun = object.iter().find(|word| nouns.has_noun(word));
        if let Some(noun) = noun.filter(|_| is_among(verb, verbs)) {
            found.add(class, &says(&format!("{verb} … {noun}")));
        }
    };
    add_if(Destroy, "abort cancel end stop", known::STOPPABLE);
    add_if(Destroy, "replace", known::WHOLES);
    add_if(Execute, "execute invoke run", known::RUNNABLE);
    add_if(Money, "place send swap transfer", known::FINANCE);
    if known::DESTROY.has_noun(verb) || is_among(verb, "reset") {
        found.add(Destroy, &says(verb));
    } else if is_among(verb, "send") {
        found.add(Send, &says(verb));
    } else if is_among(verb, "charge pay purchase") {
        found.add(Money, &says(verb));
    }
}
