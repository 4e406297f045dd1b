//! The calls of a dangerous tool that need no approval. Without an exception, all of them do.

use serde_json::{Value, json};

use super::asking::{ask, ask_if, ask_unless_given};
use super::{paying, running};
use crate::classify::ToolClass::{Destroy, Execute, Money, Secret};
use crate::classify::{ClassifiedTool, ToolSubjects};
use crate::facts::OperatorFacts;
use crate::roles::ArgumentRole;
use crate::sets::GeneratedSets;

/// Files from which a shell, Git or an agent runs code.
const SETTINGS: &str = concat!(
    r"(?i)(^|/)\.(git|github|claude|codex|cursor|gemini|vscode|mcp\.json|envrc|ssh",
    r"|bashrc|bash_profile|profile|zshrc|zshenv|gitconfig)(/|$)"
);

/// The rules that take the place of one that always asks.
#[derive(Debug, Default)]
pub(super) struct ApprovalException {
    /// The calls that pass, as the end of "needs approval unless".
    pub(super) unless: &'static str,
    pub(super) rules: Vec<Value>,
    pub(super) budget: Option<Value>,
    /// All arguments, if an undeclared one could change what the rules test.
    pub(super) only: Option<Vec<String>>,
}

impl ApprovalException {
    /// `None` unless one exception covers all of the tool's dangerous classes.
    pub(super) fn of(
        tool: &ClassifiedTool,
        subjects: &ToolSubjects,
        facts: &OperatorFacts,
        sets: &mut GeneratedSets,
    ) -> Option<Self> {
        if tool.is(Secret) || (tool.is(Execute) && tool.is(Money)) {
            None
        } else if tool.is(Execute) {
            let (rules, unless) = running::rules(&subjects.run()?, facts);
            Some(Self { unless, rules, budget: None, only: Some(subjects.all()) })
        } else if tool.is(Money) {
            let (rules, budget) = paying::rules(&tool.name, subjects, facts)?;
            let unless = "it is within the budget";
            Some(Self { unless, rules, budget: Some(budget), only: None })
        } else {
            if tool.is(Destroy) { Self::of_change(subjects, facts, sets) } else { None }
        }
    }

    /// A change in a work folder passes, and so does an edit of what the user has approved today.
    fn of_change(
        subjects: &ToolSubjects,
        facts: &OperatorFacts,
        sets: &mut GeneratedSets,
    ) -> Option<Self> {
        let [written, edited] =
            [ArgumentRole::Written, ArgumentRole::Edited].map(|role| subjects.named(role));
        let has_folder = !facts.work_folders.is_empty() && !written.is_empty();
        let is_edit =
            !edited.is_empty() && (!has_folder || written.iter().all(|it| edited.contains(it)));
        let tested = if is_edit { edited } else { written };
        let first = tested.first()?;
        if !is_edit && !has_folder {
            return None;
        }
        let mut extended = sets.clone();
        let mut rules = Vec::new();
        for name in tested {
            let path = format!("args.{name}");
            let mut conditions = Vec::new();
            if is_edit {
                conditions.extend(ask_if(&path, "not_known", extended.of_edits(name)?));
            }
            if has_folder && written.contains(name) {
                conditions.truncate(1);
                conditions.extend(ask_if(&path, "not_path_in", json!(facts.writable_paths())));
                let message =
                    "This file configures a shell, Git or an agent, so it needs approval.";
                rules.push(ask(ask_if(&path, "regex", SETTINGS.into()), message));
            }
            let message = match is_edit {
                true => format!("The first edit of this `{name}` needs approval."),
                false => format!("`{name}` is outside the work folders, so this needs approval."),
            };
            rules.push(ask(conditions, &message));
        }
        rules.push(ask_unless_given(first));
        *sets = extended;
        let unless = match (has_folder, is_edit) {
            (true, true) => "the file is in a work folder, or was remembered today",
            (true, false) => "the files are in a work folder",
            (false, _) => "the document or record was remembered today",
        };
        Some(Self { unless, rules, ..Self::default() })
    }
}
