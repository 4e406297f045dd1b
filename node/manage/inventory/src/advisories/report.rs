//! The result of a check for advisories. Its JSON form is the output of `server advisories`.

use serde::Serialize;

use tollbook_base::text::shown;

/// How many problems a report lists. It counts the others.
const LISTED_PROBLEMS_MAX: usize = 100;
const PROBLEM_CHARS_MAX: usize = 1000;

/// What a mirror of advisories says about the inventory. Text from files is safe for a terminal.
#[derive(Debug, Default, Serialize)]
pub struct AdvisoryReport {
    /// How many different advisories were read.
    pub advisories: usize,
    /// When the newest advisory was modified, in RFC 3339. Shows the age of the mirror.
    pub newest: Option<String>,
    /// The servers with a package that was compared with the advisories.
    pub checked: Vec<String>,
    pub not_checked: Vec<UncheckedServer>,
    pub matches: Vec<AdvisoryMatch>,
    /// With any problem, there may be more matches than the report has.
    pub problems: Vec<AdvisoryProblem>,
    /// The number of problems, including those that are not listed.
    pub problem_count: usize,
    /// Always false: only a server's own package is checked.
    pub dependencies_checked: bool,
}

/// A vulnerability in the package that a server runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AdvisoryMatch {
    pub server: String,
    pub ecosystem: &'static str,
    pub package: String,
    pub version: String,
    pub id: String,
    /// Other IDs of the same vulnerability.
    pub aliases: Vec<String>,
    /// The database's rating, a CVSS vector, or `malicious`.
    pub severity: Option<String>,
    pub summary: Option<String>,
    /// The first later version that has the fix.
    pub fixed: Option<String>,
    /// The shell command that stops the server's calls and processes.
    pub lock: String,
}

/// A server that runs code which could not be compared with the advisories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UncheckedServer {
    pub server: String,
    pub reason: String,
}

/// Something that makes the result incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AdvisoryProblem {
    /// The path, or `ARCHIVE:FILE`. `None` if the problem is not in one file.
    pub file: Option<String>,
    pub message: String,
}

impl AdvisoryReport {
    pub(super) fn add_problem(&mut self, file: Option<&str>, message: &str) {
        self.problem_count += 1;
        // Problems of the whole mirror are few, and are always listed.
        if self.problems.len() < LISTED_PROBLEMS_MAX || file.is_none() {
            self.problems.push(AdvisoryProblem {
                file: file.map(|file| shown(file, PROBLEM_CHARS_MAX)),
                message: shown(message, PROBLEM_CHARS_MAX),
            });
        }
    }
}

/// The command that locks a server. An advisory's ID is untrusted, so a shell must not expand it.
pub(super) fn lock_command(server: &str, id: &str) -> String {
    let word = |text: &str| {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.:".contains(it);
        if text.chars().all(is_plain) {
            text.to_owned()
        } else {
            format!("'{}'", text.replace('\'', "'\\''"))
        }
    };
    let reason = word(&format!("advisory {id}"));
    format!("tollbook lock add --server {} --reason {reason}", word(server))
}
