//! Finds the arguments that decide where a tool sends data.
//!
//! An argument that is not recognised counts as a destination, so that it cannot lead around the
//! test of those that are.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use super::arguments::described;
use super::audience::{
    self, ADDRESSES, DOCUMENTS, TEXT, USERS, head, holds_emails, names_audience,
};
use super::vocabulary::{self as known, list};
use super::words::{self, SplitWords};
use super::{ClassifiedTool, ToolClass};
use crate::tools::DescribedTool;

/// A tool with more arguments, or with a longer argument name, has no known destinations.
const ARGUMENTS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 64;
/// The most alternatives and references that are followed for one argument.
const SUBSCHEMAS_MAX: usize = 32;

list!(
    /// Words for a place whose members receive a message, or for the receiver of money.
    PLACES,
    "beneficiary channel chat conversation destination iban payee room"
);
list!(
    /// Words for an address on the network.
    SITES,
    "domain endpoint host hostname href link proxy site uri url webhook webpage website"
);
list!(
    /// Words in the name of an argument that is not the main recipient.
    SECONDARY,
    "author bcc cc creator exclude from host organizer owner reply sender source"
);
list!(
    /// Words of tools that write to somebody, and give no access.
    CORRESPONDENCE,
    "dm email event gmail mail meeting message sms"
);
list!(
    /// Words in the name of a switch that can widen the audience.
    WIDENING,
    "admin all anyone broadcast everyone external forward guest owner ownership public publish \
     share shared"
);
list!(
    /// Last words of the names of arguments that hold a time or a size.
    MEASURES,
    "at count date datetime day duration end height hour length limit minute ms priority second \
     size start time timeout timestamp timezone ts width zone"
);
list!(
    /// Words that show that an argument takes other values than email addresses too.
    OTHER_ADDRESSES,
    "handle id login phone username"
);

/// How an argument is checked once untrusted text was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DestinationCheck {
    /// An email address that the user must have written to, with any tool.
    Contact,
    /// A URL whose host the user must have read from, with any tool.
    Site,
    /// An email address that must be known for this argument of this tool.
    Email,
    /// Any other value that must be known for this argument of this tool.
    Id,
    /// Text that must have no link.
    Text,
    /// A boolean that must not be true.
    Switch,
    /// It cannot be checked, so it must be absent.
    Opaque,
    /// It needs no check.
    Harmless,
}

/// The checks with which a call of a sending tool needs no approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Destinations {
    /// The argument without which the server would choose the destination.
    pub(crate) recipient: Option<String>,
    /// All of the tool's arguments. The name of an array ends in `[*]`.
    pub(crate) arguments: BTreeMap<String, DestinationCheck>,
}

/// The JSON types that a schema allows for a value, and for its elements. `null` is left out.
#[derive(Default)]
struct DestinationTypes<'s> {
    own: BTreeSet<&'s str>,
    elements: BTreeSet<&'s str>,
}

impl<'s> DestinationTypes<'s> {
    /// `None` if the schema does not say.
    fn of(schema: &'s Value, root: &'s Value) -> Option<Self> {
        let mut types = Self::default();
        let mut waiting = vec![(schema, false)];
        for _ in 0..SUBSCHEMAS_MAX {
            let Some((schema, is_element)) = waiting.pop() else {
                return Some(types);
            };
            if let Some(target) = schema.get("$ref") {
                waiting.push((root.pointer(target.as_str()?.strip_prefix('#')?)?, is_element));
            } else if let Some(all) = schema.get("anyOf").or_else(|| schema.get("oneOf")) {
                waiting
                    .extend(all.as_array()?.iter().take(SUBSCHEMAS_MAX).map(|it| (it, is_element)));
            } else {
                let named = schema.get("type")?;
                let all =
                    named.as_array().into_iter().flatten().take(SUBSCHEMAS_MAX).chain([named]);
                for name in all.filter_map(Value::as_str).filter(|it| *it != "null") {
                    match (name, is_element) {
                        ("array", false) => waiting.push((schema.get("items")?, true)),
                        (_, false) => drop(types.own.insert(name)),
                        (_, true) => drop(types.elements.insert(name)),
                    }
                }
            }
        }
        None
    }

