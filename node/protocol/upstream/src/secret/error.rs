//! Why a secret cannot be read.

use std::io;

use super::{Reference, SECRET_BYTES_MAX};
use crate::tls::TlsFileFault;
use crate::vault::VaultError;

/// Why a secret's value is not available.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The stored credential of this name is used as a client certificate, but is not one.
    #[error("stored:{0} must hold a client certificate and its key in PEM, but {1}")]
    Certificate(String, TlsFileFault),
    /// The value is empty after trimming.
    #[error("{reference} is empty")]
    Empty { reference: Reference },
    /// The credential store has no such credential.
    #[error("{reference} is missing; store it with `tollbook credential set`")]
    Missing { reference: Reference },
    /// The credential is stored, but this node cannot decrypt it.
    #[error("{reference} cannot be decrypted on this node; see `tollbook seal status`")]
    Sealed { reference: Reference, source: VaultError },
    /// No such variable.
    #[error("{reference} is not set")]
    NotSet { reference: Reference },
    /// Every user of the machine can read the file.
    #[error(
        "{reference} can be read by every user of this machine; run `chmod o-rwx` on it, or give \
         its Kubernetes volume `defaultMode: 0440`"
    )]
    Open { reference: Reference },
    /// The file belongs to the node itself, such as a key, a token or a log.
    #[error("{reference} is inside the node's data directory; store credentials elsewhere")]
    Private { reference: Reference },
    /// The value has several lines where only one is allowed.
    #[error(
        "{reference} contains a line break; headers, URLs and client secrets must be a single \
         line, and only a stdio server's `--env` accepts several"
    )]
    SeveralLines { reference: Reference },
    /// The value is too large for a header.
    #[error("{reference} is larger than {SECRET_BYTES_MAX} bytes")]
    TooLong { reference: Reference },
    /// The value contains control characters or invisible characters.
    #[error("{reference} contains a control character or an invisible character; remove it")]
    Unprintable { reference: Reference },
    /// The file cannot be read.
    #[error("{reference} cannot be read")]
    Unreadable { reference: Reference, source: io::Error },
}
