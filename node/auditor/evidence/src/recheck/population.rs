//! Chooses the calls that an auditor's test covers, and collects its findings.

use std::collections::{BTreeSet, HashSet};

use tollbook_audit::execution::Execution;
use tollbook_audit::read::RecordKind;
use tollbook_audit::report::Report;
use tollbook_report::{FindingCall, PaperFinding, WorkingPaper};

use super::records::{CUT, CheckedIntent, CheckedOutcome, parse};
use super::{RecheckError, RecheckEvent};
use crate::history::{History, HistoryError, rfc_3339};

/// The calls that the auditor has chosen. An empty list means all.
#[derive(Clone, Debug, Default)]
pub struct Population {
    /// Names or IDs.
    pub servers: Vec<String>,
    pub tools: Vec<String>,
    pub since: Option<u64>,
    /// Exclusive.
    pub until: Option<u64>,
}

impl Population {
    pub(crate) fn period(&self) -> std::ops::Range<u64> {
        self.since.unwrap_or(0)..self.until.unwrap_or(u64::MAX)
    }

    fn describe(&self) -> String {
        let listed = |names: &[String]| match names {
            [] => "all".to_owned(),
            names => names.join(", "),
        };
        format!(
            "tool calls that may have run, from {} until {}; servers: {}; tools: {}",
            self.since.map_or_else(|| "the first record".to_owned(), rfc_3339),
            self.until.map_or_else(|| "the checkpoint".to_owned(), rfc_3339),
            listed(&self.servers),
            listed(&self.tools)
        )
    }
}

/// What the first pass over the records has learned about calls.
#[derive(Debug, Default)]
pub(crate) struct CallSurvey {
    unsent: HashSet<Box<str>>,
    /// The calls that their server rejected without running them.
    turned_away: HashSet<Box<str>>,
    /// The input rounds that a later call continues.
    continued: HashSet<Box<str>>,
    last_time: u64,
}

impl CallSurvey {
    pub(crate) fn note(&mut self, index: u64, record: &[u8]) -> Result<(), HistoryError> {
        if RecordKind::Outcome.is_of(record) {
            let outcome: CheckedOutcome<'_> = parse(index, record)?;
            self.last_time = outcome.t;
            if outcome.execution() == Execution::DidNotRun {
                let calls =
                    if outcome.may_be_unsent() { &mut self.unsent } else { &mut self.turned_away };
                calls.insert(Box::from(&*outcome.call));
            }
        } else if RecordKind::Intent.is_of(record) {
            let intent: CheckedIntent<'_> = parse(index, record)?;
            self.last_time = intent.t;
            let earlier = intent.resumes.as_deref().filter(|_| intent.is_allowed());
            self.continued.extend(earlier.map(Box::from));
        }
        Ok(())
    }
}

/// A working paper while it is written.
pub(crate) struct PaperDraft<'a> {
    pub(crate) paper: WorkingPaper,
    pub(crate) population: &'a Population,
    pub(crate) tell: &'a mut dyn FnMut(RecheckEvent<'_>),
    /// The periods from which calls may be missing, with inclusive ends.
    pub(crate) blind: Vec<(u64, u64)>,
    survey: CallSurvey,
    server_ids: BTreeSet<String>,
    /// The tools that the auditor has named, and that no call so far has had.
    uncalled: BTreeSet<String>,
}

