//! The results of a recheck, and their text and JSON output.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use serde_json::json;

use tollbook_audit::report::{Report, Strictness};
use tollbook_audit::verdict::{Conclusion, Verdict};

use super::records::CheckedIntent;
use crate::history::rfc_3339;

/// Why a call should not have passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ViolationKind {
    /// Its grant was not active, or is for another server, owner or policy.
    Grant,
    /// A rule of its policy denies it.
    Rule,
    /// Its tool is hidden, or not listed by the policy or the server.
    Tool,
    /// Its arguments do not fit the tool's schema.
    Schema,
    /// It exceeded a quota, or was not charged in full.
    Quota,
    /// A rule about data labels denies it.
    Label,
    /// It had no valid approval.
    Approval,
    /// A lock matched it.
    Lock,
    /// It had a value that was not known, and no approval.
    UnknownValue,
    /// It did not leave a mark that its policy requires.
    Mark,
    /// It, or its result, passed without the decision of an external check.
    Check,
}

/// One reason why one call should not have passed. It never holds an argument's value, except for
/// quota amounts, which the records show too.
#[derive(Clone, Debug, Serialize)]
pub struct Violation {
    pub call: String,
    /// The index of its intent.
    pub index: u64,
    /// Its time, as RFC 3339.
    pub time: String,
    pub grant: String,
    /// The grant's owner.
    pub user: Option<String>,
    pub server: String,
    /// The tool, or else the method.
    pub tool: String,
    /// Which check failed.
    pub kind: ViolationKind,
    /// A description of the failure.
    pub reason: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "violation: call {} (record {}, {}): `{}` called `{}` on `{}`, but {}",
            self.call, self.index, self.time, self.grant, self.tool, self.server, self.reason
        )
    }
}

/// Why a part of a call's check was impossible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum UncheckedReason {
    Unsigned,
    BeforeUpgrade,
    Grant,
    PolicyText,
    Definition,
    Pinning,
    NotCaptured,
    Omitted,
    TooLarge,
    NotExported,
    OutsidePeriod,
    Erased,
    Expired,
    PayloadLost,
    PayloadMismatch,
    Unreadable,
    SharedQuota,
    EarlierCalls,
    Labels,
    ApprovalRecords,
    ApprovedArguments,
    ApproverRoles,
    OwnerAuthentication,
    SetKey,
    SetRecords,
    TaskLock,
    ClaimsNotExported,
    ClaimsErased,
    ClaimsLost,
    MarkKey,
    MarkRecords,
    CheckMode,
    Indeterminate,
    UnreadCalls,
    UnprovenGroups,
    UnprovenLabel,
    UnprovenSet,
    UnprovenDecision,
    ResultRules,
    Prompt,
}

