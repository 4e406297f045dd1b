//! Whole policies for the built-in tools of coding agents, which a hooks server evaluates, and
//! guardrails, which have the same form.

use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::commands::CommandList;
use crate::document::set;

static POLICIES: LazyLock<[AgentPolicy; 3]> = LazyLock::new(|| {
    let files = [
        include_str!("../../library/agents/guarded.json"),
        include_str!("../../library/agents/known-risks.json"),
        include_str!("../../library/agents/observe.json"),
    ];
    files.map(|text| serde_json::from_str(text).expect("a test reads every library file"))
});

static GUARDRAILS: LazyLock<[AgentPolicy; 2]> = LazyLock::new(|| {
    let files = [
        include_str!("../../library/guardrails/no-secrets.json"),
        include_str!("../../library/guardrails/user-rate-limit.json"),
    ];
    files.map(|text| serde_json::from_str(text).expect("a test reads every library file"))
});

/// The tools of a hooks server that can change something.
const CHANGING_TOOLS: [&str; 5] = ["mcp", "powershell", "shell", "unknown", "write"];

/// One policy for coding agents.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentPolicy {
    /// The name by which commands select this policy.
    pub name: String,
    /// A short description.
    pub title: String,
    /// Risks that the policy does not cover, and hints for adapting it.
    #[serde(default)]
    pub notes: Vec<String>,
    /// What its `not_shell` condition lists.
    commands: Option<CommandList>,
    policy: Value,
    /// Test cases, in the format of `tollbook policy test`.
    pub cases: Vec<Value>,
}

impl AgentPolicy {
    /// The release that these policies are part of.
    pub const VERSION: &str = env!("CARGO_PKG_VERSION");

    /// `guarded`, `known-risks` and `observe`.
    #[must_use]
    pub fn all() -> &'static [Self; 3] {
        &POLICIES
    }

    /// The policies that are meant to be attached as guardrails.
    #[must_use]
    pub fn guardrails() -> &'static [Self; 2] {
        &GUARDRAILS
    }

    /// The number of tools that the policy names.
    #[must_use]
    pub fn tool_count(&self) -> usize {
        let tools = self.policy.get("tools").and_then(Value::as_object);
        tools.into_iter().flat_map(Map::keys).filter(|name| *name != "*").count()
    }

    /// Whether the policy has a form that allows pushing a branch and opening a pull request.
    #[must_use]
    pub fn can_allow_pull_requests(&self) -> bool {
        self.commands == Some(CommandList::Risks)
    }

    pub(crate) fn document(&self, read_only: bool, allows_pull_requests: bool) -> Value {
        let mut document = self.policy.clone();
        let commands = match self.commands {
            Some(CommandList::Risks) if allows_pull_requests => {
                Some(CommandList::RisksWithoutProposals)
            }
            other => other,
        };
        let condition = document.pointer_mut("/tools/shell/deny_if/0/conditions/0/value");
        if let Some((commands, condition)) = commands.zip(condition) {
            commands.add_to(condition);
        }
        if read_only {
            let mut tools = document.get("tools").cloned().unwrap_or_else(|| json!({}));
            let denied =
                json!({"deny": "This tool can make changes, and this policy is read-only."});
            for name in CHANGING_TOOLS {
                set(&mut tools, name, denied.clone());
            }
            set(&mut document, "tools", tools);
            set(&mut document, "description", "Read-only policy for coding agents.");
        }
        document
    }
}
