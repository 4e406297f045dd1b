//! Reads a machine's managed files for `tollbook client check --managed`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use tollbook_clients::managed::{ManagedDocument, ManagedFile};
use tollbook_clients::{ClientFinding, ClientRisk, files};
use tollbook_hooks::HookClient;

/// Where the clients read the files on Linux.
pub(super) const SYSTEM_DIRECTORY: &str = "/etc";

/// The result for one client.
#[derive(Default)]
pub(super) struct ManagedReport {
    pub(super) findings: Vec<(PathBuf, ClientFinding)>,
    /// How many of its files exist.
    pub(super) files: usize,
}

/// The clients that `--for` names, each once, or else all.
pub(super) fn selected(named: &[HookClient]) -> Vec<HookClient> {
    let all = HookClient::ALL.into_iter();
    all.filter(|client| named.is_empty() || named.contains(client)).collect()
}

pub(super) fn inspect(
    root: &Path,
    client: HookClient,
    is_gateway: &dyn Fn(&str) -> bool,
) -> ManagedReport {
    let mut report = ManagedReport::default();
    // Owners and binaries matter only on the machine that uses the files.
    let is_installed = root == Path::new(SYSTEM_DIRECTORY);
    let mut protected = BTreeSet::new();
    for file in ManagedFile::of(client) {
        let (own, sources) = (root.join(file.path()), sources(root, *file));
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
        let Some(document) = report.read(*file, &sources) else {
            continue;
        };
        for weakness in document.weaknesses(is_gateway) {
            report.add(&shown, 1, Some(weakness.setting), weakness.message);
        }
        for executable in document.executables().into_iter().filter(|_| is_installed) {
            protected.extend(Path::new(executable).ancestors().take(2).map(Path::to_owned));
        }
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
    fn read(&mut self, file: ManagedFile, sources: &[PathBuf]) -> Option<ManagedDocument> {
        let mut document = ManagedDocument::new(file);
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
fn sources(root: &Path, file: ManagedFile) -> Vec<PathBuf> {
    let own = root.join(file.path());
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
        paths.insert(0, root.join(ManagedFile::CLAUDE_BASE));
    }
    paths.retain(|path| path.try_exists().unwrap_or(true));
    paths
}

fn access_problem(path: &Path, needs_root: bool) -> Option<&'static str> {
    let Ok(status) = fs::metadata(path) else {
        return Some("the hooks need this path, which is missing or hidden; install it");
    };
    let readable = if status.is_dir() { 0o005 } else { 0o004 };
    if status.mode() & 0o022 != 0 {
        Some("other users can change this path; run `chmod go-w` on it")
    } else if needs_root && status.uid() != 0 {
        Some("a user owns this path and can change it; run `chown root` on it")
    } else if status.mode() & readable != readable {
        Some("users' clients cannot read this path; run `chmod a+rX` on it")
    } else {
        None
    }
}
