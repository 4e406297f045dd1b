//! The join protocol. A joining node has only an address and a CA fingerprint, and no certificate.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{Connection, Endpoint};
use rustls::CertificateError;
use rustls::client::Resumption;
use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::net::lookup_host;
use tokio::time::timeout;
use tracing::{debug, info};

use super::codes::{QuicCloseCode, StreamLost};
use super::limits::{
    CLOSE_TIME, DIAL_ADDRESSES_LIMIT, HANDSHAKE_TIME, JOIN_ANSWER_BYTES_LIMIT,
    JOIN_REQUEST_BYTES_LIMIT, JOIN_TIME,
};
use super::shared::{CLOSING, QuicShared, close};
use super::streams::{StreamReader, StreamWriter, say};
use super::tls::{JOIN, PeerTlsError, chain, client, dialer_transport};
use crate::certs::{
    CaCertificate, CertError, ConnectionEnd, Fingerprint, callback_verifier, check, node_of,
};
use crate::options::WallClock;
use crate::transport::Urgency;
use crate::types::NodeId;

/// The server name that a joining node sends. No certificate contains it: any node may respond, and
/// the CA fingerprint authenticates the cluster.
const ANY_NODE: &str = "join.tollbook.internal";

/// Why a join request failed.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The name could not be resolved in time.
    #[error("cannot resolve `{address}`; give the `host:port` of a cluster node")]
    Address { address: String },
    /// The connection failed after the request was sent, so it may have been processed.
    #[error("the connection to `{address}` failed: {reason}")]
    Broken { address: String, reason: String },
    /// The response timed out. The request may have been processed.
    #[error("timed out waiting for a response from `{address}`")]
    Late { address: String },
    /// The local endpoint cannot be created.
    #[error("cannot create a socket to join the cluster: {reason}")]
    Local { reason: String },
    /// The request exceeds the size limit.
    #[error("the request is {bytes} bytes long; the limit is {limit}")]
    TooLong { bytes: usize, limit: usize },
    /// The request was not delivered: the node does not respond, does not match the fingerprint, or
    /// accepts no joins.
    #[error("cannot join through the node at `{address}`: {reason}")]
    Unreachable { address: String, reason: String },
}

/// The response to a join request, and its sender.
#[derive(Clone, Debug)]
pub struct JoinExchange {
    /// The response body, which may be a rejection.
    pub answer: Bytes,
    /// The CA that matches the fingerprint.
    pub authority: CaCertificate,
    /// The cluster of the node that answered.
    pub cluster: [u8; 16],
    /// The node that answered.
    pub node: NodeId,
}

