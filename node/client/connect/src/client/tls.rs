//! TLS for connections to a node's admin listener.

use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use tollbook_upstream::tls::{PrivateCa, trust};

/// Which certificates are accepted.
#[derive(Clone, Debug)]
pub enum NodeTrust {
    /// Certificates issued by the system's CAs.
    System,
    /// Certificates issued by the CA in `--ca-file`.
    Ca(PrivateCa),
    /// The certificates that this configuration accepts.
    Custom(Arc<ClientConfig>),
}

/// Performs the TLS handshake.
pub(super) async fn encrypt(
    stream: TcpStream,
    host: &str,
    accepted: &NodeTrust,
) -> io::Result<TlsStream<TcpStream>> {
    let config = match accepted {
        NodeTrust::System => trust().config,
        NodeTrust::Ca(ca) => Arc::clone(ca.config()),
        NodeTrust::Custom(config) => Arc::clone(config),
    };
    let invalid = |error| io::Error::new(io::ErrorKind::InvalidInput, error);
    let name = ServerName::try_from(host.to_owned()).map_err(invalid)?;
    TlsConnector::from(config).connect(name, stream).await
}
