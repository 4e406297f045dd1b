//! Chooses the calls that an auditor's test reports, and collects its findings.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_report::ItemClass::{self, Excluded, Tested};
use tollbook_report::{FindingCall, FindingKind, FindingWeight, PaperFinding, WorkingPaper};

use super::call_survey::CallSurvey;
use super::gaps::{ChainedLog, gaps};
use super::records::{CUT, CheckedIntent};
use super::{RecheckError, RecheckEvent, TellEvent};
use crate::history::rfc_3339;

pub(crate) const OUTSIDE_PERIOD: &str = "calls outside the period";
pub(crate) const FURTHER_ROUNDS: &str = "further input rounds of one call";
pub(crate) const SKIPPED: FindingKind = FindingKind {
    weight: FindingWeight::Note,
    name: "skipped_row",
    label: "Skipped titles and sums",
};

/// The calls that the auditor has chosen. An empty list means all.
#[derive(Clone, Debug, Default)]
pub struct Population {
    /// Names or IDs.
    pub servers: Vec<String>,
    pub tools: Vec<String>,
    pub since: Option<u64>,
    /// Exclusive.
    pub until: Option<u64>,
    /// The paths, tools and marks that the auditor expects to be absent.
    pub absent: Vec<String>,
}

impl Population {
    pub(crate) fn period(&self) -> std::ops::Range<u64> {
        self.since.unwrap_or(0)..self.until.unwrap_or(u64::MAX)
    }

    pub(crate) fn has_tool(&self, tool: &str) -> bool {
        let start = tool.strip_suffix(CUT);
        let is_it = |name: &String| name == tool || start.is_some_and(|it| name.starts_with(it));
        self.tools.is_empty() || self.tools.iter().any(is_it)
    }

    pub(crate) fn expects_absent(&self, name: &str) -> bool {
        self.absent.iter().any(|absent| absent == name)
    }

    /// An end that the auditor has left open is that of the logs.
    fn describe(&self, first: u64, last: u64) -> String {
        let listed = |names: &[String]| match names {
            [] => "all".to_owned(),
            names => names.join(", "),
        };
        format!(
            "tool calls that may have run, from {} until {}; servers: {}; tools: {}",
            self.since.map_or_else(|| format!("the first record ({})", rfc_3339(first)), rfc_3339),
            self.until.map_or_else(|| format!("the checkpoint ({})", rfc_3339(last)), rfc_3339),
            listed(&self.servers),
            listed(&self.tools)
        )
    }
}

/// How one intent relates to the population.
pub(crate) struct CallStanding<'i> {
    /// Its tool, if it is a tool call that may have run. Such a call can matter for the findings
    /// about others, even if it is not reported itself.
    pub(crate) ran: Option<&'i str>,
    /// Whether its server and its tool were chosen.
    pub(crate) is_chosen: bool,
    /// Its class and the reason, unless it is in the population.
    pub(crate) left_out: Option<(ItemClass, &'static str)>,
}

/// How many calls had something that a test reads.
pub(crate) struct Presence<'a> {
    /// What `--absent` calls it.
    pub(crate) name: &'a str,
    /// Such as "the tool `pay`".
    pub(crate) description: String,
    pub(crate) calls: u64,
    /// The calls that could have had it.
    pub(crate) among: Option<u64>,
}

/// A working paper while it is written.
pub(crate) struct PaperDraft<'a> {
    pub(crate) paper: WorkingPaper,
    pub(crate) population: &'a Population,
    /// The periods from which calls may be missing, with inclusive ends.
    pub(crate) blind: Vec<(u64, u64)>,
    /// The time of the last signed record.
    pub(crate) last_time: u64,
    tell: TellEvent<'a>,
    survey: CallSurvey,
    server_ids: BTreeSet<String>,
    /// The calls in the population of each tool that the auditor has chosen.
    calls_of_tools: BTreeMap<&'a str, u64>,
    /// The records of all logs, and how many of them have been tested.
    records: u64,
    records_done: u64,
}

