//! Finds the settings in an administrator's files that let calls bypass the gateway.

use std::slice;

use serde_json::Value;

use tollbook_hooks::{HookClient, RolloutStage};

use super::command::{CommandForm, is_installed_path};
use super::file::{ManagedFile, ManagedTarget};
use super::{ENTRY, events, merge};
use crate::error::{FileFault, ReadError, SyntaxFault};
use crate::tree::{TreeNode, TreeValue};

/// The flags of `tollbook hook` that cannot make it allow a call.
const HARMLESS_FLAGS: [&str; 4] = ["--ca-file", "--managed-server", "--timeout", "--token-file"];
/// Fields with which a hook skips calls, runs another command, or is not awaited.
const WEAKENING_FIELDS: [&str; 6] = ["async", "asyncRewake", "if", "once", "args", "shell"];

/// The settings of a [`ManagedFile`], as its client reads them.
pub struct ManagedDocument {
    file: ManagedFile,
    target: ManagedTarget,
    root: Value,
}

/// A setting that is missing or too weak. It quotes no value from the file.
#[derive(Debug)]
pub struct ManagedWeakness {
    pub setting: String,
    pub message: String,
}

impl std::fmt::Debug for ManagedDocument {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ManagedDocument({:?})", self.file)
    }
}

impl ManagedDocument {
    pub fn new(file: ManagedFile, target: ManagedTarget) -> Self {
        Self { file, target, root: Value::Null }
    }

    /// Adds a file, which overrides the earlier ones. Rejects syntax that the client rejects.
    pub fn add(&mut self, text: &str) -> Result<(), ReadError> {
        let tree = if self.file.is_toml() { crate::toml::parse(text) } else { self.json(text) };
        merge(&mut self.root, value(&tree.map_err(|fault| fault.in_text(text))?));
        Ok(())
    }

    fn json<'t>(&self, text: &'t str) -> Result<TreeNode<'t>, SyntaxFault> {
        let parsed = crate::json::parse(text)?;
        let own = if self.file == ManagedFile::GeminiSettings {
            text.starts_with('\u{feff}').then_some((0, "a byte order mark"))
        } else {
            parsed.comments.first().map(|comment| (comment.start, "a comment"))
        };
        match own.or_else(|| parsed.comma_at_end.map(|at| (at, "a trailing comma"))) {
            Some((at, syntax)) => Err(SyntaxFault { at, cause: FileFault::Rejected { syntax } }),
            None => Ok(parsed.root),
        }
    }

    /// `is_gateway` says whether a URL leads to the gateway.
    pub fn weaknesses(&self, is_gateway: &dyn Fn(&str) -> bool) -> Vec<ManagedWeakness> {
        // A client would expand a variable in the URL, which the user sets.
        let is_gateway = |url: &str| !url.contains('$') && is_gateway(url);
        let mut found = Vec::new();
        for (name, wanted, consequence) in self.file.required_settings(self.target.stage) {
            if *field(&self.root, name) != wanted {
                found.push((name.to_owned(), format!("{consequence}; set it to `{wanted}`")));
            }
        }
        if let Some(client) = self.file.hooks_of() {
            for event in events(client) {
                let problem = self.event_problem(client, event, &is_gateway);
                found.extend(problem.map(|problem| (format!("hooks.{event}"), problem)));
            }
        }
        let is_unknown = |key: &&String| !["version", "hooks"].contains(&key.as_str());
        let keys =
            if self.file == ManagedFile::CopilotPolicy { self.root.as_object() } else { None };
        for key in keys.into_iter().flat_map(|all| all.keys()).filter(is_unknown) {
            found.push((key.clone(), "the client may skip the whole file; remove it".to_owned()));
        }
        if self.target.stage == RolloutStage::Enforce {
            found.extend(self.server_problems(&is_gateway));
        }
        found.into_iter().map(|(setting, message)| ManagedWeakness { setting, message }).collect()
    }

    /// The binaries that the hooks run as `tollbook hook` before a call.
    pub fn executables(&self) -> Vec<&str> {
        let Some(client) = self.file.hooks_of() else {
            return Vec::new();
        };
        let form = self.form(client, true);
        let hooks = self.hooks(client.before_event());
        hooks.filter_map(|(_, hook)| form.words(hook)?.first().copied()).collect()
    }

    fn form(&self, client: HookClient, is_before: bool) -> CommandForm {
        CommandForm { client, system: self.target.system, stage: self.target.stage, is_before }
    }

    /// Each hook of an event, after its group.
    fn hooks(&self, event: &str) -> impl Iterator<Item = (&Value, &Value)> {
        let groups = list(field(field(&self.root, "hooks"), event)).iter();
        let has_groups = self.file.hooks_of().is_some_and(|it| self.form(it, true).has_groups());
        groups.flat_map(move |group| {
            let own = if has_groups { list(field(group, "hooks")) } else { slice::from_ref(group) };
            own.iter().map(move |hook| (group, hook))
        })
    }

    /// One sound hook is enough, and an administrator may have others.
    fn event_problem(
        &self,
        client: HookClient,
        event: &str,
        is_gateway: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let form = self.form(client, event == client.before_event());
        let mut problem = "no hook calls the gateway in the way that `tollbook client config \
                           --managed` writes; restore the hook, or check `--gateway` and `--stage`"
            .to_owned();
        for (group, hook) in self.hooks(event) {
            if hook_url(form, hook).is_some_and(|url| is_gateway(&url)) {
                problem = self.hook_problem(form, group, hook)?;
            }
        }
        Some(problem)
    }

    fn hook_problem(&self, form: CommandForm, group: &Value, hook: &Value) -> Option<String> {
        let matcher = field(group, "matcher");
        if !matcher.is_null() && !matches!(matcher.as_str(), Some("" | "*" | ".*")) {
            return Some("the hook runs only for some tools; remove `matcher`".to_owned());
        }
        let has_own_args = form.has_no_shell() || form.client == HookClient::CopilotCli;
        let mut weakening =
            WEAKENING_FIELDS.into_iter().filter(|it| *it != "args" || !has_own_args);
        let is_set = |name: &&str| !matches!(field(hook, name), Value::Null | Value::Bool(false));
        if let Some(name) = weakening.find(is_set) {
            return Some(format!("a call can run without the hook; remove `{name}`"));
        }
        let disabled = list(field(&self.root, "hooksConfig.disabled"));
        if ["name", "command"].iter().any(|key| disabled.contains(field(hook, key))) {
            return Some(
                "the hook is turned off; remove it from `hooksConfig.disabled`".to_owned(),
            );
        }
        if !form.is_before {
            return None;
        }
        if let Some((name, value)) = form.fail_closed().filter(|(key, it)| field(hook, key) != it) {
            let value = value.to_string().replace('"', "");
            return Some(format!("a call runs if the hook fails; set `{name}` to `{value}`"));
        }
        let (name, least) = form.timeout();
        field(hook, name).as_f64().is_none_or(|timeout| timeout < least as f64).then(|| {
            format!("the client can give up first; set `{name}` to a number, at least {least}")
        })
    }

    fn server_problems(&self, is_gateway: &dyn Fn(&str) -> bool) -> Vec<(String, String)> {
        let section = match self.file {
            ManagedFile::ClaudeSettings | ManagedFile::CopilotPolicy | ManagedFile::CursorHooks => {
                return Vec::new();
            }
            ManagedFile::CopilotSettings => {
                let allowed = field(&self.root, "allowedMcpServers").as_array();
                let is_ours = |it: &Value| field(it, "serverUrl").as_str().is_some_and(is_gateway);
                let text = "other MCP servers can be used; list only the gateway's `serverUrl`";
                let is_open = allowed.is_none_or(|all| !all.iter().all(is_ours));
                return Vec::from_iter(is_open.then(|| ("allowedMcpServers".into(), text.into())));
            }
            ManagedFile::ClaudeServers | ManagedFile::GeminiSettings => "mcpServers",
            ManagedFile::CodexRequirements | ManagedFile::CodexServers => "mcp_servers",
        };
        let entries = field(&self.root, section);
        let mut found = Vec::new();
        if entries.get(ENTRY).is_none() {
            found.push((ENTRY, "the gateway's entry is missing; restore it"));
        }
        for (name, entry) in entries.as_object().into_iter().flatten() {
            let is_identity = self.file == ManagedFile::CodexRequirements;
            let entry = if is_identity { field(entry, "identity") } else { entry };
            let urls = Vec::from_iter(["url", "httpUrl"].iter().filter_map(|key| entry.get(key)));
            let is_other = urls.iter().any(|url| !url.as_str().is_some_and(is_gateway));
            if is_other || urls.is_empty() || entry.get("command").is_some() {
                found.push((name, "this server is not the gateway; move it behind the gateway"));
            }
        }
        Vec::from_iter(found.iter().map(|&(name, text)| (format!("{section}.{name}"), text.into())))
    }
}

