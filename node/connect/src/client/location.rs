//! Finds the node that a command talks to, its admin token, and how its certificate is checked.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use url::Url;

use tollbook_control::dir::Dir;
use tollbook_upstream::tls::{PrivateCa, read_certificates};

use super::ClientError;
use super::tls::NodeTrust;

/// The data directory of a node that was installed from a package.
const PACKAGED_DIR: &str = "/var/lib/tollbook";

/// The node's location as given by flags. Environment variables fill in the rest.
#[derive(Clone, Debug, Default)]
pub struct NodeLocation {
    /// `--dir`.
    pub dir: Option<PathBuf>,
    /// `--addr`.
    pub addr: Option<String>,
    /// `--token-file`.
    pub token_file: Option<PathBuf>,
    /// `--ca-file`.
    pub ca_file: Option<PathBuf>,
}

impl NodeLocation {
    /// Adds the environment (`TOLLBOOK_ADDR`, `TOLLBOOK_DIR`, `TOLLBOOK_TOKEN_FILE`,
    /// `TOLLBOOK_CA_FILE`). A flag overrides a variable, and an address overrides a directory. The
    /// default is the packaged node, unless `TOLLBOOK_DIR` is set and empty.
    #[must_use]
    pub fn completed(&self, variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let set = |name| variable(name).filter(|value| !value.is_empty());
        let path = |name| set(name).map(PathBuf::from);
        let token_in = |dir: Option<&PathBuf>| dir.map(|dir| Dir::at(dir).admin_token_file());
        let addr = || set("TOLLBOOK_ADDR").map(|addr| addr.to_string_lossy().into_owned());
        let addr = self.addr.clone().or_else(|| addr().filter(|_| self.dir.is_none()));
        let is_unnamed = addr.is_none() && variable("TOLLBOOK_DIR").is_none();
        let packaged = Some(Path::new(PACKAGED_DIR)).filter(|dir| is_unnamed && dir.exists());
        let dir = self.dir.clone().or_else(|| path("TOLLBOOK_DIR"));
        let dir = dir.or_else(|| packaged.map(Path::to_owned));
        let token_file = self.token_file.clone().or_else(|| token_in(self.dir.as_ref()));
        let token_file = token_file.or_else(|| path("TOLLBOOK_TOKEN_FILE"));
        Self {
            token_file: token_file.or_else(|| token_in(dir.as_ref())),
            dir: dir.filter(|_| addr.is_none()),
            addr,
            ca_file: self.ca_file.clone().or_else(|| path("TOLLBOOK_CA_FILE")),
        }
    }

    /// The URL of the admin listener, and how its certificate is verified.
    pub(super) fn base(&self) -> Result<(Url, NodeTrust), ClientError> {
        let Some(addr) = &self.addr else {
            return base_of(&Dir::at(self.dir.as_ref().ok_or(ClientError::NoNode)?));
        };
        let url = base(addr)?;
        let file = self.ca_file.as_deref().filter(|_| url.scheme() == "https");
        let ca = file.map(PrivateCa::read).transpose()?;
        Ok((url, ca.map_or(NodeTrust::System, NodeTrust::Ca)))
    }
}

/// The admin address of the running node in a data directory, or else the configured address.
fn base_of(dir: &Dir) -> Result<(Url, NodeTrust), ClientError> {
    let not_running = || ClientError::NotRunning { dir: dir.root().display().to_string() };
    let url = match dir.run()? {
        // After a crash another process may own that port, and must not receive the token.
        Some(run) if !run.is_alive() => return Err(not_running()),
        Some(run) => base(&run.admin)?,
        None if dir.is_joining() => {
            let dir = dir.root().display().to_string();
            return Err(ClientError::NotJoined { dir });
        }
        None => {
            let config = dir.config()?;
            let admin = &config.listen.admin;
            if admin.port() == 0 {
                return Err(not_running());
            }
            let scheme = if config.tls.admin { "https" } else { "http" };
            base(&format!("{scheme}://{admin}"))?
        }
    };
    if url.scheme() == "http" {
        return Ok((url, NodeTrust::System));
    }
    let mut known = dir.certificates()?;
    if known.is_empty()
        && let Some(file) = dir.config()?.tls.certificate
    {
        let chain = read_certificates(file.as_ref())?;
        known.extend(chain.first().map(|leaf| leaf.to_vec()));
    }
    Ok((url, NodeTrust::Exactly(known)))
}

fn base(addr: &str) -> Result<Url, ClientError> {
    let wrong = || ClientError::Address { found: addr.to_owned() };
    let url = Url::parse(addr).map_err(|_| wrong())?;
    let bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    let good = ["http", "https"].contains(&url.scheme()) && bare && url.username().is_empty();
    if good && url.password().is_none() { Ok(url) } else { Err(wrong()) }
}