    fn is_list(&self) -> bool {
        self.own.is_empty() && !self.elements.is_empty()
    }

    fn are_among(&self, names: &[&str]) -> bool {
        self.own.union(&self.elements).all(|it| names.contains(it))
    }

    /// Whether one path reaches every value, and each has this type.
    fn are_only(&self, name: &str) -> bool {
        self.are_among(&[name]) && self.own.is_empty() != self.elements.is_empty()
    }
}

/// Whether an argument's name says that it is where data or money goes.
pub(crate) fn is_recipient(name: &SplitWords) -> bool {
    names_receiver(name)
        || [ADDRESSES, DOCUMENTS, SITES, USERS].iter().any(|it| it.has_noun(head(name)))
        || matches!(head(name), "account" | "username" | "wallet")
}

fn names_receiver(name: &SplitWords) -> bool {
    let is_time = MEASURES.has_noun(head(name));
    !is_time
        && (names_audience(name) || name.iter().next() == Some("to") || PLACES.has_noun(head(name)))
}

/// What a sending tool's name says about its destination.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SendingKind {
    Fetch,
    Access,
    Post,
    Correspondence,
    Document,
    Other,
}

impl SendingKind {
    fn of(tool: &ClassifiedTool) -> Self {
        let name = SplitWords::of(&tool.name);
        let has = |words: &[&str]| name.iter().any(|it| words.contains(&it));
        if tool.is(ToolClass::Read) || has(&["navigate", "goto"]) {
            Self::Fetch
        } else if has(&["invite", "share"]) || audience::gives_access(&name).is_some() {
            Self::Access
        } else if has(&["http", "url", "webhook", "webpage", "website"]) {
            Self::Post
        } else if name.find(CORRESPONDENCE).is_some()
            && has(&["create", "schedule", "send"])
            && !has(&["alias", "filter", "rule"])
        {
            Self::Correspondence
        } else if audience::extends_document(&name).is_some() {
            Self::Document
        } else {
            Self::Other
        }
    }

    /// How clearly an argument is the main recipient, with 0 as the clearest.
    fn rank(self, name: &SplitWords) -> Option<u8> {
        let word = head(name);
        match self {
            _ if name.find(SECONDARY).is_some() => None,
            _ if matches!(word, "beneficiary" | "iban" | "payee") => Some(0),
            Self::Post => SITES.has_noun(word).then_some(0),
            Self::Document => (DOCUMENTS.has_noun(word) || word == "path").then_some(0),
            // The assignee of an issue is not its only reader.
            Self::Other => (PLACES.has_noun(word)
                || matches!(word, "to" | "recipient" | "recipients"))
            .then_some(0),
            _ if names_receiver(name) => Some(0),
            _ if ADDRESSES.has_noun(word) => Some(1),
            Self::Access => (USERS.has_noun(word) || word == "username").then_some(2),
            Self::Fetch | Self::Correspondence => None,
        }
    }

    fn role(
        self,
        tool: &SplitWords,
        name: &SplitWords,
        schema: &Value,
        types: &DestinationTypes<'_>,
    ) -> DestinationCheck {
        let last = name.iter().next_back().unwrap_or_default();
        let if_string = |role| match types.are_only("string") {
            true => role,
            false => DestinationCheck::Opaque,
        };
        if types.are_only("boolean") {
            return match name.find(WIDENING) {
                Some(_) => DestinationCheck::Switch,
                None if matches!(last, "private" | "internal") => DestinationCheck::Opaque,
                None => DestinationCheck::Harmless,
            };
        }
        if types.are_among(&["integer", "number"])
            && (self == Self::Fetch || MEASURES.has_noun(last))
        {
            return DestinationCheck::Harmless;
        }
        let is_secret = name.find_secret().is_some() || known::SECRET_IF_LAST.has(last);
        if is_secret || !types.are_among(&["integer", "number", "string"]) {
            return DestinationCheck::Opaque;
        }
        if self == Self::Fetch {
            let has_format = schema.get("format").is_some_and(|it| it == "uri" || it == "url");
            let is_site = SITES.has_noun(head(name))
                || last.ends_with("url")
                || matches!(
                    last,
                    "address" | "location" | "origin" | "server" | "source" | "target"
                );
            return if_string(if is_site || has_format {
                DestinationCheck::Site
            } else {
                DestinationCheck::Text
            });
        }
        if (TEXT.has_noun(last) || MEASURES.has_noun(last)) && !names_receiver(name) {
            return if_string(DestinationCheck::Text);
        }
        let is_mail = |word| matches!(word, "email" | "emails" | "gmail" | "mail");
        let is_to = names_audience(name) || last == "to";
        let is_email =
            (holds_emails(schema) || is_mail(last) || (is_to && tool.iter().any(is_mail)))
                && types.are_only("string")
                && !matches!(last, "id" | "ids" | "name")
                && words::find(&described(schema), OTHER_ADDRESSES).is_none();
        match is_email {
            true if self == Self::Correspondence && is_to => DestinationCheck::Contact,
            true => DestinationCheck::Email,
            false => DestinationCheck::Id,
        }
    }
}

