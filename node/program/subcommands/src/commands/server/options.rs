//! The optional settings of an HTTP server, for `server add`, `server set` and `server show`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use tollbook_api::{Server, ServerNew};
use tollbook_upstream::tls::PrivateCa;

use crate::client::ClientError;

#[derive(Args, Debug)]
pub(super) struct ServerOptionArgs {
    /// PEM file of the private CA that issued the server's certificate; no other CA is then trusted
    #[arg(long, value_name = "FILE", conflicts_with = "stdio")]
    server_ca_file: Option<PathBuf>,
    /// Add a signed assertion to every request, so that the server can reject direct calls
    #[arg(long, conflicts_with = "stdio")]
    sign_requests: bool,
    /// Stored credential with a client certificate and its key in PEM, for mutual TLS
    #[arg(long, value_name = "stored:NAME", conflicts_with = "stdio")]
    client_certificate: Option<String>,
    /// Send credentials to this server although it is on another machine and has no TLS
    #[arg(long, conflicts_with = "stdio")]
    plain_http: bool,
}

/// What `--without` can remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ServerListSetting {
    Ca,
    ClientCertificate,
    Directory,
    Env,
    Header,
    Network,
    PassHeader,
    PlainHttp,
    PrivateNetwork,
    Read,
    SharedHome,
    SignRequests,
    Stateless,
    Timeout,
    UnixSockets,
    Write,
}

impl ServerOptionArgs {
    /// A request with only these options. The node keeps the value of one that is `None`.
    pub(super) fn request(&self, removed: &[ServerListSetting]) -> Result<ServerNew, ClientError> {
        let emptied = |setting| removed.contains(&setting).then(String::new);
        let ca = read_ca(self.server_ca_file.as_deref())?;
        let is_signing_named =
            self.sign_requests || removed.contains(&ServerListSetting::SignRequests);
        let is_plain_named = self.plain_http || removed.contains(&ServerListSetting::PlainHttp);
        Ok(ServerNew {
            plain_http: is_plain_named.then_some(self.plain_http),
            ca: ca.or_else(|| emptied(ServerListSetting::Ca)),
            sign_requests: is_signing_named.then_some(self.sign_requests),
            client_certificate: self
                .client_certificate
                .clone()
                .or_else(|| emptied(ServerListSetting::ClientCertificate)),
            ..ServerNew::default()
        })
    }
}

/// The table rows of the options that are set.
pub(super) fn rows(server: &Server) -> impl Iterator<Item = (&'static str, String)> {
    let rows = [
        server.ca.as_ref().map(|_| ("ca", "private".to_owned())),
        server.sign_requests.then(|| ("requests", "signed".to_owned())),
        server.client_certificate.clone().map(|name| ("client certificate", name)),
        server.plain_http.then(|| ("plain HTTP", "allowed".to_owned())),
    ];
    rows.into_iter().flatten()
}

/// The certificates of a CA file, without any private key that the file also holds.
pub(in crate::commands) fn read_ca(file: Option<&Path>) -> Result<Option<String>, ClientError> {
    let ca = file.map(PrivateCa::read).transpose()?;
    Ok(ca.map(|ca| ca.pem().to_owned()))
}
