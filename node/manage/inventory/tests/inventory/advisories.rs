//! Which advisories match a version. All advisories here are invented.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use tollbook_inventory::Ecosystem::{self, Npm, PyPi};
use tollbook_inventory::{AdvisoryReport, InventoryEntry, PackageRelease, check_advisories};

pub(crate) fn entry(ecosystem: Ecosystem, name: &str, version: &str) -> InventoryEntry {
    let (name, version) = (name.to_owned(), version.to_owned());
    InventoryEntry {
        server: "files".to_owned(),
        release: Ok(PackageRelease { ecosystem, name, version }),
    }
}

/// An advisory for every version of a package.
pub(crate) fn advisory(id: &str, ecosystem: &str, name: &str) -> Value {
    json!({
        "id": id,
        "modified": "2025-01-02T03:04:05.678Z",
        "affected": [{
            "package": {"ecosystem": ecosystem, "name": name},
            "ranges": [range("ECOSYSTEM", "introduced:0")],
        }],
    })
}

/// `events` is a list such as `introduced:0 fixed:1.0.0`.
fn range(kind: &str, events: &str) -> Value {
    let events = events.split(' ').map(|event| event.split_once(':').unwrap());
    json!({"type": kind, "events": Vec::from_iter(events.map(|(key, at)| json!({key: at})))})
}

pub(crate) fn check_path(inventory: &[InventoryEntry], path: &Path) -> AdvisoryReport {
    check_advisories(inventory, &[path.to_owned()], &mut |_| {})
}

fn check(inventory: &[InventoryEntry], advisories: &[Value]) -> AdvisoryReport {
    let folder = tempfile::tempdir().unwrap();
    for (at, advisory) in advisories.iter().enumerate() {
        crate::write(&folder.path().join(format!("{at}.json")), advisory.to_string());
    }
    check_path(inventory, folder.path())
}

/// For each version: the fixed version or `+` for a match, `-` for none, and `?` for a problem.
fn outcomes(ecosystem: Ecosystem, ranges: &[Value], listed: &[&str], versions: &str) -> String {
    let mut advisory = advisory("TEST-1", ecosystem.name(), "notes");
    advisory["affected"][0]["ranges"] = json!(ranges);
    advisory["affected"][0]["versions"] = json!(listed);
    let outcome = |version| {
        let report = check(&[entry(ecosystem, "notes", version)], &[advisory.clone()]);
        assert_eq!(report.checked.is_empty(), report.problem_count > 0);
        match (report.matches.first(), report.problem_count) {
            (Some(found), 0) => found.fixed.clone().unwrap_or_else(|| "+".to_owned()),
            (None, 0) => "-".to_owned(),
            (_, _) => "?".to_owned(),
        }
    };
    Vec::from_iter(versions.split(' ').map(outcome)).join(" ")
}

#[test]
fn semver_ranges_follow_the_osv_algorithm() {
    for (events, versions, expected) in [
        ("introduced:0", "0.0.0-a 9.0.0 nightly", "+ + +"),
        ("introduced:0 fixed:1.10.0", "0.0.0-a 1.9.0 1.10.0-rc.1", "1.10.0 1.10.0 1.10.0"),
        ("introduced:0 fixed:1.10.0+b", "1.10.0 1.10.0+a 2.0.0 nightly", "- - - ?"),
        ("introduced:1.0.0 last_affected:1.2.0", "0.9.0 1.0.0 1.2.0+x 1.2.1", "- + + -"),
        (
            "fixed:3.2.5 introduced:3.0.0 fixed:1.0.2 introduced:1.0.0",
            "0.1.0 1.0.1 2.0.0 3.0.0 3.2.5",
            "- 1.0.2 - 3.2.5 -",
        ),
        ("last_affected:1.0.0 introduced:1.0.0", "0.9.0 1.0.0 1.0.1", "- + -"),
        ("introduced:0 last_affected:1.0.0 introduced:1.0.0", "1.0.0 1.0.1", "+ +"),
        ("introduced:0 fixed:1.0.0 introduced:1.0.0", "1.0.0", "+"),
        ("introduced:0 introduced:1.0.0 fixed:1.0.0 fixed:2.0.0", "0.5.0 1.0.0", "2.0.0 2.0.0"),
        ("introduced:1.0.0 fixed:1.0.0", "1.0.0 2.0.0", "- -"),
        ("introduced:0 limit:1.0.0 limit:2.0.0", "1.5.0 2.0.0", "+ -"),
        ("introduced:1.0.0 limit:2.0.0 limit:*", "3.0.0", "+"),
        ("introduced:v1.2 fixed:2025.07.01", "1.1.9 1.2.0 2025.7.1", "- 2025.07.01 -"),
        ("introduced:0 fixed:soon", "1.0.0", "?"),
        ("introduced:0 fixed:1.0.0.1", "1.0.0", "?"),
        ("introduced:0 fixd:1.0.0", "2.0.0", "?"),
        ("fixed:2.0.0", "1.0.0", "?"),
    ] {
        for kind in ["SEMVER", "ECOSYSTEM"] {
            let found = outcomes(Npm, &[range(kind, events)], &[], versions);
            assert_eq!(found, expected, "{kind} {events}");
        }
    }
}

#[test]
fn python_versions_are_ordered_as_pep_440_says() {
    let ranges = [range("ECOSYSTEM", "introduced:1.0a1 fixed:1.0.post2")];
    let versions = "1.0.dev1 1.0rc1 1.0.0 1.0.post1 1.0.post2 1!0.1 latest";
    let expected = "- 1.0.post2 1.0.post2 1.0.post2 - - ?";
    assert_eq!(outcomes(PyPi, &ranges, &[], versions), expected);
    let ranges = [range("SEMVER", "introduced:0 fixed:2.0.0")];
    assert_eq!(outcomes(PyPi, &ranges, &[], "1.0 2.0.0 1.0rc1"), "2.0.0 - ?");
}

