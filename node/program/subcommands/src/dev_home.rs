//! The directory of `tollbook dev`, and what it remembers for its next start and for `call`.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use tollbook_connect::connect::RelaySession;
use tollbook_control::dir::{Dir, DirError, read_secret, write_atomically};
use tollbook_verify::failure::{CommandFailure, Exit};

use crate::client::SavedLogins;
use crate::dev_gateway::DevPorts;

/// The name of the sample server, and of the one grant.
pub(crate) const SAMPLE: &str = "sample";
pub(crate) const GRANT: &str = "dev";

const LAST_START: &str = "dev.json";
/// Followed by the server's name, or by nothing for the endpoint of all servers.
const SESSION_PREFIX: &str = "dev-session-";

/// The set-up of the last start, with which the next one continues.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LastStart {
    /// The ports and the token that clients were configured with.
    pub(crate) ports: DevPorts,
    pub(crate) token: String,
    /// The user's own servers. Without any, the token is for the sample server.
    pub(crate) servers: Vec<String>,
    /// Whether it is known that none of them is a stdio server.
    pub(crate) is_http_only: bool,
    /// 1.2.0 stored its one server here.
    #[serde(skip_serializing)]
    pub(crate) server: String,
}

pub(crate) struct DevHome {
    /// Absolute.
    pub(crate) path: PathBuf,
    temporary: Option<TempDir>,
}

/// The session that all calls of `tollbook call` to one endpoint share, so that a server's state
/// lasts from one to the next.
pub(crate) struct SessionFile(PathBuf);

impl LastStart {
    pub(crate) fn read(dir: &Path) -> Option<Self> {
        let mut last: Self =
            serde_json::from_str(&read_secret(&dir.join(LAST_START)).ok()?).ok()?;
        if !matches!(&*last.server, "" | SAMPLE) {
            last.servers.push(std::mem::take(&mut last.server));
        }
        Some(last)
    }

    /// Stores it, and lets other commands find `dir`.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), DirError> {
        // The sessions of the last start have lost their state, and would refuse their next call.
        for file in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            if file.file_name().as_encoded_bytes().starts_with(SESSION_PREFIX.as_bytes()) {
                drop(std::fs::remove_file(file.path()));
            }
        }
        let text = serde_json::to_vec(self).unwrap_or_default();
        write_atomically(&dir.join(LAST_START), &text, 0o600)?;
        // Without a writable home, other commands need `--dir`.
        drop(saved().map(|saved| saved.save_dev(dir)));
        Ok(())
    }

    /// `None` if the token has several servers.
    pub(crate) fn only_server(&self) -> Option<&str> {
        match &self.servers[..] {
            [] => Some(SAMPLE),
            [only] => Some(only),
            _ => None,
        }
    }

    /// The notice for a start whose clients need another configuration than those of `last`.
    pub(crate) fn change_since(&self, last: &Self) -> &'static str {
        if last.token.is_empty() {
            ""
        } else if self.ports.data != last.ports.data || self.token != last.token {
            "The endpoint or the token differs from the last start: update your clients.\n"
        } else if last.servers.len() == 1 && self.servers.len() > 1 {
            "Your clients keep working. Give them the new endpoint to reach all servers.\n"
        } else {
            ""
        }
    }
}

impl SessionFile {
    /// `server` has only the characters of a name.
    pub(crate) fn of(dir: &Path, server: Option<&str>) -> Self {
        Self(dir.join(format!("{SESSION_PREFIX}{}", server.unwrap_or_default())))
    }

    /// Before the first call, the session has not begun.
    pub(crate) fn read(&self) -> RelaySession {
        let text = read_secret(&self.0).ok();
        text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    pub(crate) fn write(&self, session: &RelaySession) -> Result<(), DirError> {
        if *session == self.read() {
            return Ok(());
        }
        write_atomically(&self.0, &serde_json::to_vec(session).unwrap_or_default(), 0o600)
    }
}

fn saved() -> Option<SavedLogins> {
    SavedLogins::find(|name| std::env::var_os(name))
}

/// The directory of the one `tollbook dev` that this user is running, if any.
pub(crate) fn running(
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<Option<PathBuf>, CommandFailure> {
    let saved = SavedLogins::find(variable);
    let is_running = |dir: &PathBuf| matches!(Dir::at(dir).run(), Ok(Some(run)) if run.is_alive());
    let mut dirs = Vec::from_iter(saved.iter().flat_map(SavedLogins::dev_dirs).filter(is_running));
    if dirs.len() <= 1 {
        return Ok(dirs.pop());
    }
    let choice = |dir: &PathBuf| {
        let last = LastStart::read(dir).unwrap_or_default();
        let servers = last.only_server().map_or_else(|| last.servers.join(", "), str::to_owned);
        format!("\n--dir {}   (`{servers}`)", dir.display())
    };
    let choices = String::from_iter(dirs.iter().map(choice));
    let text = format!("several `tollbook dev` are running; choose one:{choices}");
    Err(CommandFailure::new("TB-CLIENT-NO-NODE", Exit::Usage, text))
}

impl DevHome {
    /// Without `dir`, it is temporary, and deleted when this is dropped.
    pub(crate) fn new(dir: Option<PathBuf>) -> io::Result<Self> {
        if let Some(dir) = dir {
            return Ok(Self { path: std::path::absolute(dir)?, temporary: None });
        }
        let temporary = TempDir::with_prefix("tollbook-dev-")?;
        Ok(Self { path: temporary.path().join("node"), temporary: Some(temporary) })
    }

    pub(crate) const fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// A temporary directory is then no longer deleted.
    pub(crate) fn keep(&mut self) {
        drop(self.temporary.take().map(TempDir::keep));
    }

    pub(crate) const fn how_to_stop(&self) -> &'static str {
        match self.temporary {
            Some(_) => "Ctrl-C stops it and deletes its data; `--dir DIR` keeps a set-up.",
            None => "Ctrl-C stops it.",
        }
    }
}

impl Drop for DevHome {
    fn drop(&mut self) {
        drop(saved().map(|saved| saved.forget_dev()));
    }
}

/// What to paste into the usual AI clients.
pub(crate) fn client_configuration(name: &str, endpoint: &str, token: &str) -> String {
    format!(
        "Claude Code\n  claude mcp add --transport http {name} {endpoint} \\\n    \
         --header 'Authorization: Bearer {token}'\n\
         Cursor (.cursor/mcp.json)\n  {{\"mcpServers\":{{\"{name}\":{{\"url\":\"{endpoint}\",\
         \"headers\":{{\"Authorization\":\"Bearer {token}\"}}}}}}}}\n\
         Codex (~/.codex/config.toml)\n  [mcp_servers.{name}]\n  url = \"{endpoint}\"\n  \
         http_headers = {{ Authorization = \"Bearer {token}\" }}\n",
        name = name.replace('.', "-"),
    )
}

/// A word as a shell needs it.
pub(crate) fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-@:=+,".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
