//! Each client's built-in tools, and what their input means.

use std::borrow::Cow;

use tollbook_policy::is_windows_path;
use tollbook_policy::json::{Kind, Value};

use crate::client::HookClient;
use crate::platform::HookPlatform;
use crate::{patch, paths};

/// What a call does, in the terms that a policy sees.
pub(crate) enum ToolUse {
    Shell(String),
    PowerShell(String),
    Read(Vec<String>),
    Write(Vec<String>),
    Fetch(Vec<String>),
    Mcp,
    /// Lists or reads MCP resources, of one server or of all.
    McpResources(Option<String>),
    Agent,
    Unknown,
}

/// A mapped call.
pub(crate) struct BuiltInCall {
    pub(crate) usage: ToolUse,
    /// The directory that the call runs in.
    pub(crate) cwd: String,
    /// The input fields that `usage` replaces, and those that only describe the call.
    pub(crate) omitted: Vec<&'static str>,
}

/// The directory that relative paths start from. It is unresolved if the message has none.
pub(crate) fn session_directory(client: HookClient, message: Value<'_>) -> String {
    let pointer = if client == HookClient::Cursor { "/workspace_roots/0" } else { "/cwd" };
    let text = message.pointed(pointer).and_then(Value::as_str).unwrap_or_default();
    paths::directory(HookPlatform::of(message), &text)
}

impl BuiltInCall {
    pub(crate) fn unknown(client: HookClient, message: Value<'_>) -> Self {
        let cwd = session_directory(client, message);
        Self { usage: ToolUse::Unknown, cwd, omitted: Vec::new() }
    }

    /// Returns `None` for an unknown tool or an unexpected shape. Further fields are no reason for
    /// that: a model could add one to escape the tool's rules.
    pub(crate) fn read(client: HookClient, message: Value<'_>) -> Option<Self> {
        let name = message.get("tool_name")?.as_str()?;
        let fields = message.get("tool_input")?;
        let cwd = session_directory(client, message);
        let mut input = ToolInput { client, fields, cwd, omitted: Vec::new() };
        let mut usage = match client {
            // Its `apply_patch` has no fields.
            HookClient::CopilotCli
                if matches!(&*name, "Edit" | "apply_patch") && fields.kind() == Kind::String =>
            {
                input.patch(&fields.as_str()?, message)
            }
            _ if fields.kind() != Kind::Object => None,
            HookClient::CopilotCli => copilot_cli(&name, &mut input),
            HookClient::Cursor => cursor(&name, &mut input),
            HookClient::ClaudeCode => claude_code(&name, &mut input),
            HookClient::Codex => codex(&name, &mut input, message),
            HookClient::GeminiCli => gemini_cli(&name, &mut input, message),
        }?;
        // On Windows, only Claude Code has a Bash. The others run PowerShell under the same names.
        let is_powershell = client != HookClient::ClaudeCode
            && (HookPlatform::of(message) == HookPlatform::Windows || is_windows_path(&input.cwd));
        if let (ToolUse::Shell(command), true) = (&mut usage, is_powershell) {
            usage = ToolUse::PowerShell(std::mem::take(command));
        }
        Some(Self { usage, cwd: input.cwd, omitted: input.omitted })
    }

    /// What a tool does with local files, if it mainly does something else. An upload stays
    /// `unknown` too, because a policy that allows reading a file has not allowed sending it.
    pub(crate) fn file_access(client: HookClient, message: Value<'_>) -> Option<Self> {
        let name = message.get("tool_name")?.as_str()?;
        let fields = message.get("tool_input")?;
        let cwd = session_directory(client, message);
        let mut input = ToolInput { client, fields, cwd, omitted: Vec::new() };
        let is_download = input.get("action").is_some_and(|it| it.is_str("read_asset"));
        let usage = match (client, &*name) {
            (HookClient::ClaudeCode, "Artifact") if is_download => {
                ToolUse::Write(input.files(&["out_dir"])?)
            }
            (HookClient::ClaudeCode, "Artifact") => {
                ToolUse::Read(input.files(&["file_path", "file_paths"])?)
            }
            (HookClient::ClaudeCode, "Projects") => ToolUse::Read(input.files(&["local_path"])?),
            (HookClient::ClaudeCode, "Workflow") => ToolUse::Read(input.files(&["scriptPath"])?),
            (HookClient::Cursor, "FetchMcpResource") => {
                ToolUse::Write(input.files(&["download_path"])?)
            }
            _ => return None,
        };
        Some(Self { usage, cwd: input.cwd, omitted: input.omitted })
    }
}

