//! Suggests the one flag that may cure a stdio server's failure under `tollbook dev`.
//!
//! Many servers report a refused write without its cause or path. The folders that the user has
//! named in the server's command or variables are then the best guess, and the project comes next.

use std::path::{Path, PathBuf};

use tollbook_api::Server;
use tollbook_upstream::stdio::{SandboxRefusal, is_code};

use super::workspace::{contains_home, is_location};
use crate::dev_home::shell_word;

/// The folders that a server is meant to work in, and cannot write to.
#[derive(Default)]
pub(super) struct ClosedFolders {
    named: Vec<PathBuf>,
    project: Option<PathBuf>,
}

impl ClosedFolders {
    pub(super) fn of(server: &Server) -> Self {
        let Some(stdio) = &server.stdio else {
            return Self::default();
        };
        let is_closed = |folder: &PathBuf| !stdio.writes.iter().any(|it| folder.starts_with(it));
        let arguments = stdio.command.iter().skip(1).filter_map(|word| word.rsplit('=').next());
        let variables = stdio.environment.iter().filter(|it| !is_location(&it.name));
        let values = variables.filter_map(|variable| variable.from.strip_prefix("text:"));
        let project = server.sandbox.directory.as_ref().map(PathBuf::from);
        let named = arguments.chain(values).filter_map(folder_named_by).filter(is_closed);
        Self { named: named.collect(), project: project.filter(is_closed) }
    }

    /// Advice for a failure in which the server may have named what was refused.
    pub(super) fn advice(&self, refusal: Option<SandboxRefusal<'_>>) -> Option<String> {
        match refusal {
            None | Some(SandboxRefusal::File(None)) => {
                self.advice_for_named().or_else(|| Some(self.opening(self.project.as_ref()?)))
            }
            Some(SandboxRefusal::File(Some(path))) => {
                // A server that creates its folder is refused at the first one that is missing.
                let is_related = |it: &&PathBuf| {
                    Path::new(path).starts_with(it) || (it.starts_with(path) && !it.exists())
                };
                let folder = self.project.iter().chain(&self.named).find(is_related)?;
                Some(self.opening(folder))
            }
            Some(_) => None,
        }
    }

    /// Advice for a failure without any sign of the sandbox.
    pub(super) fn advice_for_named(&self) -> Option<String> {
        Some(self.opening(self.named.first()?))
    }

    fn opening(&self, folder: &Path) -> String {
        if let Some(project) = self.project.as_ref().filter(|it| folder.starts_with(it)) {
            let project = shell_word(&project.to_string_lossy());
            return format!(
                "if the server must change files in the project, add `--write {project}`"
            );
        }
        let folder = shell_word(&folder.to_string_lossy());
        format!(
            "to let the server use its folder, add `--write {folder}`, or `--read` if it only reads"
        )
    }
}

/// The folder that an absolute path stands for, unless it has code or keys.
fn folder_named_by(word: &str) -> Option<PathBuf> {
    let path = Path::new(word);
    let is_plain = matches!(SandboxRefusal::of_file(word), SandboxRefusal::File(_));
    if !path.is_absolute() || !is_plain || is_code(path) {
        return None;
    }
    let is_file = path.is_file() || (!path.exists() && path.extension().is_some());
    let folder = if is_file { path.parent()? } else { path };
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.components().collect());
    (!contains_home(&folder)).then_some(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_to_data_names_a_folder() {
        for (word, wanted) in [
            ("/srv/absent/books/", Some("/srv/absent/books")),
            ("/srv/absent/data.db", Some("/srv/absent")),
            ("/srv/absent/server.py", None),
            ("/srv/absent/.ssh/config", None),
            ("/srv/absent/node_modules/a/data", None),
            ("/data.db", None),
            ("/bin/sh", None),
            ("books", None),
        ] {
            assert_eq!(folder_named_by(word), wanted.map(PathBuf::from), "{word}");
        }
    }

    #[test]
    fn the_advice_names_the_folder_that_the_failure_is_about() {
        let named = vec!["/srv/absent/books".into(), "/srv/other/data".into()];
        let folders = ClosedFolders { named, project: Some("/srv/project".into()) };
        for (output, wanted) in [
            ("unexpected error", Some("`--write /srv/absent/books`")),
            ("Permission denied: '/srv/other'", Some("`--write /srv/other/data`")),
            ("Permission denied: '/srv/project/a.db'", Some("`--write /srv/project`")),
            ("Permission denied: '/etc/shadow'", None),
            ("connection refused", None),
        ] {
            let advice = folders.advice(SandboxRefusal::guess(output));
            assert_eq!(advice.is_some(), wanted.is_some(), "{output}");
            assert!(advice.unwrap_or_default().contains(wanted.unwrap_or_default()), "{output}");
        }
    }
}
