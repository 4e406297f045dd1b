//! The working paper of an auditor's own test: what was tested, the totals, and each finding. The
//! test needs the policy evaluator, so the report's caller runs it.

use std::collections::BTreeMap;

use tollbook_audit::hex;
use tollbook_audit::report::{CheckpointCoverage, Report, Strictness};

/// How a finding counts for the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingWeight {
    /// It is counted, and not listed.
    Passed,
    /// It is listed, and needs no action.
    Note,
    Exception,
    Unchecked,
}

/// What a test can find about a call or a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FindingKind {
    pub weight: FindingWeight,
    /// For programs.
    pub name: &'static str,
    /// What its total counts.
    pub label: &'static str,
}

/// The call that a finding is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FindingCall {
    /// The index of its intent.
    pub record: u64,
    pub id: String,
    /// As RFC 3339.
    pub time: String,
    /// The grant's owner, or else its name.
    pub user: String,
    pub server: String,
    pub tool: String,
}

/// One line of a working paper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaperFinding {
    pub kind: FindingKind,
    pub call: Option<FindingCall>,
    /// The line of the auditor's file.
    pub line: Option<u64>,
    /// The values by which a row and a call are matched.
    pub key: String,
    pub detail: String,
}

impl PaperFinding {
    pub const COLUMNS: [&str; 10] =
        ["finding", "record", "call", "time", "user", "server", "tool", "line", "key", "detail"];

    /// A text for each of [`Self::COLUMNS`].
    #[must_use]
    pub fn cells(&self) -> [String; 10] {
        let record = self.call.as_ref().map(|call| call.record);
        let [record, line] = [record, self.line].map(|it| it.map(|it| it.to_string()));
        let FindingCall { id, time, user, server, tool, .. } =
            self.call.clone().unwrap_or_default();
        [
            self.kind.name.to_owned(),
            record.unwrap_or_default(),
            id,
            time,
            user,
            server,
            tool,
            line.unwrap_or_default(),
            self.key.clone(),
            self.detail.clone(),
        ]
    }
}

/// The result of one test. A reviewer can repeat it from `basis`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkingPaper {
    pub title: &'static str,
    /// Labels and texts, in display order.
    pub basis: Vec<(&'static str, String)>,
    pub totals: BTreeMap<FindingKind, u64>,
    /// The calls and rows that were not tested, by reason.
    pub left_out: BTreeMap<&'static str, u64>,
    /// Why the result is incomplete, even if nothing was unchecked.
    pub gaps: Vec<String>,
    /// The first findings of each kind.
    pub findings: Vec<PaperFinding>,
    /// The exit code of a verification that has failed.
    failure: Option<u8>,
}

impl WorkingPaper {
    /// The findings of one kind that a paper keeps.
    pub const KEPT: u64 = 200;

    /// An empty paper about a log that has been verified.
    #[must_use]
    pub fn new(title: &'static str, log: &Report) -> Self {
        let checkpoint = match log.covered {
            CheckpointCoverage::To { size, root } => format!("{size} records, root {}", hex(&root)),
            CheckpointCoverage::NoQuorum | CheckpointCoverage::Nothing => "none".to_owned(),
        };
        let mut basis = Vec::from([
            ("log", log.origin.clone().unwrap_or_default()),
            ("checkpoint", checkpoint),
            ("verification", log.verdict.name().to_owned()),
        ]);
        basis.extend(log.finding.as_ref().map(|finding| ("failure", finding.to_string())));
        basis.extend(log.exceptions().into_iter().map(|line| ("warning", line)));
        basis.extend(log.trust.as_ref().map(|trust| ("trust file SHA-256", trust.sha256.clone())));
        let limits = log.not_checked().into_iter().filter(|it| !it.starts_with("policy decisions"));
        basis.extend(limits.map(|line| ("not verified", line)));
        let failure = Some(log.exit_code(Strictness::Lenient)).filter(|code| *code != 0);
        Self { title, basis, failure, ..Self::default() }
    }

    #[must_use]
    pub const fn is_verified(&self) -> bool {
        self.failure.is_none()
    }

    /// Counts one more of a kind, and returns its total.
    pub fn count(&mut self, kind: FindingKind) -> u64 {
        let total = self.totals.entry(kind).or_default();
        *total += 1;
        *total
    }

    pub fn add(&mut self, finding: PaperFinding) {
        if self.count(finding.kind) <= Self::KEPT {
            self.findings.push(finding);
        }
    }

    pub fn leave_out(&mut self, reason: &'static str) {
        *self.left_out.entry(reason).or_default() += 1;
    }

    /// The result as a word, and the exit code.
    #[must_use]
    pub fn result(&self) -> (&'static str, u8) {
        let has = |weight| self.totals.iter().any(|(kind, n)| kind.weight == weight && *n > 0);
        match self.failure {
            Some(code) => ("unverified", code),
            None if has(FindingWeight::Exception) => ("exceptions", 3),
            None if has(FindingWeight::Unchecked) || !self.gaps.is_empty() => ("incomplete", 4),
            None => ("passed", 0),
        }
    }

    /// The gaps, what was left out, and the basis, as labels and texts.
    pub fn facts(&self) -> impl Iterator<Item = (&'static str, String)> {
        let gaps = self.gaps.iter().map(|gap| ("incomplete", gap.clone()));
        let left_out = self.left_out.iter().map(|(why, n)| ("left out", format!("{why}: {n}")));
        gaps.chain(left_out).chain(self.basis.iter().cloned())
    }

    /// Says how to see the findings that were not kept, if there are any.
    #[must_use]
    pub fn more(&self) -> Option<String> {
        let listed = self.totals.iter().filter(|(kind, _)| kind.weight != FindingWeight::Passed);
        let more = listed.map(|(_, total)| total.saturating_sub(Self::KEPT)).sum::<u64>();
        (more > 0).then(|| format!("{more} further findings are not shown; `--format csv` has all"))
    }
}
