//! Spells the paths of Windows like those of other systems: `C:\a` is `/c:/a`, and `\\host\share`
//! is `/unc:/host/share`. Usual paths have no such root elsewhere, so it also marks the platform.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

const UNC_ROOT: &str = "/unc:";
const DEVICES: [&str; 6] = ["aux", "con", "conin$", "conout$", "nul", "prn"];

/// Whether the path begins with a drive or a host, in the spelling of Windows or in this one.
pub fn is_windows_path(text: &str) -> bool {
    let rest = text.strip_prefix('/').unwrap_or(text);
    let has_drive = drive(rest, ":").is_some_and(|(_, rest)| rest.starts_with(['/', '\\']));
    has_drive || text.starts_with("\\\\") || text.starts_with(UNC_ROOT) || is_drive_root(text)
}

fn is_drive_root(text: &str) -> bool {
    text.strip_prefix('/').and_then(|it| drive(it, ":")).is_some_and(|(_, rest)| rest.is_empty())
}

/// The drive letter in lower case, and what follows it and the `suffix`.
fn drive<'t>(text: &'t str, suffix: &str) -> Option<(char, &'t str)> {
    let mut chars = text.chars();
    let letter = chars.next().filter(char::is_ascii_alphabetic)?;
    Some((letter.to_ascii_lowercase(), chars.as_str().strip_prefix(suffix)?))
}

/// Respells a path that a program on Windows is given. It also takes Git Bash's `/c/a`.
///
/// # Errors
/// If the path may name another file than it seems to. The error has the most likely one.
pub fn from_windows_path(text: &str) -> Result<String, String> {
    let slashed = text.replace('\\', "/");
    let is_rooted = |rest: &str| rest.is_empty() || rest.starts_with('/');
    let rest = slashed.strip_prefix('/').unwrap_or_default();
    let of_git_bash = drive(rest, ":").or_else(|| drive(rest, ""));
    let (root, rest, mut is_plain) = if let Some((letter, rest)) = drive(&slashed, ":") {
        // `C:a` is relative to that drive's own working directory.
        (format!("/{letter}:/"), rest.trim_start_matches('/'), rest.starts_with('/'))
    } else if let Some(rest) = slashed.strip_prefix("//") {
        let is_device = rest.starts_with("?/") || rest.starts_with("./");
        (format!("{UNC_ROOT}/"), rest, !is_device)
    } else if let Some((letter, rest)) = of_git_bash.filter(|it| is_rooted(it.1)) {
        (format!("/{letter}:/"), rest.trim_start_matches('/'), text.starts_with('/'))
    } else if let Some(rest) = slashed.strip_prefix(UNC_ROOT).filter(|rest| is_rooted(rest)) {
        (format!("{UNC_ROOT}/"), rest.trim_start_matches('/'), true)
    } else {
        (String::new(), &*slashed, !text.starts_with('\\'))
    };
    let mut names = Vec::new();
    for name in rest.split('/') {
        // Windows drops trailing dots and spaces, and a colon begins a stream of the file.
        let file = name.split(':').next().unwrap_or(name).trim_end_matches(['.', ' ']);
        let file = if matches!(name, "." | "..") { name } else { file };
        is_plain &= file == name && !is_device(file) && !is_short_name(file);
        names.push(file);
    }
    let path = root + &names.join("/");
    if is_plain { Ok(path) } else { Err(path) }
}

fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).trim_end().to_ascii_lowercase();
    let number = stem.strip_prefix("com").or_else(|| stem.strip_prefix("lpt"));
    DEVICES.contains(&&*stem)
        || number.is_some_and(|it| it.chars().count() == 1 && it.chars().all(char::is_numeric))
}

/// Such as `PROGRA~1`, which stands for any long name.
fn is_short_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name);
    let number = stem.rsplit_once('~').map(|(_, number)| number);
    stem.chars().count() <= 8
        && number.is_some_and(|it| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit()))
}