impl UncheckedReason {
    /// Explains the reason, and how to resolve it.
    #[must_use]
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Unsigned => "no checkpoint signs their records yet; export again later",
            Self::BeforeUpgrade => "they were made before the cluster was upgraded to 0.4",
            Self::Grant => "no record describes their grant at that time",
            Self::PolicyText => {
                "their policy's text is missing, does not match its digest, or needs a newer \
                 version"
            }
            Self::Definition => "their tool's definition is missing, or does not match its digest",
            Self::Pinning => "the records do not say whether their tool was quarantined for them",
            Self::NotCaptured => {
                "the policy reads their arguments, which were not captured; see `tollbook audit \
                 capture`"
            }
            Self::Omitted => "a rule reads an argument that their policy omits from the log",
            Self::TooLarge => "their arguments were over the capture limit",
            Self::NotExported => {
                "the policy reads their arguments; export with `--payloads`, and pass \
                 `--identity`, or pass `--recovery-key` for a backup or an archive"
            }
            Self::OutsidePeriod => {
                "the export has payloads, but not theirs, as for calls outside `--since` and \
                 `--until`; export a longer period to check them"
            }
            Self::Erased => "the key for their arguments was erased or is missing",
            Self::Expired => "their arguments were deleted after the retention period",
            Self::PayloadLost => {
                "their arguments were missing, damaged or not decryptable on the exporting node; \
                 export from another node"
            }
            Self::PayloadMismatch => {
                "the exported arguments are not those that the signed record commits to; export \
                 again"
            }
            Self::Unreadable => {
                "their tool's name is truncated, or their arguments are not strict JSON"
            }
            Self::SharedQuota => "they share a quota with other grants; recheck a whole export",
            Self::EarlierCalls => "their quota also counts calls from before the first record",
            Self::Labels => "a rule reads label counters, which include calls that are not here",
            Self::ApprovalRecords => "their approval was requested before the first record",
            Self::ApproverRoles => {
                "the records do not show whether the approvers had their role; recheck a whole \
                 export"
            }
            Self::ApprovedArguments => {
                "their arguments cannot be compared with the approved ones, since one is missing"
            }
            Self::OwnerAuthentication => {
                "the records do not show how their owner confirmed them; recheck a whole export"
            }
            Self::SetKey => {
                "a rule tests known values, whose key was erased or is not here; export with \
                 `--payloads`, and pass `--identity`"
            }
            Self::SetRecords => {
                "a rule tests known values, and their sets cannot be rebuilt from these records; \
                 recheck a whole export, from before any prune"
            }
            Self::TaskLock => "a tool was locked, and no record says which tool started their task",
            Self::ClaimsNotExported => {
                "a rule reads claims; export their period with `--payloads`, and pass `--identity`"
            }
            Self::MarkKey => {
                "their marks' key is not here; export with `--payloads`, and pass `--identity`"
            }
            Self::MarkRecords => "a rule tests marks, which calls that are not here may have left",
            Self::CheckMode => {
                "no record shows that their check was record-only; recheck a whole export"
            }
            Self::Indeterminate => {
                "a rule is indeterminate: an argument has another type or spelling than it \
                 expects, or it reads groups or claims that `--facts` must supply"
            }
            Self::UnreadCalls => "a limit or mark also counts an earlier call that cannot be read",
            Self::UnprovenGroups => "the approvers' groups are unknown; supply them in `--facts`",
            Self::UnprovenLabel => {
                "the records do not show this label's bytes; give tools the label in your policy, \
                 and test for more than 0"
            }
            Self::UnprovenSet => "the log had no set of that name; supply it in `--facts`",
            Self::UnprovenDecision => {
                "the check's decision is not recorded; supply it in `--facts`"
            }
            Self::ResultRules => "rules for results are not evaluated; remove them",
            Self::Prompt => {
                "approval was left to the client's prompt, whose answer is not recorded"
            }
            Self::ClaimsErased => "a rule reads claims, which were erased or not recorded",
            Self::ClaimsLost => "their claims were not decryptable or do not match; export again",
        }
    }
}

/// The calls that one reason applies to.
#[derive(Clone, Debug, Default, Serialize)]
pub struct UncheckedCalls {
    /// The number of calls.
    pub calls: u64,
    /// The ID of the first call, as an example.
    pub first_call: Option<String>,
}

/// The counts of a recheck. Each allowed call is confirmed, left to a prompt, violating,
/// excluded or unchecked.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RecheckTotals {
    /// Calls that the gateway denied. They did not pass, so they are not evaluated.
    pub denied: u64,
    /// Those of `denied` that were sent for approval.
    pub asked: u64,
    /// Allowed calls that passed every check.
    pub confirmed: u64,
    /// Calls that passed every check, and whose approval the policy left to the client's prompt.
    pub left_to_prompt: u64,
    /// Allowed calls that should not have passed.
    pub violating: u64,
    /// Calls whose check signed records make impossible, and a node's newest, unsigned calls.
    pub excluded: u64,
    /// Other calls, for which at least one check was impossible.
    pub unchecked: u64,
    /// Allowed calls with the decision of an external check, which is taken from the record.
    pub with_decisions: u64,
    /// The unchecked calls by reason. One call can have several reasons.
    #[serde(skip)]
    pub reasons: BTreeMap<UncheckedReason, UncheckedCalls>,
    /// The excluded calls by reason.
    #[serde(skip)]
    pub exclusions: BTreeMap<UncheckedReason, UncheckedCalls>,
}

