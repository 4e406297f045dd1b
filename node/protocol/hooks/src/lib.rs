//! Reads the hook messages of coding agents, and maps their built-in tools to one small set.
//!
//! A client sends one message before a tool call and one after it. [`HookEvent`] turns the first
//! into a tool name and arguments for a policy, and the second into an outcome. There is no I/O.

mod client;
mod event;
mod headers;
mod outline;
mod patch;
mod paths;
mod platform;
mod tools;

use std::time::Duration;

pub use self::client::HookClient;
pub use self::event::{HookError, HookEvent, HookPhase, HookStatus};
pub use self::headers::{
    HookHandling, MANAGED_SERVER_HEADER, RolloutStage, STAGE_HEADER, UNREPORTED_HEADER,
};
pub use self::outline::ReportOutline;

/// Every name that [`HookEvent::tool`] returns.
pub const TOOLS: [&str; 8] =
    ["shell", POWERSHELL, "read", "write", "fetch", "mcp", "agent", "unknown"];

/// The tool that a policy must name for [`HookEvent::tool`] to keep it apart.
pub const POWERSHELL: &str = "powershell";

/// The response that leaves a call to the client's own permission rules. An explicit `allow` would
/// skip them.
pub const PASS: &str = "{}";

/// The most Git worktrees that a message can name.
pub const MAX_WORKTREES: usize = 256;

/// The longest that the gateway holds a response while it waits for an approval.
pub const MAX_WAIT: Duration = Duration::from_secs(50);

/// When `tollbook hook` gives up and blocks the call.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(65);

/// The hook's timeout in managed files. It is the longest of the three, because Codex and
/// Gemini CLI run the tool when it expires.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(75);

/// The largest message. One that follows an edit can have several copies of the file.
const MAX_MESSAGE_BYTES: usize = 32 << 20;
