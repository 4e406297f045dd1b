//! A report as one JSON object. Texts are exact here, with the escapes of records.

use std::io::{self, Write};

use super::row::{Cell, EvidenceRow};
use super::summary::OversightTotals;
use super::tally::{CallsByName, DecisionCounts, GrantTotals};
use super::{Evidence, basis, recheck, time};
use tollbook_audit::quoting::ReportJson;
use tollbook_audit::read::RecordText;

pub(super) fn start(evidence: &Evidence, out: &mut dyn Write) -> io::Result<()> {
    let wanted = &evidence.wanted;
    let tally = &evidence.tally;
    let mut head = ReportJson::default();
    head.integer("format", 1);
    head.text("result", evidence.result_word());
    head.optional("next_step", evidence.assess().next_step());
    head.raw("verification", &evidence.report.to_json());
    head.optional("warning", evidence.warning());
    head.optional("grant", wanted.grant.as_deref());
    head.optional("user", wanted.user.as_deref());
    if let Some(execution) = wanted.execution {
        head.text("execution", execution.name());
    }
    head.optional("from", wanted.from.map(time::shown).as_deref());
    head.optional("before", wanted.until.map(time::shown).as_deref());
    head.integer("signed_records", evidence.signed);
    head.text("verifier", basis::VERIFIER);
    head.raw("recheck", &recheck::to_json(evidence.recheck.as_ref()));
    let grants = tally.grants.iter().map(|(id, ledger)| grant(id, ledger));
    head.raw("grants", &list(grants));
    head.raw("servers", &names(&tally.calls.servers));
    head.raw("users", &names(&tally.calls.users));
    head.raw("oversight", &oversight(&tally.oversight));
    head.raw("events", &tally.oversight.events.to_json(&tally.actors));
    head.raw("tools", &names(&tally.calls.tools));
    head.raw("rules", &names(&tally.calls.rules));
    head.raw("outcomes", &names(&tally.ends.statuses));
    head.raw("executions", &names(&tally.ends.executions));
    head.integer("row_count", tally.rows);
    let head = head.finish();
    let open = head.strip_suffix('}').unwrap_or(&head);
    write!(out, "{open},\"rows\":[")
}

fn oversight(totals: &OversightTotals) -> String {
    let mut json = ReportJson::default();
    json.integer("changes", totals.changes());
    json.integer("automatic_changes", totals.automatic_changes);
    json.integer("calls_approved", totals.calls.approved);
    json.integer("calls_rejected", totals.calls.rejected);
    json.integer("calls_confirmed_by_owner", totals.confirmations);
    json.integer("calls_confirmed_in_client", totals.client_confirmations);
    json.integer("changes_by_admin_token_alone", totals.by_token.unapproved);
    json.raw("two_person", &totals.two_person.to_json());
    json.integer("changes_approved", totals.proposals.approved);
    json.integer("changes_rejected", totals.proposals.rejected);
    json.integer("break_glass", totals.break_glass);
    json.raw("access_review", &totals.review.to_json());
    json.finish()
}

fn grant(id: &str, ledger: &GrantTotals) -> String {
    let mut json = ReportJson::default();
    json.text("grant", &RecordText(id).decode());
    json.optional("label", ledger.label.as_deref());
    json.integer("first_gs", ledger.first_gs);
    json.integer("last_gs", ledger.last_gs);
    json.integer("gaps", ledger.gaps);
    calls(&mut json, ledger.calls);
    json.integer("ended", ledger.ended);
    json.integer("open", ledger.open());
    json.integer("outcomes", ledger.outcomes);
    json.integer("lists", ledger.lists);
    json.integer("refused", ledger.refused);
    json.finish()
}

fn calls(json: &mut ReportJson, calls: DecisionCounts) {
    json.integer("allowed", calls.allowed);
    json.integer("denied", calls.denied);
    json.integer("sent_for_approval", calls.asked);
}

/// Ordered by count. The total of all other names comes last, without a name.
fn names(names: &CallsByName) -> String {
    let (named, others) = names.top(usize::MAX);
    let others = (others.total() > 0).then_some((None, others));
    let named = named.into_iter().map(|(name, of)| (Some(name), of));
    list(named.chain(others).map(|(name, of)| {
        let mut json = ReportJson::default();
        json.optional("name", name);
        calls(&mut json, of);
        json.finish()
    }))
}

pub(super) fn row(row: &EvidenceRow<'_>) -> String {
    let mut json = ReportJson::default();
    for (column, cell) in row.cells() {
        let name = column.name();
        match cell {
            Cell::Flag(flag) => json.raw(name, if flag { "true" } else { "false" }),
            Cell::Number(number) => json.raw(name, &number.to_string()),
            Cell::Text(text) => json.text(name, &text),
            Cell::Texts(texts) => json.list(name, texts.iter().map(AsRef::as_ref)),
        }
    }
    json.finish()
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}