impl<'a> PaperDraft<'a> {
    /// `unsigned` counts the intents that no checkpoint covers.
    pub(crate) fn new(
        mut paper: WorkingPaper,
        (verification, history): (&Report, &History),
        (survey, unsigned): (CallSurvey, u64),
        population: &'a Population,
        tell: &'a mut dyn FnMut(RecheckEvent<'_>),
    ) -> Result<Self, RecheckError> {
        let (servers, mut server_ids) = (history.server_names(), BTreeSet::new());
        for wanted in &population.servers {
            let ids = servers.iter().filter(|(id, name)| *id == wanted || *name == wanted);
            if ids.clone().next().is_none() && verification.partial.is_none() {
                let known = Vec::from_iter(servers.into_values()).join(", ");
                return Err(RecheckError::Server { name: wanted.clone(), known });
            }
            server_ids.extend(ids.map(|(id, _)| id.clone()));
        }
        paper.basis.insert(0, ("population", population.describe()));
        let (period, first, mut blind) = (population.period(), history.calls_known_from(), vec![]);
        if verification.partial.is_some() {
            blind.push((0, u64::MAX));
            paper.gaps.push("this export has only some grants; ask for a whole one".to_owned());
        }
        if period.start < first {
            blind.push((0, first));
            paper.gaps.push(format!(
                "the log has no calls before {}, because it was pruned or restored; test from \
                 then on with `--since`, or use the archive",
                rfc_3339(first)
            ));
        }
        if unsigned > 0 && survey.last_time < period.end {
            blind.push((survey.last_time, u64::MAX));
            paper
                .gaps
                .push(format!("no checkpoint signs the last calls ({unsigned}); export again"));
        }
        let uncalled = population.tools.iter().cloned().collect();
        Ok(Self { paper, population, tell, blind, survey, server_ids, uncalled })
    }

    /// The tool of a call that may have run, if its server and tool were chosen. The caller tests
    /// the period, because calls outside it can matter for those inside.
    pub(crate) fn chosen_tool<'i>(&mut self, intent: &'i CheckedIntent<'_>) -> Option<&'i str> {
        let Population { servers, tools, .. } = self.population;
        let is_of_server = servers.is_empty()
            || self.server_ids.contains(&*intent.server)
            || servers.iter().any(|name| **name == *intent.server_name);
        let is_chosen = |tool: &str| {
            let start = tool.strip_suffix(CUT);
            let is_it =
                |name: &String| name == tool || start.is_some_and(|it| name.starts_with(it));
            tools.is_empty() || tools.iter().any(is_it)
        };
        if is_of_server {
            self.uncalled.remove(intent.tool.as_deref().unwrap_or_default());
        }
        let reason = match intent.tool.as_deref() {
            _ if !is_of_server => "calls to other servers",
            None => "requests other than tool calls",
            Some(tool) if !is_chosen(tool) => "calls of other tools",
            Some(_) if !intent.is_allowed() => "calls that the gateway denied",
            Some(_) if self.survey.unsent.contains(&*intent.call) => "calls that were never sent",
            Some(_) if self.survey.turned_away.contains(&*intent.call) => {
                "calls that the server turned away"
            }
            Some(tool) => return Some(tool),
        };
        let is_in_period = self.population.period().contains(&intent.t);
        self.paper.leave_out(if is_in_period { reason } else { OUTSIDE_PERIOD });
        None
    }

    /// Whether a later call continues this one, with input that the server has requested.
    pub(crate) fn is_continued(&self, call: &str) -> bool {
        self.survey.continued.contains(call)
    }

    /// Warns at the end if one of these tools has no call, since its name may be misspelt.
    pub(super) fn expect_tools(&mut self, tools: &[String]) {
        self.uncalled.extend(tools.iter().cloned());
    }

    pub(crate) fn add(&mut self, finding: PaperFinding) {
        (self.tell)(RecheckEvent::Finding(&finding));
        self.paper.add(finding);
    }

    pub(crate) fn finish(mut self) -> WorkingPaper {
        if self.paper.totals.values().all(|total| *total == 0) {
            let gap = "nothing was tested; compare the tools' names and the period with the log's";
            self.paper.gaps.push(gap.to_owned());
        }
        for tool in self.uncalled {
            let text =
                format!("no call to the chosen servers has the tool `{tool}`; check its name");
            self.paper.basis.push(("warning", text));
        }
        self.paper.findings.sort_by_key(|finding| finding.kind);
        self.paper
    }
}

pub(crate) const OUTSIDE_PERIOD: &str = "calls outside the period";
pub(crate) const FURTHER_ROUNDS: &str = "further input rounds of one call";

pub(crate) fn finding_call(index: u64, intent: &CheckedIntent<'_>) -> FindingCall {
    FindingCall {
        record: index,
        id: (*intent.call).to_owned(),
        time: rfc_3339(intent.t),
        user: intent.owner.as_deref().unwrap_or(&intent.label).to_owned(),
        server: (*intent.server_name).to_owned(),
        tool: intent.tool.as_deref().unwrap_or_default().to_owned(),
    }
}
