//! The clients that have hooks, and the responses that they understand.

use serde_json::{Value, json};

/// A coding agent whose hooks the gateway answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HookClient {
    ClaudeCode,
    Codex,
    GeminiCli,
    CopilotCli,
    Cursor,
}

impl HookClient {
    pub const ALL: [Self; 5] =
        [Self::ClaudeCode, Self::Codex, Self::GeminiCli, Self::CopilotCli, Self::Cursor];
    /// The clients whose managed files are written and checked if none is named.
    pub const DEFAULT: [Self; 3] = [Self::ClaudeCode, Self::Codex, Self::GeminiCli];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|client| client.name() == name)
    }

    /// The name in the hook's URL and in audit records.
    pub fn name(self) -> &'static str {
        match self {
            Self::ClaudeCode => "claude-code",
            Self::Codex => "codex",
            Self::GeminiCli => "gemini-cli",
            Self::CopilotCli => "copilot-cli",
            Self::Cursor => "cursor",
        }
    }

    /// The event that precedes a tool call.
    pub fn before_event(self) -> &'static str {
        match self {
            Self::ClaudeCode | Self::Codex | Self::CopilotCli => "PreToolUse",
            Self::Cursor => "preToolUse",
            Self::GeminiCli => "BeforeTool",
        }
    }

    /// The events that report a tool call's outcome.
    pub fn after_events(self) -> &'static [&'static str] {
        match self {
            Self::ClaudeCode | Self::CopilotCli => &["PostToolUse", "PostToolUseFailure"],
            Self::Cursor => &["postToolUse", "postToolUseFailure"],
            Self::Codex => &["PostToolUse"],
            Self::GeminiCli => &["AfterTool"],
        }
    }

    /// Whether [`Self::prompt`] stops a call in this permission mode, in runs of the real client.
    pub(crate) fn prompts_in(self, mode: Option<&str>) -> bool {
        match self {
            Self::ClaudeCode => {
                matches!(mode, Some("default" | "acceptEdits" | "plan" | "dontAsk" | "auto"))
            }
            // Codex and Cursor run the call. The others name no mode, and Gemini CLI exits or hangs
            // if it is headless.
            Self::Codex | Self::Cursor | Self::GeminiCli | Self::CopilotCli => false,
        }
    }

    /// The response that blocks a call, as JSON. The client shows `reason` to its model.
    pub fn denial(self, reason: &str) -> String {
        // Codex ignores a denial without a reason.
        let reason = if reason.trim().is_empty() { "Tollbook denied the call" } else { reason };
        self.response("deny", reason)
    }

    /// The response that makes the client ask its user.
    pub fn prompt(self, reason: &str) -> String {
        self.response("ask", reason)
    }

    /// The response that lets a call pass, and shows `text` to the user.
    pub fn warning(self, text: &str) -> String {
        json!({"systemMessage": text}).to_string()
    }

    /// The reason in `response`, if it is a [`Self::denial`].
    pub fn denial_reason(self, response: &[u8]) -> Option<String> {
        self.reason_of("deny", response)
    }

    /// The reason in `response`, if it is a [`Self::prompt`].
    pub fn prompt_reason(self, response: &[u8]) -> Option<String> {
        self.reason_of("ask", response)
    }

    fn response(self, decision: &str, reason: &str) -> String {
        let response = match self {
            Self::ClaudeCode | Self::Codex => json!({"hookSpecificOutput": {
                "hookEventName": self.before_event(),
                "permissionDecision": decision,
                "permissionDecisionReason": reason,
            }}),
            Self::GeminiCli => json!({"decision": decision, "reason": reason}),
            Self::CopilotCli => {
                json!({"permissionDecision": decision, "permissionDecisionReason": reason})
            }
            Self::Cursor => json!({"permission": decision, "user_message": reason}),
        };
        response.to_string()
    }

    fn reason_of(self, wanted: &str, response: &[u8]) -> Option<String> {
        let response: Value = serde_json::from_slice(response).ok()?;
        let (decision, reason) = match self {
            Self::ClaudeCode | Self::Codex => (
                "/hookSpecificOutput/permissionDecision",
                "/hookSpecificOutput/permissionDecisionReason",
            ),
            Self::GeminiCli => ("/decision", "/reason"),
            Self::CopilotCli => ("/permissionDecision", "/permissionDecisionReason"),
            Self::Cursor => ("/permission", "/user_message"),
        };
        let reason = response.pointer(reason)?.as_str()?;
        (response.pointer(decision)? == wanted).then(|| reason.to_owned())
    }
}
