//! Change control in a report's period: when two-person approval was on, and what a node's
//! `admin.token`, which names no person, changed without it.

use tollbook_audit::quoting::ReportJson;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{RecordKind, RecordText, RecordView};
use tollbook_audit::record::Micros;
use tollbook_audit::time;

use super::actors::ActorType;
use super::show::{count, minute, plural, shortened};
use super::summary::ONE_REQUEST_US;

const OFF: &str = "never";
/// The most settings that the summary lists, and that the JSON report lists.
const ON_PAGE_MAX: usize = 4;
const LISTED_MAX: usize = 200;
const MODE_CHARS_MAX: usize = 16;

/// The modes of two-person approval. `None` stands for a mode that the records do not show.
#[derive(Clone, Debug, Default)]
pub(super) struct TwoPersonPeriods {
    at_start: Option<String>,
    /// The first changes within the period.
    changes: Vec<(Micros, String)>,
    change_count: u64,
    current: Option<String>,
}

impl TwoPersonPeriods {
    /// Takes every record up to the period's end. `has_begun` is false before the period.
    pub(super) fn add(&mut self, view: &RecordView<'_>, record: &str, has_begun: bool) {
        let Some(mode) = mode_of(view, record) else {
            return;
        };
        if !has_begun || view.kind == RecordKind::Genesis {
            self.at_start = Some(mode.clone());
        } else if self.current.as_ref() != Some(&mode) {
            self.change_count += 1;
            if self.changes.len() < LISTED_MAX {
                self.changes.push((view.t, mode.clone()));
            }
        }
        self.current = Some(mode);
    }

    pub(super) fn line(&self) -> String {
        let at_start = shown(self.at_start.as_deref());
        if self.changes.is_empty() {
            return format!("Two-person approval: {at_start} for the whole period.");
        }
        let mut parts = Vec::from([format!("{at_start} at first")]);
        let first = self.changes.iter().take(ON_PAGE_MAX);
        parts.extend(first.map(|(t, mode)| format!("{} from {}", shown(Some(mode)), minute(*t))));
        if let more @ 1.. = self.change_count.saturating_sub(ON_PAGE_MAX as u64) {
            parts.push(format!("{}, listed in the entries", plural(more, "more change")));
        }
        format!("Two-person approval: {}.", parts.join("; "))
    }

    pub(super) fn to_json(&self) -> String {
        let changes = self.changes.iter().map(|(t, mode)| {
            let mut json = ReportJson::default();
            json.text("time", &time::shown(*t));
            json.text("mode", mode);
            json.finish()
        });
        let mut json = ReportJson::default();
        json.optional("at_start", self.at_start.as_deref());
        json.raw("changes", &format!("[{}]", Vec::from_iter(changes).join(",")));
        json.integer("change_count", self.change_count);
        json.finish()
    }
}

/// The mode that a record sets or states. A log begins with two-person approval off.
fn mode_of(view: &RecordView<'_>, record: &str) -> Option<String> {
    if view.kind == RecordKind::Genesis {
        return Some(OFF.to_owned());
    }
    if !matches!(view.kind, RecordKind::Admin | RecordKind::Baseline) {
        return None;
    }
    let fields = Fields::of(record);
    let text = |name| fields.text(name).map(RecordText::raw);
    let mode = if text("action") == Some("second_person") {
        fields.text("name")?.decode()
    } else if text("object") == Some("two_person") {
        fields.values("mode").last()?
    } else {
        return None;
    };
    Some(shortened(&mode, MODE_CHARS_MAX))
}

fn shown(mode: Option<&str>) -> String {
    match mode {
        None => "not recorded".to_owned(),
        Some(OFF) => "off".to_owned(),
        Some(mode) => format!("mode `{mode}`"),
    }
}

/// Counts the changes that an `admin.token` made without another user's approval.
#[derive(Clone, Debug, Default)]
pub(super) struct TokenChanges {
    pub(super) unapproved: u64,
    /// Whether some of them may be by a user whose name looks like a token's ID.
    is_uncertain: bool,
    /// The time of the last counted changes, and their number. An approved change stands right
    /// before its approval, with the same time.
    last: (Micros, u64),
    /// When a token last used an approval for an action that follows in a record of its own.
    approval_used: Option<Micros>,
}

impl TokenChanges {
    /// Takes each record that changes or approves something. `is_change` says whether the report
    /// counts it as a change by a user.
    pub(super) fn add(&mut self, t: Micros, action: &str, actor: ActorType, is_change: bool) {
        if self.last.0 != t {
            self.last = (t, 0);
        }
        if action == "change_approve" {
            self.unapproved -= std::mem::take(&mut self.last.1);
        }
        if !matches!(actor, ActorType::AdminToken | ActorType::PossiblyAdminToken) {
            return;
        }
        if action == "change_use" {
            self.approval_used = Some(t);
        }
        let is_recent = |used: Micros| t.0.saturating_sub(used.0) < ONE_REQUEST_US;
        if is_change && !self.approval_used.take().is_some_and(is_recent) {
            self.unapproved += 1;
            self.last.1 += 1;
            self.is_uncertain |= actor == ActorType::PossiblyAdminToken;
        }
    }

    pub(super) fn line(&self) -> Option<String> {
        let bound = if self.is_uncertain { "up to " } else { "" };
        (self.unapproved > 0).then(|| {
            let changes = count(self.unapproved);
            format!("admin.token, which names no person, made {bound}{changes} of them alone.")
        })
    }
}
