//! The files with which an administrator sends a coding agent's tool calls through the gateway.
//!
//! The files hold no token, so one set serves all users.

mod check;
mod command;
mod file;

use serde_json::{Value, json};

use tollbook_hooks::{HookClient, MANAGED_SERVER_HEADER, RolloutStage};

pub use self::check::{ManagedDocument, ManagedWeakness};
use self::command::CommandForm;
pub use self::command::{is_installed_path, is_plain_word};
pub use self::file::{ManagedFile, ManagedTarget};

/// The variable with the user's hook token.
pub const HOOK_TOKEN_VARIABLE: &str = "TOLLBOOK_HOOK_TOKEN";
/// The variable with the user's token for MCP servers.
pub const MCP_TOKEN_VARIABLE: &str = "TOLLBOOK_TOKEN";
/// The name of the MCP entry, and of Gemini CLI's hook.
const ENTRY: &str = "tollbook";

/// The inputs of the files. The URL must satisfy [`is_plain_word`], and each path
/// [`is_installed_path`].
#[derive(Clone, Copy, Debug)]
pub struct ManagedOptions<'a> {
    pub target: ManagedTarget,
    /// Whether users sign in through SSO, and so need no token.
    pub sign_in: bool,
    /// The listener's URL, without a trailing slash.
    pub gateway: &'a str,
    /// The absolute path of `tollbook` on users' machines.
    pub executable: &'a str,
    pub ca_file: Option<&'a str>,
    /// Whether Claude Code runs `tollbook hook` instead of sending the request itself.
    pub command_hook: bool,
}

impl ManagedOptions<'_> {
    /// Claude Code's only setting that adds a server beside the user's own takes no variable and
    /// no plain HTTP.
    pub fn has_claude_server(&self) -> bool {
        self.target.stage == RolloutStage::Enforce
            || (self.sign_in && self.gateway.starts_with("https:"))
    }
}

impl ManagedFile {
    /// The file's content.
    pub fn text(self, options: &ManagedOptions<'_>) -> String {
        let ManagedTarget { system, stage } = options.target;
        let mut root = self.servers(options);
        for (name, value, _) in self.required_settings(stage) {
            merge(&mut root, name.rsplit('.').fold(value, |inner, key| json!({key: inner})));
        }
        if let Some(client) = self.hooks_of() {
            for event in events(client) {
                let is_before = event == client.before_event();
                let form = CommandForm { client, system, stage, is_before };
                let hook = hook(form, options);
                let item = if form.has_groups() { json!({"hooks": [hook]}) } else { hook };
                merge(&mut root, json!({"hooks": {event: [item]}}));
            }
        }
        if self.is_toml() { toml_text(&root) } else { format!("{root:#}\n") }
    }

    /// Without a token, each client signs in by itself.
    fn servers(self, options: &ManagedOptions<'_>) -> Value {
        let urls = ["/mcp/", "/mcp"].map(|path| format!("{}{path}", options.gateway));
        // Gemini CLI cannot sign in at a URL with a trailing slash.
        let [with_slash, without] = &urls;
        let url = if options.sign_in { without } else { with_slash };
        let mut entry = json!({"type": "http", "url": url});
        let mut of_codex = json!({"url": url});
        if !options.sign_in {
            let bearer = format!("Bearer ${{{MCP_TOKEN_VARIABLE}}}");
            merge(&mut entry, json!({"headers": {"Authorization": bearer}}));
            merge(&mut of_codex, json!({"bearer_token_env_var": MCP_TOKEN_VARIABLE}));
        }
        let is_pilot = options.target.stage == RolloutStage::Pilot;
        match self {
            Self::ClaudeSettings if is_pilot && options.has_claude_server() => {
                json!({"managedMcpServers": {ENTRY: entry}})
            }
            Self::ClaudeServers | Self::GeminiSettings => json!({"mcpServers": {ENTRY: entry}}),
            Self::CodexRequirements if !is_pilot => {
                json!({"mcp_servers": {ENTRY: {"identity": {"url": url}}}})
            }
            Self::CodexServers => json!({"mcp_servers": {ENTRY: of_codex}}),
            Self::CopilotSettings => {
                json!({"allowedMcpServers": urls.each_ref().map(|url| json!({"serverUrl": url}))})
            }
            Self::ClaudeSettings
            | Self::CodexRequirements
            | Self::CopilotPolicy
            | Self::CursorHooks => json!({}),
        }
    }

    /// Each setting's name and value, and the consequence of another value.
    fn required_settings(self, stage: RolloutStage) -> Vec<(&'static str, Value, &'static str)> {
        let rewrite = "a user's hook can change a call after the gateway has allowed it";
        let off = "hooks can be turned off";
        let provider = "the model's provider can run a tool that fires no hook";
        let mut settings = match self {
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
            Self::CopilotPolicy | Self::CursorHooks => vec![("version", json!(1), off)],
            Self::CopilotSettings => vec![("allowManagedHooksOnly", json!(true), rewrite)],
            Self::ClaudeServers | Self::CodexServers => Vec::new(),
        };
        settings.retain(|(.., consequence)| stage == RolloutStage::Enforce || *consequence == off);
        settings
    }
}

fn toml_text(root: &Value) -> String {
    toml::to_string(root).expect("the settings are a table without nulls")
}

fn events(client: HookClient) -> impl Iterator<Item = &'static str> {
    [client.before_event()].into_iter().chain(client.after_events().iter().copied())
}

fn hook(form: CommandForm, options: &ManagedOptions<'_>) -> Value {
    let client = form.client;
    let mut hook = if client == HookClient::ClaudeCode && !options.command_hook {
        let bearer = format!("Bearer ${{{HOOK_TOKEN_VARIABLE}}}");
        json!({
            "type": "http",
            "url": format!("{}/hooks/{}", options.gateway, client.name()),
            "headers": {"Authorization": bearer, MANAGED_SERVER_HEADER: ENTRY},
            "allowedEnvVars": [HOOK_TOKEN_VARIABLE],
        })
    } else {
        form.hook(&words(client, options))
    };
    let (field, time) = form.timeout();
    for (field, value) in [(field, json!(time))].into_iter().chain(form.fail_closed()) {
        merge(&mut hook, json!({field: value}));
    }
    if client == HookClient::GeminiCli {
        merge(&mut hook, json!({"name": ENTRY}));
    }
    if client == HookClient::GeminiCli && !options.sign_in {
        // Its redaction removes inherited variables whose names contain `TOKEN`, but not these.
        let token = format!("${{{HOOK_TOKEN_VARIABLE}:-}}");
        merge(&mut hook, json!({"env": {HOOK_TOKEN_VARIABLE: token}}));
    }
    hook
}

fn words<'a>(client: HookClient, options: &ManagedOptions<'a>) -> Vec<&'a str> {
    let mut words = vec![options.executable, "hook", client.name(), "--gateway", options.gateway];
    if let Some(file) = options.ca_file {
        words.extend(["--ca-file", file]);
    }
    match (options.target.stage, client) {
        // The user can give any server the entry's name, so every MCP call is reported.
        (RolloutStage::Pilot, _) => words.extend(["--stage", RolloutStage::Pilot.name()]),
        (RolloutStage::Enforce, HookClient::ClaudeCode | HookClient::Codex) => {
            words.extend(["--managed-server", ENTRY]);
        }
        (
            RolloutStage::Enforce,
            HookClient::GeminiCli | HookClient::CopilotCli | HookClient::Cursor,
        ) => {}
    }
    words.extend(options.sign_in.then_some("--sign-in"));
    words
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
