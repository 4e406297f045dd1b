//! The cluster's PKI. A certificate identifies a node and its cluster, using a key that never
//! leaves the node. This module does no I/O: callers store the PEM texts.
//!
//! One Ed25519 [`Authority`] (the cluster CA) signs one certificate per node, for the name
//! `node-<id>.<cluster id in hex>.tollbook.internal`. A node trusts one CA, or two during a
//! rotation ([`PeerIdentity`]). A certificate authenticates a peer but does not authorize it: the
//! Raft log defines membership.

mod authority;
mod identity;
mod key;
mod name;
mod provider;
#[cfg(test)]
mod tests;
mod trust;
mod verifier;

use std::time::Duration;

pub use self::authority::Authority;
pub use self::identity::PeerIdentity;
pub use self::key::{PeerKey, ProvedKey};
pub(crate) use self::name::{name_of, node_of};
pub use self::provider::crypto_provider;
pub use self::trust::{CaCertificate, Fingerprint};
pub(crate) use self::trust::{ConnectionEnd, check, key_of};
pub use self::verifier::callback_verifier;
use crate::types::NodeId;

/// Default lifetime of a node certificate. Renewal starts after two thirds of it, so a cluster can
/// be without quorum for ten days before a certificate expires.
pub const CERTIFICATE_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);

/// Lifetime of a cluster CA. All nodes must trust its successor before it expires.
pub const AUTHORITY_LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Certificates are backdated by this much, so that a node with a slow clock accepts them.
const BACKDATE: Duration = Duration::from_secs(3600);

/// Maximum number of trusted CAs: the current CA, and its predecessor or successor.
pub const AUTHORITIES_LIMIT: usize = 2;

/// Maximum size of PEM input. Three certificates and a key take two kilobytes.
const PEM_BYTES_LIMIT: usize = 64 * 1024;

/// Maximum size of the join token ID in a proof of possession.
const TOKEN_ID_BYTES_LIMIT: usize = 256;

/// Why a certificate or a key cannot be created, parsed or used.
#[derive(Debug, thiserror::Error)]
pub enum CertError {
    /// The certificate is for another node or cluster.
    #[error("the certificate is for `{named}`, not for `{wanted}`")]
    AnotherNode {
        /// The name in the certificate.
        named: String,
        /// The expected name.
        wanted: String,
    },
    /// A node must trust one or two CAs.
    #[error("{count} cluster CAs are trusted; expected one, or two during a CA rotation")]
    Authorities { count: usize },
    /// The certificate is for another key.
    #[error("the certificate does not match the private key")]
    ForeignKey,
    /// The certificate has no node name, or more than one name.
    #[error("the certificate does not name exactly one cluster node")]
    Name,
    /// Node ids go from 1 to 4294967295.
    #[error("{node} is not a valid node ID")]
    NodeId { node: NodeId },
    /// The PEM text lacks the expected key or certificate.
    #[error("the text contains no {wanted} in PEM format")]
    Pem { wanted: &'static str },
    /// The proof of possession is invalid.
    #[error("the signature does not prove possession of the key")]
    Proof,
    /// rcgen returned an error.
    #[error("cannot create the key or certificate")]
    Sign(#[from] rcgen::Error),
    #[error("the certificate's validity period is out of range")]
    Time,
    /// A PEM text or a token ID exceeds its limit.
    #[error("{bytes} bytes of {what}; the limit is {limit}")]
    TooLong { what: &'static str, bytes: usize, limit: usize },
    /// No trusted CA has signed the certificate for this use.
    #[error("the certificate is not trusted")]
    Untrusted(#[from] webpki::Error),
}
