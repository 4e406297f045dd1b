//! Finds the tools that reach other people without saying "send": they name a person, give access,
//! or write into something that others may read.

use serde_json::Value;

use super::ClassifiedTool;
use super::ToolClass::{Destroy, Send};
use super::arguments::{ToolArguments, described};
use super::vocabulary::list;
use super::words::{self, SplitWords};

list!(
    /// Words in the name of an argument that lists who receives something.
    RECEIVERS,
    "addressee approver assignee attendee audience bcc cc cohost collaborator editors follower \
     grantee guest invitee member owners panelist participant people principal readers receiver \
     recipient reviewer signer subscriber teammate viewers watcher writers"
);
list!(
    /// Words for an address, in the name of an argument.
    ADDRESSES,
    "email mail mobile msisdn phone"
);
list!(
    /// Last words of an argument's name that only say in which form the value is given.
    FORMS,
    "address handle id identifier jid key list login name number uuid"
);
list!(
    /// Verbs that give something to somebody.
    GIVES,
    "accept add admit allow approve assign attach authorise authorize change create edit enable \
     enrol enroll give grant insert make manage modify promote put register set subscribe \
     transfer update upsert"
);
list!(
    /// Words for access, and for those who have it.
    ACCESS,
    "access acl administrator allowlist delegate forwarding maintainer membership moderator owner \
     ownership permission privilege public role sharing visibility"
);
list!(
    /// Verbs that let a user in.
    ADMITS,
    "add admit approve assign create enrol enroll grant make onboard promote register subscribe"
);
list!(
    /// Nouns for a user.
    USERS,
    "admin colleague employee friend person somebody someone user"
);
list!(
    /// Verbs that write into something that exists.
    EXTENDS,
    "append edit insert patch prepend update"
);
list!(
    /// Nouns for things that can be shared with outsiders.
    DOCUMENTS,
    "canvas comment doc document file gist note notebook page presentation sheet slide \
     spreadsheet whiteboard wiki"
);
list!(
    /// Nouns for a place whose members read what is written there.
    CHANNELS,
    "channel chat conversation forum room thread"
);
list!(
    /// Nouns for a place that may be an outsider's, in which even a name is published.
    PROJECTS,
    "project repo repository"
);
list!(
    /// Last words of the names of arguments that only select something that exists.
    SELECTORS,
    "id iid key number org organization owner sha slug uuid workspace"
);
list!(
    /// Verbs that tell somebody.
    NOTIFIES,
    "email emailed emailing invite invited mail notified notify notifying send share shared"
);
list!(
    /// Last words of the names of arguments that hold free text.
    TEXT,
    "agenda body caption comment content description html location markdown message msg note \
     reason subject summary text title"
);

/// The last word of an argument's name that says what it is: `channel` in `channel_id`.
pub(super) fn head(name: &SplitWords) -> &str {
    let word = name.iter().rev().find(|word| !FORMS.has_noun(word));
    word.unwrap_or_default()
}

/// Whether an argument's name says that it lists who receives something.
pub(super) fn names_audience(name: &SplitWords) -> bool {
    let shares = |two: &[String]| two == ["share", "with"] || two == ["shared", "with"];
    name.find(RECEIVERS).is_some() || name.0.windows(2).any(shares)
}

/// Whether an argument's schema says that it holds email addresses.
pub(super) fn holds_emails(schema: &Value) -> bool {
    let has_format = |at| schema.pointer(at).is_some_and(|format| format == "email");
    let says = |text: &SplitWords| {
        let mut pairs = text.iter().zip(text.iter().skip(1));
        pairs.any(|two| {
            matches!(two, ("email" | "mail", "address" | "addresses") | ("email" | "emails", "of"))
        })
    };
    has_format("/format") || has_format("/items/format") || described(schema).iter().any(says)
}

/// The words with which an action gives somebody access.
pub(super) fn gives_access(action: &SplitWords) -> Option<(&str, &str)> {
    let mut pairs = [(GIVES, ACCESS), (GIVES, RECEIVERS), (ADMITS, USERS)].into_iter();
    pairs.find_map(|(verbs, nouns)| action.find_verb(verbs).zip(action.find(nouns)))
}

/// The words with which an action writes into a document that may be shared.
pub(super) fn extends_document(action: &SplitWords) -> Option<(&str, &str)> {
    let adds = action.iter().find(|word| *word == "add");
    let adds = if action.iter().any(|word| word == "to") { adds } else { None };
    action.find_verb(EXTENDS).or(adds).zip(action.find(DOCUMENTS))
}

/// Whether a recipient can be in an object without the schema showing it.
fn is_free_form(schema: &Value) -> bool {
    let alternatives = ["anyOf", "oneOf"].into_iter().filter_map(|it| schema.get(it)?.as_array());
    let mut all = alternatives.flatten().chain([schema]).flat_map(|it| [Some(it), it.get("items")]);
    all.any(|it| {
        let fields = it.and_then(|it| it.get("properties")?.as_object());
        it.and_then(|it| it.get("type")).is_some_and(|kind| kind == "object")
            && fields.is_none_or(serde_json::Map::is_empty)
    })
}

/// Adds `send` to a tool that changes something, if its arguments or its description name others.
pub(super) fn effects(
    arguments: &ToolArguments<'_>,
    texts: &[SplitWords],
    found: &mut ClassifiedTool,
) {
    let is_switch = |schema: &Value| schema.get("type").is_some_and(|it| it == "boolean");
    let mut has_text = false;
    let mut place = None;
    let mut has_string = false;
    let mut project = None;
    for (name, schema) in arguments.at_any_depth().filter(|it| !is_switch(it.1)) {
        let invites = |text: &SplitWords| {
            let mut pairs = text.iter().zip(text.iter().skip(1));
            pairs.any(|two| matches!(two, ("to", "invite" | "notify" | "share")))
        };
        let is_list = schema.get("items").is_some();
        if names_audience(name)
            || (is_list && USERS.has_noun(head(name)))
            || ADDRESSES.has_noun(head(name))
            || holds_emails(schema)
            || described(schema).iter().any(invites)
        {
            found.add(Send, &format!("its `{}` names people", name.0.join("_")));
        }
        if is_free_form(schema) {
            let reason = format!("its `{}` is an object with any fields", name.0.join("_"));
            found.add(Send, &reason);
        }
        has_text |= name.iter().next_back().is_some_and(|it| TEXT.has_noun(it));
        has_text |= USERS.has_noun(head(name));
        place = place.or_else(|| CHANNELS.stem(head(name)));
        project = project.or_else(|| PROJECTS.stem(head(name)));
        has_string |= schema.get("type").is_some_and(|it| it == "string")
            && schema.get("enum").is_none()
            && !PROJECTS.has_noun(head(name))
            && !name.iter().next_back().is_some_and(|it| SELECTORS.has_noun(it));
    }
    // The strings of a deletion only say what is deleted.
    let writes_string = has_string && !found.is(Destroy);
    let project = if has_text || writes_string { project } else { None };
    if let Some(place) = if has_text { place.or(project) } else { project } {
        found.add(Send, &format!("it writes to a {place}"));
    }
    if let Some(word) = words::find(texts, NOTIFIES)
        && has_text
    {
        found.add(Send, &format!("its description says `{word}`"));
    }
}