impl RecheckTotals {
    /// Counts an allowed call. `is_explained` says that records explain each impossible check.
    pub(super) fn add(
        &mut self,
        intent: &CheckedIntent<'_>,
        found: &CallFindings,
        is_explained: bool,
    ) {
        if !found.violations.is_empty() {
            self.violating += 1;
        } else if !found.unchecked.is_empty() {
            let (total, reasons) = self.class(is_explained);
            *total += 1;
            for reason in &found.unchecked {
                let calls = reasons.entry(*reason).or_default();
                calls.calls += 1;
                calls.first_call.get_or_insert_with(|| (*intent.call).to_owned());
            }
        } else if intent.is_left_to_prompt() {
            self.left_to_prompt += 1;
        } else {
            self.confirmed += 1;
        }
    }

    /// A node signs its newest records within a second. A copy's will never be signed.
    pub(super) fn add_unsigned(&mut self, calls: u64, is_of_node: bool) {
        if calls > 0 {
            let (total, reasons) = self.class(is_of_node);
            *total += calls;
            reasons.entry(UncheckedReason::Unsigned).or_default().calls = calls;
        }
    }

    const fn class(
        &mut self,
        is_excluded: bool,
    ) -> (&mut u64, &mut BTreeMap<UncheckedReason, UncheckedCalls>) {
        if is_excluded {
            (&mut self.excluded, &mut self.exclusions)
        } else {
            (&mut self.unchecked, &mut self.reasons)
        }
    }
}

/// The overall result of a recheck.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecheckResult {
    /// Every allowed call passed every check.
    Enforced,
    /// At least one call should not have passed.
    Violated,
    /// No violation was found, but some calls could not be checked or may be left out, the export
    /// is partial, or there was no allowed call.
    Incomplete,
    /// The export failed verification, so no call was checked.
    Unverified,
}

/// The verification of an export, and the check of its calls.
#[derive(Debug)]
pub struct RecheckReport {
    /// As from `tollbook audit verify`.
    pub verification: Report,
    /// `None` if the verification failed.
    pub totals: Option<RecheckTotals>,
    /// Whether the auditor accepts that a partial export has no locks or suspensions.
    pub excludes_locks: bool,
}

impl RecheckReport {
    pub fn assess(&self) -> Verdict {
        self.assess_excluding(&[])
    }

    /// For an archive, which has all records that exist. If its log begins after a restore or a
    /// prune, the signed record of that explains what the first calls cannot be compared with.
    pub fn assess_archive(&self) -> Verdict {
        self.assess_excluding(&[UncheckedReason::EarlierCalls, UncheckedReason::ApprovalRecords])
    }

    fn assess_excluding(&self, explained: &[UncheckedReason]) -> Verdict {
        let of_log = self.verification.assess(Strictness::Lenient);
        let Some(totals) = &self.totals else { return of_log };
        let allowed =
            totals.confirmed + totals.left_to_prompt + totals.violating + totals.unchecked;
        let mut verdict = Verdict::after(
            allowed,
            "export a period with allowed calls whose arguments exist, or use an older backup",
        );
        let advice = "investigate each violation; `tollbook audit recheck` lists them";
        verdict.failed_times(totals.violating, "calls that should not have passed", advice);
        for (reason, of) in totals.reasons.iter().filter(|(it, _)| !explained.contains(it)) {
            let advice = if *reason == UncheckedReason::Erased {
                "no record says that the missing keys were erased; use a copy that has them"
                    .to_owned()
            } else {
                format!("some calls were not checked: {}", reason.explanation())
            };
            verdict.unchecked_times(of.calls, "calls that were not checked in full", &advice);
        }
        if self.may_lack_calls() {
            let advice = "ask for an export from a running node";
            verdict.unchecked("whether the newest calls are included", advice);
        }
        if self.may_lack_first_calls() {
            verdict.unchecked("whether the oldest calls are included", "ask for a whole export");
        }
        verdict.join(of_log);
        // Adding these records to the export would not help: nothing could prove that it has all.
        if self.verification.partial.is_some() {
            let locks = "locks and suspensions, which a partial export does not have";
            if self.excludes_locks {
                verdict.excluded(locks);
            } else {
                let advice =
                    "ask for a whole export, or run `recheck --no-locks`, or `report --no-recheck`";
                verdict.unchecked(locks, advice);
            }
        }
        verdict
    }

