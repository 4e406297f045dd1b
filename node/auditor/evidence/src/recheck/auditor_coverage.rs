//! Counts the calls that had each tool, path and mark of an auditor's policy. A rule that has read
//! nothing has tested nothing.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_policy::json::Value;
use tollbook_policy::{CallEffects, EntryCoverage, Policy};

use super::population::{CallStanding, PaperDraft, Presence};

#[derive(Clone, Debug)]
struct EntryCounts {
    calls: u64,
    /// Those of them whose arguments can be read.
    readable: u64,
    /// One for each of the entry's paths.
    with_path: Vec<u64>,
}

impl EntryCounts {
    fn add(&mut self, entry: &EntryCoverage<'_>, arguments: Option<Value<'_>>) {
        self.calls += 1;
        let Some(arguments) = arguments else { return };
        self.readable += 1;
        for (path, count) in entry.paths.iter().zip(&mut self.with_path) {
            *count += u64::from(path.is_in(arguments));
        }
    }
}

#[derive(Debug)]
struct CountedEntry<'p> {
    entry: EntryCoverage<'p>,
    in_population: EntryCounts,
    /// The calls that ran on a server, or with a tool, that the auditor has not chosen.
    not_chosen: EntryCounts,
}

#[derive(Debug)]
pub(super) struct PolicyCoverage<'p> {
    entries: BTreeMap<&'p str, CountedEntry<'p>>,
    /// The calls that have left each mark. Any call can, whatever the auditor has chosen.
    marks: BTreeMap<String, u64>,
    policy: &'p Policy,
    /// The calls of the population that each limit has counted.
    charged: BTreeMap<u32, u64>,
}

impl<'p> PolicyCoverage<'p> {
    pub(super) fn of(policy: &'p Policy) -> Self {
        let entries = policy.coverage().into_iter().map(|entry| {
            let none = EntryCounts { calls: 0, readable: 0, with_path: vec![0; entry.paths.len()] };
            (entry.tool, CountedEntry { entry, in_population: none.clone(), not_chosen: none })
        });
        Self {
            entries: entries.collect(),
            marks: BTreeMap::new(),
            policy,
            charged: BTreeMap::new(),
        }
    }

    pub(super) fn count(
        &mut self,
        standing: &CallStanding<'_>,
        arguments: Option<Value<'_>>,
        effects: &CallEffects,
    ) {
        for marks in effects.marks.iter().filter(|marks| !marks.values.is_empty()) {
            *self.marks.entry(marks.name.clone()).or_default() += 1;
        }
        if standing.left_out.is_none() {
            for charge in effects.charges.iter() {
                *self.charged.entry(charge.limit).or_default() += 1;
            }
        }
        for tool in standing.ran.filter(|tool| *tool != "*").into_iter().chain(["*"]) {
            let Some(counted) = self.entries.get_mut(tool) else { continue };
            if standing.left_out.is_none() {
                counted.in_population.add(&counted.entry, arguments);
            } else if !standing.is_chosen {
                counted.not_chosen.add(&counted.entry, arguments);
            }
        }
    }

    pub(super) fn report(&self, draft: &mut PaperDraft<'_>) {
        let mut tested_marks = BTreeSet::new();
        for (tool, CountedEntry { entry, in_population, not_chosen }) in &self.entries {
            let is_left_out = *tool != "*"
                && in_population.calls == 0
                && (not_chosen.calls > 0 || !draft.population.has_tool(tool));
            // An entry that is left out still matters if the chosen calls depend on its effects.
            if is_left_out && !entry.has_effects {
                continue;
            }
            let counts = if is_left_out { not_chosen } else { in_population };
            if *tool != "*" {
                draft.note_tool(tool, counts.calls);
            }
            for (path, calls) in entry.paths.iter().zip(&counts.with_path) {
                let name = path.text();
                let among = Some(counts.readable);
                let description = format!("`{name}` in `{tool}`");
                // Without a readable call, the paper already says why the entry is untested.
                if counts.readable > 0 {
                    draft.note_presence(&Presence { name, description, calls: *calls, among });
                }
            }
            for row in &entry.conditional_limits {
                if in_population.readable == 0 {
                    break;
                }
                let Some(limit) = self.policy.limits().get(*row as usize) else { continue };
                let name = &limit.rule;
                let calls = self.charged.get(row).copied().unwrap_or(0);
                let description = format!("the conditions of `{name}`");
                draft.note_presence(&Presence { name, description, calls, among: None });
            }
            if in_population.calls > 0 {
                tested_marks.extend(entry.tested_marks.iter());
            }
        }
        for name in tested_marks.into_iter().copied() {
            let calls = self.marks.get(name).copied().unwrap_or(0);
            let description = format!("the mark `{name}`");
            draft.note_presence(&Presence { name, description, calls, among: None });
        }
    }
}
