//! `tollbook doctor --production`: prints the production checklist with the node's findings.

use serde::Serialize;

use tollbook_api::{ChecklistItem, ChecklistStatus, Diagnosis, ProductionChecklist};
use tollbook_audit::verdict::{Conclusion, Verdict};
use tollbook_base::text::shown;

use crate::client::AdminClient;
use crate::commands::{Exit, Failure, Output, out};

const LINE_CHARS_MAX: usize = 2000;

#[derive(Serialize)]
struct ProductionResult<'a> {
    ready: bool,
    findings: Vec<Diagnosis>,
    checklist: Vec<ChecklistItem>,
    skipped: &'a [String],
}

pub(super) fn run(
    client: &AdminClient,
    findings: Vec<Diagnosis>,
    skipped: &[String],
    output: Output,
) -> Result<Exit, Failure> {
    let ProductionChecklist { mut checklist } = client.get(&["doctor", "production"])?;
    let is_listed = |id: &String| checklist.iter().any(|item| item.id == *id);
    if let Some(unknown) = skipped.iter().find(|id| !is_listed(id)) {
        let wanted = "an item that `tollbook doctor --production` lists, such as `scim`";
        return Err(Failure::Argument { name: "--skip", found: unknown.clone(), wanted });
    }
    checklist.retain(|item| !skipped.contains(&item.id));
    let mut verdict = Verdict::after(checklist.len(), "skip fewer items");
    let unmet = checklist.iter().filter(|item| item.status == ChecklistStatus::Unmet).count();
    verdict.failed_times(
        unmet,
        "unmet items",
        "meet each unmet item, or leave it out with `--skip`",
    );
    verdict.join(super::assess(&findings));
    let ready = verdict.conclusion() == Conclusion::Passed;
    let result = ProductionResult { ready, findings, checklist, skipped };
    let printed = match output {
        Output::Json | Output::Jsonl => out::json(&result),
        Output::Table => result.print(),
    };
    out::verdict(&verdict, printed)
}

/// The word in the first column.
const fn word(item: &ChecklistItem) -> &'static str {
    match item.status {
        ChecklistStatus::Met if item.configured_only => "configured",
        ChecklistStatus::Met => "met",
        ChecklistStatus::Manual => "manual",
        ChecklistStatus::Unmet => "UNMET",
    }
}

impl ProductionResult<'_> {
    fn count(&self, status: &str) -> usize {
        self.checklist.iter().filter(|item| word(item) == status).count()
    }

    fn print(&self) -> Result<(), Failure> {
        let width = self.checklist.iter().map(|item| item.id.len()).max().unwrap_or(0);
        let row = |status: &str, id: &str, text: &str| {
            out::line(&shown(&format!("{status:10}  {id:width$}  {text}"), LINE_CHARS_MAX))
        };
        self.skipped
            .iter()
            .try_for_each(|id| row("skip", id, "Not tested, because of `--skip`"))?;
        // The items that need work come last, where a terminal still shows them.
        for status in ["met", "configured", "manual", "UNMET"] {
            for item in self.checklist.iter().filter(|item| word(item) == status) {
                row(status, &item.id, &item.requirement)?;
                match &item.detail {
                    Some(detail) => row("", "", detail)?,
                    None if item.status == ChecklistStatus::Met => {}
                    None => row("", "", &format!("to do: {}", item.advice))?,
                }
            }
        }
        out::line("")?;
        if self.count("UNMET") > 0 {
            out::line("docs/tutorials/production.md in the manual meets every item, in order")?;
        }
        self.findings.iter().try_for_each(super::print_one)?;
        out::line(&format!(
            "{}: {} met, {} configured, {} unmet, {} skipped, {} to check by hand; \
             problems found: {}",
            if self.ready { "ready for production" } else { "not ready for production" },
            self.count("met"),
            self.count("configured"),
            self.count("UNMET"),
            self.skipped.len(),
            self.count("manual"),
            self.findings.len()
        ))
    }
}
