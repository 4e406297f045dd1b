//! The rules that read a tool's name.

use super::ToolClass::{Destroy, Read, Secret, Write};
use super::action::{is_link, reserves};
use super::words::SplitWords;
use super::{ClassifiedTool, vocabulary as known};

fn has(word: &str) -> String {
    format!("its name has `{word}`")
}

/// Decides between `read` and `write`.
pub(super) fn verbs(name: &SplitWords, found: &mut ClassifiedTool) {
    if let Some(verb) = name.find_verb(known::DESTROY) {
        found.add(Destroy, &has(verb));
    }
    let reads = name.find_verb(known::READ_VERBS);
    // In `get_workflow_run` the last word is a noun, and in `find_and_run` it is a verb.
    let mut verbs = name.iter().skip_while(|word| reads.is_some() && !is_link(word));
    // In `get_project_update_by_id`, `update` is a noun because it follows `get`.
    let got = name.iter().position(|word| matches!(word, "get" | "describe"));
    // `list` can be a noun too, as in `list_item_update`.
    let lists = name.iter().next() == Some("list");
    let has_link = name.iter().any(is_link);
    let is_noun = |at: usize, word| {
        let follows = got.is_some_and(|got| at > got);
        let is_last = at + 1 == name.0.len();
        let can_be_noun = known::NOUNS_AFTER_GET.has(word);
        !has_link && ((follows && (can_be_noun || !is_last)) || (lists && can_be_noun && !is_last))
    };
    let mut words = name.iter().enumerate().filter(|(at, word)| !is_noun(*at, *word));
    let writes = words.find_map(|(_, word)| known::WRITE_VERBS.has(word).then_some(word));
    let writes = writes.or_else(|| verbs.find(|it| known::WRITE_VERBS_OR_NOUNS.has(it)));
    let mut leading = name.iter().take_while(|word| !known::READ_VERBS.has(word));
    let writes = writes.or_else(|| leading.find(|word| known::LEADING_VERBS.has(word)));
    let writes = writes.or_else(|| reserves(name));
    let is_plain = name.iter().all(str::is_ascii);
    let last = name.iter().next_back();
    let noun = last.filter(|word| known::READ_NOUNS.has_noun(word));
    // An adjective counts only as the first word: `frob_latest` is not known to be a read.
    let first = name.iter().next();
    let noun = noun.or_else(|| first.filter(|word| known::READ_ADJECTIVES.has(word)));
    let pair = name.find_pair(known::READ_PAIRS);
    let noun = noun.or(pair.as_deref());
    match (writes, if is_plain { reads.or(noun) } else { None }) {
        (Some(verb), _) => found.add(Write, &has(verb)),
        (None, Some(word)) => found.add(Read, &has(word)),
        (None, None) => found.add(Write, "its name does not say that it only reads"),
    }
}

/// Finds a name that is about credentials.
pub(super) fn secrets(name: &SplitWords, found: &mut ClassifiedTool) {
    let last = name.iter().next_back();
    let token = last.filter(|word| known::SECRET_IF_LAST.has(word));
    let secret = name.find_secret();
    if let Some(word) = secret.as_deref().or(token) {
        found.add(Secret, &has(word));
    }
}
