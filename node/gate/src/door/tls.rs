//! TLS towards clients. Certificate and key are read again when their files change, so that who
//! renews them need not restart the node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use tollbook_upstream::saved::plain;

/// Between two looks at the files.
pub(crate) const CERTIFICATE_RELOAD_EVERY: Duration = Duration::from_secs(2);

/// Why clients cannot be shown a certificate.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file does not hold what it should.
    #[error("`{}` holds no usable PEM; see `[tls]`", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: pem::Error,
    },
    /// Each is good, and they do not belong together.
    #[error("certificate and key of `[tls]` do not fit each other")]
    Pair(#[source] rustls::Error),
}

/// What clients are shown.
#[derive(Debug)]
pub struct Tls {
    certificate: PathBuf,
    key: PathBuf,
    current: ArcSwap<Current>,
}

#[derive(Debug)]
struct Current {
    config: Arc<ServerConfig>,
    /// When the files were last changed, as far as the system says so.
    changed: [Option<SystemTime>; 2],
}

impl Tls {
    /// Reads both files.
    pub fn read(certificate: &str, key: &str) -> Result<Self, TlsError> {
        let (certificate, key) = (PathBuf::from(certificate), PathBuf::from(key));
        let current = Current::read(&certificate, &key)?;
        Ok(Self {
            certificate,
            key,
            current: ArcSwap::from_pointee(current),
        })
    }

    /// Reads them again if they changed. What cannot be used changes nothing, and is logged.
    pub(crate) fn renew(&self) {
        if changed(&self.certificate, &self.key) == self.current.load().changed {
            return;
        }
        match Current::read(&self.certificate, &self.key) {
            Ok(current) => {
                self.current.store(Arc::new(current));
                tracing::info!("clients are shown the new certificate");
            }
            // Written one after the other, they fit each other at the next look.
            Err(error) => {
                tracing::warn!(%error, "the new certificate cannot be used; the old one stays");
            }
        }
    }

    /// The handshake.
    pub async fn accept(&self, stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let config = Arc::clone(&self.current.load().config);
        TlsAcceptor::from(config).accept(stream).await
    }
}

impl Current {
    fn read(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let changed = changed(certificate, key);
        let bad = |path: &Path| {
            let path = path.to_owned();
            |source| TlsError::File { path, source }
        };
        let read = |path| std::fs::read(path).map_err(pem::Error::Io);
        let chain = read(certificate)
            .and_then(|bytes| CertificateDer::pem_slice_iter(&plain(&bytes)).collect())
            .map_err(bad(certificate))?;
        let key = read(key)
            .and_then(|bytes| PrivateKeyDer::from_pem_slice(&plain(&bytes)))
            .map_err(bad(key))?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(TlsError::Pair)?
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .map_err(TlsError::Pair)?;
        // One protocol, one reading: no client needs another.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self {
            config: Arc::new(config),
            changed,
        })
    }
}

fn changed(certificate: &Path, key: &Path) -> [Option<SystemTime>; 2] {
    [certificate, key].map(|path| std::fs::metadata(path).ok()?.modified().ok())
}
