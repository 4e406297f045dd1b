//! Resolves the paths and glob patterns of a call, without access to the client's disk.

use tollbook_policy::{from_windows_path, is_windows_path};

use crate::client::HookClient;
use crate::platform::{HookPlatform, without_uri_slash};

/// Precedes a path whose location is unknown. It reads as a scheme, so no `path_in` accepts it. It
/// ends in a slash, so a pattern for a file name still matches.
const UNRESOLVED: &str = "unresolved:/";
const MAX_PATH_BYTES: usize = 4_096;
/// The paths of one call. A single unresolved path stands for all further ones.
const MAX_PATHS: usize = 1_000;
/// The alternatives that one pattern's braces may produce, including intermediate ones.
const MAX_ALTERNATIVES: usize = 128;

pub(crate) fn unresolved(text: &str) -> String {
    format!("{UNRESOLVED}{}", text.trim().trim_start_matches('/').replace('\\', "/"))
}

pub(crate) fn is_resolved(path: &str) -> bool {
    path.starts_with('/')
}

/// Makes `text` absolute and removes `.` and `..`, or marks it as unresolved.
pub(crate) fn resolve(client: HookClient, base: &str, text: &str) -> String {
    // Gemini CLI decodes percent escapes in paths.
    if client == HookClient::GeminiCli && has_percent_escape(text) {
        return unresolved(text);
    }
    if is_windows_path(base) || (!is_resolved(base) && is_windows_path(without_uri_slash(text))) {
        return resolve_on_windows(base, text);
    }
    if is_ambiguous(text) {
        return unresolved(text);
    }
    if text.starts_with('/') {
        normalise(text)
    } else if is_resolved(base) {
        normalise(&format!("{base}/{text}"))
    } else if base.starts_with(UNRESOLVED) && base.len() <= MAX_PATH_BYTES {
        format!("{}/{text}", base.strip_suffix('/').unwrap_or(base))
    } else {
        unresolved(text)
    }
}

fn resolve_on_windows(base: &str, text: &str) -> String {
    let path = match from_windows_path(without_uri_slash(text)) {
        Ok(path) if !is_ambiguous(&path) => path,
        Ok(likely) | Err(likely) => return unresolved(&likely),
    };
    let whole = if is_resolved(&path) { path } else { format!("{base}/{path}") };
    let whole = normalise(&whole);
    // Without a drive, the root is the current drive's or Git Bash's. `..` cannot leave a drive.
    if is_windows_path(&whole) || whole.starts_with("/tmp/") { whole } else { unresolved(&whole) }
}

/// Adds the spelling in lower case of each path on Windows, so that a rule need not foresee others.
pub(crate) fn with_lower_case<'p>(paths: impl Iterator<Item = &'p str>) -> Vec<String> {
    let both = paths.flat_map(|path| {
        [Some(path.to_owned()), Some(path.to_lowercase()).filter(|lower| lower != path)]
    });
    both.flatten().collect()
}

/// The path with the spelling of a directory that it is in, if only letter case says otherwise.
pub(crate) fn respelt(path: &str, directory: &str) -> Option<String> {
    let count = directory.split('/').count();
    let end = path.match_indices('/').nth(count - 1).map_or(path.len(), |(at, _)| at);
    let (start, rest) = path.split_at_checked(end)?;
    (start != directory && start.to_lowercase() == directory.to_lowercase())
        .then(|| format!("{directory}{rest}"))
}

/// Normalises a working directory that the client reports, or marks it as unresolved.
pub(crate) fn directory(platform: HookPlatform, text: &str) -> String {
    if platform == HookPlatform::Windows || is_windows_path(text) {
        return resolve_on_windows("", text);
    }
    if text.starts_with('/') && !is_ambiguous(text) { normalise(text) } else { unresolved(text) }
}

