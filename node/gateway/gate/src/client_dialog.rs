//! Confirmation in the client: the form that the user sees, and the answer to it.
//!
//! The form's ID names its approval request. So any node can record the answer, and the call that
//! waits on another node sees it like any approval.

use std::fmt::Write as _;

use serde_json::json;

use tollbook_audit::hex;
use tollbook_base::text::spelled_out;
use tollbook_mcp::{Message, MessageHead};
use tollbook_policy::json::Value;
use tollbook_state::State;
use tollbook_state::command::{CallId, CallReview, KnownCommand, OwnerProof};

use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::Grant;
use crate::own_requests::CONFIRMATION;
use crate::record::ledger::DeniedCall;
use crate::session_routing::end_waiting;

const FIELD: &str = "decision";
const RUN: &str = "Run this call";
const REJECT: &str = "Do not run";
const ARGUMENTS_SHOWN_MAX: usize = 16;
/// The characters shown of the argument that the rule is named after, and of any other.
const CAUSE_CHARS_MAX: usize = 2000;
const ARGUMENT_CHARS_MAX: usize = 200;

/// A form elicitation that asks whether to run a call.
pub(crate) struct ClientDialog {
    pub(crate) id: String,
    pub(crate) params: serde_json::Value,
}

impl ClientDialog {
    /// `None` unless all of the call's rules allow it.
    pub(crate) fn of(call: &Call, denied: &DeniedCall) -> Option<Self> {
        let ((request, _), first) = denied.denial.request.as_ref().zip(denied.confirmable)?;
        // The field is required and has no default, because Codex accepts an empty form by itself.
        let choice = json!({"type": "string", "title": "Decision", "enum": [REJECT, RUN]});
        let schema = json!({"type": "object", "properties": {FIELD: choice}, "required": [FIELD]});
        Some(Self {
            id: format!("{}{}", id_prefix(request, first), hex(&call.id().0)),
            params: json!({"message": question(call, denied)?, "requestedSchema": schema}),
        })
    }
}

/// A request's short ID can be used again, but not with the same first attempt.
fn id_prefix(request: &str, first: CallId) -> String {
    format!("{CONFIRMATION}:{request}:{}:", hex(&first.0))
}

/// The argument that caused the question comes first. Nothing is left out without saying so.
fn question(call: &Call, denied: &DeniedCall) -> Option<String> {
    let why = denied.denial.message.as_ref().unwrap_or(&denied.denial.rule);
    let mut text = format!("{why}\nTool: {}", cut(&call.tool()?.name, ARGUMENT_CHARS_MAX));
    let arguments = call.message()?.params()?.get("arguments");
    let mut all = Vec::from_iter(arguments.into_iter().flat_map(Value::entries));
    let tested = denied.denial.rule.split_once("/args.").map_or("", |(_, path)| path);
    let is_cause = |name: Value<'_>| {
        let rest = name.as_str().and_then(|name| tested.strip_prefix(&*name));
        rest.is_some_and(|rest| rest.starts_with(['-', '.', '[']))
    };
    all.sort_by_key(|(name, _)| !is_cause(*name));
    for (name, value) in all.iter().take(ARGUMENTS_SHOWN_MAX) {
        let most = if is_cause(*name) { CAUSE_CHARS_MAX } else { ARGUMENT_CHARS_MAX };
        write!(text, "\n{}: {}", cut(name.raw(), ARGUMENT_CHARS_MAX), cut(value.raw(), most))
            .ok()?;
    }
    if all.len() > ARGUMENTS_SHOWN_MAX {
        write!(text, "\nArguments not shown: {}", all.len() - ARGUMENTS_SHOWN_MAX).ok()?;
    }
    Some(text)
}

fn cut(text: &str, chars_max: usize) -> String {
    let start = spelled_out(&String::from_iter(text.chars().take(chars_max)));
    match text.chars().count().saturating_sub(chars_max) {
        0 => start,
        more => format!("{start}… (characters not shown: {more})"),
    }
}

/// Takes a client's response to a dialog of the legacy era. Any other message is ignored.
pub(crate) async fn take_response(gateway: &Gateway, grant: &Grant, call: &Call) {
    let Some((message, MessageHead::Response { id })) = call.message().map(|it| (it, it.head()))
    else {
        return;
    };
    let dialog = id.token().trim_matches('"');
    let result = message.json().root().get("result");
    if request_of(dialog).is_some() && !record_choice(gateway, grant, dialog, result).await {
        end_waiting(gateway, grant, call, dialog.to_owned()).await;
    }
}

/// Takes the answer in a call that a client of the modern era has sent again.
pub(crate) async fn take_answer(gateway: &Gateway, grant: &Grant, call: &Call) {
    let params = call.message().and_then(Message::params);
    if let Some(dialog) = params.and_then(|it| it.get("requestState")?.as_str()) {
        let result = params.and_then(|it| it.get("inputResponses")?.get(CONFIRMATION));
        record_choice(gateway, grant, &dialog, result).await;
    }
}

fn request_of(dialog: &str) -> Option<&str> {
    dialog.strip_prefix(CONFIRMATION)?.strip_prefix(':')?.split(':').next()
}

/// Records the user's choice, and returns whether there is one. Without it the request is left to
/// the approvers, because a headless client declines or cancels by itself.
async fn record_choice(
    gateway: &Gateway,
    grant: &Grant,
    dialog: &str,
    result: Option<Value<'_>>,
) -> bool {
    let is_accepted = result.and_then(|it| it.get("action")).is_some_and(|it| it.is_str("accept"));
    let choice = result.and_then(|it| it.get("content")?.get(FIELD));
    let Some(choice) = choice.filter(|it| is_accepted && (it.is_str(RUN) || it.is_str(REJECT)))
    else {
        return false;
    };
    let rejects = choice.is_str(REJECT);
    let Some(review) = gateway.replica.read(|it| review_of(it, grant, dialog, rejects)) else {
        return false;
    };
    let committed = gateway.replica.commit(&KnownCommand::Decide(review).into()).await;
    committed.inspect_err(|error| tracing::warn!(%error, "cannot record a confirmation")).is_ok()
}

/// `None` unless the dialog is for a request of this grant, or of one of its parts.
fn review_of(state: &State, grant: &Grant, dialog: &str, rejects: bool) -> Option<CallReview> {
    let request = state.requests.get(request_of(dialog)?)?;
    let parent = state.parent_of(&request.grant).map(|parent| parent.id);
    let is_own = request.grant == grant.id || parent == Some(grant.id);
    let is_allowed = request.options.owner == Some(OwnerProof::Client);
    let verb = if rejects { "rejected" } else { "confirmed" };
    (is_own && is_allowed && dialog.starts_with(&id_prefix(&request.id, request.call))).then(|| {
        CallReview {
            user: state.client_user(&request.grant),
            request: request.id.clone(),
            owner: Some(OwnerProof::Client),
            rejects,
            reason: Some(format!("{verb} in the client")),
            ..CallReview::default()
        }
    })
}