fn claude_code(name: &str, input: &mut ToolInput<'_>) -> Option<ToolUse> {
    Some(match name {
        "Bash" => input.shell()?,
        "PowerShell" => {
            input.omitted.push("description");
            ToolUse::PowerShell(input.take("command")?.into_owned())
        }
        "Monitor" => match (input.get("command"), input.get("ws")) {
            (None, Some(socket)) => {
                input.omitted.push("description");
                ToolUse::Fetch(vec![socket.get("url")?.as_str()?.into_owned()])
            }
            _ => input.shell()?,
        },
        "Read" => ToolUse::Read(input.file("file_path")?),
        "NotebookRead" => ToolUse::Read(input.file("notebook_path")?),
        "LSP" => ToolUse::Read(input.file("filePath")?),
        "LS" => ToolUse::Read(input.file("path")?),
        "Glob" => input.glob("path")?,
        "Grep" => input.grep("path", "glob")?,
        "Write" | "Edit" | "MultiEdit" => ToolUse::Write(input.file("file_path")?),
        "NotebookEdit" => ToolUse::Write(input.file("notebook_path")?),
        "WebFetch" => {
            input.omitted.push("prompt");
            ToolUse::Fetch(vec![input.take("url")?.into_owned()])
        }
        "WebSearch" => ToolUse::Fetch(Vec::new()),
        "ListMcpResourcesTool" | "ReadMcpResourceTool" | "ReadMcpResourceDirTool" => {
            input.resources("server")?
        }
        // A remote subagent runs on a machine that has no hooks.
        "Agent" | "Task" if input.get("isolation").is_some_and(|it| it.is_str("remote")) => {
            return None;
        }
        "Agent" | "Task" | "Workflow" | "SendMessage" | "ListAgents" | "Skill" => ToolUse::Agent,
        "TodoWrite" | "TaskCreate" | "TaskGet" | "TaskList" | "TaskUpdate" => ToolUse::Agent,
        "TaskOutput" | "TaskStop" | "BashOutput" | "KillShell" => ToolUse::Agent,
        "EnterPlanMode" | "ExitPlanMode" | "AskUserQuestion" | "ProposeGoal" => ToolUse::Agent,
        "CronCreate" | "CronDelete" | "CronList" | "ScheduleWakeup" => ToolUse::Agent,
        "ToolSearch" | "RefreshMcpTools" | "WaitForMcpServers" => ToolUse::Agent,
        "ReportFindings" | "StructuredOutput" => ToolUse::Agent,
        _ if name.starts_with("mcp__") => ToolUse::Mcp,
        _ => return None,
    })
}

fn codex(name: &str, input: &mut ToolInput<'_>, message: Value<'_>) -> Option<ToolUse> {
    // Codex joins a tool's namespace and name without a separator.
    let namespaces = ["multi_agent_v1", "collaboration", "clock", "goals", "message_user"];
    let local = namespaces.iter().find_map(|namespace| name.strip_prefix(namespace));
    Some(match local.unwrap_or(name) {
        "Bash" => input.shell()?,
        "apply_patch" => input.patch(&input.get("command")?.as_str()?, message)?,
        "view_image" => ToolUse::Read(input.file("path")?),
        "list_mcp_resources" | "list_mcp_resource_templates" | "read_mcp_resource" => {
            input.resources("server")?
        }
        "spawn_agent" | "resume_agent" | "wait_agent" | "close_agent" => ToolUse::Agent,
        "interrupt_agent" | "list_agents" | "list_agent_models" => ToolUse::Agent,
        "send_input" | "send_message" | "followup_task" => ToolUse::Agent,
        "update_plan" | "create_goal" | "get_goal" | "update_goal" => ToolUse::Agent,
        "request_user_input" | "request_user_input_async" | "request_permissions" => ToolUse::Agent,
        "send_message_to_user_async" | "tool_search" | "sleep" | "curr_time" => ToolUse::Agent,
        "get_context_remaining" | "new_context" | "wait_for_environment" => ToolUse::Agent,
        _ if name.starts_with("mcp__") => ToolUse::Mcp,
        _ => return None,
    })
}

fn gemini_cli(name: &str, input: &mut ToolInput<'_>, message: Value<'_>) -> Option<ToolUse> {
    // Gemini CLI adds this field to every tool, for its own scheduling.
    input.omitted.push("wait_for_previous");
    if message.get("mcp_context").is_some_and(|it| !it.is_null()) || name.starts_with("mcp_") {
        return Some(ToolUse::Mcp);
    }
    Some(match name {
        "run_shell_command" => {
            input.cwd = input.directory("dir_path")?;
            input.shell()?
        }
        "read_file" => ToolUse::Read(input.file("file_path")?),
        "list_directory" => ToolUse::Read(input.file("dir_path")?),
        "read_many_files" => input.patterns("include")?,
        "glob" => input.glob("dir_path")?,
        "grep_search" | "search_file_content" => input.grep("dir_path", "include_pattern")?,
        "write_file" | "replace" => {
            input.omitted.push("instruction");
            ToolUse::Write(input.file("file_path")?)
        }
        "web_fetch" => input.prompted_fetch()?,
        "google_web_search" => ToolUse::Fetch(Vec::new()),
        "list_mcp_resources" | "read_mcp_resource" => input.resources("serverName")?,
        "invoke_agent" | "complete_task" | "activate_skill" | "get_internal_docs" => ToolUse::Agent,
        "enter_plan_mode" | "exit_plan_mode" | "ask_user" | "update_topic" => ToolUse::Agent,
        "write_todos" | "tracker_create_task" | "tracker_update_task" => ToolUse::Agent,
        "tracker_get_task" | "tracker_list_tasks" | "tracker_add_dependency" => ToolUse::Agent,
        "tracker_visualize" | "list_background_processes" => ToolUse::Agent,
        "read_background_output" => ToolUse::Agent,
        _ => return None,
    })
}

