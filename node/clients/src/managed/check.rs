//! Finds the settings in an administrator's files that let calls bypass the gateway.

use serde_json::Value;

use tollbook_hooks::HookClient;

use super::{
    AFTER_END, BEFORE_END, COMMAND_START, ENTRY, ManagedFile, events, is_plain_word, merge, timeout,
};
use crate::error::{FileFault, ReadError, SyntaxFault};
use crate::tree::{TreeNode, TreeValue};

/// The flags of `tollbook hook` that cannot make it allow a call.
const HARMLESS_FLAGS: [&str; 4] = ["--ca-file", "--managed-server", "--timeout", "--token-file"];
/// Fields with which a hook skips calls, runs another command, or is not awaited.
const WEAKENING_FIELDS: [&str; 6] = ["async", "asyncRewake", "if", "once", "args", "shell"];

/// The settings of a [`ManagedFile`], as its client reads them.
pub struct ManagedDocument {
    file: ManagedFile,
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
    pub fn new(file: ManagedFile) -> Self {
        Self { file, root: Value::Null }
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
        for (name, wanted, consequence) in self.file.required_settings() {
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
        found.extend(self.server_problems(&is_gateway));
        found.into_iter().map(|(setting, message)| ManagedWeakness { setting, message }).collect()
    }

    /// The binaries that the hooks run as `tollbook hook` before a call.
    pub fn executables(&self) -> Vec<&str> {
        let hooks = self.file.hooks_of().into_iter().flat_map(|it| self.hooks(it.before_event()));
        let commands = hooks.filter_map(|(_, hook)| command_words(hook, BEFORE_END));
        commands.filter_map(|words| words.first().copied()).collect()
    }

    /// Each hook of an event, after its group.
    fn hooks(&self, event: &str) -> impl Iterator<Item = (&Value, &Value)> {
        let groups = list(field(field(&self.root, "hooks"), event)).iter();
        groups.flat_map(|group| list(field(group, "hooks")).iter().map(move |hook| (group, hook)))
    }

    /// One sound hook is enough, and an administrator may have others.
    fn event_problem(
        &self,
        client: HookClient,
        event: &str,
        is_gateway: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let is_before = event == client.before_event();
        let mut problem = "no hook calls the gateway in the way that `tollbook client config \
                           --managed` writes; restore the hook, or check `--gateway`"
            .to_owned();
        for (group, hook) in self.hooks(event) {
            if hook_url(client, is_before, hook).is_some_and(|url| is_gateway(&url)) {
                problem = self.hook_problem(client, is_before, group, hook)?;
            }
        }
        Some(problem)
    }

    fn hook_problem(
        &self,
        client: HookClient,
        is_before: bool,
        group: &Value,
        hook: &Value,
    ) -> Option<String> {
        let matcher = field(group, "matcher");
        if !matcher.is_null() && !matches!(matcher.as_str(), Some("" | "*" | ".*")) {
            return Some("the hook runs only for some tools; remove `matcher`".to_owned());
        }
        let is_set = |name: &&str| !matches!(field(hook, name), Value::Null | Value::Bool(false));
        if let Some(name) = WEAKENING_FIELDS.into_iter().find(is_set) {
            return Some(format!("a call can run without the hook; remove `{name}`"));
        }
        let disabled = list(field(&self.root, "hooksConfig.disabled"));
        if ["name", "command"].iter().any(|key| disabled.contains(field(hook, key))) {
            return Some(
                "the hook is turned off; remove it from `hooksConfig.disabled`".to_owned(),
            );
        }
        if !is_before {
            return None;
        }
        if client == HookClient::ClaudeCode && field(hook, "onFailure") != "block" {
            return Some("a call runs if the hook fails; set `onFailure` to `block`".to_owned());
        }
        let least = timeout(client);
        field(hook, "timeout").as_f64().is_none_or(|timeout| timeout < least as f64).then(|| {
            format!("the client can give up first; set `timeout` to a number, at least {least}")
        })
    }

    fn server_problems(&self, is_gateway: &dyn Fn(&str) -> bool) -> Vec<(String, String)> {
        let section = match self.file {
            ManagedFile::ClaudeSettings => return Vec::new(),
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
fn hook_url(client: HookClient, is_before: bool, hook: &Value) -> Option<String> {
    if client == HookClient::ClaudeCode && field(hook, "type") == "http" {
        let url = field(hook, "url").as_str()?.strip_suffix(client.name())?;
        return url.strip_suffix("/hooks/").map(str::to_owned);
    }
    let words = command_words(hook, if is_before { BEFORE_END } else { AFTER_END })?;
    let [executable, "hook", name, "--gateway", url, flags @ ..] = words.as_slice() else {
        return None;
    };
    let is_harmless = |pair: &[&str]| matches!(pair, [flag, _] if HARMLESS_FLAGS.contains(flag));
    let is_tollbook =
        executable.starts_with('/') && executable.rsplit('/').next()?.contains("tollbook");
    (is_tollbook && *name == client.name() && flags.chunks(2).all(is_harmless))
        .then(|| url.replace('\\', ""))
}

fn command_words<'h>(hook: &'h Value, end: &str) -> Option<Vec<&'h str>> {
    let command = field(hook, "command").as_str().filter(|_| field(hook, "type") == "command")?;
    let words = Vec::from_iter(command.strip_prefix(COMMAND_START)?.strip_suffix(end)?.split(' '));
    let is_plain = |word: &&str| is_plain_word(&word.trim_start_matches('~').replace("\\[", "["));
    words.iter().all(is_plain).then_some(words)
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
