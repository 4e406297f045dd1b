//! Errors of the data directory and its files.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use tollbook_gate::token::TokenError;

use crate::config::ConfigError;

/// An error of a node's data directory.
#[derive(Debug, Error)]
pub enum DirError {
    /// Its `tollbook.toml` is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file has unexpected content.
    #[error(
        "`{path}` is damaged or is the wrong file: {what}; check the path, or restore it from a \
         backup"
    )]
    Damaged {
        path: PathBuf,
        /// What is wrong.
        what: &'static str,
    },
    /// Its audit log has a different Merkle root from the cluster's.
    #[error(
        "this node's audit log differs from the one that other nodes signed (see `{path}`), so it \
         must not serve; remove it from the cluster, join a new node, and keep this directory"
    )]
    Diverged {
        /// The file that records both roots.
        path: PathBuf,
    },
    /// Another process has locked the directory.
    #[error("`{path}` is in use by another process; stop that node first")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// A file operation failed.
    #[error("cannot {action} `{path}`; check that it exists and that this user has permission")]
    Io {
        /// `read`, `write`, …
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A file that `init` creates is missing.
    #[error(
        "`{path}` is missing, so this is not a complete data directory; create one with `tollbook \
         init --dir D`, or restore a backup"
    )]
    Missing { path: PathBuf },
    /// Other users can read a secret.
    #[error("`{path}` is accessible to other users (mode {mode:04o}); run `chmod go= {path}`")]
    Mode { path: PathBuf, mode: u32 },
    /// The directory is not empty, and existing files are never overwritten.
    #[error(
        "`{path}` is not empty, and Tollbook does not overwrite files; give a new or empty \
         directory"
    )]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// The log ID is not a valid key name.
    #[error("`{origin}` is not a valid log ID; give a name without spaces or `+`")]
    Origin { origin: String },
    /// The random number generator failed.
    #[error("the operating system's random number generator failed; try again")]
    Random(#[source] getrandom::Error),
    /// Its disk was rolled back, or it is a copy.
    #[error(
        "another node has seen a later start of this data directory (see `{path}`), so its disk \
         was rolled back or it is a copy; remove the node from the cluster and join a new one"
    )]
    RolledBack {
        /// The marker file.
        path: PathBuf,
    },
    /// A checkpoint of this size was signed with another root.
    #[error(
        "this node has already signed a different root at size {size}, so it must not sign; \
         compare the audit log with a backup, or run `tollbook audit verify`"
    )]
    SignedOther { size: u64 },
    /// A larger checkpoint was signed.
    #[error(
        "this node has signed a checkpoint of size {signed}, but the audit log's size is {size}: \
         records are lost; see `tollbook backup restore`"
    )]
    SignedSmaller {
        /// The size of the checkpoint to be signed.
        size: u64,
        /// The size of the largest checkpoint already signed.
        signed: u64,
    },
    /// `admin.token`, or a file given instead, does not hold a valid token.
    #[error("`{path}` does not hold an admin token")]
    Token { path: PathBuf, source: TokenError },
}

impl DirError {
    /// The stable code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Config(error) => error.code(),
            Self::Damaged { .. } => "TB-DIR-DAMAGED",
            Self::Diverged { .. } => "TB-DIR-DIVERGED",
            Self::RolledBack { .. } => "TB-DIR-ROLLED-BACK",
            Self::InUse { .. } => "TB-DIR-IN-USE",
            Self::Io { .. } => "TB-DIR-IO",
            Self::Missing { .. } => "TB-DIR-MISSING",
            Self::Mode { .. } => "TB-DIR-MODE",
            Self::NotEmpty { .. } => "TB-DIR-NOT-EMPTY",
            Self::Origin { .. } => "TB-DIR-ORIGIN",
            Self::Random(_) => "TB-DIR-RANDOM",
            Self::SignedOther { .. } => "TB-DIR-SIGNED-OTHER",
            Self::SignedSmaller { .. } => "TB-DIR-SIGNED-SMALLER",
            Self::Token { .. } => "TB-DIR-TOKEN",
        }
    }
}