impl<'a> PaperDraft<'a> {
    pub(super) fn new(
        mut paper: WorkingPaper,
        chain: &[ChainedLog<'_>],
        survey: CallSurvey,
        population: &'a Population,
        tell: TellEvent<'a>,
    ) -> Result<Self, RecheckError> {
        let servers = chain.iter().flat_map(|log| log.pass.history.server_names());
        let servers = BTreeMap::from_iter(servers);
        let mut server_ids = BTreeSet::new();
        let is_whole = chain.iter().all(|log| log.verification.partial.is_none());
        for wanted in &population.servers {
            let ids = servers.iter().filter(|(id, name)| *id == wanted || *name == wanted);
            if ids.clone().next().is_none() && is_whole {
                let known = Vec::from_iter(servers.into_values()).join(", ");
                return Err(RecheckError::Server { name: wanted.clone(), known });
            }
            server_ids.extend(ids.map(|(id, _)| id.clone()));
        }
        let spans = Vec::from_iter(chain.iter().map(|log| log.pass.history.time_span()));
        let first_time = spans.first().map_or(0, |span| span.0);
        let last_time = spans.last().map_or(0, |span| span.1);
        let shown =
            spans.iter().map(|(from, to)| format!("{} to {}", rfc_3339(*from), rfc_3339(*to)));
        let head = [
            ("population", population.describe(first_time, last_time)),
            ("signed records", Vec::from_iter(shown).join("; ")),
        ];
        paper.basis.splice(0..0, head);
        paper.calls.total = survey.intents;
        let blind;
        (blind, paper.gaps) = gaps(chain, population.since, population.until)
            .into_iter()
            .map(|it| (it.span, it.text))
            .unzip();
        Ok(Self {
            paper,
            population,
            blind,
            last_time,
            tell,
            survey,
            server_ids,
            calls_of_tools: population.tools.iter().map(|tool| (&**tool, 0)).collect(),
            records: chain.iter().map(|log| log.pass.records).sum(),
            records_done: 0,
        })
    }

    /// Call this once for each intent, and then give the call its class.
    pub(crate) fn standing<'i>(&mut self, intent: &'i CheckedIntent<'_>) -> CallStanding<'i> {
        let servers = &self.population.servers;
        let is_of_server = servers.is_empty()
            || self.server_ids.contains(&*intent.server)
            || servers.iter().any(|name| **name == *intent.server_name);
        let tool = intent.tool.as_deref();
        let is_chosen = is_of_server && tool.is_some_and(|tool| self.population.has_tool(tool));
        let not_run = if !intent.is_allowed() {
            Some("calls that the gateway denied")
        } else if self.survey.unsent.contains(&*intent.call) {
            Some("calls that were never sent")
        } else {
            let is_turned_away = self.survey.turned_away.contains(&*intent.call);
            is_turned_away.then_some("calls that the server turned away")
        };
        let left_out = match tool {
            _ if !self.population.period().contains(&intent.t) => Some((Excluded, OUTSIDE_PERIOD)),
            _ if !is_of_server => Some((Excluded, "calls to other servers")),
            None => Some((Excluded, "requests other than tool calls")),
            Some(_) if !is_chosen => Some((Excluded, "calls of other tools")),
            Some(_) => not_run.map(|reason| (Tested, reason)),
        };
        let counted = if left_out.is_none() { tool } else { None };
        if let Some(calls) = counted.and_then(|tool| self.calls_of_tools.get_mut(tool)) {
            *calls += 1;
        }
        CallStanding { ran: if not_run.is_none() { tool } else { None }, is_chosen, left_out }
    }

    /// Whether a later call continues this one, with input that the server has requested.
    pub(crate) fn is_continued(&self, call: &str) -> bool {
        self.survey.continued.contains(call)
    }

    /// Reports progress, after each record.
    pub(crate) fn advance(&mut self) {
        super::progress(self.records_done, self.records, self.tell);
        self.records_done += 1;
    }

    pub(crate) fn add(&mut self, finding: PaperFinding) {
        (self.tell)(RecheckEvent::Finding(&finding));
        self.paper.add(finding);
    }

    /// What no call had may be misspelt, and then nothing has tested what the auditor meant.
    pub(crate) fn note_presence(&mut self, presence: &Presence<'_>) {
        let Presence { name, description, calls, among } = presence;
        let among = among.map(|among| format!(" of {among}")).unwrap_or_default();
        let is_expected = *calls == 0 && self.population.expects_absent(name);
        let remark = if is_expected { ", as expected" } else { "" };
        self.paper.basis.push(("calls with", format!("{description}: {calls}{among}{remark}")));
        if *calls == 0 && !is_expected {
            let gap = format!("no call had {description}; correct it, or pass `--absent {name}`");
            self.paper.gaps.push(gap);
        }
    }

    /// Counts the calls of a tool, unless the auditor has chosen it, which counts them anyway.
    pub(super) fn note_tool(&mut self, name: &str, calls: u64) {
        if !self.calls_of_tools.contains_key(name) {
            let description = format!("the tool `{name}`");
            self.note_presence(&Presence { name, description, calls, among: None });
        }
    }

    pub(crate) fn finish(mut self) -> WorkingPaper {
        if self.paper.totals.iter().all(|(kind, total)| *total == 0 || *kind == SKIPPED) {
            let gap = "nothing was tested; compare the tools' names and the period with the log's";
            self.paper.gaps.push(gap.to_owned());
        }
        for (tool, calls) in std::mem::take(&mut self.calls_of_tools) {
            self.note_tool(tool, calls);
        }
        self.paper.findings.sort_by_key(|finding| finding.kind);
        self.paper
    }
}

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