/// The gateway that a hook asks, if the hook has a form that is known to obey the response.
fn hook_url(form: CommandForm, hook: &Value) -> Option<String> {
    let client = form.client;
    if client == HookClient::ClaudeCode && field(hook, "type") == "http" {
        let url = field(hook, "url").as_str()?.strip_suffix(client.name())?;
        return url.strip_suffix("/hooks/").map(str::to_owned);
    }
    let mut words = form.words(hook)?;
    words.pop_if(|last| *last == "--sign-in");
    let [executable, "hook", name, "--gateway", url, flags @ ..] = words.as_slice() else {
        return None;
    };
    let is_harmless = |pair: &[&str]| match pair {
        ["--stage", stage] => *stage == form.stage.name(),
        [flag, _] => HARMLESS_FLAGS.contains(flag),
        _ => false,
    };
    let is_tollbook = is_installed_path(form.system, executable)
        && executable.rsplit(['/', '\\']).next()?.contains("tollbook");
    let has_stage = form.stage == RolloutStage::Enforce || flags.contains(&"--stage");
    (is_tollbook && has_stage && *name == client.name() && flags.chunks(2).all(is_harmless))
        .then(|| url.replace('\\', ""))
}

/// The value at a dotted name, or null.
fn field<'v>(root: &'v Value, name: &str) -> &'v Value {
    name.split('.').try_fold(root, |value, key| value.get(key)).unwrap_or(&Value::Null)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The parsers limit the depth.
fn value(node: &TreeNode<'_>) -> Value {
    match &node.value {
        TreeValue::List(elements) => elements.iter().map(value).collect(),
        TreeValue::Object(fields) => fields.iter().map(|it| (&*it.name, value(&it.node))).collect(),
        // TOML allows `1_000`.
        TreeValue::Plain(text) => text.replace('_', "").parse().unwrap_or_else(|_| (*text).into()),
        TreeValue::Text(text) => (&**text).into(),
        TreeValue::Null => Value::Null,
    }
}
