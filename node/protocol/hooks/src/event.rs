//! One hook message, and the tool call or outcome that it reports.

use std::borrow::Cow;
use std::fmt;

use serde_json::json;
use sha2::{Digest, Sha256};
use thiserror::Error;

use tollbook_policy::json::{
    self, Json, Kind, ParseError, ProfileLimits, Value, without_lone_surrogates,
};

use crate::client::HookClient;
use crate::patch::{self, PlainPatch};
use crate::platform::{HookPlatform, PLATFORM_FIELD};
use crate::tools::{BuiltInCall, ToolUse, session_directory};
use crate::{MAX_MESSAGE_BYTES, MAX_WORKTREES, POWERSHELL, paths};

const EVENT_FIELD: &str = "hook_event_name";
/// The session's directory. Codex's `cwd` is the directory that the model chose for the call.
const WORKSPACE_FIELD: &str = "workspace_cwd";
/// The roots of the repository's worktrees, which `tollbook hook` adds.
const WORKTREES_FIELD: &str = "git_worktrees";
/// The fields in which clients report a tool's response or error.
pub(crate) const RESULT_FIELDS: [&str; 5] =
    ["tool_response", "tool_result", "tool_output", "error", "error_message"];

/// Wide enough for a tool's result. The gateway applies its own limits to a call's arguments.
const LIMITS: ProfileLimits = ProfileLimits {
    document_bytes: MAX_MESSAGE_BYTES,
    depth: 128,
    nodes: 1_000_000,
    ..ProfileLimits::CALL
};

/// Whether a message asks for a decision or reports an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookPhase {
    Before,
    After(HookStatus),
}

/// A call's outcome, according to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookStatus {
    Ok,
    Failed,
    Cancelled,
}

/// Why a message cannot be read. The text never quotes the message.
#[derive(Debug, Error)]
pub enum HookError {
    #[error("the hook message is not UTF-8, or has half of a surrogate pair")]
    Encoding,
    #[error("the hook message is not valid, unambiguous JSON: {0}")]
    Json(ParseError),
    #[error("the hook message is not a JSON object")]
    NotAnObject,
}

/// A parsed hook message.
pub struct HookEvent {
    pub phase: HookPhase,
    pub session: Option<String>,
    pub tool_call: Option<String>,
    /// The client's working directory, absolute and normalised. A call's own directory does not
    /// change it, so a model cannot choose the session's workspace.
    pub cwd: Option<String>,
    client: HookClient,
    platform: HookPlatform,
    message: Json,
    call: BuiltInCall,
    /// Whether `call` has become the write or read that the reported call also makes.
    is_second_step: bool,
    /// The directories that the policy names, on a file system that ignores case.
    listed_directories: Vec<String>,
}

impl fmt::Debug for HookEvent {
    /// Omits the arguments, which must not reach a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HookEvent({:?}, {})", self.phase, self.tool())
    }
}

impl HookEvent {
    /// An unknown event counts as a call of the tool `unknown`. A message that reports an outcome
    /// only has to be well-formed, because a tool's output can have any text.
    pub fn parse(client: HookClient, body: &[u8]) -> Result<Self, HookError> {
        let text = without_lone_surrogates(&String::from_utf8_lossy(body));
        let is_intact = text.as_bytes() == body;
        let message = json::parse_syntax(text, &LIMITS).map_err(|error| {
            if is_intact { HookError::Json(error) } else { HookError::Encoding }
        })?;
        let root = message.root();
        if root.kind() != Kind::Object {
            return Err(HookError::NotAnObject);
        }
        let field = |key| root.get(key).and_then(Value::as_str).filter(|text| !text.is_empty());
        let event = field(EVENT_FIELD).unwrap_or_default();
        let is_after = client.after_events().contains(&&*event)
            && root.entries().filter(|(key, _)| key.is_str(EVENT_FIELD)).count() == 1;
        if !is_after {
            if !is_intact {
                return Err(HookError::Encoding);
            }
            json::check_profile(&message, &LIMITS)
                .map_err(|error| HookError::Json(error.into()))?;
        }
        let is_known = is_after || event == client.before_event();
        let call = is_known.then(|| BuiltInCall::read(client, root)).flatten();
        let platform = HookPlatform::of(root);
        let cwd = field(WORKSPACE_FIELD).map(|cwd| paths::directory(platform, &cwd));
        let cwd = cwd.unwrap_or_else(|| session_directory(client, root));
        Ok(Self {
            phase: if is_after {
                HookPhase::After(status(&event, root))
            } else {
                HookPhase::Before
            },
            session: field("session_id").map(Cow::into_owned),
            tool_call: field("tool_use_id").map(Cow::into_owned),
            cwd: Some(cwd).filter(|cwd| paths::is_resolved(cwd)),
            client,
            platform,
            is_second_step: false,
            listed_directories: Vec::new(),
            call: call.unwrap_or_else(|| BuiltInCall::unknown(client, root)),
            message,
        })
    }

