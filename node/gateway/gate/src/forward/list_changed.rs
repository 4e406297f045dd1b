//! Notifies listening clients that the tool list changed. Clients fetch the list only once, but a
//! policy change or a newly accepted tool changes which tools they are offered.

use tollbook_mcp::methods::{LISTEN, TOOLS_LIST};
use tollbook_mcp::{sse, with_changing_tools};
use tollbook_policy::json::{Kind, Value};
use tollbook_policy::{Cause, MethodDecision, PolicyStack};

use super::exchange::Exchange;
use crate::call::Call;
use crate::gateway::Gateway;
use crate::grants::{self, Grant};

/// A kind of list that a policy can affect.
struct ListKind {
    method: &'static str,
    notice: &'static str,
    /// The key in `params.notifications` by which a client subscribes to its changes.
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

/// The list changes that a client has subscribed to.
pub(super) struct Subscriptions {
    lists: Vec<&'static ListKind>,
    /// The number of review decisions on the server's tools when the stream opened.
    decisions: u64,
}

impl Subscriptions {
    /// Reads the subscriptions of `call`. A GET subscribes to all lists.
    pub(super) fn of_call(gateway: &Gateway, grant: &Grant, call: &Call) -> Self {
        let message = call.message();
        let wants = |list: &&ListKind| message.is_none_or(|m| m.subscribes_to(list.wanted));
        Self { lists: LISTS.iter().filter(wants).collect(), decisions: decisions(gateway, grant) }
    }

    /// The last events to send if the stream must end because the grant, its policy or the accepted
    /// tools have changed since it opened. `None` if nothing has changed.
    pub(super) async fn since(&self, exchange: &Exchange<'_>) -> Option<Vec<u8>> {
        let gateway = exchange.gateway;
        let Ok(grant) = grants::refresh(&gateway.replica, exchange.grant) else {
            return Some(Vec::new());
        };
        let Ok(now) = gateway.caches.policies.active_policy(&grant).await else {
            return Some(Vec::new());
        };
        let before = exchange.policy();
        let now = now.as_ref();
        let is_same = before
            .zip(now)
            .map_or_else(|| before.is_none() && now.is_none(), |(old, new)| old.is_same(new));
        if is_same && self.decisions == decisions(gateway, &grant) {
            return None;
        }
        let shows = |policy: Option<&PolicyStack>, list: &ListKind| {
            policy.is_some_and(|p| matches!(p.method(list.method), MethodDecision::Allow(_)))
        };
        let differs = |list: &&&ListKind| {
            list.method == TOOLS_LIST || shows(before, list) != shows(now, list)
        };
        let lists = self.lists.iter().filter(differs);
        let notices = lists.map(|list| sse::frame(notice(exchange, list.notice).as_bytes()));
        Some(notices.flatten().collect())
    }
}

/// Adds the tools' `listChanged` capability to an `initialize` response, if the policy lets such
/// notifications through.
pub(super) fn announced(exchange: &Exchange<'_>, answer: &[u8]) -> Option<Vec<u8>> {
    let may_hear = exchange.allows_method(LISTEN) || exchange.policy().is_some_and(is_silent);
    may_hear.then(|| with_changing_tools(answer)).flatten()
}

/// Whether only the policy's default denies listening. List change notifications then still pass,
/// as `tools/list` does.
fn is_silent(policy: &PolicyStack) -> bool {
    let verdict = policy.method(LISTEN);
    matches!(verdict, MethodDecision::Deny(Cause::Method { listed: false }))
}

/// Whether a listen request opens an unrecorded stream that carries only list change notifications.
pub(crate) async fn opens_notices(gateway: &Gateway, grant: &Grant, call: &Call) -> bool {
    let is_list = |key: Value<'_>| LISTS.iter().any(|list| key.is_str(list.wanted));
    let wants_only_lists = call.message().is_none_or(|message| {
        let wanted = message.params().and_then(|all| all.get("notifications"));
        wanted.is_some_and(|wanted| !wanted.is_empty() && wanted.kind() == Kind::Object)
            && wanted
                .into_iter()
                .flat_map(Value::entries)
                .all(|(key, value)| is_list(key) && value.kind() == Kind::Bool)
    });
    let policy = gateway.caches.policies.active_policy(grant).await.ok().flatten();
    wants_only_lists && policy.is_some_and(|policy| is_silent(&policy))
}

/// The gateway's own copy of a server's list change notification, without any of the server's text.
/// `None` if it is not about a list that the client may request.
pub(super) fn own_notice(exchange: &Exchange<'_>, method: &str) -> Option<String> {
    let list = LISTS.iter().find(|list| list.notice == method)?;
    (list.method == TOOLS_LIST || exchange.allows_method(list.method))
        .then(|| notice(exchange, method))
}

/// Builds a notification. In the modern era it carries the ID of the subscribing request.
fn notice(exchange: &Exchange<'_>, method: &str) -> String {
    let params = exchange.id().map(|id| {
        let id = id.token();
        format!(r#","params":{{"_meta":{{"io.modelcontextprotocol/subscriptionId":{id}}}}}"#)
    });
    let params = params.unwrap_or_default();
    format!(r#"{{"jsonrpc":"2.0","method":"{method}"{params}}}"#)
}

fn decisions(gateway: &Gateway, grant: &Grant) -> u64 {
    gateway.replica.read(|state| state.tools.inventory(grant.server).decisions)
}
