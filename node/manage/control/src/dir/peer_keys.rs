//! The node's peer keys and certificates, and its start counter.
//!
//! - `keys/ca.pem`: the cluster CA. Every member holds it, so any member can admit a node or renew
//!   a certificate.
//! - `keys/peer.pem`: the node's own key and certificate. The key never leaves the machine.
//! - `keys/node.key`: the key that the node cosigns checkpoints with.
//! - `keys/starts`: the number of starts of this data directory.

use std::io;

use zeroize::Zeroizing;

use tollbook_audit::{hex, note};
use tollbook_raft::{Authority, CERTIFICATE_LIFE, PeerIdentity, PeerKey, cluster_id};
use tollbook_state::command::Micros;
use tollbook_tokens::files::SecretFileError;

use super::{Dir, DirError, read_secret, remove, write_atomically};
use crate::config::Config;

const AUTHORITY: &str = "keys/ca.pem";
const NEXT_AUTHORITY: &str = "keys/ca.next.pem";
const IDENTITY: &str = "keys/peer.pem";
const NODE_KEY: &str = "keys/node.key";
const ROLLED_BACK: &str = "keys/rolled_back";
const STARTS: &str = "keys/starts";

impl Dir {
    /// The cluster CA.
    pub fn authority(&self, origin: &str) -> Result<Authority, DirError> {
        let path = self.path(AUTHORITY);
        let text = read_secret(&path)?;
        Authority::from_pem(cluster_id(origin), &text).map_err(|_| {
            DirError::File(SecretFileError::Damaged { path, what: "not this cluster's CA" })
        })
    }

    /// The key and certificate that this node presents to its peers.
    pub fn peer_identity(&self, config: &Config) -> Result<PeerIdentity, DirError> {
        let path = self.path(IDENTITY);
        let text = read_secret(&path)?;
        let cluster = cluster_id(&config.cluster.origin);
        PeerIdentity::from_pem(cluster, config.node.id.into(), &text).map_err(|_| {
            DirError::File(SecretFileError::Damaged {
                path,
                what: "not this node's key and certificate",
            })
        })
    }

    /// Replaces this node's peer identity. Durable on return. Blocks.
    pub fn store_peer_identity(&self, identity: &PeerIdentity) -> Result<(), DirError> {
        write_atomically(&self.path(IDENTITY), identity.to_pem().as_bytes(), 0o600)
    }

    /// Stores the cluster CA. Durable on return. Blocks.
    pub fn store_cluster_ca(&self, text: &str) -> Result<(), DirError> {
        write_atomically(&self.path(AUTHORITY), text.as_bytes(), 0o600)
    }

    /// The new CA, if a rotation is in progress.
    pub(crate) fn next_authority(&self, origin: &str) -> Result<Option<Authority>, DirError> {
        let path = self.path(NEXT_AUTHORITY);
        let text = match read_secret(&path) {
            Err(DirError::File(SecretFileError::Io { source, .. }))
                if source.kind() == io::ErrorKind::NotFound =>
            {
                return Ok(None);
            }
            read => read?,
        };
        let authority = Authority::from_pem(cluster_id(origin), &text);
        authority.map(Some).map_err(|_| {
            DirError::File(SecretFileError::Damaged { path, what: "not this cluster's CA" })
        })
    }

    /// Stores the new CA of a rotation. Durable on return. Blocks.
    pub(crate) fn store_next_cluster_ca(&self, text: &str) -> Result<(), DirError> {
        write_atomically(&self.path(NEXT_AUTHORITY), text.as_bytes(), 0o600)
    }

    /// Removes the new CA's file after a rotation. Safe to repeat. If a crash leaves the file, the
    /// next rotation just uses the same CA again.
    pub(crate) fn remove_next_cluster_ca(&self) -> Result<(), DirError> {
        remove(&self.path(NEXT_AUTHORITY))
    }

    /// Whether a node was ever started from this directory. Also true if that cannot be determined.
    pub(super) fn has_started(&self) -> bool {
        self.path(STARTS).try_exists().unwrap_or(true)
    }

    /// Removes the CA and the certificate that an unfinished initialisation left.
    pub(super) fn remove_peer_keys(&self) -> Result<(), DirError> {
        remove(&self.path(AUTHORITY))?;
        remove(&self.path(IDENTITY))
    }