/// Sends a join request to a cluster node, from a new socket. Sends nothing until the node has
/// presented a certificate from the CA with this fingerprint. Must be polled on a tokio runtime.
///
/// Without a fingerprint any CA is accepted. The request must then hold no secret, and the caller
/// must authenticate the answer and [`JoinExchange::authority`] in another way.
///
/// # Errors
/// [`JoinError`]; only after `Broken` and `Late` may the request have been carried out.
pub async fn ask_to_join(
    address: &str,
    fingerprint: impl Into<Option<Fingerprint>>,
    request: Bytes,
    clock: &WallClock,
    within: Duration,
) -> Result<JoinExchange, JoinError> {
    let fingerprint = fingerprint.into();
    if request.len() > JOIN_REQUEST_BYTES_LIMIT {
        let bytes = request.len();
        let limit = JOIN_REQUEST_BYTES_LIMIT;
        return Err(JoinError::TooLong { bytes, limit });
    }
    let local = |reason: String| JoinError::Local { reason };
    let config = config(fingerprint, clock).map_err(|error| local(error.to_string()))?;
    let not_found = || JoinError::Address { address: address.to_owned() };
    let found = timeout(within.min(HANDSHAKE_TIME), lookup_host(address)).await;
    let found = found.map_err(|_| not_found())?.map_err(|_| not_found())?;
    let mut last = not_found();
    for at in found.take(DIAL_ADDRESSES_LIMIT) {
        let any: SocketAddr = match at {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let endpoint = Endpoint::client(any).map_err(|error| local(error.to_string()))?;
        let asked = async {
            let connection = connect(&endpoint, config.clone(), at).await.map_err(|reason| {
                let address = address.to_owned();
                JoinError::Unreachable { address, reason }
            })?;
            ask(&connection, address, fingerprint, request.clone()).await
        };
        let asked = timeout(within, asked).await;
        endpoint.close(CLOSING, b"");
        drop(timeout(CLOSE_TIME, endpoint.wait_idle()).await);
        last = match asked {
            Ok(Err(error @ JoinError::Unreachable { .. })) => error,
            Ok(done) => return done,
            Err(_) => {
                return Err(JoinError::Late { address: address.to_owned() });
            }
        };
    }
    Err(last)
}

async fn connect(
    endpoint: &Endpoint,
    config: quinn::ClientConfig,
    at: SocketAddr,
) -> Result<Connection, String> {
    let connecting =
        endpoint.connect_with(config, at, ANY_NODE).map_err(|error| error.to_string())?;
    match timeout(HANDSHAKE_TIME, connecting).await {
        Ok(Ok(connection)) => Ok(connection),
        Ok(Err(error)) => Err(super::codes::reason(&error)),
        Err(_) => Err("it is not responding".to_owned()),
    }
}

async fn ask(
    connection: &Connection,
    address: &str,
    fingerprint: Option<Fingerprint>,
    request: Bytes,
) -> Result<JoinExchange, JoinError> {
    let broken = |lost: StreamLost| {
        let address = address.to_owned();
        let reason = lost.reason;
        if lost.undelivered {
            JoinError::Unreachable { address, reason }
        } else {
            JoinError::Broken { address, reason }
        }
    };
    let shown = chain(connection);
    let (authority, (cluster, node)) = shown
        .split_first()
        .and_then(|(own, others)| Some((find(others, fingerprint)?, node_of(own).ok()?)))
        .ok_or_else(|| broken(StreamLost::new("its certificate cannot be read")))?;
    let opened = connection.open_bi().await.map_err(StreamLost::from);
    let (send, receive) = opened.map_err(broken)?;
    let mut writer = StreamWriter::new(send, Urgency::Usual);
    say(&mut writer, &[], request).await.map_err(broken)?;
    let budget = tokio::sync::Semaphore::new(JOIN_ANSWER_BYTES_LIMIT);
    let mut reader = StreamReader::new(receive, &Arc::new(budget));
    let answer = reader.only(JOIN_ANSWER_BYTES_LIMIT).await;
    Ok(JoinExchange {
        answer: answer.map_err(|failure| broken(failure.into()))?,
        authority,
        cluster,
        node,
    })
}

fn config(
    fingerprint: Option<Fingerprint>,
    clock: &WallClock,
) -> Result<quinn::ClientConfig, PeerTlsError> {
    let provider = crate::certs::crypto_provider();
    let verifier = callback_verifier(&provider, move |own, others, now| {
        check_peer(fingerprint, own, others, now)
    });
    let mut config = client(&provider, clock)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![JOIN.to_vec()];
    config.resumption = Resumption::disabled();
    let config = QuicClientConfig::try_from(config)?;
    let mut config = quinn::ClientConfig::new(Arc::new(config));
    config.transport_config(Arc::new(dialer_transport()));
    Ok(config)
}

fn find(shown: &[CertificateDer<'_>], fingerprint: Option<Fingerprint>) -> Option<CaCertificate> {
    shown
        .iter()
        .filter_map(|der| CaCertificate::from_der(der).ok())
        .find(|authority| fingerprint.is_none_or(|wanted| authority.fingerprint() == wanted))
}

/// Accepts only a node certificate that is signed by the CA with this fingerprint.
fn check_peer(
    fingerprint: Option<Fingerprint>,
    own: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), CertificateError> {
    let authority = find(others, fingerprint).ok_or(CertificateError::UnknownIssuer)?;
    node_of(own).map_err(|_| CertificateError::NotValidForName)?;
    match check(&[authority], own, ConnectionEnd::Listener, now) {
        Ok(()) => Ok(()),
        Err(CertError::Untrusted(webpki::Error::CertExpired { .. })) => {
            Err(CertificateError::Expired)
        }
        Err(_) => Err(CertificateError::UnknownIssuer),
    }
}

/// The server side of a join: one request and one response.
pub(super) async fn answer(shared: &Arc<QuicShared>, connection: &Connection) {
    let address = connection.remote_address();
    let Some(hook) = &shared.on_join else {
        return close(connection, QuicCloseCode::WrongProtocol);
    };
    let Ok(permit) = Arc::clone(&shared.joins).try_acquire_owned() else {
        shared.refused(address.ip(), "too many nodes are trying to join");
        return close(connection, QuicCloseCode::Busy);
    };
    info!(%address, "received a join request");
    let answered = async {
        let accepted = connection.accept_bi().await;
        let (send, receive) = accepted.map_err(StreamLost::from)?;
        let mut writer = StreamWriter::new(send, Urgency::Usual);
        let mut reader = StreamReader::new(receive, &shared.budget);
        let request = reader.only(JOIN_REQUEST_BYTES_LIMIT).await?;
        let answer = hook(address, request);
        // Spawn a task, so that a timeout cannot cancel the hook while it consumes a token.
        let answer = shared.tasks.spawn(async move {
            let answer = answer.await;
            drop(permit);
            answer
        });
        let answer = answer.await.map_err(|_| StreamLost::new("cannot produce a response"))?;
        let answer = Some(answer).filter(|answer| answer.len() <= JOIN_ANSWER_BYTES_LIMIT);
        let answer = answer.ok_or_else(|| StreamLost::new("the response is too long"))?;
        say(&mut writer, &[], answer).await?;
        // The joining node closes when it has the answer.
        connection.closed().await;
        Ok::<_, StreamLost>(())
    };
    match timeout(JOIN_TIME, answered).await {
        Ok(Ok(())) => {}
        Ok(Err(lost)) => {
            shared.refused(address.ip(), &lost.reason);
            close(connection, QuicCloseCode::Malformed);
        }
        Err(_) => {
            debug!(%address, "timed out responding to a join request");
            close(connection, QuicCloseCode::Silent);
        }
    }
}