    #[must_use]
    pub fn result(&self) -> RecheckResult {
        match self.assess().conclusion() {
            _ if self.totals.is_none() => RecheckResult::Unverified,
            Conclusion::Failed => RecheckResult::Violated,
            Conclusion::Incomplete => RecheckResult::Incomplete,
            Conclusion::Passed => RecheckResult::Enforced,
        }
    }

    /// Whether a partial export could lack a grant's newest calls without a trace.
    fn may_lack_calls(&self) -> bool {
        let partial = self.verification.partial.as_ref();
        partial.is_some_and(|partial| partial.unproven_ends() > 0)
    }

    /// Whether a partial export could pass off omitted calls as pruned.
    fn may_lack_first_calls(&self) -> bool {
        let partial = self.verification.partial.as_ref();
        partial.is_some_and(|partial| partial.grants.values().any(|run| run.is_start_pruned))
    }

    pub(super) fn word(&self) -> &'static str {
        match self.result() {
            RecheckResult::Enforced => "enforced",
            RecheckResult::Violated => "violated",
            RecheckResult::Incomplete => "incomplete",
            RecheckResult::Unverified => "unverified",
        }
    }

    /// The aspects that this recheck does not cover, whatever its result.
    #[must_use]
    pub fn out_of_scope(&self) -> Vec<&'static str> {
        let mut lines = vec![
            "calls that bypassed the gateway, response filtering, and whether denials were \
             justified",
        ];
        if self.totals.as_ref().is_some_and(|totals| totals.with_decisions > 0) {
            lines.push(
                "the decisions of external checks, which were recorded, and not evaluated again",
            );
        }
        if self.verification.partial.is_some() {
            lines.push(
                "other grants, locks, suspensions, and whether this partial export has every \
                 change to its own grants, its tools and the retention of payloads",
            );
        }
        lines
    }

    /// The report as JSON, without the violations.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        let listed = |(reason, of): (&UncheckedReason, &UncheckedCalls)| {
            json!({
                "reason": reason,
                "explanation": reason.explanation(),
                "calls": of.calls,
                "first_call": of.first_call,
            })
        };
        let reasons = self.totals.iter().flat_map(|totals| &totals.reasons).map(listed);
        let exclusions = self.totals.iter().flat_map(|totals| &totals.exclusions).map(listed);
        let verification = serde_json::from_str::<serde_json::Value>(&self.verification.to_json());
        json!({
            "result": self.word(),
            "calls": self.totals,
            "not_checked": reasons.collect::<Vec<_>>(),
            "excluded": exclusions.collect::<Vec<_>>(),
            "next_step": self.assess().next_step(),
            "out_of_scope": self.out_of_scope(),
            "verification": verification.ok(),
        })
    }
}

