//! Finds the operating system of the machine that a hook message comes from.

use tollbook_policy::is_windows_path;
use tollbook_policy::json::Value;

/// The value of `std::env::consts::OS`, which `tollbook hook` adds.
pub(crate) const PLATFORM_FIELD: &str = "hook_platform";
const MACOS_FOLDERS: [&str; 3] = ["/Users/", "/Volumes/", "/private/"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HookPlatform {
    Windows,
    MacOs,
    Other,
}

impl HookPlatform {
    pub(crate) fn of(message: Value<'_>) -> Self {
        let roots = message.get("workspace_roots").into_iter().flat_map(Value::elements);
        let named = ["cwd", "workspace_cwd"].into_iter().filter_map(|key| message.get(key));
        let folders = roots.chain(named).filter_map(Value::as_str).filter(|it| !it.is_empty());
        let mut folders = Vec::from_iter(folders);
        // With a remote workspace, the transcript is on another machine than the folder.
        if folders.is_empty() {
            folders.extend(message.get("transcript_path").and_then(Value::as_str));
        }
        let is_said = |name| message.get(PLATFORM_FIELD).is_some_and(|it| it.is_str(name));
        let is_of_macos = |path: &str| MACOS_FOLDERS.iter().any(|it| path.starts_with(it));
        if is_said("windows") || folders.iter().any(|it| is_windows_path(without_uri_slash(it))) {
            Self::Windows
        } else if is_said("macos") || folders.iter().any(|it| is_of_macos(it)) {
            Self::MacOs
        } else {
            Self::Other
        }
    }

    /// Whether its usual file system ignores letter case.
    pub(crate) fn ignores_case(self) -> bool {
        self != Self::Other
    }
}

/// Cursor names a folder on Windows by the path of its URI, as in `/c:/a`.
pub(crate) fn without_uri_slash(text: &str) -> &str {
    let has_drive = |rest: &&str| rest.get(1..2) == Some(":") && is_windows_path(rest);
    text.strip_prefix('/').filter(has_drive).unwrap_or(text)
}