/// Its messages have Claude Code's names for some tools. Its own names are accepted too.
fn copilot_cli(name: &str, input: &mut ToolInput<'_>) -> Option<ToolUse> {
    Some(match name {
        "Bash" | "bash" | "powershell" => input.shell()?,
        "Read" | "view" => ToolUse::Read(input.file("path")?),
        "Glob" | "glob" => input.search_in_paths("pattern")?,
        "Grep" | "grep" | "rg" => input.search_in_paths("glob")?,
        "Write" | "Edit" | "create" | "edit" | "str_replace_editor" => {
            ToolUse::Write(input.file("path")?)
        }
        "WebFetch" | "web_fetch" => ToolUse::Fetch(vec![input.take("url")?.into_owned()]),
        "WebSearch" | "web_search" => ToolUse::Fetch(Vec::new()),
        "AskUserQuestion" | "ask_user" | "TodoWrite" | "update_todo" | "Task" => ToolUse::Agent,
        "Agent" | "task" | "read_agent" | "write_agent" | "list_agents" | "skill" => ToolUse::Agent,
        "read_bash" | "stop_bash" | "list_bash" | "tool_search" | "tool_search_tool" => {
            ToolUse::Agent
        }
        // Both query the client's own records of its sessions.
        "sql" | "session_store_sql" | "fetch_copilot_cli_documentation" => ToolUse::Agent,
        // No built-in tool has the hyphen of `SERVER-TOOL`.
        _ if name.contains('-') => ToolUse::Mcp,
        _ => return None,
    })
}

fn cursor(name: &str, input: &mut ToolInput<'_>) -> Option<ToolUse> {
    Some(match name {
        "Shell" => {
            input.cwd = input.directory("cwd")?;
            input.shell()?
        }
        "Read" | "ReadLints" | "List" => ToolUse::Read(input.file("file_path")?),
        "Grep" => input.grep("file_path", "glob")?,
        "Write" | "Delete" => ToolUse::Write(input.file("file_path")?),
        "Fetch" | "WebFetch" => ToolUse::Fetch(vec![input.take("url")?.into_owned()]),
        "WebSearch" => ToolUse::Fetch(Vec::new()),
        "ListMcpResources" => input.resources("server")?,
        // With `download_path`, it also writes a file.
        "FetchMcpResource" if input.get("download_path").is_none() => input.resources("server")?,
        "Task" => ToolUse::Agent,
        _ if name.starts_with("MCP:") => ToolUse::Mcp,
        _ => return None,
    })
}

fn one_or_all(value: Value<'_>) -> Vec<Value<'_>> {
    match value.kind() == Kind::Array {
        true => value.elements().collect(),
        false => vec![value],
    }
}

/// Reads a tool's input. A method returns `None` if the input has an unexpected shape.
struct ToolInput<'m> {
    client: HookClient,
    fields: Value<'m>,
    cwd: String,
    omitted: Vec<&'static str>,
}

