//! Errors of the data directory and its files.

use std::path::PathBuf;

use thiserror::Error;

use tollbook_tokens::files::SecretFileError;

use crate::config::ConfigError;

/// An error of a node's data directory.
#[derive(Debug, Error)]
pub enum DirError {
    /// Its `tollbook.toml` is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Its audit log has a different Merkle root from the cluster's.
    #[error(
        "this node's audit log differs from the one that other nodes signed (see `{path}`), so it \
         must not serve; remove it from the cluster, join a new node, and keep this directory"
    )]
    Diverged {
        /// The file that records both roots.
        path: PathBuf,
    },
    /// One of its files is damaged, or cannot be read or written.
    #[error(transparent)]
    File(#[from] SecretFileError),
    /// Another process has locked the directory.
    #[error("`{path}` is in use by another process; stop that node first")]
    InUse {
        /// The directory.
        path: PathBuf,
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
        "`{path}` is not empty: it has `{}`, and Tollbook does not overwrite files; give a new or \
         empty directory",
        entry.to_string_lossy().escape_debug()
    )]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// The first entry that is in the way.
        entry: std::ffi::OsString,
    },
    /// The log ID is not a valid key name.
    #[error("`{origin}` is not a valid log ID; give a name without spaces or `+`")]
    Origin { origin: String },
    /// The random number generator failed.
    #[error("the operating system's random number generator failed; try again")]
    Random(#[source] getrandom::Error),
    /// Its disk was rolled back, or it is a copy.
    #[error(
        "another node has seen this data directory in a later state (see `{path}`), so its disk \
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
}

impl DirError {
    /// The stable code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Config(error) => error.code(),
            Self::File(error) => error.code(),
            Self::Diverged { .. } => "TB-DIR-DIVERGED",
            Self::RolledBack { .. } => "TB-DIR-ROLLED-BACK",
            Self::InUse { .. } => "TB-DIR-IN-USE",
            Self::Missing { .. } => "TB-DIR-MISSING",
            Self::Mode { .. } => "TB-DIR-MODE",
            Self::NotEmpty { .. } => "TB-DIR-NOT-EMPTY",
            Self::Origin { .. } => "TB-DIR-ORIGIN",
            Self::Random(_) => "TB-DIR-RANDOM",
            Self::SignedOther { .. } => "TB-DIR-SIGNED-OTHER",
            Self::SignedSmaller { .. } => "TB-DIR-SIGNED-SMALLER",
        }
    }
}
