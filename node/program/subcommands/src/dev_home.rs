//! The directory of `tollbook dev`, and what it remembers for its next start and for `call`.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use tollbook_control::dir::{DirError, read_secret, write_atomically};

use crate::client::SavedLogins;
use crate::dev_gateway::DevPorts;

const LAST_START: &str = "dev.json";

/// The ports and token that clients were configured with, which the next start reuses.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct LastStart {
    pub(crate) ports: DevPorts,
    pub(crate) token: String,
    /// The name of the token's server.
    #[serde(default)]
    pub(crate) server: String,
}

pub(crate) struct DevHome {
    /// Absolute.
    pub(crate) path: PathBuf,
    temporary: Option<TempDir>,
}

impl LastStart {
    pub(crate) fn read(dir: &Path) -> Option<Self> {
        serde_json::from_str(&read_secret(&dir.join(LAST_START)).ok()?).ok()
    }

    /// Stores it, and lets `tollbook call` find `dir`.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), DirError> {
        let text = serde_json::to_vec(self).unwrap_or_default();
        write_atomically(&dir.join(LAST_START), &text, 0o600)?;
        // Without a writable home, `tollbook call` needs `--dir`.
        drop(saved().map(|saved| saved.save_dev(dir)));
        Ok(())
    }

    /// The notice for a start whose clients need another configuration than those of `last`.
    pub(crate) fn change_since(&self, last: &Self) -> &'static str {
        let is_same = self.ports.data == last.ports.data && self.token == last.token;
        if is_same || last.token.is_empty() {
            return "";
        }
        "The endpoint or the token differs from the last start: update your clients.\n"
    }
}

fn saved() -> Option<SavedLogins> {
    SavedLogins::find(|name| std::env::var_os(name))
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

    pub(crate) const fn how_to_stop(&self) -> &'static str {
        match self.temporary {
            Some(_) => "Ctrl-C stops it and deletes its data.",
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
