//! Finds the configuration files of MCP clients.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use tollbook_clients::{Client as Kind, Folders, System};

use super::{harmless, home};
use crate::commands::{Failure, note};

/// The maximum search depth, and the directories that the search skips.
const DEPTH_MAX: usize = 12;
const SKIPPED: [&str; 5] = [".git", ".venv", "node_modules", "target", "vendor"];

/// The named files or, if none is named, all files found in the usual locations.
pub(super) fn found(named: &[PathBuf]) -> Result<Vec<(Kind, PathBuf)>, Failure> {
    if !named.is_empty() {
        let of = |path: &PathBuf| {
            let kind = Kind::of(path).ok_or_else(|| Failure::UnknownClient {
                file: harmless(&path.to_string_lossy()),
            })?;
            Ok((kind, path.clone()))
        };
        return named.iter().map(of).collect();
    }
    let (home, here) = (home(), std::env::current_dir().unwrap_or_default());
    let variable = |name: &str| {
        let value = std::env::var_os(name).filter(|value| !value.is_empty());
        value.map(PathBuf::from)
    };
    let app_data = variable("APPDATA");
    let repository = here.ancestors().find(|folder| folder.join(".git").exists());
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    for project in [Some(&*here), repository].into_iter().flatten() {
        let folders = Folders {
            system: System::HERE,
            home: &home,
            app_data: app_data.as_deref(),
            project,
        };
        for kind in Kind::ALL {
            let files = kind.searched_files(&folders, &variable).into_iter();
            all.extend(
                files
                    .filter(|path| seen.insert(path.clone()))
                    .map(|path| (kind, path)),
            );
        }
    }
    let (found, missing): (Vec<_>, Vec<_>) = all
        .into_iter()
        .partition(|(kind, path)| is_there(*kind, path));
    let (headline, listed) = match found.len() {
        0 => (
            "found no client configuration file; pass its path if it is not in one of these \
             locations:"
                .to_owned(),
            &missing,
        ),
        count => (
            format!(
                "found client configuration in {count} of {} usual locations; pass any other file \
                 by path:",
                seen.len()
            ),
            &found,
        ),
    };
    note(&headline);
    for (_, path) in listed {
        note(&format!("  {}", harmless(&path.to_string_lossy())));
    }
    Ok(found)
}

/// Whether the file exists. An inaccessible file counts, so that reading it reports the error.
fn is_there(kind: Kind, path: &Path) -> bool {
    use std::io::ErrorKind::{NotADirectory, NotFound};
    match std::fs::metadata(path) {
        Err(error) => !matches!(error.kind(), NotFound | NotADirectory),
        // The editor's general settings matter only if they have servers.
        Ok(status)
            if kind == Kind::VsCode && status.is_file() && path.ends_with("settings.json") =>
        {
            !std::fs::read_to_string(path).is_ok_and(|text| !text.contains("\"mcp"))
        }
        Ok(_) => true,
    }
}

/// Whether the file is expected to list servers, and not an application's other settings.
pub(super) fn is_server_list(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.to_ascii_lowercase().contains("mcp")
}

/// The clients' files in a directory and below it, ordered by path. Links to directories are not
/// followed. `by_content` is asked about each file that has no known name.
pub(super) fn below(
    top: &Path,
    by_content: fn(&Path) -> Option<Kind>,
) -> Result<Vec<(Kind, PathBuf)>, Failure> {
    let (mut all, mut waiting) = (Vec::new(), vec![(top.to_owned(), 0)]);
    while let Some((dir, depth)) = waiting.pop() {
        let failed = |source| Failure::File {
            path: dir.clone(),
            source,
        };
        for entry in std::fs::read_dir(&dir).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let path = entry.path();
            if !entry.file_type().map_err(failed)?.is_dir() {
                // Many applications have a `config.toml`.
                let is_other = |kind| {
                    kind == Kind::Codex && path.ends_with("config.toml") && !dir.ends_with(".codex")
                };
                let kind =
                    Kind::of(&path).filter(|kind| !is_other(*kind) && is_there(*kind, &path));
                let is_config = path
                    .extension()
                    .is_some_and(|it| it == "json" || it == "toml");
                let kind = kind.filter(|_| is_config).or_else(|| by_content(&path));
                all.extend(kind.map(|kind| (kind, path)));
            } else if depth < DEPTH_MAX && !SKIPPED.iter().any(|name| path.ends_with(name)) {
                waiting.push((path, depth + 1));
            }
        }
    }
    all.sort_by(|one, two| one.1.cmp(&two.1));
    Ok(all)
}
