//! Stores the tokens of `tollbook login`, the address of the latest one, and the directory of each
//! running `tollbook dev`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use url::Url;

use tollbook_audit::platform::create_private_folder;

const ADDRESS_FILE: &str = "login-address";
/// Followed by the ID of the process.
const DEV_FILE_PREFIX: &str = "dev-directory-";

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

    /// Also those of processes that were killed.
    pub fn dev_dirs(&self) -> BTreeSet<PathBuf> {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let files =
            files.filter(|it| it.file_name().to_string_lossy().starts_with(DEV_FILE_PREFIX));
        let texts = files.filter_map(|file| fs::read_to_string(file.path()).ok());
        texts.map(|text| text.trim_end_matches('\n').into()).collect()
    }

    pub fn save_dev(&self, dir: &Path) -> io::Result<()> {
        create_private_folder(&self.0)?;
        self.write(&self.own_dev_file(), &dir.to_string_lossy())
    }

    pub fn forget_dev(&self) -> io::Result<()> {
        fs::remove_file(self.own_dev_file())
    }

    fn own_dev_file(&self) -> PathBuf {
        self.0.join(format!("{DEV_FILE_PREFIX}{}", std::process::id()))
    }

    /// Each scheme, host and port has its own file, so a token is sent only where it came from.
    pub fn token_file(&self, node: &Url) -> PathBuf {
        let host = node.host_str();
        let port = node.port_or_known_default();
        let host = host.unwrap_or_default();
        let port = port.unwrap_or_default();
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
