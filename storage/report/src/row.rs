//! One row of a report: a call with its outcome, or a one-sentence description of another record.

use std::borrow::Cow;

use super::actors::{ActorNames, ActorType};
use super::columns::RowColumn;
use super::events::NotableEvent;
use super::show;
use super::tally::CountedDecision;
use tollbook_audit::execution::Execution;
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{IntentDecision, RecordKind, RecordText, RecordView};
use tollbook_audit::record::{HOOK_CAUSE, Micros, NOT_REPORTED_CAUSE};

/// The actions with which an approver decides on a proposed change.
const CHANGE_DECISIONS: [&str; 3] = ["change_approve", "change_first_approval", "change_refuse"];

#[derive(Clone, Debug)]
pub(super) struct EvidenceRow<'a> {
    pub(super) index: u64,
    pub(super) t: Micros,
    /// Whether a signed checkpoint covers all of the row's records.
    pub(super) is_signed: bool,
    pub(super) gs: Option<u64>,
    pub(super) grant: Option<Cow<'a, str>>,
    pub(super) label: Option<Cow<'a, str>>,
    pub(super) call: Option<Cow<'a, str>>,
    pub(super) end: Option<OutcomeFields>,
    pub(super) what: RowContent<'a>,
    /// The request for approval that a call raised or passed by, or that an approver decided.
    request: Option<Cow<'a, str>>,
    /// Who approved a call, or decided on a request.
    pub(super) approvers: Vec<String>,
    actor_type: Option<ActorType>,
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "one line at a time")]
pub(super) enum RowContent<'a> {
    Call(IntentFields<'a>),
    Note { kind: RecordKind, actor: Option<Cow<'a, str>>, text: String },
}

/// The fields of an intent that a report shows.
#[derive(Clone, Debug)]
pub(super) struct IntentFields<'a> {
    pub(super) owner: Option<Cow<'a, str>>,
    pub(super) client: Cow<'a, str>,
    /// The client's address.
    pub(super) from: Option<Cow<'a, str>>,
    /// The earlier call that this one continues.
    pub(super) resumes: Option<Cow<'a, str>>,
    /// Whether the client reported the call and enforced the decision.
    is_reported: bool,
    pub(super) server: Cow<'a, str>,
    pub(super) method: Cow<'a, str>,
    pub(super) tool: Option<Cow<'a, str>>,
    pub(super) argument_keys: Vec<Cow<'a, str>>,
    pub(super) argument_keys_more: u64,
    pub(super) verdict: IntentDecision,
    pub(super) rule: Option<Cow<'a, str>>,
    pub(super) reason: Option<Cow<'a, str>>,
    pub(super) message: Option<Cow<'a, str>>,
    pub(super) policy: Option<(Cow<'a, str>, u64)>,
}

/// The fields of an outcome that a report shows.
#[derive(Clone, Debug)]
pub(super) struct OutcomeFields {
    pub(super) index: u64,
    pub(super) status: String,
    pub(super) cause: Option<String>,
    pub(super) execution: Execution,
    pub(super) bytes: u64,
    pub(super) duration_us: u64,
}

/// A value of a column.
#[derive(Clone, Debug)]
pub(super) enum Cell<'a> {
    Flag(bool),
    Number(u64),
    Text(Cow<'a, str>),
    Texts(Vec<Cow<'a, str>>),
}

impl OutcomeFields {
    pub(super) fn read(index: u64, record: &str) -> Self {
        let fields = Fields::of(record);
        let text = |name| fields.text(name).map(|text| text.decode().into_owned());
        let status = text("status").unwrap_or_default();
        let cause = text("cause");
        let execution = Execution::of(&status, cause.as_deref());
        let mut cause = cause.or_else(|| text("inspected"));
        let not_reported = cause.take_if(|cause| cause == NOT_REPORTED_CAUSE);
        Self {
            index,
            status: not_reported.unwrap_or(status),
            cause,
            execution,
            bytes: fields.integer("bytes").unwrap_or(0),
            duration_us: fields.integer("duration_us").unwrap_or(0),
        }
    }

    /// Reads an outcome that belongs in its call's row. A late outcome has a row of its own, unless
    /// a hook reported it: that is how such calls ordinarily end.
    pub(super) fn of_call(index: u64, record: &str, view: &RecordView<'_>) -> Option<Self> {
        let ended = (view.kind == RecordKind::Outcome).then(|| Self::read(index, record))?;
        (!view.late || ended.cause.as_deref() == Some(HOOK_CAUSE)).then_some(ended)
    }

    /// Whether this only stands in for the outcome that a hook may still report.
    pub(super) fn is_not_reported(&self) -> bool {
        self.status == NOT_REPORTED_CAUSE
    }

    /// `ok (settle) after 900 µs, 17 bytes`
    pub(super) fn sentence(&self) -> String {
        if self.is_not_reported() {
            return "outcome not reported".into();
        }
        let cause = self.cause.as_deref().map(|cause| format!(" ({cause})"));
        format!(
            "{}{} after {}, {}",
            self.status,
            cause.unwrap_or_default(),
            show::span(self.duration_us),
            show::plural(self.bytes, "byte"),
        )
    }
}

impl<'a> EvidenceRow<'a> {
    /// Builds the row for a record. `end` is an intent's outcome, if any. A standalone outcome
    /// record is its own `end`.
    pub(super) fn read(
        index: u64,
        record: &'a str,
        end: Option<OutcomeFields>,
        actors: &ActorNames,
    ) -> Option<Self> {
        let view = RecordView::parse(record.as_bytes()).ok()?;
        let fields = Fields::of(record);
        let (end, what) = if view.kind == RecordKind::Intent {
            (end, RowContent::Call(IntentFields::read(&fields, &view)))
        } else if view.kind == RecordKind::Outcome {
            let ended = OutcomeFields::read(index, record);
            let text = if view.late {
                "late outcome"
            } else {
                "the outcome of a call that is not in this report"
            };
            let text = format!("{text}: {}", ended.sentence());
            (Some(ended), note(&view, None, text))
        } else {
            (None, other_record(&view, &fields, record)?)
        };
        let action = view.change.map_or("", |change| change.action.raw());
        let actor = match &what {
            RowContent::Note { actor, .. } => actor.as_deref(),
            RowContent::Call(_) => None,
        };
        let is_decision = view.kind == RecordKind::Approval || CHANGE_DECISIONS.contains(&action);
        let approver = if is_decision { actor.map(String::from) } else { None };
        let actor_type = actor.map(|actor| actors.type_of(actor, action));
        Some(Self {
            index,
            t: view.t,
            is_signed: false,
            gs: view.gs,
            grant: view.grant.map(RecordText::decode),
            label: fields.text("label").map(RecordText::decode),
            call: view.call.map(RecordText::decode),
            end,
            what,
            request: fields.text("request").map(RecordText::decode),
            approvers: approver.into_iter().collect(),
            actor_type,
        })
    }

    /// The actor for a reader, which shows whether it is `admin.token`.
    pub(super) fn actor(&self) -> Option<Cow<'_, str>> {
        match &self.what {
            RowContent::Note { actor, .. } => Some(self.actor_type?.shown(actor.as_deref()?)),
            RowContent::Call(_) => None,
        }
    }

    /// `approved by anna, ben`, for a call that passed by an approval.
    pub(super) fn approved_by(&self) -> Option<String> {
        (!self.approvers.is_empty()).then(|| format!("approved by {}", self.approvers.join(", ")))
    }

    /// Index of its last record.
    pub(super) fn last(&self) -> u64 {
        let end = self.end.as_ref().map_or(0, |end| end.index);
        end.max(self.index)
    }

    /// Whether this is an allowed call without an outcome in the log.
    pub(super) fn is_open(&self) -> bool {
        match &self.what {
            RowContent::Call(call) => call.verdict == IntentDecision::Allow && self.end.is_none(),
            RowContent::Note { .. } => false,
        }
    }

    /// Whether the call ran. `None` unless the row is an allowed call or an outcome.
    pub(super) fn execution(&self) -> Option<Execution> {
        let ended = self.end.as_ref().map(|end| end.execution);
        ended.or_else(|| self.is_open().then_some(Execution::MayHaveRun))
    }

    /// The cells that have a value, with their columns.
    pub(super) fn cells(&self) -> Vec<(RowColumn, Cell<'_>)> {
        let entry = match &self.what {
            RowContent::Call(_) => "call",
            RowContent::Note { kind, .. } => kind.name(),
        };
        let mut cells = Vec::with_capacity(RowColumn::ALL.len());
        cells.extend([
            (RowColumn::Entry, Cell::Text(entry.into())),
            (RowColumn::Time, Cell::Text(super::time::shown(self.t).into())),
            (RowColumn::Record, Cell::Number(self.index)),
            (RowColumn::Signed, Cell::Flag(self.is_signed)),
        ]);
        cells.extend(present([
            (RowColumn::Gs, self.gs.map(Cell::Number)),
            (RowColumn::Grant, text(self.grant.as_ref())),
            (RowColumn::Label, text(self.label.as_ref())),
            (RowColumn::Call, text(self.call.as_ref())),
        ]));
        match &self.what {
            RowContent::Call(call) => cells.extend(call.cells()),
            RowContent::Note { actor, text: of, .. } => {
                cells.extend(present([(RowColumn::Actor, text(actor.as_ref()))]));
                cells.push((RowColumn::Detail, Cell::Text(of.into())));
            }
        }
        match &self.end {
            Some(end) => cells.extend([
                (RowColumn::OutcomeRecord, Cell::Number(end.index)),
                (RowColumn::Outcome, Cell::Text((&end.status).into())),
                (RowColumn::DurationUs, Cell::Number(end.duration_us)),
                (RowColumn::Bytes, Cell::Number(end.bytes)),
            ]),
            None if self.is_open() => cells.push((RowColumn::Outcome, Cell::Text("open".into()))),
            None => {}
        }
        let cause = self.end.as_ref().and_then(|end| end.cause.as_ref());
        cells.extend(cause.map(|cause| (RowColumn::Cause, Cell::Text(cause.into()))));
        let approvers = self.approvers.iter().map(|name| Cow::Borrowed(name.as_str()));
        let approvers = (!self.approvers.is_empty()).then(|| Cell::Texts(approvers.collect()));
        let actor_type = self.actor_type.map(|it| Cell::Text(it.name().into()));
        cells.extend(present([
            (RowColumn::Request, text(self.request.as_ref())),
            (RowColumn::Approver, approvers),
            (RowColumn::ActorType, actor_type),
            (
                RowColumn::Execution,
                self.execution().map(|execution| Cell::Text(execution.name().into())),
            ),
        ]));
        cells
    }
}

impl<'a> IntentFields<'a> {
    fn read(fields: &Fields<'a>, view: &RecordView<'a>) -> Self {
        let text = |name| fields.text(name).map(RecordText::decode);
        let policy = fields.object("policy");
        Self {
            owner: text("owner"),
            client: text("client").unwrap_or_default(),
            from: text("from"),
            resumes: text("resumes"),
            is_reported: text("reported").is_some(),
            server: text("server_name").unwrap_or_default(),
            method: text("method").unwrap_or_default(),
            tool: text("tool"),
            argument_keys: fields.texts("argument_keys").map(RecordText::decode).collect(),
            argument_keys_more: fields.integer("argument_keys_more").unwrap_or(0),
            verdict: view.verdict.unwrap_or(IntentDecision::Deny),
            rule: text("rule"),
            reason: text("reason"),
            message: text("message"),
            policy: policy
                .and_then(|of| Some((of.text("name")?.decode(), of.integer("revision")?))),
        }
    }

    /// The tool, or the method if there is no tool.
    pub(super) fn target(&self) -> &str {
        self.tool.as_deref().unwrap_or(&self.method)
    }

    /// A caveat for calls that did not pass through the gateway.
    pub(super) fn remark(&self) -> Option<&'static str> {
        self.is_reported.then_some("reported and enforced by the client")
    }

    /// `amount, charge_id, 2 more`
    pub(super) fn arguments(&self) -> String {
        let mut keys: Vec<&str> = self.argument_keys.iter().map(AsRef::as_ref).collect();
        let more = format!("{} more", self.argument_keys_more);
        if self.argument_keys_more > 0 {
            keys.push(&more);
        }
        keys.join(", ")
    }

    /// `allow`, `deny`, or `ask` for a call that was sent for approval.
    pub(super) fn decision(&self) -> &'static str {
        match CountedDecision::of(self.verdict, self.reason.as_deref()) {
            CountedDecision::Allow => "allow",
            CountedDecision::Ask => "ask",
            CountedDecision::Deny => "deny",
        }
    }

    /// The verdict as it is recorded.
    const fn verdict(&self) -> &'static str {
        match self.verdict {
            IntentDecision::Allow => "allow",
            IntentDecision::Deny => "deny",
        }
    }

    fn cells(&self) -> impl Iterator<Item = (RowColumn, Cell<'_>)> {
        let more = self.argument_keys_more;
        let keys = &self.argument_keys;
        let policy = self.policy.as_ref();
        let cells = [
            (RowColumn::Owner, text(self.owner.as_ref())),
            (RowColumn::Client, text(Some(&self.client))),
            (RowColumn::Server, text(Some(&self.server))),
            (RowColumn::Method, text(Some(&self.method))),
            (RowColumn::Tool, text(self.tool.as_ref())),
            (RowColumn::ArgumentKeys, (!keys.is_empty()).then(|| Cell::Texts(keys.clone()))),
            (RowColumn::ArgumentKeysMore, (more > 0).then_some(Cell::Number(more))),
            (RowColumn::Verdict, Some(Cell::Text(self.verdict().into()))),
            (RowColumn::Rule, text(self.rule.as_ref())),
            (RowColumn::Reason, text(self.reason.as_ref())),
            (RowColumn::Message, text(self.message.as_ref())),
            (RowColumn::Policy, text(policy.map(|(name, _)| name))),
            (RowColumn::PolicyRevision, policy.map(|(_, revision)| Cell::Number(*revision))),
            (RowColumn::From, text(self.from.as_ref())),
            (RowColumn::Resumes, text(self.resumes.as_ref())),
            (RowColumn::Detail, self.remark().map(|text| Cell::Text(text.into()))),
        ];
        present(cells)
    }
}