    /// Creates a CA and this node's first certificate, if neither exists: for a cluster's first
    /// node, and for a node from before clustering. If only one exists, the directory has lost a
    /// file. That is an error, because recreating both would start a different cluster.
    pub fn make_peer_keys(&self, config: &Config, now: Micros) -> Result<(), DirError> {
        let authority = self.path(AUTHORITY);
        let identity = self.path(IDENTITY);
        match (authority.exists(), identity.exists()) {
            (true, true) => return Ok(()),
            (false, false) if config.node.id == 1 => {}
            (true, false) => return Err(DirError::Missing { path: identity }),
            (false, _) => return Err(DirError::Missing { path: authority }),
        }
        let made = || {
            let cluster = cluster_id(&config.cluster.origin);
            let authority = Authority::generate(cluster, now)?;
            let key = PeerKey::generate()?;
            let node = config.node.id.into();
            let certificate = authority.issue(node, &key.proved(), now, CERTIFICATE_LIFE)?;
            let trusted = vec![authority.certificate().clone()];
            let identity = PeerIdentity::new(cluster, node, key, &certificate, trusted)?;
            Ok::<_, tollbook_raft::CertError>((authority, identity))
        };
        let (authority, identity) = made().map_err(|error| {
            DirError::File(SecretFileError::Io {
                action: "make",
                path: self.path(IDENTITY),
                source: io::Error::other(error),
            })
        })?;
        // A crash between these writes leaves a certificate without its CA, which the next start
        // reports. No other node has seen either.
        self.store_peer_identity(&identity)?;
        self.store_cluster_ca(&authority.to_pem())
    }

    /// The key that this node cosigns checkpoints with.
    pub fn node_key(&self) -> Result<note::NodeKey, DirError> {
        let path = self.path(NODE_KEY);
        let text = read_secret(&path)?;
        note::NodeKey::parse(&text).map_err(|_| {
            DirError::File(SecretFileError::Damaged { path, what: "not a node's cosigning key" })
        })
    }

    /// Creates the cosigning key, but only if the directory has no peer keys: a node that has lost
    /// its key would otherwise sign under a different identity. The key's name is the node's name
    /// plus a random suffix, so that two nodes with the same name can always be told apart.
    pub fn make_node_key(&self, node: &str) -> Result<(), DirError> {
        let path = self.path(NODE_KEY);
        if path.exists() {
            return Ok(());
        }
        if self.path(IDENTITY).exists() {
            return Err(DirError::Missing { path });
        }
        let mut seed = Zeroizing::new([0u8; 32]);
        let mut tail = [0u8; 4];
        getrandom::fill(&mut *seed).map_err(DirError::Random)?;
        getrandom::fill(&mut tail).map_err(DirError::Random)?;
        let name = format!("{node}.{}", hex(&tail));
        let key = note::NodeKey::from_seed(&name, &seed).map_err(|_| {
            DirError::File(SecretFileError::Damaged {
                path: path.clone(),
                what: "the node's name is not a valid key name",
            })
        })?;
        write_atomically(&path, key.to_secret_text().as_bytes(), 0o600)
    }

    /// Records that a peer has seen a later start of this directory. The node must not start again:
    /// with a higher start count, it would look newer than the state that it has lost. Blocks.
    pub fn mark_rolled_back(&self, why: &str) -> Result<(), DirError> {
        write_atomically(&self.path(ROLLED_BACK), format!("{why}\n").as_bytes(), 0o600)
    }

    /// Fails if the directory was marked as rolled back.
    pub fn check_not_rolled_back(&self) -> Result<(), DirError> {
        let path = self.path(ROLLED_BACK);
        match path.try_exists() {
            Ok(false) => Ok(()),
            // If the marker cannot be checked, assume that it exists.
            Ok(true) | Err(_) => Err(DirError::RolledBack { path }),
        }
    }

    /// Increments and returns the directory's start counter. Durable on return. Peers that have
    /// seen a higher number know that the disk was rolled back or copied. Blocks.
    pub fn next_start(&self) -> Result<u64, DirError> {
        let path = self.path(STARTS);
        let last = match read_secret(&path) {
            Ok(text) => text.trim_end().parse().map_err(|_| {
                DirError::File(SecretFileError::Damaged {
                    path: path.clone(),
                    what: "not a start counter",
                })
            })?,
            Err(DirError::File(SecretFileError::Io { source, .. }))
                if source.kind() == io::ErrorKind::NotFound =>
            {
                0
            }
            Err(error) => return Err(error),
        };
        let next: u64 = u64::saturating_add(last, 1);
        write_atomically(&path, format!("{next}\n").as_bytes(), 0o600)?;
        Ok(next)
    }
}
