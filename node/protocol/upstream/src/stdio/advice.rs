//! Names the flag that gives a stdio server the right that its error message asks for.

use std::fmt;

/// How runtimes word a refused file or system call, in lower case.
const REFUSED: [&str; 6] = [
    "eacces",
    "eperm",
    "erofs",
    "permission denied",
    "read-only file system",
    "operation not permitted",
];
/// The same for a refused name lookup or connection.
const UNREACHABLE: [&str; 8] = [
    "enotfound",
    "eai_again",
    "econnrefused",
    "econnreset",
    "connection refused",
    "connection reset",
    "name or service not known",
    "server closed the connection",
];
/// What programs mention when they cannot have a Unix socket or a namespace.
const SOCKET_WORDS: [&str; 4] = ["socket", ".sock", "namespace", "sandbox"];
/// Programs look into these on their own, and nobody should open them because of that.
const KEY_FOLDERS: [&str; 6] = [".ssh", ".aws", ".gnupg", ".kube", ".docker", ".azure"];
/// Where the node and package managers install code.
const PACKAGES: [&str; 3] = ["/programs/packages/", "/node_modules/", "/site-packages/"];
const PATH_CHARS_MAX: usize = 400;

/// What the sandbox may have refused. It displays as what the user can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SandboxRefusal<'a> {
    Connection,
    UnixSocket,
    /// A write to the server's installed package.
    OwnCode,
    /// A file in a folder of keys.
    Keys(&'a str),
    /// Another file, with its path if that is absolute.
    File(Option<&'a str>),
}

impl<'a> SandboxRefusal<'a> {
    /// The server wrote `output`, so this is only a guess, and nothing is changed because of it.
    pub fn guess(output: &'a str) -> Option<Self> {
        let Some(line) = output.lines().find(|line| mentions(line, &REFUSED)) else {
            return mentions(output, &UNREACHABLE).then_some(Self::Connection);
        };
        let path = path_in(line);
        let words = path.map_or_else(|| line.to_owned(), |path| line.replace(path, ""));
        Some(match path {
            _ if mentions(&words, &SOCKET_WORDS) => Self::UnixSocket,
            Some(path) => Self::of_file(path),
            None => Self::File(None),
        })
    }

    /// What it means that the sandbox refuses this absolute path.
    pub fn of_file(path: &'a str) -> Self {
        if path.contains(".sock") {
            Self::UnixSocket
        } else if mentions(path, &PACKAGES) {
            Self::OwnCode
        } else if path.split('/').any(|it| KEY_FOLDERS.contains(&it)) {
            Self::Keys(path)
        } else {
            Self::File(Some(path))
        }
    }
}

impl fmt::Display for SandboxRefusal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = "allow its directory with `--read DIR` or `--write DIR`";
        match self {
            Self::Connection => f.write_str(
                "if the sandbox has refused a connection, allow it with `--network HOST:PORT`",
            ),
            Self::UnixSocket => {
                f.write_str("if the server needs a Unix socket, allow that with `--unix-sockets`")
            }
            Self::OwnCode => f.write_str(
                "the server's own code is read-only; tell the server to keep its files in a \
                 directory that you allow with `--write DIR`",
            ),
            Self::Keys(path) => write!(
                f,
                "the sandbox hides `{path}`, which may hold keys; if the server needs one, pass \
                 only that one with `--env`"
            ),
            Self::File(Some(path)) => write!(f, "if the sandbox has refused `{path}`, {directory}"),
            Self::File(None) => write!(f, "if the sandbox has refused a file, {directory}"),
        }
    }
}

fn mentions(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| text.contains(word))
}

/// The last absolute path in a line. The program's own path often comes first.
fn path_in(line: &str) -> Option<&str> {
    let is_separator = |c: char| c.is_whitespace() || c.is_control() || "'\"`,:;()\\".contains(c);
    let mut words = line.split(is_separator);
    words.rfind(|word| word.starts_with('/') && (2..=PATH_CHARS_MAX).contains(&word.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_refusal_names_its_flag() {
        for (output, wanted) in [
            ("Error: EACCES: permission denied, open '/srv/a.db'", "`/srv/a.db`, allow"),
            ("PermissionError: [Errno 13] Permission denied: '/srv/sandbox'", "`--read DIR`"),
            ("process_singleton.cc: socket() failed: Operation not permitted", "`--unix-sockets`"),
            ("connect EPERM /var/run/docker.sock", "`--unix-sockets`"),
            ("connect ECONNREFUSED 127.0.0.1:5432", "`--network HOST:PORT`"),
            ("EACCES: permission denied, open '/d/programs/packages/a/b.json'", "is read-only"),
            ("EACCES: permission denied, open '/d/node_modules/a/b.json'", "is read-only"),
            ("Permission denied: '/home/ann/.ssh/id_ed25519'", "only that one with `--env`"),
        ] {
            let advice = SandboxRefusal::guess(output).unwrap().to_string();
            assert!(advice.contains(wanted), "{output}");
        }
        assert_eq!(SandboxRefusal::guess("KeyError: 'API_KEY'"), None);
    }
}
