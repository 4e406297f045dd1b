//! Classifies a tool by what it can do.
//!
//! Only the name can make a tool `read`. The description, the schema and the annotations add
//! classes and never remove one, so a server cannot describe its way into a lower class.

mod action;
mod arguments;
mod audience;
mod declared;
mod description;
mod destinations;
mod guesses;
mod name;
mod results;
mod subjects;
mod vocabulary;
mod words;

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::action::ActionSource;
use self::arguments::ToolArguments;
pub(crate) use self::declared::DeclaredArgument;
pub(crate) use self::destinations::{DestinationCheck, Destinations, is_recipient};
pub(crate) use self::guesses::dialects;
pub(crate) use self::subjects::{RunArgument, ToolSubjects};
use self::vocabulary as known;
pub(crate) use self::words::SplitWords;
use crate::labels::{PRIVATE, SENSITIVE, UNTRUSTED};
use crate::roles::ArgumentRole;
use crate::tools::DescribedTool;

/// What a tool can do. Every tool has either `read` or `write`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum ToolClass {
    /// It changes nothing.
    Read,
    /// It creates or changes something, or nothing is known about it.
    Write,
    /// It deletes or overwrites something.
    Destroy,
    /// It runs commands, code or queries that the caller writes.
    Execute,
    /// Data can leave the organisation.
    Send,
    /// It moves or commits money.
    Money,
    /// It reads or creates credentials.
    Secret,
}

impl ToolClass {
    /// The class of a tool that has an argument with this role.
    pub(crate) const fn of_role(role: ArgumentRole) -> Self {
        match role {
            ArgumentRole::Money | ArgumentRole::Currency => Self::Money,
            ArgumentRole::Written | ArgumentRole::Edited => Self::Destroy,
            ArgumentRole::Uploaded | ArgumentRole::Recipient => Self::Send,
            ArgumentRole::Shell
            | ArgumentRole::Sql
            | ArgumentRole::Postgres
            | ArgumentRole::Mysql
            | ArgumentRole::Sqlite => Self::Execute,
        }
    }

    /// Its name in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Destroy => "destroy",
            Self::Execute => "execute",
            Self::Send => "send",
            Self::Money => "money",
            Self::Secret => "secret",
        }
    }
}

/// The names of these classes, separated by commas.
#[must_use]
pub fn class_names(classes: &BTreeSet<ToolClass>) -> String {
    Vec::from_iter(classes.iter().map(|class| class.name())).join(",")
}

/// The classes of one tool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClassifiedTool {
    /// The tool's name.
    pub name: String,
    /// At least one.
    pub classes: BTreeSet<ToolClass>,
    /// One for each class, each as `class: reason`.
    pub reasons: Vec<String>,
    /// Its results can hold text that outsiders wrote.
    pub untrusted: bool,
    /// Its results can hold data that is not public.
    pub private: bool,
    /// Its results can hold credentials, or identity, card or health data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sensitive: bool,
}

impl ClassifiedTool {
    /// Whether it has this class.
    #[must_use]
    pub fn is(&self, class: ToolClass) -> bool {
        self.classes.contains(&class)
    }

    /// The data labels of its results.
    pub(crate) fn labels(&self) -> impl Iterator<Item = &'static str> {
        let all =
            [(PRIVATE, self.private), (UNTRUSTED, self.untrusted), (SENSITIVE, self.sensitive)];
        all.into_iter().filter_map(|(label, applies)| applies.then_some(label))
    }

    /// Adds a class. If the tool already has it, the first reason is retained.
    pub(crate) fn add(&mut self, class: ToolClass, reason: &str) {
        use ToolClass::{Destroy, Execute, Money, Read, Write};
        if class == Read && self.is(Write) {
            return;
        }
        if self.classes.insert(class) {
            self.reasons.push(format!("{}: {reason}", class.name()));
        }
        if matches!(class, Destroy | Execute | Money) {
            self.add(Write, reason);
        } else if class == Write && self.classes.remove(&Read) {
            self.reasons.retain(|reason| !reason.starts_with("read:"));
        }
    }

    /// Merges in another classification of the same tool.
    pub(crate) fn merge(&mut self, other: &Self) {
        for class in &other.classes {
            self.add(*class, other.reason(*class));
        }
        self.untrusted |= other.untrusted;
        self.private |= other.private;
        self.sensitive |= other.sensitive;
    }

    /// Whether its name says that it acts on one of a user's own things, such as a mail.
    pub(crate) fn is_personal(&self) -> bool {
        let name = SplitWords::of(&self.name);
        let object = name.iter().rev().find(|word| !known::DESTROY.has(word));
        let wider =
            ["all", "audit", "batch", "bulk", "log", "purge", "repo", "repository", "shared"];
        object.is_some_and(|word| known::PERSONAL.has(word))
            && !name.iter().any(|word| wider.contains(&word))
    }

    pub(crate) fn reason(&self, class: ToolClass) -> &str {
        let mut all = self.reasons.iter().filter_map(|it| it.split_once(": "));
        all.find_map(|(of, reason)| (of == class.name()).then_some(reason)).unwrap_or_default()
    }
}

/// Classifies one tool. The time is linear in the size of its definition.
#[must_use]
pub fn classify(tool: &DescribedTool) -> ClassifiedTool {
    let mut found = ClassifiedTool { name: tool.name().to_owned(), ..ClassifiedTool::default() };
    let name = SplitWords::of(tool.name());
    let sentences: Vec<SplitWords> = tool.texts().flat_map(words::sentences).collect();
    let arguments = ToolArguments::of(tool.schema());
    name::verbs(&name, &mut found);
    annotations(tool, &mut found);
    description::verbs(&name, &sentences, &mut found);
    // Each of these may find that the tool changes something, which the next ones depend on.
    arguments.operations(&name, &sentences, &mut found);
    name::secrets(&name, &mut found);
    description::secrets(&sentences, &mut found);
    if found.is(ToolClass::Write) {
        let mut texts = [&sentences, arguments.words()].into_iter();
        let finance = texts.find_map(|text| words::find(text, known::FINANCE));
        let finance = finance.or_else(|| name.find(known::PAYMENT_SERVICES));
        action::effects(&name, ActionSource::Name, finance, &mut found);
        for action in description::actions(&sentences) {
            action::effects(&action, ActionSource::Description, finance, &mut found);
        }
        for action in arguments.actions(&name) {
            action::effects(&action, ActionSource::Operation, finance, &mut found);
        }
    }
    description::effects(&name, &sentences, &mut found);
    arguments.effects(&name, &sentences, &mut found);
    if found.is(ToolClass::Write) {
        audience::effects(&arguments, &sentences, &mut found);
        if let Some(path) = guesses::uploaded(tool, &declared::arguments(tool)).first() {
            found.add(ToolClass::Send, &format!("it uploads the file at `{path}`"));
        }
    }
    results::label(tool, &name, &sentences, arguments.url().is_some(), &mut found);
    found
}

fn annotations(tool: &DescribedTool, found: &mut ClassifiedTool) {
    if tool.hint("destructiveHint") == Some(true) {
        found.add(ToolClass::Destroy, "the server sets `destructiveHint`");
    }
    if tool.hint("readOnlyHint") == Some(false) {
        found.add(ToolClass::Write, "the server says that it is not read-only");
    }
}