impl<'m> ToolInput<'m> {
    fn get(&self, key: &str) -> Option<Value<'m>> {
        self.fields.get(key).filter(|value| !value.is_null())
    }

    /// A string, which is empty if the field is absent.
    fn optional(&self, key: &str) -> Option<Cow<'m, str>> {
        self.get(key).map_or(Some(Cow::Borrowed("")), Value::as_str)
    }

    fn take(&mut self, key: &'static str) -> Option<Cow<'m, str>> {
        self.omitted.push(key);
        self.get(key)?.as_str()
    }

    fn shell(&mut self) -> Option<ToolUse> {
        self.omitted.push("description");
        Some(ToolUse::Shell(self.take("command")?.into_owned()))
    }

    /// Every path that the field can mean.
    fn file(&mut self, key: &'static str) -> Option<Vec<String>> {
        let text = self.take(key)?;
        let mut readings = vec![&*text];
        if self.client == HookClient::GeminiCli {
            // Gemini CLI drops a leading `@`, unless a file of that name exists.
            readings.extend(text.strip_prefix('@').map(|rest| rest.trim_start_matches('/')));
        }
        Some(readings.iter().map(|text| paths::resolve(self.client, &self.cwd, text)).collect())
    }

    /// The paths in optional fields, each of which has one or a list. Another value hides none.
    fn files(&mut self, keys: &[&'static str]) -> Option<Vec<String>> {
        self.omitted.extend(keys);
        let given = keys.iter().filter_map(|key| self.get(key)).flat_map(one_or_all);
        let texts = given.filter_map(Value::as_str).filter(|text| !text.is_empty());
        let all = paths::bounded(texts.map(|text| paths::resolve(self.client, &self.cwd, &text)));
        (!all.is_empty()).then_some(all)
    }

    fn directory(&mut self, key: &'static str) -> Option<String> {
        self.omitted.push(key);
        Some(match &*self.optional(key)? {
            "" => self.cwd.clone(),
            text if text.starts_with('@') && text.contains("..") => paths::unresolved(text),
            text => paths::resolve(self.client, &self.cwd, text),
        })
    }

    fn glob(&mut self, directory: &'static str) -> Option<ToolUse> {
        let base = self.directory(directory)?;
        let pattern = self.get("pattern")?.as_str()?;
        Some(ToolUse::Read(paths::resolve_pattern(self.client, &base, &pattern)))
    }

    /// The searched file or directory, and the files that the filter selects in it.
    fn grep(&mut self, directory: &'static str, filter: &str) -> Option<ToolUse> {
        self.get("pattern")?.as_str()?;
        let base = self.directory(directory)?;
        let filter = self.optional(filter)?;
        let selected = filter
            .split_whitespace()
            .flat_map(|word| {
                let is_list = !word.contains('{');
                word.split(move |c| is_list && c == ',')
            })
            // `!` excludes files, but `!(` begins a wildcard.
            .filter(|pattern| !pattern.starts_with('!') || pattern.starts_with("!("))
            .flat_map(|pattern| paths::resolve_pattern(self.client, &base, pattern));
        Some(ToolUse::Read(paths::bounded([base.clone()].into_iter().chain(selected))))
    }

    /// A search in `paths`, which is one path or a list, and in the undeclared `path`.
    fn search_in_paths(&self, filter: &str) -> Option<ToolUse> {
        let given = ["paths", "path"].into_iter().filter_map(|key| self.get(key));
        let given = given.flat_map(one_or_all);
        let mut bases: Vec<_> = given.map(Value::as_str).collect::<Option<_>>()?;
        if bases.is_empty() {
            bases.push(".".into());
        }
        let filter = self.optional(filter)?;
        let found = bases.iter().flat_map(|base| {
            let base = paths::resolve(self.client, &self.cwd, base);
            let selected = Some(&filter).filter(|it| !it.is_empty());
            let selected = selected.map(|it| paths::resolve_pattern(self.client, &base, it));
            [base].into_iter().chain(selected.into_iter().flatten())
        });
        Some(ToolUse::Read(paths::bounded(found)))
    }

    fn patterns(&self, key: &str) -> Option<ToolUse> {
        let list = self.get(key).filter(|list| list.kind() == Kind::Array && !list.is_empty())?;
        let patterns: Vec<_> = list.elements().map(Value::as_str).collect::<Option<_>>()?;
        let resolved = patterns
            .iter()
            .flat_map(|pattern| paths::resolve_pattern(self.client, &self.cwd, pattern));
        Some(ToolUse::Read(paths::bounded(resolved)))
    }

    fn patch(&self, text: &str, message: Value<'_>) -> Option<ToolUse> {
        patch::files(self.client, &self.cwd, text, message).map(ToolUse::Write)
    }

    /// Gemini CLI fetches `url`, or each word of `prompt` that has a scheme. The prompt stays in
    /// the input, because a model that can fetch pages reads it.
    fn prompted_fetch(&mut self) -> Option<ToolUse> {
        // The client checks only one of the two fields, so the other may have any type.
        let url = self.take("url");
        let prompt = self.get("prompt").and_then(Value::as_str).unwrap_or_default();
        // JavaScript's white space differs from Rust's in these two characters.
        let words = prompt.split(|c: char| c == '\u{feff}' || (c.is_whitespace() && c != '\u{85}'));
        let urls = url.as_deref().into_iter().chain(words.filter(|word| word.contains("://")));
        let urls: Vec<String> = urls.map(str::to_owned).collect();
        (!urls.is_empty()).then_some(ToolUse::Fetch(urls))
    }

    fn resources(&self, key: &str) -> Option<ToolUse> {
        let server = self.optional(key)?;
        Some(ToolUse::McpResources((!server.is_empty()).then(|| server.into_owned())))
    }
}
