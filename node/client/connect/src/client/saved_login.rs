//! Stores the tokens of `tollbook login`, the address of the latest one, and the directory of the
//! latest `tollbook dev`.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use url::Url;

use tollbook_audit::platform::create_private_folder;

const ADDRESS_FILE: &str = "login-address";
const DEV_FILE: &str = "dev-directory";

/// The directory `tollbook` in the user's configuration directory.
#[derive(Debug)]
pub struct SavedLogins(PathBuf);

impl SavedLogins {
    pub fn find(variable: impl Fn(&str) -> Option<OsString>) -> Option<Self> {
        let path = |name| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")))?;
        Some(Self(base.join("tollbook")))
    }

    pub fn latest_address(&self) -> Option<String> {
        let address = fs::read_to_string(self.0.join(ADDRESS_FILE)).ok()?;
        Some(address.trim().to_owned())
    }

    pub fn latest_dev(&self) -> Option<PathBuf> {
        Some(fs::read_to_string(self.0.join(DEV_FILE)).ok()?.trim_end_matches('\n').into())
    }

    pub fn save_dev(&self, dir: &Path) -> io::Result<()> {
        create_private_folder(&self.0)?;
        self.write(&self.0.join(DEV_FILE), &dir.to_string_lossy())
    }

    /// Does nothing if another `tollbook dev` has started since.
    pub fn forget_dev(&self, dir: &Path) -> io::Result<()> {
        let is_latest = self.latest_dev().is_some_and(|latest| latest == dir);
        if is_latest { fs::remove_file(self.0.join(DEV_FILE)) } else { Ok(()) }
    }

    /// Each scheme, host and port has its own file, so a token is sent only where it came from.
    pub fn token_file(&self, node: &Url) -> PathBuf {
        let (host, port) = (node.host_str(), node.port_or_known_default());
        let (host, port) = (host.unwrap_or_default(), port.unwrap_or_default());
        self.0.join(format!("{}_{host}_{port}.token", node.scheme()))
    }

    pub fn save(&self, node: &Url, token: &str) -> io::Result<()> {
        create_private_folder(&self.0)?;
        self.write(&self.token_file(node), token)?;
        self.write(&self.0.join(ADDRESS_FILE), node.as_str())
    }

    /// Writes through a temporary file, which only its owner can read.
    fn write(&self, path: &Path, line: &str) -> io::Result<()> {
        let mut file = NamedTempFile::new_in(&self.0)?;
        writeln!(file, "{line}")?;
        file.persist(path).map(drop).map_err(|error| error.error)
    }
}
