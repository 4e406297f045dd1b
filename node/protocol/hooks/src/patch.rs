//! The patches of Codex and Copilot CLI, and the shell commands that carry one.

use tollbook_policy::json::Value;

use crate::client::HookClient;
use crate::paths;

/// The lines that name a file.
const HEADERS: [&str; 4] =
    ["*** Add File:", "*** Delete File:", "*** Update File:", "*** Move to:"];
/// How a command gives Codex a patch in a here-document, in which nothing is expanded.
const APPLY_PATCH: &str = "apply_patch <<'";

/// A command that does nothing but apply a patch, perhaps after a `cd`.
pub(crate) struct PlainPatch<'c> {
    /// Empty without a `cd`.
    pub(crate) folder: &'c str,
    /// The command with only the headers of its patch.
    pub(crate) outline: String,
}

pub(crate) fn may_be_in(command: &str) -> bool {
    command.contains("apply_patch") || command.contains("applypatch")
}

impl<'c> PlainPatch<'c> {
    pub(crate) fn of(command: &'c str) -> Option<Self> {
        let (start, rest) = command.split_once(APPLY_PATCH)?;
        let folder = match start {
            "" => "",
            _ => start.strip_prefix("cd ")?.strip_suffix(" && ")?,
        };
        if !folder.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
            return None;
        }
        let (tag, rest) = rest.split_once("'\n")?;
        let patch = rest.trim_end_matches('\n').strip_suffix(tag)?.strip_suffix('\n')?;
        let is_word = !tag.is_empty() && tag.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let lines = || patch.split('\n');
        (is_word && lines().all(|line| line != tag)).then(|| {
            let headers = Vec::from_iter(lines().filter(|it| it.trim_start().starts_with("*** ")));
            let outline = format!("{start}{APPLY_PATCH}{tag}'\n{}\n{tag}", headers.join("\n"));
            Self { folder, outline }
        })
    }
}

/// The files that a patch names, if any. Codex accepts indented headers, so every line that looks
/// like one counts.
pub(crate) fn files(
    client: HookClient,
    cwd: &str,
    patch: &str,
    message: Value<'_>,
) -> Option<Vec<String>> {
    let lines = || patch.lines().map(str::trim);
    let is_remote = message.get("tool_target_is_remote").and_then(Value::as_bool) == Some(true)
        || lines().any(|line| line.starts_with("*** Environment ID:"));
    let files =
        lines()
            .filter_map(|line| HEADERS.iter().find_map(|header| line.strip_prefix(header)))
            .map(|file| file.strip_prefix(' ').unwrap_or(file))
            .map(|file| {
                if is_remote { paths::unresolved(file) } else { paths::resolve(client, cwd, file) }
            });
    Some(paths::bounded(files)).filter(|files| !files.is_empty())
}
