//! The summary that begins a report, in words for a reader who is not an engineer. Every list has a
//! limit, so that the summary fits on one printed page.

use super::actors::{ActorNames, is_automatic};
use super::control::{TokenChanges, TwoPersonPeriods};
use super::events::{EventGroup, NotableEvent, NotableEvents, NotableKind, SIGNING_KEY_PREFIX};
use super::review::LastReview;
use super::show::{count, minute, plural, shortened};
use super::{Evidence, basis, recheck};
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{RecordKind, RecordText, RecordView};
use tollbook_audit::record::Micros;
use tollbook_audit::report::{CheckpointCoverage, TrustOrigin, VerificationResult};
use tollbook_audit::verify::Depth;

/// The most servers that the summary names.
pub(super) const SERVERS_MAX: usize = 5;
/// The most break-glass events that the summary names.
const BREAK_GLASS_MAX: usize = 3;
/// Characters of a name, and of a reason, in the summary. The entries have the whole text.
const NAME_CHARS_MAX: usize = 40;
const REASON_CHARS_MAX: usize = 70;
/// The most time between two records of one admin request.
pub(super) const ONE_REQUEST_US: u64 = 5_000_000;
/// The categories of changes, each with its action prefixes.
const CHANGED: [(&str, &[&str]); 8] = [
    ("grants", &["grant_"]),
    ("policies", &["policy_", "guardrails_", "check_"]),
    ("servers and tools", &["server_", "tools_", "oauth_"]),
    ("users and roles", &["role_", "owner_", "sign_in_rules", "team_"]),
    ("credentials", &["credential_", "vault_"]),
    ("locks", &["lock_add", "lock_remove", "lock_set"]),
    ("known values", &["set_"]),
    ("other settings", &[""]),
];
/// Prefixes of the actions that change no setting, unless [`CHANGED`] names them.
const NO_CHANGES: [&str; 11] = [
    "apply",
    "break_glass",
    "change_",
    "user_erase",
    "join_refused",
    "labels_add",
    "lock_expire",
    // Its `key` record is counted.
    "log_key_rotate",
    "recover",
    "review_",
    "sign_in",
];
/// Prefixes of the stored credentials that hold the gateway's own keys and tokens.
const OWN_SECRETS: [&str; 3] = ["oauth:", "payload:", SIGNING_KEY_PREFIX];

/// The changes, approvals and break-glass events of a report.
#[derive(Clone, Debug, Default)]
pub(super) struct OversightTotals {
    /// In the order of [`CHANGED`].
    changes: [u64; CHANGED.len()],
    pub(super) calls: ReviewCounts,
    pub(super) proposals: ReviewCounts,
    /// Calls that their grant's owner confirmed. They are not among the approvals in `calls`.
    pub(super) confirmations: u64,
    /// Those of `confirmations` that came from the agent's client.
    pub(super) client_confirmations: u64,
    /// Whether the next `approval` record is an owner's confirmation.
    is_confirming: bool,
    pub(super) two_person: TwoPersonPeriods,
    pub(super) by_token: TokenChanges,
    pub(super) break_glass: u64,
    pub(super) review: LastReview,
    pub(super) events: NotableEvents,
    /// Changes of keys that users made.
    key_changes: u64,
    /// Changes that no user made, or that only follow from another change.
    pub(super) automatic_changes: u64,
    /// The time, actor and reason of the first break-glass events.
    first_break_glass: Vec<(Micros, String, String)>,
    /// The server that the last `admin` record added, and the time.
    added_server: Option<(String, Micros)>,
    /// The time, action, holder and set of the last change to known values.
    last_set_change: (u64, [String; 3]),
}

/// Approvers' decisions. One request can have several.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReviewCounts {
    pub(super) approved: u64,
    pub(super) rejected: u64,
}

impl OversightTotals {
    pub(super) fn add(
        &mut self,
        index: u64,
        view: &RecordView<'_>,
        record: &str,
        actors: &ActorNames,
    ) {
        let changes_before = self.changes();
        self.count(index, view, record);
        if matches!(view.kind, RecordKind::Admin | RecordKind::Key) {
            let fields = Fields::of(record);
            let [actor, action] =
                ["actor", "action"].map(|name| fields.text(name).map_or("", RecordText::raw));
            let is_change = self.changes() > changes_before;
            self.by_token.add(view.t, action, actors.type_of(actor, action), is_change);
        }
    }

