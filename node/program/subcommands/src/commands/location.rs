//! Finds the node that a command talks to, its admin token, and how its certificate is checked.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::{CertificateError, ClientConfig};
use url::Url;

use tollbook_control::dir::{Dir, read_token};
use tollbook_raft::callback_verifier;
use tollbook_tokens::token::TokenClass;
use tollbook_upstream::tls::read_certificates;
use tollbook_verify::out::note;

use super::failure::Failure;
use crate::client::{AdminClient, ClientError, NodeTrust, SavedLogins, node_url};
use crate::dev_home;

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
    /// `--allow-plain-http`.
    pub allows_plain_http: bool,
}

impl NodeLocation {
    /// Finds the node and its token. See [`Self::completed`].
    pub fn client(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<AdminClient, Failure> {
        let mut place = self.clone();
        if let Some(dir) = self.running_dev(&variable)? {
            // A forgotten flag must not let a trial pass for a real node.
            note(&format!("using `tollbook dev` in {}", dir.display()));
            place.dir = Some(dir);
        }
        let client = place.anonymous_client(&variable)?;
        let saved = || Some(SavedLogins::find(&variable)?.token_file(client.base()));
        let file = place.completed(&variable).token_file;
        let file = file.or_else(|| saved().filter(|file| file.exists()));
        let token = read_token(&file.ok_or(ClientError::NoToken)?, TokenClass::Admin)?;
        Ok(client.with_token(token))
    }

    /// The directory of a running `tollbook dev`, if nothing else names a node.
    fn running_dev(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Option<PathBuf>, Failure> {
        let place = self.completed(&variable);
        let is_named = place.addr.is_some()
            || place.token_file.is_some()
            || variable("TOLLBOOK_DIR").is_some()
            || SavedLogins::find(&variable).is_some_and(|saved| saved.latest_address().is_some());
        if is_named { Ok(None) } else { Ok(dev_home::running(variable)?) }
    }

    /// Finds the node, for requests without a token. The default is the node of the latest
    /// `tollbook login`.
    pub fn anonymous_client(
        &self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<AdminClient, Failure> {
        let mut place = self.completed(&variable);
        // Never send an explicitly given token to the saved login's address.
        if place.addr.is_none() && place.dir.is_none() && place.token_file.is_none() {
            place.addr = SavedLogins::find(variable).and_then(|saved| saved.latest_address());
        }
        let (base, trust) = place.base()?;
        Ok(AdminClient::new(base, trust)?.with_progress(tollbook_verify::calls::show_progress))
    }

    /// Adds the environment (`TOLLBOOK_ADDR`, `TOLLBOOK_DIR`, `TOLLBOOK_TOKEN_FILE`,
    /// `TOLLBOOK_CA_FILE`). A flag overrides a variable, and an address overrides a directory. The
    /// default is the packaged node, unless `TOLLBOOK_DIR` is set and empty.
    #[must_use]
    pub fn completed(&self, variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let set = |name| variable(name).filter(|value| !value.is_empty());
        let path = |name| set(name).map(PathBuf::from);
        let token_in = |dir: Option<&PathBuf>| dir.map(|dir| Dir::at(dir).admin_token_file());
        let addr = || set("TOLLBOOK_ADDR").map(|addr| addr.to_string_lossy().into_owned());
        let addr = self.addr.clone().or_else(|| if self.dir.is_none() { addr() } else { None });
        let is_unnamed = addr.is_none() && variable("TOLLBOOK_DIR").is_none();
        let packaged = Some(Path::new(PACKAGED_DIR)).filter(|dir| is_unnamed && dir.exists());
        let dir = self.dir.clone().or_else(|| path("TOLLBOOK_DIR"));
        let dir = dir.or_else(|| packaged.map(Path::to_owned));
        let token_file = self.token_file.clone().or_else(|| token_in(self.dir.as_ref()));
        let token_file = token_file.or_else(|| path("TOLLBOOK_TOKEN_FILE"));
        Self {
            token_file: token_file.or_else(|| token_in(dir.as_ref())),
            dir: if addr.is_none() { dir } else { None },
            addr,
            ca_file: self.ca_file.clone().or_else(|| path("TOLLBOOK_CA_FILE")),
            allows_plain_http: self.allows_plain_http,
        }
    }

    /// The URL of the admin listener, and how its certificate is verified.
    fn base(&self) -> Result<(Url, NodeTrust), Failure> {
        let Some(addr) = &self.addr else {
            return base_of(&Dir::at(self.dir.as_ref().ok_or(ClientError::NoNode)?));
        };
        Ok(NodeTrust::of_address(addr, self.ca_file.as_deref(), self.allows_plain_http)?)
    }
}

/// The admin address of the running node in a data directory, or else the configured address.
fn base_of(dir: &Dir) -> Result<(Url, NodeTrust), Failure> {
    let not_running = || ClientError::NotRunning { dir: dir.root().display().to_string() };
    let url = match dir.run()? {
        // After a crash another process may own that port, and must not receive the token.
        Some(run) if !run.is_alive() => return Err(not_running().into()),
        Some(run) => node_url(&run.admin)?,
        None if dir.is_joining() => {
            let dir = dir.root().display().to_string();
            return Err(ClientError::NotJoined { dir }.into());
        }
        None => {
            let config = dir.config()?;
            let admin = &config.listen.admin;
            if admin.port() == 0 {
                return Err(not_running().into());
            }
            let scheme = if config.tls.admin { "https" } else { "http" };
            node_url(&format!("{scheme}://{admin}"))?
        }
    };
    if url.scheme() == "http" {
        return Ok((url, NodeTrust::System));
    }
    let mut known = dir.certificates()?;
    if known.is_empty()
        && let Some(file) = dir.config()?.tls.certificate
    {
        let chain = read_certificates(file.as_ref()).map_err(ClientError::TlsFile)?;
        known.extend(chain.first().map(|leaf| leaf.to_vec()));
    }
    let config = pinned_to(known).map_err(|error| ClientError::Tls { url: url.clone(), error })?;
    Ok((url, NodeTrust::Custom(config)))
}

/// Accepts exactly these DER certificates, whatever their names and dates.
fn pinned_to(known: Vec<Vec<u8>>) -> io::Result<Arc<ClientConfig>> {
    let provider = tollbook_upstream::tls::crypto_provider();
    let verifier = callback_verifier(&provider, move |shown, _, _| {
        if known.iter().any(|der| **der == **shown) {
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure)
        }
    });
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(Arc::new(config))
}