#[test]
fn a_list_of_versions_counts_beside_ranges() {
    let git = [range("GIT", "introduced:0 fixed:3f38f73")];
    assert_eq!(outcomes(PyPi, &git, &["1.0", "odd"], "1.0.0 odd 1.1 other"), "+ + - ?");
    assert_eq!(outcomes(PyPi, &git, &[], "1.0"), "?");
    let unknown = [range("CALENDAR", "introduced:0")];
    assert_eq!(outcomes(Npm, &unknown, &["1.0.0"], "1.0.0 1.0.1"), "+ ?");
}

#[test]
fn only_python_names_are_normalized() {
    let inventory = [entry(PyPi, "notes-mcp", "1"), entry(Npm, "a-b", "1.0.0")];
    let report = check(
        &inventory,
        &[
            advisory("TEST-1", "PyPI", "Notes_.MCP"),
            advisory("TEST-2", "npm", "a_b"),
            advisory("TEST-3", "npm", "notes-mcp"),
            advisory("TEST-4", "Go", "a-b"),
        ],
    );
    assert_eq!(Vec::from_iter(report.matches.iter().map(|it| &it.id)), ["TEST-1"]);
    assert_eq!((report.advisories, report.problem_count), (4, 0));
}

#[test]
fn the_newest_copy_of_an_advisory_decides_whether_it_is_withdrawn() {
    let copy = |modified: &str, withdrawn: Option<&str>| {
        let mut copy = advisory("TEST-1", "npm", "notes");
        (copy["modified"], copy["withdrawn"]) = (json!(modified), json!(withdrawn));
        copy
    };
    let (old, new) = ("2024-01-01T00:00:00Z", "2024-01-01T00:00:00.5Z");
    for (copies, expected) in [
        ([copy(old, None), copy(new, Some(new))], 0),
        ([copy(new, Some(new)), copy(old, None)], 0),
        ([copy(old, Some(old)), copy(new, None)], 1),
        ([copy(old, None), copy(old, None)], 1),
        ([copy(old, None), copy(new, Some("2999-01-01T00:00:00Z"))], 1),
        ([copy(old, None), copy(new, Some("0001-01-01T00:00:00Z"))], 1),
    ] {
        let report = check(&[entry(Npm, "notes", "1.0.0")], &copies);
        assert_eq!((report.matches.len(), report.problem_count), (expected, 0), "{copies:?}");
    }
}

#[test]
fn aliases_are_reported_once() {
    let mut all = ["A-1", "B-1", "C-1", "MAL-1"].map(|id| advisory(id, "npm", "notes"));
    all[0]["aliases"] = json!(["CVE-1"]);
    all[0]["details"] = json!("\nFirst line\nSecond line");
    all[1]["aliases"] = json!(["CVE-2"]);
    all[1]["database_specific"] = json!({"severity": "HIGH"});
    all[2]["aliases"] = json!(["CVE-1", "CVE-2"]);
    all[0]["affected"][0]["ranges"] = json!([range("SEMVER", "introduced:0 fixed:1.10.0")]);
    all[1]["affected"][0]["ranges"] = json!([range("SEMVER", "introduced:0 fixed:1.9.0")]);
    let twice = [entry(Npm, "notes", "1.0.0"), entry(Npm, "notes", "1.0.0")];
    let report = check(&twice, &all);
    assert_eq!(report.matches.len(), 2);
    assert_eq!(
        json!(report.matches[0]),
        json!({
            "server": "files", "ecosystem": "npm", "package": "notes", "version": "1.0.0",
            "id": "B-1", "aliases": ["A-1", "C-1", "CVE-1", "CVE-2"], "severity": "high",
            "summary": "First line", "fixed": "1.10.0",
            "lock": "tollbook lock add --server files --reason 'advisory B-1'",
        })
    );
    assert_eq!(report.matches[1].severity.as_deref(), Some("malicious"));
    assert_eq!(report.newest.as_deref(), Some("2025-01-02T03:04:05Z"));
}

#[test]
fn an_advisory_controls_neither_the_terminal_nor_the_suggested_command() {
    let mut hostile = advisory("X'; echo $(id) '", "npm", "notes");
    hostile["summary"] = json!("a\u{1b}[2Jb");
    let report = check(&[entry(Npm, "notes", "1.0.0")], &[hostile]);
    assert_eq!(report.matches[0].summary.as_deref(), Some("a\u{fffd}[2Jb"));
    let script = format!("tollbook() {{ printf '%s|' \"$@\"; }}; {}", report.matches[0].lock);
    let output = Command::new("sh").args(["-c", &script]).output().unwrap();
    let expected = "lock|add|--server|files|--reason|advisory X'; echo $(id) '|";
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
}

#[test]
fn a_mirror_of_another_ecosystem_is_a_problem() {
    let mut shared = advisory("TEST-1", "PyPI", "other");
    let npm = advisory("TEST-1", "npm", "other")["affected"][0].clone();
    shared["affected"].as_array_mut().unwrap().push(npm);
    let mirror = [shared, advisory("TEST-2", "PyPI", "other")];
    let report = check(&[entry(Npm, "notes", "1.0.0")], &mirror);
    assert_eq!(report.problem_count, 1);
    assert!(report.problems[0].message.starts_with("the inventory has npm packages"));
    assert_eq!(report.not_checked[0].reason, "the mirror lacks npm");
    assert!(report.checked.is_empty());
}
