//! Spells the paths of Windows like those of other systems, so that `path_in` can match them:
//! `C:\a` is `/drive-c/a`, and `\\host\share` is `/drive-unc/host/share`. Usual paths have no such
//! root elsewhere, so it also marks the platform.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

const ROOT: &str = "/drive-";
const DEVICES: [&str; 6] = ["aux", "con", "conin$", "conout$", "nul", "prn"];

/// Whether the path begins with a drive or a host, in the spelling of Windows or in this one.
pub fn is_windows_path(text: &str) -> bool {
    let is_name = |name: &str| name == "unc" || drive(name, "").is_some_and(|it| it.1.is_empty());
    drive(text, ":").is_some_and(|(_, rest)| rest.starts_with(['/', '\\']))
        || text.starts_with("\\\\")
        || text.strip_prefix(ROOT).and_then(|rest| rest.split('/').next()).is_some_and(is_name)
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
    let of_git_bash = slashed.strip_prefix('/').and_then(|rest| drive(rest, ""));
    let (root, rest, mut is_plain) = if let Some((letter, rest)) = drive(&slashed, ":") {
        // `C:a` is relative to that drive's own working directory.
        (format!("{ROOT}{letter}/"), rest.trim_start_matches('/'), rest.starts_with('/'))
    } else if let Some(rest) = slashed.strip_prefix("//") {
        let is_device = rest.starts_with("?/") || rest.starts_with("./");
        (format!("{ROOT}unc/"), rest, !is_device)
    } else if let Some((letter, rest)) = of_git_bash.filter(|it| is_rooted(it.1)) {
        (format!("{ROOT}{letter}/"), rest.trim_start_matches('/'), text.starts_with('/'))
    } else {
        // On Windows, this module's own roots are ordinary folders of the current drive.
        (String::new(), &*slashed, !text.starts_with('\\') && !text.starts_with(ROOT))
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
