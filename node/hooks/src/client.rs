//! The clients that have hooks, and the responses that they understand.

use serde_json::{Value, json};

/// A coding agent whose hooks the gateway answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HookClient {
    ClaudeCode,
    Codex,
    GeminiCli,
}

impl HookClient {
    pub const ALL: [Self; 3] = [Self::ClaudeCode, Self::Codex, Self::GeminiCli];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|client| client.name() == name)
    }

    /// The name in the hook's URL and in audit records.
    pub fn name(self) -> &'static str {
        match self {
            Self::ClaudeCode => "claude-code",
            Self::Codex => "codex",
            Self::GeminiCli => "gemini-cli",
        }
    }

    /// The event that precedes a tool call.
    pub fn before_event(self) -> &'static str {
        match self {
            Self::ClaudeCode | Self::Codex => "PreToolUse",
            Self::GeminiCli => "BeforeTool",
        }
    }

    /// The events that report a tool call's outcome.
    pub fn after_events(self) -> &'static [&'static str] {
        match self {
            Self::ClaudeCode => &["PostToolUse", "PostToolUseFailure"],
            Self::Codex => &["PostToolUse"],
            Self::GeminiCli => &["AfterTool"],
        }
    }

    /// The response that blocks a call, as JSON. The client shows `reason` to its model.
    pub fn denial(self, reason: &str) -> String {
        // Codex ignores a denial without a reason.
        let reason = if reason.trim().is_empty() { "Tollbook denied the call" } else { reason };
        let response = match self {
            Self::ClaudeCode | Self::Codex => json!({"hookSpecificOutput": {
                "hookEventName": self.before_event(),
                "permissionDecision": "deny",
                "permissionDecisionReason": reason,
            }}),
            Self::GeminiCli => json!({"decision": "deny", "reason": reason}),
        };
        response.to_string()
    }

    /// The reason in `response`, if it is a [`Self::denial`].
    pub fn denial_reason(self, response: &[u8]) -> Option<String> {
        let response: Value = serde_json::from_slice(response).ok()?;
        let (decision, reason) = match self {
            Self::ClaudeCode | Self::Codex => (
                "/hookSpecificOutput/permissionDecision",
                "/hookSpecificOutput/permissionDecisionReason",
            ),
            Self::GeminiCli => ("/decision", "/reason"),
        };
        let reason = response.pointer(reason)?.as_str()?;
        (response.pointer(decision)? == "deny").then(|| reason.to_owned())
    }
}
