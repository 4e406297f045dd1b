//! Selects the managed files of a machine, and reads them for `client check --managed`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;

use tollbook_audit::platform::UnixStatus;
use tollbook_clients::managed::{ManagedDocument, ManagedFile, ManagedTarget};
use tollbook_clients::{ClientFinding, ClientRisk, System, files};
use tollbook_hooks::{HookClient, RolloutStage};

use crate::gateway::stage;

/// The machines that the files are for.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct TargetArgs {
    /// With --managed: `pilot` takes no feature away, and fails open [default: enforce]
    #[arg(long, value_name = "STAGE", value_parser = stage, requires = "managed")]
    stage: Option<RolloutStage>,
    /// With --managed: linux, macos or windows [default: this machine's system]
    #[arg(long, value_name = "SYSTEM", value_parser = system, requires = "managed")]
    system: Option<System>,
}

impl TargetArgs {
    pub(super) fn target(self) -> ManagedTarget {
        ManagedTarget {
            system: self.system.unwrap_or(System::HERE),
            stage: self.stage.unwrap_or(RolloutStage::Enforce),
        }
    }
}

fn system(name: &str) -> Result<System, &'static str> {
    match &*name.to_ascii_lowercase() {
        "linux" => Ok(System::Linux),
        "macos" => Ok(System::Mac),
        "windows" => Ok(System::Windows),
        _ => Err("expected `linux`, `macos` or `windows`"),
    }
}

/// The result for one client.
#[derive(Default)]
pub(super) struct ManagedReport {
    pub(super) findings: Vec<(PathBuf, ClientFinding)>,
    /// How many of its files exist.
    pub(super) files: usize,
}

/// The clients that `--for` names, each once, or else the default ones.
pub(super) fn selected(named: &[HookClient]) -> Vec<HookClient> {
    let named = if named.is_empty() { &HookClient::DEFAULT } else { named };
    HookClient::ALL.into_iter().filter(|client| named.contains(client)).collect()
}

pub(super) fn inspect(
    root: &Path,
    client: HookClient,
    target: ManagedTarget,
    is_gateway: &dyn Fn(&str) -> bool,
) -> ManagedReport {
    let mut report = ManagedReport::default();
    // Owners and binaries matter only on the machine that uses the files.
    let is_installed = root == Path::new(System::HERE.managed_root());
    let mut protected = BTreeSet::new();
    for file in ManagedFile::of(client, target.stage) {
        let own = root.join(file.path(target.system));
        let sources = sources(root, *file, target.system);
        report.files += sources.len();
        for source in &sources {
            protected.extend(source.ancestors().take_while(|it| *it != root).map(Path::to_owned));
        }
        let shown = match sources.as_slice() {
            [] => {
                let message =
                    "the file is missing; write it with `tollbook client config --managed`";
                report.add(&own, 1, None, message.to_owned());
                continue;
            }
            [only] => only.clone(),
            // The finding is about the merged settings of all of them.
            _ => root.join(client.name()),
        };
        let Some(document) = report.read(ManagedDocument::new(*file, target), &sources) else {
            continue;
        };
        for weakness in document.weaknesses(is_gateway) {
            report.add(&shown, 1, Some(weakness.setting), weakness.message);
        }
        if is_installed {
            for executable in document.executables().into_iter() {
                protected.extend(Path::new(executable).ancestors().take(2).map(Path::to_owned));
            }
        }
    }
    let exclusive = root.join(ManagedFile::ClaudeServers.path(target.system));
    if (client, target.stage) == (HookClient::ClaudeCode, RolloutStage::Pilot) && exclusive.exists()
    {
        let message = "this file turns users' own MCP servers off; remove it for a pilot";
        report.add(&exclusive, 1, None, message.to_owned());
    }
    for path in protected {
        if let Some(problem) = access_problem(&path, is_installed) {
            report.add(&path, 1, None, problem.to_owned());
        }
    }
    report
}

impl ManagedReport {
    fn add(&mut self, path: &Path, line: usize, entry: Option<String>, message: String) {
        let risk = ClientRisk::Unmanaged;
        let finding = ClientFinding { risk, is_severe: true, line, entry, message };
        self.findings.push((path.to_owned(), finding));
    }

    /// Merges the files, or reports the first that the client cannot read.
    fn read(
        &mut self,
        mut document: ManagedDocument,
        sources: &[PathBuf],
    ) -> Option<ManagedDocument> {
        for path in sources {
            let (line, cause) =
                match files::inspect(path).and_then(|it| Ok(document.add(it.text()?))) {
                    Ok(Ok(())) => continue,
                    Ok(Err(error)) => (error.line, error.cause.to_string()),
                    Err(error) => (1, error.to_string()),
                };
            self.add(path, line, None, format!("the settings cannot be read: {cause}"));
            return None;
        }
        Some(document)
    }
}

/// The existing files that the client merges, in its order.
fn sources(root: &Path, file: ManagedFile, system: System) -> Vec<PathBuf> {
    let own = root.join(file.path(system));
    let mut paths = vec![own.clone()];
    if let (ManagedFile::ClaudeSettings, Some(folder)) = (file, own.parent()) {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let read = entries.filter(|entry| {
            let name = entry.file_name();
            let name = name.as_encoded_bytes();
            name.ends_with(b".json") && !name.starts_with(b".")
        });
        paths.extend(read.map(|entry| entry.path()).filter(|path| *path != own));
        paths.sort();
        paths.insert(0, root.join(ManagedFile::claude_base(system)));
    }
    paths.retain(|path| path.try_exists().unwrap_or(true));
    paths
}

fn access_problem(path: &Path, needs_root: bool) -> Option<&'static str> {
    let Ok(status) = fs::metadata(path) else {
        return Some("the hooks need this path, which is missing or hidden; install it");
    };
    let readable = if status.is_dir() { 0o005 } else { 0o004 };
    let status = UnixStatus::of(&status)?;
    if status.mode & 0o022 != 0 {
        Some("other users can change this path; run `chmod go-w` on it")
    } else if needs_root && status.owner != 0 {
        Some("a user owns this path and can change it; run `chown root` on it")
    } else if status.mode & readable != readable {
        Some("users' clients cannot read this path; run `chmod a+rX` on it")
    } else {
        None
    }
}
