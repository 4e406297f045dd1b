//! Notifies listening clients that the tool list changed. Clients fetch the list only once, but a
//! policy change or a newly accepted tool changes which tools they are offered.

use std::sync::Arc;

use tollbook_mcp::methods::{LISTEN, TOOLS_LIST};
use tollbook_mcp::{sse, with_changing_tools};
use tollbook_policy::json::{Kind, Value};
use tollbook_policy::{Cause, MethodVerdict, Policy};

use super::exchange::Exchange;
use crate::call::Call;
use crate::gate::Gate;
use crate::grants::{self, Grant};

/// A list that policies bear on.
struct ListKind {
    method: &'static str,
    notice: &'static str,
    /// In `params.notifications` of a client that wants to hear of it.
    wanted: &'static str,
}

static LISTS: [ListKind; 3] = [
    ListKind {
        method: TOOLS_LIST,
        notice: "notifications/tools/list_changed",
        wanted: "toolsListChanged",
    },
    ListKind {
        method: "prompts/list",
        notice: "notifications/prompts/list_changed",
        wanted: "promptsListChanged",
    },
    ListKind {
        method: "resources/list",
        notice: "notifications/resources/list_changed",
        wanted: "resourcesListChanged",
    },
];

/// What a client wants to hear of.
pub(super) struct Subscriptions {
    lists: Vec<&'static ListKind>,
    /// How often people had decided on the server's tools when the stream opened.
    decisions: u64,
}

impl Subscriptions {
    /// By a GET it is all.
    pub(super) fn by(gate: &Gate, grant: &Grant, call: &Call) -> Self {
        let message = call.message();
        let wants = |list: &&ListKind| message.is_none_or(|m| m.is_to_hear_of(list.wanted));
        Self {
            lists: LISTS.iter().filter(wants).collect(),
            decisions: decisions(gate, grant),
        }
    }

    /// What to say before a stream ends, since the grant or its policy is another one than when it
    /// opened. None: all is as it was.
    pub(super) async fn since(&self, exchange: &Exchange<'_>) -> Option<Vec<u8>> {
        let gate = exchange.gate;
        let Ok(grant) = grants::refresh(&gate.replica, exchange.grant) else {
            return Some(Vec::new());
        };
        // A client that only listens never refreshes, so nobody else would ask for its account.
        if let Some((under, until)) = grant.sign_in()
            && until <= gate.replica.now()
            && !gate.servers.broker.confirm(under.id).await
        {
            return Some(Vec::new());
        }
        let Ok(now) = gate.policies.in_force(&grant).await else {
            return Some(Vec::new());
        };
        let (before, now) = (exchange.policy(), now.as_ref().map(|(_, policy)| policy));
        let digest = |policy: Option<&Arc<Policy>>| policy.map(|policy| policy.digest());
        if digest(before) == digest(now) && self.decisions == decisions(gate, &grant) {
            return None;
        }
        let shows = |policy: Option<&Arc<Policy>>, list: &ListKind| {
            policy.is_some_and(|p| matches!(p.method(list.method), MethodVerdict::Allow(_)))
        };
        let differs = |list: &&&ListKind| {
            list.method == TOOLS_LIST || shows(before, list) != shows(now, list)
        };
        let lists = self.lists.iter().filter(differs);
        let notices = lists.map(|list| sse::frame(notice(exchange, list.notice).as_bytes()));
        Some(notices.flatten().collect())
    }
}

/// The answer to an `initialize` with the word that notices may come, where they may.
pub(super) fn announced(exchange: &Exchange<'_>, answer: &[u8]) -> Option<Vec<u8>> {
    let may_hear = exchange.opens(LISTEN) || exchange.policy().is_some_and(|p| is_silent(p));
    may_hear.then(|| with_changing_tools(answer)).flatten()
}

/// Whether only the default denies listening. Notices about lists pass then, as `tools/list` does.
fn is_silent(policy: &Policy) -> bool {
    let verdict = policy.method(LISTEN);
    matches!(
        verdict,
        MethodVerdict::Deny(Cause::Method { listed: false })
    )
}

/// Whether a request to listen opens an unrecorded stream of notices about lists, and no more.
pub(crate) async fn opens_notices(gate: &Gate, grant: &Grant, call: &Call) -> bool {
    let is_list = |key: Value<'_>| LISTS.iter().any(|list| key.is_str(list.wanted));
    let wants_only_lists = call.message().is_none_or(|message| {
        let wanted = message.params().and_then(|all| all.get("notifications"));
        wanted.is_some_and(|wanted| !wanted.is_empty() && wanted.kind() == Kind::Object)
            && wanted
                .into_iter()
                .flat_map(Value::entries)
                .all(|(key, value)| is_list(key) && value.kind() == Kind::Bool)
    });
    let policy = gate.policies.in_force(grant).await.ok().flatten();
    wants_only_lists && policy.is_some_and(|(_, policy)| is_silent(&policy))
}

/// What such a stream carries in place of a server's notice: the same notice, without the server's
/// text. None: it tells of no list that the client may ask for.
pub(super) fn own_notice(exchange: &Exchange<'_>, method: &str) -> Option<String> {
    let list = LISTS.iter().find(|list| list.notice == method)?;
    (list.method == TOOLS_LIST || exchange.opens(list.method)).then(|| notice(exchange, method))
}

/// In the modern era it names the request that wanted it.
fn notice(exchange: &Exchange<'_>, method: &str) -> String {
    let params = exchange.id().map(|id| {
        let id = id.token();
        format!(r#","params":{{"_meta":{{"io.modelcontextprotocol/subscriptionId":{id}}}}}"#)
    });
    let params = params.unwrap_or_default();
    format!(r#"{{"jsonrpc":"2.0","method":"{method}"{params}}}"#)
}

fn decisions(gate: &Gate, grant: &Grant) -> u64 {
    gate.replica
        .read(|state| state.inventory(grant.server).decisions)
}