/// Whether the location depends on the client's home, platform or trimming.
fn is_ambiguous(text: &str) -> bool {
    let is_trimmed = |c: char| c.is_whitespace() || c == '\u{feff}';
    let first = text.split('/').next().unwrap_or_default();
    text.len() > MAX_PATH_BYTES
        || text.starts_with('~')
        || text.starts_with("//")
        || first.contains(':')
        || text.contains(|c: char| c == '\\' || c.is_control())
        || text.trim_matches(is_trimmed) != text
}

fn has_percent_escape(text: &str) -> bool {
    text.as_bytes().windows(3).any(|bytes| {
        matches!(bytes, [b'%', high, low] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit())
    })
}

fn normalise(absolute: &str) -> String {
    let mut segments = Vec::new();
    for segment in absolute.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            name => segments.push(name),
        }
    }
    format!("/{}", segments.join("/"))
}

/// `path` relative to `workspace` if it is inside, and otherwise unchanged.
pub(crate) fn relative<'p>(platform: HookPlatform, path: &'p str, workspace: &str) -> &'p str {
    let root = workspace.trim_end_matches('/');
    let is_root = |start: &str| {
        start == root || (platform.ignores_case() && start.eq_ignore_ascii_case(root))
    };
    match path.split_at_checked(root.len()).filter(|it| is_root(it.0)).map(|(_, rest)| rest) {
        Some("" | "/") => ".",
        Some(rest) => rest.strip_prefix('/').unwrap_or(path),
        None => path,
    }
}

/// The Git worktree that Claude Code has created in `workspace`, if `cwd` is inside one.
pub(crate) fn worktree<'c>(workspace: &str, cwd: &'c str) -> Option<&'c str> {
    let rest = cwd.strip_prefix(workspace)?.strip_prefix("/.claude/worktrees/")?;
    cwd.strip_suffix(rest.trim_start_matches(|c| c != '/'))
}

/// Resolves each alternative of a glob pattern. The wildcards stay in the paths.
pub(crate) fn resolve_pattern(client: HookClient, base: &str, pattern: &str) -> Vec<String> {
    let slashed = is_windows_path(pattern).then(|| pattern.replace('\\', "/"));
    match alternatives(slashed.as_deref().unwrap_or(pattern)) {
        Some(all) if !all.iter().any(|one| hides_parent(one)) => {
            all.iter().map(|one| resolve(client, base, one)).collect()
        }
        Some(_) | None => vec![unresolved(pattern)],
    }
}

/// Expands `{a,b}`. Returns `None` for braces that glob libraries read differently.
fn alternatives(pattern: &str) -> Option<Vec<String>> {
    if pattern.len() > MAX_PATH_BYTES || pattern.contains('\\') {
        return None;
    }
    let mut pending = vec![pattern.to_owned()];
    let mut done = Vec::new();
    let mut budget = MAX_ALTERNATIVES;
    while let Some(pattern) = pending.pop() {
        let Some((opened, after)) = pattern.split_once('}') else {
            done.push(pattern);
            continue;
        };
        let (before, choices) = opened.rsplit_once('{').filter(|(_, list)| list.contains(','))?;
        for choice in choices.rsplit(',') {
            budget = budget.checked_sub(1)?;
            pending.push(format!("{before}{choice}{after}"));
        }
    }
    Some(done)
}

/// Whether `..` follows a wildcard, which can match any depth, or is spelt as in `[.][.]`.
fn hides_parent(pattern: &str) -> bool {
    pattern
        .split('/')
        .skip_while(|segment| !segment.contains(['*', '?', '[', '(']))
        .any(|segment| segment.len() > 1 && segment.chars().all(|c| ".[-]".contains(c)))
}

/// Collects at most [`MAX_PATHS`]. The call keeps its tool, so padding cannot evade a rule.
pub(crate) fn bounded(paths: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut paths = paths.into_iter();
    let mut list: Vec<String> = paths.by_ref().take(MAX_PATHS).collect();
    list.extend(paths.next().map(|_| unresolved("**")));
    list
}
