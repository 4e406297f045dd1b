//! Random histories of changes by central and team administrators, through every route that changes
//! something. After each step, `assertions` compares what users can do and what teams see.
//!
//! `TOLLBOOK_HISTORY_SEED` sets the first seed, and `TOLLBOOK_HISTORY_CHANGES` the number of
//! applied changes. `make suite NAME=histories` sets both. A failure is shrunk in at most
//! `PROPTEST_MAX_SHRINK_ITERS` runs, and printed as the requests that cause it.

mod assertions;
mod calls;
mod cluster;
mod generator;
mod inventory;
mod lasting;
mod partial;
mod prediction;
mod restores;
mod runner;

use std::collections::{BTreeMap, BTreeSet};
use std::env;

use regex::Regex;

use tollbook_kit::cases;

use self::cluster::Deployment;
use self::generator::{StepSeed, templates};
use self::runner::{Finding, run};
use crate::console::openapi::operations;
use crate::console::two_person_routes::requests;

/// The routes without a generator, after the reason.
const NOT_GENERATED: [(&str, &str); 4] = [
    (
        "only reads or tests",
        "POST audit/calls; POST audit/census; POST audit/exports; POST audit/openings
POST audit/calls.csv
POST audit/payloads; POST backup/completed; POST checks/x/test; POST configuration/plan
POST destinations/x/test; POST policies/x/check; POST policies/x/rehearsal; POST policies/x/trace
POST servers/x/stderr; POST servers/x/test",
    ),
    (
        "changes only the caller's own session or token",
        "POST login; DELETE login; POST session; DELETE session; POST session/links; POST me/token",
    ),
    (
        "changes which nodes serve, and not what they decide",
        "POST cluster/authority; POST cluster/drain; DELETE cluster/nodes/x
POST cluster/nodes/x/promote; POST config/reload",
    ),
    (
        "changes only the token that a server gets, and needs that server's own issuer",
        "POST servers/x/oauth; PUT servers/x/oauth",
    ),
];

#[test]
fn every_route_that_changes_something_has_a_generator_or_a_reason() {
    let generated = BTreeSet::from_iter(templates().iter().flat_map(|it| it.routes()));
    let listed = NOT_GENERATED.iter().flat_map(|(_, routes)| requests(routes));
    let listed = BTreeSet::from_iter(listed.map(|[method, path, _]| format!("{method} {path}")));
    let name = Regex::new(r"\{\w+\}").unwrap();
    for (method, path, _) in operations().into_iter().filter(|route| route.0 != "GET") {
        let path = name.replace_all(path.trim_start_matches("/api/v1/"), "[^/]+");
        let pattern = Regex::new(&format!(r"^{method} {path}($|\?)")).unwrap();
        let [is_generated, is_listed] =
            [&generated, &listed].map(|routes| routes.iter().any(|it| pattern.is_match(it)));
        assert_ne!(is_generated, is_listed, "{method} {path}: add it to `changes.txt`");
    }
}

#[test]
fn no_history_in_process_widens_access_or_loses_a_restriction() {
    check(Deployment::InProcess, &HistorySize { quick_steps: 400, steps: 400, changes: 600 });
}

#[test]
fn no_history_with_default_settings_loses_a_restriction() {
    check(Deployment::Defaults, &HistorySize { quick_steps: 200, steps: 400, changes: 300 });
}

#[test]
fn no_history_over_http_widens_access_or_loses_a_restriction() {
    check(Deployment::Nodes(1), &HistorySize { quick_steps: 30, steps: 80, changes: 40 });
}

#[test]
fn no_history_with_leader_changes_widens_access_or_loses_a_restriction() {
    check(Deployment::Nodes(3), &HistorySize { quick_steps: 20, steps: 80, changes: 1 });
}

fn setting(name: &str) -> Option<u64> {
    env::var(name).ok().map(|value| value.parse().unwrap())
}

fn first_seed() -> u64 {
    setting("TOLLBOOK_HISTORY_SEED").or_else(|| setting("PROPTEST_RNG_SEED")).unwrap_or(1)
}

/// `make test` runs one history of `quick_steps`. Other runs have histories of `steps`, until they
/// have applied `changes` or the number in `TOLLBOOK_HISTORY_CHANGES`.
struct HistorySize {
    quick_steps: usize,
    steps: usize,
    changes: usize,
}

fn check(deployment: Deployment, size: &HistorySize) {
    let given = setting("TOLLBOOK_HISTORY_CHANGES");
    let wanted = given.unwrap_or_else(|| cases(1, size.changes) as u64);
    let length = if given.is_some() { size.steps } else { cases(size.quick_steps, size.steps) };
    let mut applied = BTreeMap::<&str, u64>::new();
    let mut sent = 0;
    let mut reports = BTreeMap::new();
    for seed in first_seed().. {
        let steps = Vec::from_iter((0..length as u64).map(|at| StepSeed::new(seed, at)));
        let outcome = run(deployment, &steps);
        sent += outcome.sent;
        for template in outcome.applied {
            *applied.entry(template).or_default() += 1;
        }
        for finding in outcome.findings {
            reports.entry(finding.kind()).or_insert_with(|| {
                let report = format!("seed {seed}: {}", shrink(deployment, &steps, finding));
                eprintln!("{report}");
                report
            });
        }
        let total: u64 = applied.values().sum();
        let findings = reports.len();
        eprintln!(
            "seed {seed}: {sent} changes sent, {total} of {wanted} applied, {findings} findings"
        );
        if total >= wanted {
            break;
        }
    }
    let unused = templates().iter().filter(|it| it.is_change() && !applied.contains_key(it.text));
    eprintln!("never applied: {:#?}", Vec::from_iter(unused.map(|it| it.text)));
    assert!(reports.is_empty(), "{}", Vec::from_iter(reports.into_values()).join("\n\n"));
}

/// Leaves out ever smaller runs of steps, for as long as a finding of the same kind remains.
fn shrink(deployment: Deployment, steps: &[StepSeed], mut finding: Finding) -> String {
    let mut steps = steps[..=finding.step].to_vec();
    let mut size = steps.len() - 1;
    let mut runs = 0..setting("PROPTEST_MAX_SHRINK_ITERS").unwrap_or(u64::MAX);
    while size > 0 {
        let mut start = 0;
        while start + 1 < steps.len() && runs.next().is_some() {
            let mut fewer = steps.clone();
            fewer.drain(start..(start + size).min(steps.len() - 1));
            let mut found = run(deployment, &fewer).findings.into_iter();
            match found.find(|it| it.kind() == finding.kind()) {
                Some(same) => {
                    fewer.truncate(same.step + 1);
                    steps = fewer;
                    finding = same;
                }
                None => start += size,
            }
        }
        size = size.min(steps.len()) / 2;
    }
    finding.to_string()
}
