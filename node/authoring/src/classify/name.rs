//! The rules that read a tool's name.

use super::ToolClass::{Destroy, Execute, Money, Read, Secret, Send, Write};
use super::vocabulary::WordList;
use super::words::{self, SplitWords};
use super::{ClassifiedTool, vocabulary as known};

fn has(word: &str) -> String {
    format!("its name has `{word}`")
}

fn is_link(word: &str) -> bool {
    matches!(word, "and" | "or" | "then")
}

/// Decides between `read` and `write`.
pub(super) fn verbs(name: &SplitWords, found: &mut ClassifiedTool) {
    if let Some(verb) = name.find_verb(known::DESTROY) {
        found.add(Destroy, &has(verb));
    }
    let reads = name.find_verb(known::READ_VERBS);
    // In `get_workflow_run` the last word is a noun, and in `find_and_run` it is a verb.
    let mut verbs = name
        .iter()
        .skip_while(|word| reads.is_some() && !is_link(word));
    // So is the middle one in `get_project_update_by_id`.
    let got = name.iter().position(|word| word == "get");
    // `list` can be a noun too, as in `list_item_update`.
    let lists = name.iter().next() == Some("list");
    let has_link = name.iter().any(is_link);
    let is_noun = |at: usize, word| {
        let follows = got.is_some_and(|got| at > got) || (lists && at + 1 < name.0.len());
        follows && known::NOUNS_AFTER_GET.has(word) && !has_link
    };
    let mut words = name
        .iter()
        .enumerate()
        .filter(|(at, word)| !is_noun(*at, *word));
    let writes = words.find_map(|(_, word)| known::WRITE_VERBS.has(word).then_some(word));
    let writes = writes.or_else(|| verbs.find(|it| known::WRITE_VERBS_OR_NOUNS.has(it)));
    let mut leading = name.iter().take_while(|word| !known::READ_VERBS.has(word));
    let writes = writes.or_else(|| leading.find(|word| known::LEADING_VERBS.has(word)));
    let is_plain = name.iter().all(str::is_ascii);
    let last = name.iter().next_back();
    let noun = last.filter(|word| known::READ_NOUNS.has_noun(word));
    // After an unknown word, as in `yank_latest`, an adjective says nothing.
    let first = name.iter().next();
    let noun = noun.or_else(|| first.filter(|word| known::READ_ADJECTIVES.has(word)));
    match (writes, reads.or(noun).filter(|_| is_plain)) {
        (Some(verb), _) => found.add(Write, &has(verb)),
        (None, Some(word)) => found.add(Read, &has(word)),
        (None, None) => found.add(Write, "its name does not say that it only reads"),
    }
}

/// Adds the classes that depend on what is read or changed. `texts`: the description's sentences
/// and the arguments' names.
pub(super) fn objects(name: &SplitWords, texts: [&[SplitWords]; 2], found: &mut ClassifiedTool) {
    let secret = name.find(known::SECRET).map(str::to_owned);
    let last = name.iter().next_back();
    let token = last.filter(|word| known::SECRET_IF_LAST.has(word));
    let secret = secret.or_else(|| name.find_pair(known::SECRET_PAIRS));
    if let Some(word) = secret.as_deref().or(token) {
        found.add(Secret, &has(word));
    }
    if !found.is(Write) {
        return;
    }
    let destroys = name
        .find_verb(known::DESTROY_UNLESS_READ)
        .map(str::to_owned);
    if let Some(word) = destroys.or_else(|| name.find_pair(known::DESTROY_PAIRS)) {
        found.add(Destroy, &has(&word));
    }
    verbs_with_objects(name, found);
    if let Some(word) = name.find(known::EXECUTE) {
        found.add(Execute, &has(word));
    }
    // In `delete_pipeline_run` the last word is a noun.
    let has_link = name.iter().any(is_link);
    let changes = |word: &&str| {
        !has_link && (known::DESTROY.has(word) || matches!(*word, "cancel" | "set" | "update"))
    };
    let runs = name
        .iter()
        .take_while(|word| !changes(word))
        .find(|word| known::RUN.has(word));
    if let Some((verb, noun)) = runs.zip(name.find(known::RUNNABLE)) {
        found.add(Execute, &format!("its name has `{verb}` and `{noun}`"));
    }
    let creates = name
        .iter()
        .any(|it| matches!(it, "create" | "post" | "add" | "new"));
    let sent = name
        .iter()
        .next_back()
        .filter(|it| creates && known::SENT.has_noun(it));
    if let Some(word) = name.find_verb(known::SEND).or(sent) {
        found.add(Send, &has(word));
    }
    let money = name.find(known::MONEY).map(str::to_owned);
    if let Some(word) = money.or_else(|| name.find_pair(known::MONEY_PAIRS)) {
        found.add(Money, &has(&word));
    }
    let context = texts
        .iter()
        .find_map(|text| words::find(text, known::FINANCE));
    if let Some((word, context)) = name.find(known::MONEY_IN_CONTEXT).zip(context) {
        found.add(
            Money,
            &format!("{}, and its definition `{context}`", has(word)),
        );
    }
}

/// Finds the verbs that are dangerous only with certain objects.
fn verbs_with_objects(name: &SplitWords, found: &mut ClassifiedTool) {
    let among = |verbs: &str| {
        name.iter()
            .find(|word| verbs.split(' ').any(|it| it == *word))
    };
    let last = name.iter().rev().find(|word| !known::DEFINES.has(word));
    // `create_pipeline_comment` defines a comment.
    let object = |nouns: &WordList| last.filter(|word| nouns.has_noun(word));
    let creates = among("allocate create launch");
    let billed = name.find_pair(known::BILLED_PAIRS);
    for (class, verb, noun) in [
        (
            Destroy,
            among("put upload write"),
            name.find(known::OVERWRITTEN),
        ),
        (Destroy, among("stop"), name.find(known::STOPPABLE)),
        (Destroy, among("close end logout"), name.find(known::ENDED)),
        (
            Execute,
            name.find_verb(known::DEFINES),
            object(known::RUN_LATER),
        ),
        (Money, creates, object(known::BILLED).or(billed.as_deref())),
    ] {
        if let Some((verb, noun)) = verb.zip(noun) {
            found.add(class, &format!("its name has `{verb}` and `{noun}`"));
        }
    }
}