/// Describes a record that is neither an intent nor an outcome. `None` if it has no row.
fn other_record<'a>(
    view: &RecordView<'a>,
    fields: &Fields<'a>,
    record: &str,
) -> Option<RowContent<'a>> {
    let text = |name| fields.text(name).map(RecordText::decode);
    Some(match view.kind {
        RecordKind::Admin => note(view, text("actor"), described(fields)),
        RecordKind::DenyAuth | RecordKind::List | RecordKind::Refused => {
            note(view, None, counted(view.kind, fields))
        }
        RecordKind::Connection => note(view, None, connection(fields)),
        RecordKind::Newer => {
            let name = text("k").unwrap_or_default();
            let said = format!("`{name}`, which only a newer version can read");
            note(view, None, said)
        }
        RecordKind::Approval => {
            let [decision, request] =
                ["decision", "request"].map(|name| text(name).unwrap_or_default());
            let reason = text("reason").map(|reason| format!(": {reason}"));
            let reason = reason.unwrap_or_default();
            let said = format!("decided to {decision} request {request}{reason}");
            note(view, text("person"), said)
        }
        RecordKind::Erase => {
            let day = super::time::shown(Micros(fields.integer("day").unwrap_or(0)));
            let said = format!("erased the key for the calls of {day}");
            note(view, text("actor"), said)
        }
        RecordKind::Genesis | RecordKind::Key | RecordKind::Prune => {
            let event = NotableEvent::of(view, record)?;
            note(view, Some(event.actor.into()), event.text)
        }
        RecordKind::Access
        | RecordKind::Baseline
        | RecordKind::Census
        | RecordKind::Clock
        | RecordKind::Config
        | RecordKind::Intent
        | RecordKind::Manifest
        | RecordKind::Node
        | RecordKind::Outcome
        | RecordKind::Seal
        | RecordKind::Software
        | RecordKind::State
        | RecordKind::Text => return None,
    })
}