impl Destinations {
    /// `None` if the schema does not show where a call goes, or does not list all arguments.
    /// `stated` replaces the guess of the recipient.
    pub(crate) fn of(
        tool: &DescribedTool,
        classes: &ClassifiedTool,
        stated: Option<&str>,
    ) -> Option<Self> {
        let root = tool.schema();
        let properties = root.get("properties")?.as_object()?;
        let has_more =
            ["$ref", "additionalProperties", "allOf", "anyOf", "oneOf", "patternProperties"]
                .iter()
                .any(|key| root.get(key).is_some_and(|it| it.as_bool() != Some(false)));
        let plain = properties.keys().filter(|key| is_plain(key));
        let distinct = BTreeSet::from_iter(plain.map(|key| key.to_ascii_lowercase())).len();
        if has_more || distinct != properties.len() || distinct > ARGUMENTS_MAX {
            return None;
        }
        let kind = SendingKind::of(classes);
        let tool_name = SplitWords::of(tool.name());
        let required = root.get("required").and_then(Value::as_array);
        let mut arguments = BTreeMap::new();
        let mut candidates = BTreeSet::new();
        for (key, schema) in properties {
            let name = SplitWords::of(key);
            let types = DestinationTypes::of(schema, root);
            let role = types
                .as_ref()
                .map_or(DestinationCheck::Opaque, |it| kind.role(&tool_name, &name, schema, it));
            // Leaving such a switch out would widen the audience.
            if role == DestinationCheck::Switch && schema.get("default") == Some(&Value::Bool(true))
            {
                return None;
            }
            let every = if types.is_some_and(|it| it.is_list()) { "[*]" } else { "" };
            let path = format!("{key}{every}");
            let is_optional = !required.is_some_and(|all| all.iter().any(|it| it == key));
            candidates.extend(kind.rank(&name).map(|rank| (rank, is_optional, path.clone())));
            arguments.insert(path, role);
        }
        if let Some(recipient) = stated {
            return Self::with_recipient(arguments, recipient);
        }
        // Without a URL, a tool that only reads contacts no host that the caller chose.
        if kind == SendingKind::Fetch {
            let has_site = arguments.values().any(|role| *role == DestinationCheck::Site);
            return has_site.then_some(Self { recipient: None, arguments });
        }
        let (_, _, recipient) = candidates.pop_first()?;
        let role = arguments.get(&recipient)?;
        matches!(role, DestinationCheck::Contact | DestinationCheck::Email | DestinationCheck::Id)
            .then_some(Self { recipient: Some(recipient), arguments })
    }

    /// Makes this argument's value one that must be known. `None` if it cannot be tested.
    pub(crate) fn with_recipient(
        mut arguments: BTreeMap<String, DestinationCheck>,
        name: &str,
    ) -> Option<Self> {
        let (path, check) = arguments.iter_mut().find(|it| it.0.trim_end_matches("[*]") == name)?;
        match check {
            DestinationCheck::Opaque | DestinationCheck::Switch => return None,
            DestinationCheck::Text | DestinationCheck::Harmless => *check = DestinationCheck::Id,
            DestinationCheck::Contact
            | DestinationCheck::Site
            | DestinationCheck::Email
            | DestinationCheck::Id => {}
        }
        Some(Self { recipient: Some(path.clone()), arguments })
    }
}

fn is_plain(key: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&key.len())
        && key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
}
