//! The admin tokens of a running node, and their rotation.

use std::sync::Arc;

use parking_lot::RwLock;
use thiserror::Error;

use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::{CommitError, Replica};
use tollbook_state::CommandResult;
use tollbook_state::command::{AdminTokenRotation, Command};

use crate::dir::{AdminHashes, Dir, DirError};

/// The tokens that this node accepts as its `admin.token`.
#[derive(Debug)]
pub struct NodeAdminTokens {
    dir: Dir,
    hashes: RwLock<AdminHashes>,
    rotating: Arc<tokio::sync::Mutex<()>>,
}

/// Why a node's admin token was not replaced.
#[derive(Debug, Error)]
pub enum AdminTokenError {
    #[error("the rotation was not recorded, so the token is unchanged; try again")]
    NotRecorded(#[source] Option<CommitError>),
    #[error("the new token was not stored, so the former one may still work; try again")]
    NotStored(#[source] Option<DirError>),
}

impl NodeAdminTokens {
    /// Reads the tokens' hashes.
    pub fn open(dir: &Dir) -> Result<Self, DirError> {
        Ok(Self {
            dir: dir.clone(),
            hashes: RwLock::new(dir.admin_hashes()?),
            rotating: Arc::default(),
        })
    }

    /// See [`AdminHashes::knows`].
    pub fn knows(&self, token: &Token) -> bool {
        self.hashes.read().knows(token)
    }

    /// Whether the token with this public ID is still valid.
    pub fn has_id(&self, id: &str) -> bool {
        self.hashes.read().ids().any(|known| known == id)
    }

    /// Records the rotation, writes a new token to the node's `admin.token`, and returns its public
    /// ID. The token itself is never returned: a user who got it could approve their own changes.
    pub async fn rotate(
        self: Arc<Self>,
        replica: &Replica,
        actor: String,
    ) -> Result<String, AdminTokenError> {
        let alone = Arc::clone(&self.rotating).lock_owned().await;
        let token = Token::generate(TokenClass::Admin);
        let token =
            token.map_err(|error| AdminTokenError::NotStored(Some(DirError::Random(error))))?;
        let id = token.id_text().to_owned();
        let former = Vec::from_iter(self.hashes.read().ids()).join(" ");
        let command = Command::AdminTokenRotate(Box::new(AdminTokenRotation {
            actor,
            former,
            token: id.clone(),
        }));
        // Record it first, so that no token works that the audit log does not name.
        match replica.commit(&command).await {
            Ok(CommandResult::Recorded { .. }) => {}
            other => return Err(AdminTokenError::NotRecorded(other.err())),
        }
        // This continues, and keeps the lock, even if the client disconnects.
        let stored = tokio::task::spawn_blocking(move || {
            let _alone = alone;
            let accept = |hashes| *self.hashes.write() = hashes;
            self.dir.replace_admin_token(&token, accept)
        });
        match stored.await {
            Ok(Ok(())) => Ok(id),
            Ok(Err(error)) => Err(AdminTokenError::NotStored(Some(error))),
            Err(_stopped) => Err(AdminTokenError::NotStored(None)),
        }
    }
}