impl fmt::Display for RecheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.word();
        let log = &self.verification;
        let Some(totals) = &self.totals else {
            return write!(
                f,
                "{word}: the export failed verification, so no call was checked\n{log}"
            );
        };
        let calls = |count: u64| format!("{count} call{}", if count == 1 { "" } else { "s" });
        match (totals.violating, totals.unchecked) {
            (0, 0) if self.may_lack_calls() => writeln!(
                f,
                "{word}: no violation found, but nothing proves that the newest calls are \
                 included; ask for an export from a running node"
            )?,
            (0, 0) if self.may_lack_first_calls() => writeln!(
                f,
                "{word}: no violation found, but the log was pruned, and nothing proves that the \
                 oldest remaining calls are included; ask for a whole export"
            )?,
            (0, 0) if totals.confirmed + totals.left_to_prompt == 0 => writeln!(
                f,
                "{word}: nothing was checked, because these records have no allowed call that can \
                 be checked"
            )?,
            (0, 0) if log.has_unconfirmed_keys() => {
                writeln!(
                    f,
                    "{word}: no violation found, but nothing shows who signed the records"
                )?;
            }
            (0, 0) if log.partial.is_some() && !self.excludes_locks => writeln!(
                f,
                "{word}: no violation found, but a partial export cannot show whether a call \
                 passed a lock or a suspension; ask for a whole export"
            )?,
            (0, 0) if totals.excluded > 0 => {
                writeln!(
                    f,
                    "{word}: every allowed call that is not excluded complied with its policy"
                )?;
            }
            (0, 0) => writeln!(f, "{word}: every allowed call complied with its policy")?,
            (0, count) => writeln!(
                f,
                "{word}: no violation found, but {} could not be checked in full",
                calls(count)
            )?,
            (count, _) => writeln!(f, "{word}: {} should not have passed", calls(count))?,
        }
        writeln!(
            f,
            "calls: {} confirmed, {} in violation, {} not checked, {} denied by the gateway",
            totals.confirmed,
            totals.violating,
            totals.unchecked,
            totals.denied - totals.asked
        )?;
        if totals.left_to_prompt > 0 {
            let count = calls(totals.left_to_prompt);
            writeln!(f, "left to the client's prompt: {count}; no record has the user's answer")?;
        }
        if totals.asked > 0 {
            writeln!(f, "sent for approval: {}", calls(totals.asked))?;
        }
        for (label, reasons) in [("excluded", &totals.exclusions), ("not checked", &totals.reasons)]
        {
            for (reason, of) in reasons {
                let first = of.first_call.as_ref().map(|call| format!(" (first: {call})"));
                let count = calls(of.calls);
                let first = first.unwrap_or_default();
                writeln!(f, "{label}: {count}{first}: {}", reason.explanation())?;
            }
        }
        if let Some(partial) = &log.partial {
            let from = partial.selection.from;
            let until = partial.selection.until;
            for (side, edge) in [("before", from), ("at or after", until)] {
                if let Some(edge) = edge {
                    writeln!(f, "out of scope: calls {side} {}", rfc_3339(edge.0))?;
                }
            }
        }
        for line in self.out_of_scope() {
            writeln!(f, "out of scope: {line}")?;
        }
        writeln!(f, "audit log: {}", log.verdict.name())?;
        log.exceptions().iter().try_for_each(|line| writeln!(f, "  warning: {line}"))?;
        let limits = log.not_checked();
        let mut limits = limits.iter().filter(|line| !line.starts_with("policy decisions"));
        limits.try_for_each(|line| writeln!(f, "  not checked: {line}"))
    }
}

/// The findings so far for one call.
#[derive(Debug, Default)]
pub(super) struct CallFindings {
    pub(super) violations: Vec<(ViolationKind, String)>,
    pub(super) unchecked: Vec<UncheckedReason>,
    /// The first rule of an auditor's policy that could not be evaluated.
    pub(super) indeterminate_rule: Option<String>,
}

impl CallFindings {
    pub(super) fn violates(&mut self, kind: ViolationKind, reason: impl Into<String>) {
        self.violations.push((kind, reason.into()));
    }

    pub(super) fn cannot_check(&mut self, reason: UncheckedReason) {
        if !self.unchecked.contains(&reason) {
            self.unchecked.push(reason);
        }
    }
}
