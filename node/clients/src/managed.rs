//! The files with which an administrator sends a coding agent's tool calls through the gateway.
//!
//! Paths are relative to `/etc`. The files name variables for the tokens, so one set serves all
//! users.

mod check;

use serde_json::{Value, json};

use tollbook_hooks::{CLIENT_TIMEOUT, HookClient, MANAGED_SERVER_HEADER};

pub use self::check::{ManagedDocument, ManagedWeakness};

/// The variable with the user's hook token.
pub const HOOK_TOKEN_VARIABLE: &str = "TOLLBOOK_HOOK_TOKEN";
/// The variable with the user's token for MCP servers.
pub const MCP_TOKEN_VARIABLE: &str = "TOLLBOOK_TOKEN";
/// The name of the MCP entry, and of Gemini CLI's hook.
const ENTRY: &str = "tollbook";

/// A client may run a hook in the user's login shell, whose syntax is unknown.
const COMMAND_START: &str = "/bin/sh -c '";
/// Blocks the call also if the binary is missing or killed. The clients need both the exit code
/// and some text.
const BEFORE_END: &str = " || { echo Tollbook blocked this call. >&2; exit 2; }'";
/// A call that has run must not look failed.
const AFTER_END: &str = " || true'";

/// One of the administrator's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManagedFile {
    ClaudeSettings,
    ClaudeServers,
    CodexRequirements,
    CodexServers,
    GeminiSettings,
}

/// The inputs of the files. Every text must satisfy [`is_plain_word`].
#[derive(Clone, Copy, Debug)]
pub struct ManagedOptions<'a> {
    /// The data listener's URL, without a trailing slash.
    pub gateway: &'a str,
    /// The absolute path of `tollbook` on users' machines.
    pub executable: &'a str,
    pub ca_file: Option<&'a str>,
    /// Whether Claude Code runs `tollbook hook` instead of sending the request itself.
    pub command_hook: bool,
}

/// Whether shells and the clients' variable expansion leave `text` as it is.
pub fn is_plain_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "/._-+:@[]".contains(c))
}

impl ManagedFile {
    /// Claude Code reads this file, and then those in the folder of [`Self::ClaudeSettings`].
    pub const CLAUDE_BASE: &str = "claude-code/managed-settings.json";

    pub fn of(client: HookClient) -> &'static [Self] {
        match client {
            HookClient::ClaudeCode => &[Self::ClaudeSettings, Self::ClaudeServers],
            HookClient::Codex => &[Self::CodexRequirements, Self::CodexServers],
            HookClient::GeminiCli => &[Self::GeminiSettings],
        }
    }

    pub fn path(self) -> &'static str {
        match self {
            Self::ClaudeSettings => "claude-code/managed-settings.d/50-tollbook.json",
            Self::ClaudeServers => "claude-code/managed-mcp.json",
            Self::CodexRequirements => "codex/requirements.toml",
            Self::CodexServers => "codex/managed_config.toml",
            Self::GeminiSettings => "gemini-cli/settings.json",
        }
    }

    /// The file's content.
    pub fn text(self, options: &ManagedOptions<'_>) -> String {
        let mut root = self.servers(&format!("{}/mcp/", options.gateway));
        for (name, value, _) in self.required_settings() {
            merge(&mut root, name.rsplit('.').fold(value, |inner, key| json!({key: inner})));
        }
        if let Some(client) = self.hooks_of() {
            for event in events(client) {
                let hook = hook(client, event == client.before_event(), options);
                merge(&mut root, json!({"hooks": {event: [{"hooks": [hook]}]}}));
            }
        }
        if self.is_toml() { toml_text(&root) } else { format!("{root:#}\n") }
    }

    fn is_toml(self) -> bool {
        Self::of(HookClient::Codex).contains(&self)
    }

    /// The client, if its hooks are in this file.
    fn hooks_of(self) -> Option<HookClient> {
        match self {
            Self::ClaudeSettings => Some(HookClient::ClaudeCode),
            Self::CodexRequirements => Some(HookClient::Codex),
            Self::GeminiSettings => Some(HookClient::GeminiCli),
            Self::ClaudeServers | Self::CodexServers => None,
        }
    }

    fn servers(self, url: &str) -> Value {
        let headers = json!({"Authorization": format!("Bearer ${{{MCP_TOKEN_VARIABLE}}}")});
        match self {
            Self::ClaudeSettings => json!({}),
            Self::ClaudeServers | Self::GeminiSettings => {
                json!({"mcpServers": {ENTRY: {"type": "http", "url": url, "headers": headers}}})
            }
            Self::CodexRequirements => json!({"mcp_servers": {ENTRY: {"identity": {"url": url}}}}),
            Self::CodexServers => {
                let entry = json!({"url": url, "bearer_token_env_var": MCP_TOKEN_VARIABLE});
                json!({"mcp_servers": {ENTRY: entry}})
            }
        }
    }

    /// Each setting's name and value, and the consequence of another value.
    fn required_settings(self) -> Vec<(&'static str, Value, &'static str)> {
        let rewrite = "a user's hook can change a call after the gateway has allowed it";
        let off = "hooks can be turned off";
        let provider = "the model's provider can run a tool that fires no hook";
        match self {
            Self::ClaudeSettings => vec![
                ("disableAllHooks", json!(false), off),
                ("allowManagedHooksOnly", json!(true), rewrite),
                ("disableSkillShellExecution", json!(true), "loading a skill can run commands"),
            ],
            Self::CodexRequirements => vec![
                ("features.hooks", json!(true), off),
                ("allow_managed_hooks_only", json!(true), rewrite),
                ("features.unified_exec_tty", json!(false), "terminal input fires no hook"),
                ("allowed_web_search_modes", json!(["disabled"]), provider),
                ("features.image_generation", json!(false), provider),
                ("features.apps", json!(false), "the provider's connectors bypass the gateway"),
            ],
            Self::GeminiSettings => vec![
                ("hooksConfig.enabled", json!(true), off),
                ("mcp.allowed", json!([ENTRY]), "other MCP servers can be used"),
            ],
            Self::ClaudeServers | Self::CodexServers => Vec::new(),
        }
    }
}

