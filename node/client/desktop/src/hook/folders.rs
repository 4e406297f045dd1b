//! Adds to a hook message what only this machine's disk can tell.

use std::path::{Path, PathBuf};
use std::{env, fs};

use tollbook_hooks::{HookClient, HookEvent, HookPhase, MAX_WORKTREES};

/// The message with the operating system, the session's directory and its Git worktrees. `None` if
/// it needs none of them.
pub(super) fn added_to(client: HookClient, event: &HookEvent) -> Result<Option<String>, String> {
    let is_write = event.phase == HookPhase::Before && event.tool() == "write";
    if client != HookClient::Codex && !is_write && cfg!(target_os = "linux") {
        return Ok(None);
    }
    let here = session_directory(event);
    let workspace = match &here {
        _ if client != HookClient::Codex => None,
        Ok(here) => Some(here.to_string_lossy()),
        Err(error) => return Err(format!("cannot read the working directory: {error}")),
    };
    let roots = if is_write { here.as_ref().ok().and_then(|here| worktrees(here)) } else { None };
    let roots = roots.iter().flatten().map(|root| root.to_string_lossy().into_owned());
    Ok(Some(event.with_machine(env::consts::OS, workspace.as_deref(), &Vec::from_iter(roots))))
}

/// A client starts a hook in the session's directory. The message may spell that directory with a
/// symbolic link, and so will its paths.
fn session_directory(event: &HookEvent) -> std::io::Result<PathBuf> {
    let here = env::current_dir()?;
    let mut reported = Path::new(event.cwd.as_deref().unwrap_or("/")).ancestors();
    let spelt = reported.find(|path| path.canonicalize().is_ok_and(|path| path == here));
    Ok(spelt.map_or(here, Path::to_owned))
}

/// The main worktree and the linked ones of the repository that has `folder`, if it has any.
fn worktrees(folder: &Path) -> Option<Vec<PathBuf>> {
    let own = folder.ancestors().map(|it| it.join(".git")).find(|it| it.exists())?;
    let common = match fs::read_to_string(&own) {
        // A linked worktree's file has `gitdir: COMMON/worktrees/NAME`.
        Ok(text) => {
            own.with_file_name(text.strip_prefix("gitdir:")?.trim()).ancestors().nth(2)?.into()
        }
        Err(_) => own,
    };
    let entries = fs::read_dir(common.join("worktrees")).ok()?.flatten();
    let linked = entries.filter_map(|entry| {
        let file = entry.path().join(fs::read_to_string(entry.path().join("gitdir")).ok()?.trim());
        (file.ends_with(".git") && file.is_file()).then(|| file.parent().map(Path::to_owned))?
    });
    let main = if common.ends_with(".git") { common.parent().map(Path::to_owned) } else { None };
    Some(main.into_iter().chain(linked).take(MAX_WORKTREES).collect())
}
