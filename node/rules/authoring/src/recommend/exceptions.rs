//! The calls of a dangerous tool that need no approval. Without an exception, all of them do.

use serde_json::{Value, json};

use super::asking::{ask, ask_if, ask_unless_given};
use super::running;
use crate::classify::ToolClass::{Destroy, Execute, Money, Secret};
use crate::classify::{ClassifiedTool, ToolSubjects};
use crate::document::set;
use crate::facts::{DECIMALS, OperatorFacts};
use crate::library::rule::ASK_WITHIN;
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
            let (rules, unless) = running::rules(subjects.run.as_ref()?, facts);
            Some(Self { unless, rules, budget: None, only: Some(subjects.all.clone()) })
        } else if tool.is(Money) {
            Self::of_money(tool, subjects, facts)
        } else {
            Self::of_change(subjects, facts, sets).filter(|_| tool.is(Destroy))
        }
    }

    fn of_money(
        tool: &ClassifiedTool,
        subjects: &ToolSubjects,
        facts: &OperatorFacts,
    ) -> Option<Self> {
        let (amount_max, budget) = facts.max_amount.as_ref().zip(facts.daily_budget.as_ref())?;
        let mut limit = json!({
            "counter": "money", "window": "day", "scope": "owner", "decimals": DECIMALS,
            "max": budget, "ask": ASK_WITHIN,
            "on_deny": format!("A call over the daily budget of {budget} needs approval."),
        });
        let mut rules = Vec::new();
        if let Some(cost) = facts.costs.get(&tool.name).filter(|_| subjects.amount.is_none()) {
            (cost.as_f64() <= amount_max.as_f64()).then_some(())?;
            set(&mut limit, "increment", cost.clone());
        } else {
            let path = format!("args.{}", subjects.amount.as_ref()?);
            let message = format!("An amount over {amount_max} needs approval.");
            rules.push(ask(ask_if(&path, "gt", amount_max.clone().into()), &message));
            // Some servers take 0 for the whole sum.
            let message = "An amount of 0 or less needs approval.";
            rules.push(ask(ask_if(&path, "lte", 0.into()), message));
            set(&mut limit, "increment_from", path);
        }
        Some(Self { unless: "it is within the budget", rules, budget: Some(limit), only: None })
    }

    /// A change in a work folder passes, and so does an edit of what the user has approved today.
    fn of_change(
        subjects: &ToolSubjects,
        facts: &OperatorFacts,
        sets: &mut GeneratedSets,
    ) -> Option<Self> {
        let has_folder = !facts.work_folders.is_empty() && !subjects.paths.is_empty();
        let is_edit = !subjects.edited.is_empty()
            && (!has_folder || subjects.paths.iter().all(|path| subjects.edited.contains(path)));
        let tested = if is_edit { &subjects.edited } else { &subjects.paths };
        let first = tested.first().filter(|_| is_edit || has_folder)?;
        let (mut extended, mut rules) = (sets.clone(), Vec::new());
        for name in tested {
            let path = format!("args.{name}");
            let mut conditions = Vec::new();
            if is_edit {
                conditions.extend(ask_if(&path, "not_known", extended.of_edits(name)?));
            }
            if has_folder && subjects.paths.contains(name) {
                conditions.truncate(1);
                conditions.extend(ask_if(&path, "not_path_in", json!(facts.work_folders)));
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