    fn count(&mut self, index: u64, view: &RecordView<'_>, record: &str) {
        if let Some(event) = NotableEvent::of(view, record) {
            let is_of_key = event.kind.group() == EventGroup::KeyChanges;
            if is_of_key && is_automatic(&event.actor, "") {
                self.automatic_changes += 1;
            } else if is_of_key {
                self.key_changes += 1;
            }
            self.events.add(index, event, view, record);
            if is_of_key {
                return;
            }
        }
        if view.kind == RecordKind::Approval && std::mem::take(&mut self.is_confirming) {
            self.confirmations += 1;
        } else if view.kind == RecordKind::Approval {
            let decision = Fields::of(record).text("decision").map(RecordText::raw);
            self.calls.approved += u64::from(decision == Some("approve"));
            self.calls.rejected += u64::from(decision != Some("approve"));
        }
        let Some(change) = view.change else {
            return;
        };
        if view.kind != RecordKind::Admin {
            return;
        }
        let action = change.action.raw();
        let fields = Fields::of(record);
        self.review.add(view.t, action, record);
        self.proposals.approved +=
            u64::from(matches!(action, "change_approve" | "change_first_approval"));
        self.proposals.rejected += u64::from(action == "change_refuse");
        if action == "break_glass" {
            self.add_break_glass(view.t, &fields);
        }
        // An owner's confirmation is counted by the `approval` record that follows it.
        self.is_confirming = action == "owner_confirm";
        let is_of_client = record.contains(r#"["authentication","","client"]"#);
        self.client_confirmations += u64::from(self.is_confirming && is_of_client);
        if !self.is_confirming
            && action != "approver_group"
            && (!action.starts_with("set_") || self.begins_set_change(view.t, &fields))
        {
            self.add_change(view.t, action, &fields);
        }
    }

    fn add_change(&mut self, t: Micros, action: &str, fields: &Fields<'_>) {
        let text = |name| fields.text(name).map_or("", RecordText::raw);
        let is_among = |starts: &[&str]| starts.iter().any(|start| action.starts_with(start));
        let is_own_secret = |prefix: &&str| text("name").starts_with(*prefix);
        // Adding a server also sets its pinning mode, with a second record.
        let is_added = action == "server_put" && fields.integer("revision") == Some(1);
        let added = is_added.then(|| (text("target").to_owned(), t));
        let is_just_added =
            std::mem::replace(&mut self.added_server, added).is_some_and(|(id, added)| {
                id == text("target") && t.0.saturating_sub(added.0) < ONE_REQUEST_US
            });
        if action == "tools_mode" && is_just_added {
            return;
        }
        // A `vault_rotate` that is no key change created the first data key, for another change.
        let is_internal = action == "vault_rotate"
            || (action.starts_with("credential_") && OWN_SECRETS.iter().any(is_own_secret));
        let mut groups = self.changes.iter_mut().zip(CHANGED);
        if let Some((changes, (_, starts))) = groups.find(|(_, (_, starts))| is_among(starts))
            && (starts != [""] || !is_among(&NO_CHANGES))
        {
            if is_internal || is_automatic(text("actor"), action) {
                self.automatic_changes += 1;
            } else {
                *changes += 1;
            }
        }
    }

    /// A change of many values has several records. Values from calls change no configuration.
    fn begins_set_change(&mut self, t: Micros, fields: &Fields<'_>) -> bool {
        let text = |name| fields.text(name).map_or("", RecordText::raw).to_owned();
        let change = (t.0, ["action", "target", "name"].map(text));
        fields.values("call").next().is_none()
            && std::mem::replace(&mut self.last_set_change, change) != self.last_set_change
    }

    fn add_break_glass(&mut self, t: Micros, fields: &Fields<'_>) {
        self.break_glass += 1;
        if self.first_break_glass.len() < BREAK_GLASS_MAX {
            let text = |name| fields.text(name).map(RecordText::decode);
            let [actor, reason] = ["actor", "name"].map(|name| text(name).unwrap_or_default());
            let event = (t, actor.into_owned(), reason.into_owned());
            self.first_break_glass.push(event);
        }
    }

    /// The changes that users made.
    pub(super) fn changes(&self) -> u64 {
        self.changes.iter().sum::<u64>() + self.key_changes
    }
}

/// The texts of the summary. They are not escaped yet.
#[derive(Debug)]
pub(super) struct SummaryPage {
    pub(super) covers: String,
    pub(super) period: String,
    pub(super) result: &'static str,
    /// Findings that the verification result does not reflect.
    pub(super) cautions: Vec<String>,
    /// The recheck, the changes, the approvals and the events: a heading and its lines.
    pub(super) oversight: Vec<(&'static str, Vec<String>)>,
    pub(super) not_checked: Vec<&'static str>,
    /// The evidence that a signature on this page refers to.
    pub(super) signed: [(&'static str, String); 5],
}

impl SummaryPage {
    pub(super) fn of(evidence: &Evidence) -> Self {
        let totals = &evidence.tally.oversight;
        let actors = &evidence.tally.actors;
        let is_filtered = evidence.wanted.is_filtered();
        let rechecked = recheck::lines(evidence.recheck.as_ref(), evidence.is_narrowed);
        let mut oversight = Vec::from([
            ("Policy recheck", rechecked),
            ("Changes", changes(totals)),
            ("Approvals", approvals(evidence)),
            ("Break-glass events", break_glass(totals, actors, is_filtered)),
        ]);
        oversight.extend(EventGroup::ALL.map(|group| (group.heading(), events(evidence, group))));
        oversight.push(("Last access review", totals.review.lines(is_filtered)));
        Self {
            covers: covers(evidence),
            period: period(evidence),
            result: match evidence.report.verdict {
                VerificationResult::Valid => "Verified",
                VerificationResult::Exceptions => "Verified, with warnings",
                VerificationResult::Damaged
                | VerificationResult::Diverged
                | VerificationResult::Tampered => "Verification failed",
                VerificationResult::Incomplete | VerificationResult::Unreadable => "Not verified",
            },
            cautions: cautions(evidence),
            oversight,
            not_checked: not_checked(evidence),
            signed: basis::signed(evidence),
        }
    }
}

/// See [`SummaryPage::cautions`].
pub(super) fn cautions(evidence: &Evidence) -> Vec<String> {
    let mut lines = Vec::new();
    let events = &evidence.tally.oversight.events;
    if let recoveries @ 1.. = events.count(NotableKind::Recovery) {
        lines.push(format!(
            "Forced recoveries from one node: {}. Any records that only the other nodes had are \
             lost, and leave no gap.",
            count(recoveries)
        ));
    }
    if let Some(violated @ 1..) = evidence.recheck.as_ref().map(|recheck| recheck.violated) {
        let calls = plural(violated, "allowed call");
        lines.push(format!("The recheck found {calls} that should not have passed."));
    }
    if let Some(unchecked @ 1..) = evidence.recheck.as_ref().map(|recheck| recheck.not_checkable) {
        lines.push(format!("The recheck could not check {}.", plural(unchecked, "allowed call")));
    }
    lines
}

/// A group's events, and what the report cannot know about them.
fn events(evidence: &Evidence, group: EventGroup) -> Vec<String> {
    let tally = &evidence.tally;
    let mut lines = tally.oversight.events.lines(group, &tally.actors);
    let is_partial = evidence.report.partial.is_some();
    let not_covered = match group {
        EventGroup::Recoveries if is_partial => "Recoveries are not covered by a partial export.",
        EventGroup::KeyChanges if is_partial => "Not covered by a partial export.",
        EventGroup::Erasures if is_partial => "A partial export may leave some out.",
        EventGroup::Locks if evidence.wanted.is_filtered() => {
            "Not covered. Only a report on all grants has them."
        }
        _ if lines.is_empty() => "None is recorded.",
        EventGroup::Recoveries
        | EventGroup::Locks
        | EventGroup::KeyChanges
        | EventGroup::Erasures => return lines,
    };
    lines.push(not_covered.to_owned());
    lines
}

fn covers(evidence: &Evidence) -> String {
    let named = |name: &Option<String>| name.as_deref().map(short_name);
    let whom = match (named(&evidence.wanted.grant), named(&evidence.wanted.user)) {
        (None, None) => "All grants and users".to_owned(),
        (Some(grant), None) => format!("The grant {grant}"),
        (None, Some(user)) => format!("The grants of {user}"),
        (Some(grant), Some(user)) => format!("The grant {grant} of {user}"),
    };
    match evidence.wanted.execution {
        Some(execution) => format!("{whom}; only the calls that {} are listed", execution.words()),
        None => whom,
    }
}

/// The period that was asked for, as far as the log reaches.
fn period(evidence: &Evidence) -> String {
    let report = &evidence.report;
    let wanted = &evidence.wanted;
    if report.last_us.0 == 0 {
        return "Unknown: no record could be read".to_owned();
    }
    // A partial export does not tell when the log began.
    let from = match wanted.from {
        Some(from) if report.partial.is_some() => from,
        from => from.map_or(report.first_us, |from| from.max(report.first_us)),
    };
    let until = wanted.until.unwrap_or(report.last_us).min(report.last_us);
    if from > until {
        return "None: the audit log does not reach into the requested period".to_owned();
    }
    format!("{} to {} UTC", minute(from), minute(until))
}

fn changes(totals: &OversightTotals) -> Vec<String> {
    let groups = CHANGED.into_iter().map(|(name, _)| name).zip(totals.changes);
    let groups = groups.chain([("keys", totals.key_changes)]);
    let groups = groups.filter(|(_, changes)| *changes > 0);
    let groups = groups.map(|(name, changes)| format!("{} to {name}", count(changes)));
    let groups: Vec<String> = groups.collect();
    let mut lines = Vec::from([match totals.changes() {
        0 => "No change by a user is recorded.".to_owned(),
        changes => format!("{}: {}.", plural(changes, "change"), groups.join(", ")),
    }]);
    lines.extend(totals.by_token.line());
    if totals.automatic_changes > 0 {
        let changes = plural(totals.automatic_changes, "automatic change");
        lines.push(format!("Not counted: {changes} by the gateway, SCIM or a restore."));
    }
    lines
}

fn approvals(evidence: &Evidence) -> Vec<String> {
    let totals = &evidence.tally.oversight;
    let line = |counts: ReviewCounts, what: &str| {
        (counts.approved + counts.rejected > 0).then(|| {
            let approvals = plural(counts.approved, "approval");
            let rejections = plural(counts.rejected, "rejection");
            format!("Approvers gave {approvals} and {rejections} for {what}.")
        })
    };
    let lines = [line(totals.calls, "calls"), line(totals.proposals, "changes")];
    let mut lines: Vec<String> = lines.into_iter().flatten().collect();
    if lines.is_empty() {
        let what = if evidence.wanted.is_filtered() { "" } else { " or change" };
        lines.push(format!("No approver's decision on a call{what} is recorded."));
    }
    if totals.confirmations > 0 {
        let calls = plural(totals.confirmations, "call");
        lines.push(format!("Users confirmed {calls} of their own, without a second person."));
    }
    if totals.client_confirmations > 0 {
        let calls = plural(totals.client_confirmations, "call");
        lines.push(format!("For {calls} of those, the answer came from the agent's client."));
    }
    if evidence.report.partial.is_none() {
        lines.push(totals.two_person.line());
    }
    lines
}

fn break_glass(totals: &OversightTotals, actors: &ActorNames, is_filtered: bool) -> Vec<String> {
    let headline = match totals.break_glass {
        _ if is_filtered => {
            "Not covered. They concern the whole gateway, so only a report on all grants has them."
                .to_owned()
        }
        0 => "No emergency override of two-person approval is recorded.".to_owned(),
        events => {
            format!("An administrator overrode two-person approval {}:", plural(events, "time"))
        }
    };
    let mut lines = Vec::from([headline]);
    lines.extend(totals.first_break_glass.iter().map(|(t, actor, reason)| {
        let actor = actors.shown(actor);
        let reason = shortened(reason, REASON_CHARS_MAX);
        format!("{}, {}: {reason}", minute(*t), short_name(&actor))
    }));
    let more = totals.break_glass.saturating_sub(BREAK_GLASS_MAX as u64);
    if more > 0 {
        lines.push(format!("{} more, listed in the entries.", count(more)));
    }
    lines
}

fn not_checked(evidence: &Evidence) -> Vec<&'static str> {
    let report = &evidence.report;
    let partial = report.partial.as_ref();
    let trust = report.trust.as_ref();
    let earlier = &evidence.tally.earlier;
    let evicted = earlier.evicted;
    let deleted = earlier.deleted;
    let lacks_start = report.first_record > 0
        || partial.is_some_and(|of| of.grants.values().any(|run| run.is_start_pruned));
    let is_signed =
        matches!(report.covered, CheckpointCoverage::To { .. }) && report.depth == Depth::Full;
    let lines = [
        (!is_signed, "Who wrote the records. No trusted signature covers them."),
        (
            evidence.recheck.is_none(),
            "Whether each decision followed the policy. `tollbook audit recheck` tests that.",
        ),
        (evidence.recheck.is_some(), "Whether results were filtered as the policy says."),
        (true, "Calls that did not pass through the gateway."),
        (
            partial.is_some(),
            "Whether there were further grants, changes or approvals. This is an extract of the \
             audit log, and only its calls are numbered.",
        ),
        (
            partial.is_some_and(|partial| partial.unproven_ends() > 0),
            "Whether the most recent calls are included. No signed count shows where they end.",
        ),
        (lacks_start && (deleted > 0 || evicted == 0), "The oldest records, which were deleted."),
        (
            lacks_start && evicted > deleted,
            "Older records, which are only in the archive. A report on its download has them.",
        ),
        (
            !report.known,
            "Whether the history was rewritten and signed again. No checkpoint from an earlier \
             audit was compared.",
        ),
        (
            report.known && report.single_signer,
            "Whether records after the earlier checkpoint were rewritten. One key signs them all.",
        ),
        (
            trust.is_some_and(|trust| trust.origin != TrustOrigin::Given),
            "Whether the signing keys are the operator's. The list of keys came with the records.",
        ),
        (
            report.newer_members + report.newer_records > 0,
            "Data from a newer version of Tollbook, which this version cannot read.",
        ),
    ];
    let lines = lines.into_iter().filter(|(applies, _)| *applies);
    lines.map(|(_, line)| line).collect()
}

pub(super) fn short_name(name: &str) -> String {
    shortened(name, NAME_CHARS_MAX)
}
