//! The last access review in a report's period.

use std::borrow::Cow;

use super::show::{clean, count, plural};
use tollbook_audit::quoting::ReportJson;
use tollbook_audit::read::RecordText;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::record::Micros;
use tollbook_audit::time;

const TOTALS: [&str; 4] = ["kept", "revoked", "not_revoked", "undecided"];

/// The last totals of a review, and the decisions that came after them.
#[derive(Clone, Debug, Default)]
pub(super) struct LastReview {
    recorded: Option<RecordedReview>,
    later_decisions: u64,
}

#[derive(Clone, Debug)]
struct RecordedReview {
    t: Micros,
    name: String,
    reviewers: String,
    /// In the order of [`TOTALS`].
    totals: [u64; 4],
}

impl RecordedReview {
    fn of(t: Micros, fields: &Fields<'_>) -> Option<Self> {
        let mut totals = [0; 4];
        for (total, name) in totals.iter_mut().zip(TOTALS) {
            *total = fields.values(name).last()?.parse().ok()?;
        }
        Some(Self {
            t,
            name: fields.text("name").map(RecordText::decode)?.into_owned(),
            reviewers: fields.values("reviewers").last().map(Cow::into_owned)?,
            totals,
        })
    }
}

impl LastReview {
    pub(super) fn add(&mut self, t: Micros, action: &str, record: &str) {
        self.later_decisions += u64::from(action == "review_decide");
        if action == "review_totals"
            && let Some(recorded) = RecordedReview::of(t, &Fields::of(record))
        {
            (self.recorded, self.later_decisions) = (Some(recorded), 0);
        }
    }

    pub(super) fn lines(&self, is_filtered: bool) -> Vec<String> {
        if is_filtered {
            return Vec::from(["Not covered. Only a report on all grants has it.".to_owned()]);
        }
        let mut lines = Vec::new();
        if let Some(review) = &self.recorded {
            let [kept, revoked, not_revoked, undecided] = review.totals.map(count);
            lines.push(format!(
                "{}, as of {}, by {}: {kept} kept, {revoked} revoked, {undecided} undecided.",
                clean(&review.name),
                time::short(review.t),
                clean(&review.reviewers)
            ));
            if not_revoked != "0" {
                lines.push(format!("Marked for revocation, but still active: {not_revoked}."));
            }
        }
        if self.later_decisions > 0 {
            let decisions = plural(self.later_decisions, "decision");
            lines.push(format!("{decisions} without totals, listed in the entries."));
        }
        if lines.is_empty() {
            lines.push("No access review is recorded in this period.".to_owned());
        }
        lines
    }

    /// `null` if the report has no totals of a review.
    pub(super) fn to_json(&self) -> String {
        let Some(review) = &self.recorded else {
            return "null".to_owned();
        };
        let mut json = ReportJson::default();
        json.text("name", &review.name);
        json.text("time", &time::shown(review.t));
        json.text("reviewers", &review.reviewers);
        for (name, total) in TOTALS.into_iter().zip(review.totals) {
            json.integer(name, total);
        }
        json.integer("later_decisions", self.later_decisions);
        json.finish()
    }
}
