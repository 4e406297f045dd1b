//! Methods other than `tools/call`.

use alloc::vec::Vec;

use crate::model::{DefaultAction, Methods, Pattern};
use crate::verdict::{Cause, Permit};

/// Requests that are always allowed with a valid grant.
const PASSING: [&str; 5] =
    ["initialize", "logging/setLevel", "ping", "server/discover", "tools/list"];

/// The notifications that the specification names for clients, in any of its versions.
const CLIENT_NOTIFICATIONS: [&str; 5] = [
    "notifications/cancelled",
    "notifications/initialized",
    "notifications/progress",
    "notifications/roots/list_changed",
    "notifications/tasks/status",
];

/// Client requests that `default` and `methods` control, in any version of the specification.
const GOVERNED: [&str; 16] = [
    "completion/complete",
    "prompts/get",
    "prompts/list",
    "resources/list",
    "resources/read",
    "resources/subscribe",
    "resources/templates/list",
    "resources/unsubscribe",
    "skills/get",
    "skills/list",
    "subscriptions/listen",
    "tasks/cancel",
    "tasks/get",
    "tasks/list",
    "tasks/result",
    "tasks/update",
];

/// Requests about a task that an allowed call has started. A server can start one unasked, so only
/// `methods.deny` denies them. The gateway checks that the task is the grant's own.
const OF_OWN_TASK: [&str; 4] = ["tasks/cancel", "tasks/get", "tasks/result", "tasks/update"];

/// Requests from servers to clients.
const FROM_SERVERS: [&str; 3] = ["elicitation/create", "roots/list", "sampling/createMessage"];

/// The first parts of [`GOVERNED`] and [`FROM_SERVERS`], as patterns.
const PREFIXES: [&str; 9] = [
    "completion/*",
    "elicitation/*",
    "prompts/*",
    "resources/*",
    "roots/*",
    "sampling/*",
    "skills/*",
    "subscriptions/*",
    "tasks/*",
];

/// Every method that `methods` can decide, and their prefixes.
pub(crate) fn known() -> Vec<&'static str> {
    let all = GOVERNED.iter().chain(&FROM_SERVERS).chain(&PREFIXES);
    all.copied().collect()
}

/// The decision on a client's message, based on its method alone.
#[derive(Debug)]
pub enum MethodDecision {
    /// It may be forwarded, once recorded.
    Allow(Permit),
    /// A `tools/call`, which [`crate::Policy::decide`] evaluates.
    Call,
    Deny(Cause),
    /// An unknown notification, which is dropped without a response.
    Drop,
    /// It always passes. Of these methods, only `tools/list` is recorded.
    Pass,
}

/// The decision for a grant without a policy, which may use only the methods that always pass.
pub fn method_without_policy(name: &str) -> MethodDecision {
    unconditional(name).unwrap_or(MethodDecision::Deny(Cause::NoPolicy))
}

fn unconditional(name: &str) -> Option<MethodDecision> {
    if PASSING.contains(&name) || CLIENT_NOTIFICATIONS.contains(&name) {
        return Some(MethodDecision::Pass);
    }
    if name.starts_with("notifications/") {
        return Some(MethodDecision::Drop);
    }
    (name == "tools/call").then_some(MethodDecision::Call)
}

/// Why a method pattern is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatternFault {
    /// Neither a name nor a prefix and `/*`.
    Form,
    /// The pattern covers `tools/call`, a notification, or a method that always passes.
    Passes,
}

impl Pattern {
    pub(crate) fn parse(text: &str) -> Result<Self, PatternFault> {
        let prefix = text.strip_suffix('*');
        let name = prefix.unwrap_or(text);
        let is_form = !name.is_empty()
            && !name.contains(|c: char| c == '*' || c.is_whitespace() || c.is_control())
            && prefix.is_none_or(|prefix| prefix.len() > 1 && prefix.ends_with('/'));
        if !is_form {
            return Err(PatternFault::Form);
        }
        let pattern = match prefix {
            Some(prefix) => Self::Prefix(prefix.into()),
            None => Self::Exact(text.into()),
        };
        let always = PASSING.iter().chain(&CLIENT_NOTIFICATIONS).chain(&["tools/call"]);
        if name.starts_with("notifications/") || always.into_iter().any(|name| pattern.has(name)) {
            return Err(PatternFault::Passes);
        }
        Ok(pattern)
    }

    /// Whether the pattern matches any method that the specification defines.
    pub(crate) fn is_known(&self) -> bool {
        GOVERNED.iter().chain(&FROM_SERVERS).any(|name| self.has(name))
    }

    fn has(&self, name: &str) -> bool {
        match self {
            Self::Exact(own) => **own == *name,
            Self::Prefix(prefix) => name.starts_with(&**prefix),
        }
    }
}

impl Methods {
    /// The decision on a client's message.
    pub(crate) fn of_client(&self, name: &str, default: DefaultAction) -> MethodDecision {
        if let Some(verdict) = unconditional(name) {
            return verdict;
        }
        let listed = self.listed(name);
        match (listed, default) {
            (Some(DefaultAction::Deny), _) => MethodDecision::Deny(Cause::Method { listed: true }),
            // Unknown methods are denied even if listed, since they could mean anything to a
            // server.
            (_, _) if !GOVERNED.contains(&name) => {
                MethodDecision::Deny(Cause::Method { listed: false })
            }
            // A skill is a set of instructions, which an agent may follow without being asked.
            (None, _) if name.starts_with("skills/") => {
                MethodDecision::Deny(Cause::Method { listed: false })
            }
            (Some(DefaultAction::Allow), _) | (None, DefaultAction::Allow) => {
                MethodDecision::Allow(Permit::new(Vec::new()))
            }
            (None, DefaultAction::Deny) if OF_OWN_TASK.contains(&name) => {
                MethodDecision::Allow(Permit::new(Vec::new()))
            }
            (None, DefaultAction::Deny) => MethodDecision::Deny(Cause::Method { listed: false }),
        }
    }

    /// The decision on a server's request to the client. `default` does not apply to those.
    pub(crate) fn of_server(&self, name: &str) -> MethodDecision {
        match self.listed(name) {
            Some(DefaultAction::Allow) if FROM_SERVERS.contains(&name) => {
                MethodDecision::Allow(Permit::new(Vec::new()))
            }
            Some(DefaultAction::Deny) => MethodDecision::Deny(Cause::Method { listed: true }),
            Some(DefaultAction::Allow) | None => {
                MethodDecision::Deny(Cause::Method { listed: false })
            }
        }
    }

    /// The action that `methods` lists for this method. `deny` takes precedence.
    pub(crate) fn listed(&self, name: &str) -> Option<DefaultAction> {
        if self.deny.iter().any(|pattern| pattern.has(name)) {
            return Some(DefaultAction::Deny);
        }
        let allowed = self.allow.iter().any(|pattern| pattern.has(name));
        allowed.then_some(DefaultAction::Allow)
    }
}