fn toml_text(root: &Value) -> String {
    toml::to_string(root).expect("the settings are a table without nulls")
}

fn events(client: HookClient) -> impl Iterator<Item = &'static str> {
    [client.before_event()].into_iter().chain(client.after_events().iter().copied())
}

/// The hook's timeout, in the client's unit.
fn timeout(client: HookClient) -> u64 {
    CLIENT_TIMEOUT.as_secs() * if client == HookClient::GeminiCli { 1_000 } else { 1 }
}

fn hook(client: HookClient, is_before: bool, options: &ManagedOptions<'_>) -> Value {
    let mut hook = if client == HookClient::ClaudeCode && !options.command_hook {
        let bearer = format!("Bearer ${{{HOOK_TOKEN_VARIABLE}}}");
        json!({
            "type": "http",
            "url": format!("{}/hooks/{}", options.gateway, client.name()),
            "headers": {"Authorization": bearer, MANAGED_SERVER_HEADER: ENTRY},
            "allowedEnvVars": [HOOK_TOKEN_VARIABLE],
        })
    } else {
        json!({"type": "command", "command": command(client, is_before, options)})
    };
    merge(&mut hook, json!({"timeout": timeout(client)}));
    if client == HookClient::ClaudeCode && is_before {
        merge(&mut hook, json!({"onFailure": "block"}));
    }
    if client == HookClient::GeminiCli {
        // Its redaction removes inherited variables whose names contain `TOKEN`, but not these.
        let token = format!("${{{HOOK_TOKEN_VARIABLE}:-}}");
        merge(&mut hook, json!({"name": ENTRY, "env": {HOOK_TOKEN_VARIABLE: token}}));
    }
    hook
}

fn command(client: HookClient, is_before: bool, options: &ManagedOptions<'_>) -> String {
    let mut words = vec![options.executable, "hook", client.name(), "--gateway", options.gateway];
    if let Some(file) = options.ca_file {
        words.extend(["--ca-file", file]);
    }
    if client != HookClient::GeminiCli {
        words.extend(["--managed-server", ENTRY]);
    }
    // The brackets of an IPv6 address would be a glob pattern.
    let line = words.join(" ").replace('[', "\\[");
    format!("{COMMAND_START}{line}{}", if is_before { BEFORE_END } else { AFTER_END })
}

/// Merges as Claude Code does: objects by key, arrays by appending, and the rest by replacing.
fn merge(base: &mut Value, more: Value) {
    match (base, more) {
        (Value::Object(base), Value::Object(more)) => {
            for (key, value) in more {
                merge(base.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(base), Value::Array(more)) => base.extend(more),
        (base, more) => *base = more,
    }
}
