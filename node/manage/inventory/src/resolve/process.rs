//! What `/proc` says about a process. The process itself controls all of it except its executable.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::folder::OpenFolder;

/// How much of a command line or an environment is read.
const PROC_BYTES_MAX: u64 = 128 << 10;
/// How many arguments are searched for a script, and how many folders of a variable such as `PATH`.
pub(super) const WORDS_MAX: usize = 64;
/// The endings of files that are code even without the permission to execute them.
const SCRIPT_ENDINGS: &str = "js mjs cjs jsx ts mts cts tsx py pyz sh bash rb pl php phar jar dll";

/// One process of a server, and the server's view of the file system.
pub(super) struct ServerProcess<'r> {
    pub(super) root: &'r OpenFolder,
    pub(super) pid: u32,
    pub(super) parent: Option<u32>,
    pub(super) executable: PathBuf,
    pub(super) arguments: Vec<String>,
    /// Where a relative path may start: the working directory, and the parent's in case the process
    /// has changed its own.
    pub(super) directories: Vec<PathBuf>,
    environment: Vec<String>,
}

impl<'r> ServerProcess<'r> {
    /// Returns `None` if the process has ended.
    pub(super) fn read(root: &'r OpenFolder, pid: u32) -> Option<Self> {
        let executable = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
        let replaced = (executable.to_str()).and_then(|path| path.strip_suffix(" (deleted)"));
        let status = strings(pid, "status").concat();
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"));
        let parent = parent.and_then(|parent| parent.trim().parse().ok());
        let directories = [Some(pid), parent].into_iter().flatten();
        Some(Self {
            root,
            pid,
            parent,
            executable: replaced.map_or_else(|| executable.clone(), PathBuf::from),
            arguments: strings(pid, "cmdline"),
            directories: directories
                .flat_map(|pid| fs::read_link(format!("/proc/{pid}/cwd")))
                .collect(),
            environment: strings(pid, "environ"),
        })
    }

    /// The folders in a variable such as `PATH` or `HOME`.
    pub(super) fn folders_in(&self, variable: &str) -> Vec<PathBuf> {
        let mut entries = self.environment.iter();
        let value = entries.find_map(|entry| entry.strip_prefix(variable)?.strip_prefix('='));
        let folders = value.into_iter().flat_map(|value| value.split(':'));
        let start = self.directories.first().cloned().unwrap_or_default();
        (folders.take(WORDS_MAX).map(|folder| start.join(folder))).collect()
    }

    /// The real path of the script that an argument names.
    pub(super) fn script(&self, argument: &str) -> Option<PathBuf> {
        let mut paths = self.directories.iter().map(|start| start.join(argument));
        paths.find_map(|path| self.code(&path))
    }

    /// The path of a command as a shell finds it, which may be a link.
    pub(super) fn which(&self, command: &str) -> Option<PathBuf> {
        let folders =
            if command.contains('/') { self.directories.clone() } else { self.folders_in("PATH") };
        let mut paths = folders.into_iter().map(|folder| folder.join(command));
        paths.find(|path| self.code(path).is_some())
    }

    /// The real path of a file, if it is a script or an executable. So a server cannot have a key
    /// or a token hashed by naming it as its script.
    pub(super) fn code(&self, path: &Path) -> Option<PathBuf> {
        let real = self.root.real_path(path)?;
        let mut file = self.root.open(&real).ok()?;
        let ending = real.extension().unwrap_or_default().to_string_lossy();
        let mut start = [0; 4];
        let is_executable = file.metadata().ok()?.mode() & 0o111 != 0
            && file.read_exact(&mut start).is_ok()
            && (start.starts_with(b"#!") || start == *b"\x7fELF");
        (is_executable || is_among(&ending, SCRIPT_ENDINGS)).then_some(real)
    }
}

/// The strings in a file of `/proc`, each of which ends with a zero byte.
fn strings(pid: u32, name: &str) -> Vec<String> {
    let mut bytes = Vec::new();
    let file = File::open(format!("/proc/{pid}/{name}"));
    if (file.and_then(|file| file.take(PROC_BYTES_MAX).read_to_end(&mut bytes))).is_err() {
        return Vec::new();
    }
    let text = String::from_utf8_lossy(&bytes);
    let strings = text.trim_end_matches('\0').split('\0');
    strings.map(str::to_owned).collect()
}

pub(super) fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|one| one == word)
}

pub(super) fn file_name(path: &(impl AsRef<Path> + ?Sized)) -> &str {
    let name = path.as_ref().file_name().unwrap_or_default();
    name.to_str().unwrap_or_default()
}

/// The arguments that are neither options nor the values of `options_with_value`.
pub(super) fn operands<'a>(
    arguments: &'a [String],
    options_with_value: &'a str,
) -> impl Iterator<Item = &'a str> {
    let mut is_value = false;
    let arguments = arguments.iter().take(WORDS_MAX).map(String::as_str);
    arguments.filter(move |argument| {
        let is_operand = !is_value && !argument.starts_with('-');
        is_value = !is_value && is_among(argument, options_with_value);
        is_operand
    })
}