/// Drops the cells that have no value.
fn present<'c, const N: usize>(
    cells: [(RowColumn, Option<Cell<'c>>); N],
) -> impl Iterator<Item = (RowColumn, Cell<'c>)> {
    let cells = cells.into_iter();
    cells.filter_map(|(name, cell)| Some((name, cell?)))
}

fn text<'c>(text: Option<&'c Cow<'_, str>>) -> Option<Cell<'c>> {
    text.map(|text| Cell::Text(Cow::Borrowed(text.as_ref())))
}

fn note<'a>(view: &RecordView<'a>, actor: Option<Cow<'a, str>>, text: String) -> RowContent<'a> {
    RowContent::Note { kind: view.kind, actor, text }
}

/// An administrator's action, with the values that it changed.
fn described(fields: &Fields<'_>) -> String {
    match fields.changes() {
        changes if changes.is_empty() => admin(fields),
        changes => format!("{} ({changes})", admin(fields)),
    }
}

/// `grant_put ci-bot (Gr4nt0000001), revision 2`
fn admin(fields: &Fields<'_>) -> String {
    let text = |name| fields.text(name).map(RecordText::decode).unwrap_or_default();
    let action = text("action");
    let name = text("name");
    let target = text("target");
    let of = if name.is_empty() || name == target {
        target.to_string()
    } else {
        format!("{name} ({target})")
    };
    let revision = fields.integer("revision").unwrap_or(0);
    format!("{action} {of}, revision {revision}")
}

/// `2 connections of server files to example.com:443 denied: not_listed`
fn connection(fields: &Fields<'_>) -> String {
    let text = |name| fields.text(name).map(RecordText::decode);
    let server = text("server_name").or_else(|| text("server"));
    let host = text("host").unwrap_or(Cow::Borrowed("further hosts"));
    let (noun, target) = match fields.integer("port") {
        Some(port) => ("connection", format!("to {host}:{port}")),
        None => ("lookup", format!("for {host}")),
    };
    let is_allowed = text("decision").is_some_and(|decision| decision == "allow");
    format!(
        "{} of server {} {target} {}: {}",
        show::plural(fields.integer("count").unwrap_or(0), noun),
        server.unwrap_or_default(),
        if is_allowed { "allowed" } else { "denied" },
        text("reason").unwrap_or_default()
    )
}

/// Describes a record that holds counts: a tool list, rejected requests or failed authentications.
fn counted(kind: RecordKind, fields: &Fields<'_>) -> String {
    let text = |name| fields.text(name).map(RecordText::decode).unwrap_or_default();
    let integer = |name| fields.integer(name).unwrap_or(0);
    if kind == RecordKind::List {
        let shown = integer("shown");
        let offered = integer("offered");
        return format!("was shown {shown} of {offered} tools of server {}", text("server"));
    }
    let count = integer("count");
    if kind == RecordKind::Refused {
        return format!("{} refused: {}", show::plural(count, "request"), text("reason"));
    }
    let count = show::plural(count, "failed authentication");
    format!("{count} from {}: {}", text("source"), text("reason"))
}
