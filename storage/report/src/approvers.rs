//! Finds the approvers of a call, whose `approval` records precede the call's own.

use std::collections::BTreeMap;

use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{IntentDecision, RecordKind, RecordText, RecordView};

/// A request is remembered until at least this many later ones were approved.
const REQUESTS_MAX: usize = 50_000;
/// The most approvers of one request, far above what a policy can require.
const APPROVERS_MAX: usize = 64;
/// Stands for approvers whose records are not among those that were read.
const UNKNOWN: &str = "unknown";

/// The IDs of a grant and of its request.
type GrantAndRequest = (String, String);

/// The approvers of the most recent requests.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentApprovers {
    newer: BTreeMap<GrantAndRequest, RequestApprovers>,
    older: BTreeMap<GrantAndRequest, RequestApprovers>,
}

#[derive(Clone, Debug, Default)]
struct RequestApprovers {
    /// The call's first attempt. It tells apart requests that had the same ID.
    call: String,
    names: Vec<String>,
}

impl RecentApprovers {
    pub(super) fn add(&mut self, view: &RecordView<'_>, record: &str) {
        if view.kind != RecordKind::Approval {
            return;
        }
        let fields = Fields::of(record);
        let (Some(key), Some(name)) = (key_of(view, &fields), fields.text("person")) else {
            return;
        };
        if fields.text("decision").map(RecordText::raw) != Some("approve") {
            return;
        }
        let call = view.call.map_or("", RecordText::raw);
        let known = self.newer.remove(&key).or_else(|| self.older.remove(&key));
        let mut request = known.filter(|it| it.call == call).unwrap_or_default();
        call.clone_into(&mut request.call);
        let name = name.decode().into_owned();
        if request.names.len() < APPROVERS_MAX && !request.names.contains(&name) {
            request.names.push(name);
        }
        if self.newer.len() == REQUESTS_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, request);
    }

    /// The approvers of an allowed call. Empty for a call that needed none, and for other records.
    pub(super) fn of(&self, view: &RecordView<'_>, record: &str) -> Vec<String> {
        // Most calls have no request, and need not be parsed again.
        if view.verdict != Some(IntentDecision::Allow) || !record.contains("\"request\":") {
            return Vec::new();
        }
        let Some(key) = key_of(view, &Fields::of(record)) else {
            return Vec::new();
        };
        let request = self.newer.get(&key).or_else(|| self.older.get(&key));
        request.map_or_else(|| Vec::from([UNKNOWN.to_owned()]), |it| it.names.clone())
    }
}

fn key_of(view: &RecordView<'_>, fields: &Fields<'_>) -> Option<GrantAndRequest> {
    let grant = view.grant?;
    let request = fields.text("request")?;
    Some((grant.raw().to_owned(), request.raw().to_owned()))
}
