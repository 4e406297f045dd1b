//! The working paper of an auditor's own test: what was tested, the totals, and each finding. The
//! test needs the policy evaluator, so the report's caller runs it.

use std::collections::BTreeMap;

use tollbook_audit::hex;
use tollbook_audit::report::{CheckpointCoverage, Report, Strictness};
use tollbook_audit::verdict::{Conclusion, Verdict};

use crate::accounting::{Accounting, ItemClass};
use crate::money::PaperMoney;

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
    /// That of the row, or else that of the call.
    pub amount: Option<PaperMoney>,
}

impl PaperFinding {
    pub const COLUMNS: [&str; 12] = [
        "finding", "record", "call", "time", "user", "server", "tool", "line", "key", "detail",
        "amount", "currency",
    ];

    /// A text for each of [`Self::COLUMNS`].
    #[must_use]
    pub fn cells(&self) -> [String; 12] {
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
            self.amount.as_ref().map(PaperMoney::plain).unwrap_or_default(),
            self.amount.as_ref().map(|money| money.currency.clone()).unwrap_or_default(),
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
    /// The sums of their amounts, by currency.
    money: BTreeMap<String, BTreeMap<FindingKind, i128>>,
    pub calls: Accounting,
    /// `None` if the test reads no file with rows.
    pub rows: Option<Accounting>,
    /// Why the result is incomplete, even if nothing was unchecked.
    pub gaps: Vec<String>,
    /// The first findings of each kind.
    pub findings: Vec<PaperFinding>,
    /// The verdict of each log's verification.
    logs: Vec<Verdict>,
    has_unsound_log: bool,
}

impl WorkingPaper {
    /// The findings of one kind that a paper keeps.
    pub const KEPT: u64 = 200;

    #[must_use]
    pub fn new(title: &'static str) -> Self {
        Self { title, ..Self::default() }
    }

    /// Adds the result of verifying one of the logs that the test reads.
    pub fn add_log(&mut self, log: &Report) {
        let checkpoint = match log.covered {
            CheckpointCoverage::To { size, root } => format!("{size} records, root {}", hex(&root)),
            CheckpointCoverage::NoQuorum | CheckpointCoverage::Nothing => "none".to_owned(),
        };
        let basis = &mut self.basis;
        basis.extend([
            ("log", log.origin.clone().unwrap_or_default()),
            ("checkpoint", checkpoint),
            ("verification", log.verdict.name().to_owned()),
        ]);
        basis.extend(log.finding.as_ref().map(|finding| ("failure", finding.to_string())));
        basis.extend(log.exceptions().into_iter().map(|line| ("warning", line)));
        basis.extend(log.trust.as_ref().map(|trust| ("trust file SHA-256", trust.sha256.clone())));
        let limits = log.not_checked().into_iter().filter(|it| !it.starts_with("policy decisions"));
        basis.extend(limits.map(|line| ("not verified", line)));
        self.logs.push(log.assess(Strictness::Lenient));
        self.has_unsound_log |= !log.is_sound();
    }

    #[must_use]
    pub const fn is_verified(&self) -> bool {
        !self.has_unsound_log
    }

    /// Counts one more of a kind, and returns its total.
    pub fn count(&mut self, kind: FindingKind, amount: Option<&PaperMoney>) -> u64 {
        if let Some(PaperMoney { units, currency }) = amount {
            let sum = self.money.entry(currency.clone()).or_default().entry(kind).or_default();
            *sum = sum.saturating_add(*units);
        }
        let total = self.totals.entry(kind).or_default();
        *total += 1;
        *total
    }

    pub fn add(&mut self, finding: PaperFinding) {
        if self.count(finding.kind, finding.amount.as_ref()) <= Self::KEPT {
            self.findings.push(finding);
        }
    }

    /// The sum of each currency's amounts, for each kind that has any.
    pub fn money(&self) -> impl Iterator<Item = (FindingKind, PaperMoney)> {
        self.money.iter().flat_map(|(currency, sums)| {
            let money = |units| PaperMoney { units, currency: currency.clone() };
            sums.iter().map(move |(kind, units)| (*kind, money(*units)))
        })
    }

    /// The accounting of the calls, and that of the rows.
    pub fn accountings(&self) -> impl Iterator<Item = (&'static str, &Accounting)> {
        let calls = self.is_verified().then_some(("calls", &self.calls));
        calls.into_iter().chain(self.rows.as_ref().map(|rows| ("rows", rows)))
    }

    /// The number of findings of this weight.
    #[must_use]
    pub fn total_of(&self, weight: FindingWeight) -> u64 {
        self.totals.iter().filter(|(kind, _)| kind.weight == weight).map(|(_, total)| total).sum()
    }

    pub fn assess(&self) -> Verdict {
        let mut verdict = Verdict::after(self.logs.len(), "name an audit log");
        self.logs.iter().for_each(|log| verdict.join(log.clone()));
        let exceptions = self.total_of(FindingWeight::Exception);
        verdict.failed_times(exceptions, "exceptions", "find the cause of each listed exception");
        for gap in &self.gaps {
            verdict.unchecked(gap, gap);
        }
        let advice = "supply what the findings above ask for, or narrow the test with its flags";
        let undetermined = self.total_of(FindingWeight::Unchecked);
        verdict.unchecked_times(undetermined, "undetermined findings", advice);
        for (subject, accounting) in self.accountings().filter(|(_, it)| !it.is_complete()) {
            let untested = accounting.count(ItemClass::Untested);
            verdict.unchecked(format!("untested {subject}: {untested}"), advice);
        }
        verdict
    }

    /// The result as a word.
    #[must_use]
    pub fn result(&self) -> &'static str {
        match self.assess().conclusion() {
            _ if self.has_unsound_log => "unverified",
            Conclusion::Failed => "exceptions",
            conclusion @ (Conclusion::Passed | Conclusion::Incomplete) => conclusion.name(),
        }
    }

    /// The gaps, the accounting with what was left out, and the basis, as labels and texts.
    pub fn facts(&self) -> impl Iterator<Item = (&'static str, String)> {
        let gaps = self.gaps.iter().map(|gap| ("incomplete", gap.clone()));
        let accountings = self.accountings().flat_map(|(subject, accounting)| {
            let left_out = accounting.left_out().map(|(reason, class, count)| {
                ("left out", format!("{reason}: {count} ({})", class.name()))
            });
            [(if subject == "rows" { "all rows" } else { "all calls" }, accounting.equation())]
                .into_iter()
                .chain(left_out)
        });
        gaps.chain(accountings).chain(self.basis.iter().cloned())
    }

    /// Says how to see the findings that were not kept, if there are any.
    #[must_use]
    pub fn more(&self) -> Option<String> {
        let listed = self.totals.iter().filter(|(kind, _)| kind.weight != FindingWeight::Passed);
        let more = listed.map(|(_, total)| total.saturating_sub(Self::KEPT)).sum::<u64>();
        (more > 0).then(|| format!("{more} further findings are not shown; `--format csv` has all"))
    }
}