    /// Whether the call goes to the MCP entry `server`, in a client whose users cannot override
    /// the managed list of entries.
    pub fn is_managed_mcp(&self, server: &str) -> bool {
        let has_prefix = |server: &str| self.own_name().starts_with(&format!("mcp__{server}__"));
        match (self.client, &self.call.usage) {
            (HookClient::GeminiCli | HookClient::CopilotCli | HookClient::Cursor, _) => false,
            (_, ToolUse::McpResources(named)) => named.as_ref().is_none_or(|name| name == server),
            (HookClient::Codex, ToolUse::Mcp) => has_prefix(&server.replace('-', "_")),
            (HookClient::ClaudeCode, ToolUse::Mcp) => {
                let named = self.message.root().pointed("/mcp_server/name");
                named.map_or_else(|| has_prefix(server), |name| name.is_str(server))
            }
            _ => false,
        }
    }

    /// The tool's name in policies.
    pub fn tool(&self) -> &'static str {
        match self.call.usage {
            ToolUse::Shell(_) => "shell",
            ToolUse::PowerShell(_) => POWERSHELL,
            ToolUse::Read(_) => "read",
            ToolUse::Write(_) => "write",
            ToolUse::Fetch(_) => "fetch",
            ToolUse::Mcp | ToolUse::McpResources(_) => "mcp",
            ToolUse::Agent => "agent",
            ToolUse::Unknown => "unknown",
        }
    }

    /// For a policy that does not name `powershell`: gives such a call the tool whose rules have
    /// covered it in earlier releases. Its directory is unknown, so that no path in it passes.
    pub fn without_powershell(&mut self) {
        let ToolUse::PowerShell(command) = &mut self.call.usage else {
            return;
        };
        if !matches!(self.client, HookClient::Codex | HookClient::GeminiCli) {
            self.call = BuiltInCall::unknown(self.client, self.message.root());
        } else {
            self.call.usage = ToolUse::Shell(std::mem::take(command));
            (self.call.cwd, self.cwd) = (paths::unresolved(&self.call.cwd), None);
        }
    }

    /// Whether this may be a patch that Codex passes to its shell tool.
    pub fn is_shell_patch(&self) -> bool {
        matches!(&self.call.usage, ToolUse::Shell(command) | ToolUse::PowerShell(command)
            if self.client == HookClient::Codex && patch::may_be_in(command))
    }

    /// For a policy that keeps written files out of payloads. Such a patch is also evaluated as a
    /// write, whose rules see all of it.
    pub fn without_patch_text(&mut self) {
        if let ToolUse::Shell(command) | ToolUse::PowerShell(command) = &mut self.call.usage
            && let Some(outline) = PlainPatch::of(command).map(|patch| patch.outline)
        {
            *command = outline;
        }
    }

    /// Turns a call into the write or read that it also makes, and returns whether it did. Examples
    /// are a command with a patch, and an upload.
    pub fn turn_into_write(&mut self) -> bool {
        let access = BuiltInCall::file_access(self.client, self.message.root());
        let Some(call) = access.or_else(|| self.write_of_patch()) else {
            return false;
        };
        self.call = call;
        self.is_second_step = true;
        true
    }

    /// Codex itself reports a command that is nothing but a patch again as a write.
    fn write_of_patch(&self) -> Option<BuiltInCall> {
        let (ToolUse::Shell(command) | ToolUse::PowerShell(command)) = &self.call.usage else {
            return None;
        };
        if !self.is_shell_patch() {
            return None;
        }
        let cwd = match PlainPatch::of(command).map(|patch| patch.folder) {
            Some("") => return None,
            Some(folder) if !folder.starts_with('-') => {
                paths::resolve(self.client, &self.call.cwd, folder)
            }
            // Other commands can change into any directory.
            Some(_) | None => paths::unresolved(""),
        };
        let files = patch::files(self.client, &cwd, command, self.message.root())?;
        Some(BuiltInCall { usage: ToolUse::Write(files), cwd, omitted: vec!["description"] })
    }

    /// Whether this is a call with paths, on a file system that ignores their letter case.
    pub fn has_paths_in_any_case(&self) -> bool {
        self.platform.ignores_case()
            && matches!(self.call.usage, ToolUse::Read(_) | ToolUse::Write(_))
    }

    /// A path that is in one of these directories but for its letter case is then listed twice.
    pub fn list_spellings_of(&mut self, mut directories: Vec<String>) {
        directories.sort_unstable();
        directories.dedup();
        self.listed_directories = directories;
    }

    /// The arguments that a policy sees, as a JSON object. `workspace` is the session's first
    /// [`Self::cwd`], and `other_tree` the result of [`Self::written_worktree`].
    pub fn arguments(&self, workspace: Option<&str>, other_tree: Option<&str>) -> String {
        let workspace = workspace.filter(|workspace| paths::is_resolved(workspace));
        let worktree =
            workspace.zip(self.cwd.as_deref()).and_then(|(root, cwd)| paths::worktree(root, cwd));
        let other_root = workspace.and_then(|first| self.other_root(first));
        let workspace = other_root.as_deref().or(worktree).or(workspace);
        let mut fields = match &self.call.usage {
            ToolUse::Shell(command) | ToolUse::PowerShell(command) => {
                vec![("command", json!(command))]
            }
            ToolUse::Read(all) | ToolUse::Write(all) => {
                let list = |root| json!(self.spellings(all, root));
                vec![("paths", list(None)), ("workspace_paths", list(workspace))]
            }
            ToolUse::Fetch(urls) => vec![("urls", json!(urls))],
            ToolUse::Mcp | ToolUse::McpResources(_) | ToolUse::Agent | ToolUse::Unknown => vec![],
        };
        fields.extend([("tool", json!(self.own_name())), ("cwd", json!(self.call.cwd))]);
        fields.extend(workspace.map(|workspace| ("workspace", json!(workspace))));
        fields.extend(other_tree.map(|root| ("worktree", json!(root))));
        let fields: Vec<_> =
            fields.iter().map(|(key, value)| format!("\"{key}\":{value}")).collect();
        format!("{{{},\"input\":{}}}", fields.join(","), self.input())
    }

    /// The paths, relative to `root` if they are inside, each with the spellings that rules need.
    fn spellings(&self, all: &[String], root: Option<&str>) -> Vec<String> {
        let given = all
            .iter()
            .map(|it| root.map_or(&**it, |root| paths::relative(self.platform, it, root)));
        let mut found = match self.platform {
            HookPlatform::Windows => paths::with_lower_case(given.clone()),
            HookPlatform::MacOs | HookPlatform::Other => given.clone().map(str::to_owned).collect(),
        };
        let respelt = given.flat_map(|path| {
            self.listed_directories.iter().filter_map(move |listed| paths::respelt(path, listed))
        });
        let respelt = paths::bounded(respelt.filter(|path| !found.contains(path)));
        found.extend(respelt);
        found
    }

    /// The further root of Cursor's workspace in which the whole call stays, if it leaves `first`.
    fn other_root(&self, first: &str) -> Option<String> {
        let places = match &self.call.usage {
            ToolUse::Read(all) | ToolUse::Write(all) => all.as_slice(),
            ToolUse::Shell(_) | ToolUse::PowerShell(_) => std::slice::from_ref(&self.call.cwd),
            ToolUse::Fetch(_) | ToolUse::Mcp | ToolUse::McpResources(_) => return None,
            ToolUse::Agent | ToolUse::Unknown => return None,
        };
        if self.client != HookClient::Cursor || self.has_all(first, places) {
            return None;
        }
        self.folders("workspace_roots").into_iter().find(|root| self.has_all(root, places))
    }

    fn has_all(&self, root: &str, all: &[String]) -> bool {
        all.iter().all(|path| paths::relative(self.platform, path, root) != path)
    }

    fn folders(&self, field: &str) -> Vec<String> {
        let named = self.message.root().get(field).into_iter().flat_map(Value::elements);
        let texts = named.take(MAX_WORKTREES).filter_map(Value::as_str);
        let roots = texts.map(|text| paths::directory(self.platform, &text));
        roots.filter(|root| paths::is_resolved(root)).collect()
    }

    /// A 32-byte hash that is equal for the messages before and after one call.
    pub fn pairing_key(&self) -> Vec<u8> {
        let call = self.tool_call.clone().unwrap_or_else(|| self.arguments(None, None));
        let identity = json!([self.client.name(), self.session, call]).to_string();
        // The client reports the outcome of the call, and none of its second step.
        let suffix = if self.is_second_step { "write" } else { "" };
        Sha256::digest(identity + suffix).to_vec()
    }

    /// The tool's response or error as JSON text, which the strict profile may reject. It is
    /// `null` if the message has neither.
    pub fn result(&self) -> &str {
        let root = self.message.root();
        RESULT_FIELDS.into_iter().find_map(|key| root.get(key)).map_or("null", Value::raw)
    }

    /// The message, with the operating system, the session's directory and the repository's
    /// worktrees, unless it names them.
    pub fn with_machine(
        &self,
        system: &str,
        workspace: Option<&str>,
        worktrees: &[String],
    ) -> String {
        let root = self.message.root();
        let worktrees = (!worktrees.is_empty()).then(|| json!(worktrees));
        let added = [
            (PLATFORM_FIELD, Some(json!(system))),
            (WORKSPACE_FIELD, workspace.map(|it| json!(it))),
            (WORKTREES_FIELD, worktrees),
        ];
        let added = added.into_iter().filter(|(key, _)| root.get(key).is_none());
        let added = added.filter_map(|(key, value)| Some(format!(",\"{key}\":{}", value?)));
        match root.raw().strip_suffix('}') {
            Some(open) if !root.is_empty() => format!("{open}{}}}", String::from_iter(added)),
            _ => root.raw().to_owned(),
        }
    }

    /// The roots of the worktrees that the message names.
    pub fn worktrees(&self) -> Vec<String> {
        self.folders(WORKTREES_FIELD)
    }

    /// The first of `roots` that has all paths of a write.
    pub fn written_worktree<'r>(&self, roots: &'r [String]) -> Option<&'r str> {
        let ToolUse::Write(written) = &self.call.usage else {
            return None;
        };
        roots.iter().map(String::as_str).find(|root| self.has_all(root, written))
    }

    /// Whether the client is known to stop this call until its user has answered a prompt.
    pub fn can_prompt(&self) -> bool {
        let mode = self.message.root().get("permission_mode").and_then(Value::as_str);
        self.client.prompts_in(mode.as_deref())
    }

    fn own_name(&self) -> Cow<'_, str> {
        self.message.root().get("tool_name").and_then(Value::as_str).unwrap_or_default()
    }

    /// The remaining input in a fixed order, or the whole message if it has no input.
    fn input(&self) -> String {
        let root = self.message.root();
        let input = root.get("tool_input").unwrap_or(root);
        if input.kind() != Kind::Object {
            return input.raw().to_owned();
        }
        let mut fields: Vec<String> = input
            .entries()
            .filter(|(key, _)| !self.call.omitted.iter().any(|name| key.is_str(name)))
            .map(|(key, value)| format!("{}:{}", key.raw(), value.raw()))
            .collect();
        fields.sort_unstable();
        format!("{{{}}}", fields.join(","))
    }
}

fn status(event: &str, message: Value<'_>) -> HookStatus {
    let is_true = |pointer| message.pointed(pointer).and_then(Value::as_bool) == Some(true);
    let has_error = message.pointed("/tool_response/error").is_some_and(|error| !error.is_null());
    if is_true("/is_interrupt") || is_true("/tool_response/interrupted") {
        HookStatus::Cancelled
    } else if event.ends_with("ToolUseFailure") || has_error || is_true("/tool_response/isError") {
        HookStatus::Failed
    } else {
        HookStatus::Ok
    }
}
