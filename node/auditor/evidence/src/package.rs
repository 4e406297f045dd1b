//! The payloads of an export: JSON Lines in one file that is encrypted with `age`, so that the
//! auditor opens it with the standard tool. Plaintext exists only in memory.
//!
//! Calls are in the order of their intents, and a call's result follows its arguments.

mod keys;
mod read;
mod write;

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use tollbook_audit::commitment::commit;
use tollbook_audit::read::RecordView;
use tollbook_audit::unhex;
use tollbook_report::{ExportError, PAYLOADS_FILE};

pub use self::keys::{Identities, Recipients, read_identities};
pub use self::read::PayloadReader;
pub use self::write::{PayloadSink, PayloadTotals, attach_payloads};
use crate::calls::PayloadLine;

/// Why payloads cannot be written to an export, or read from it. No variant holds a payload or a
/// secret key.
#[derive(Debug, Error)]
pub enum PackageError {
    /// The encrypted file is truncated, modified, or not an `age` file.
    #[error("`{PAYLOADS_FILE}` is damaged; compare it with SHA256SUMS, and ask for it again")]
    Damaged,
    /// The export's folder cannot be written.
    #[error(transparent)]
    Export(#[from] ExportError),
    /// A file cannot be read.
    #[error("cannot read `{path}`; check that it exists and that this user may read it")]
    File { path: PathBuf, source: io::Error },
    /// A file has no usable secret key.
    #[error(
        "`{path}` is not an age identity file; give the unencrypted file that `age-keygen` wrote"
    )]
    Identity { path: PathBuf },
    /// A decrypted line is malformed or out of order.
    #[error("line {line} of `{PAYLOADS_FILE}` is not a payload in its place; ask for a new export")]
    Line {
        /// The line number, from 1.
        line: u64,
    },
    /// The node's payloads are not those of the exported records.
    #[error(
        "the node's payloads do not match record {index} of the export; check that the node \
         belongs to this audit log and has not just pruned it, then export again"
    )]
    Mismatch { index: u64 },
    /// The recipients cannot share one file.
    #[error("post-quantum keys (`age1pq1…`) cannot be mixed with others; give only one kind")]
    MixedRecipients,
    #[error("there is no recipient; give the auditor's public key, which begins with `age1`")]
    NoRecipient,
    /// The records did not verify, so there is nothing to bind payloads to.
    #[error(
        "the audit log did not verify, so no payloads are exported; run `tollbook audit verify`"
    )]
    NotVerified,
    /// A text is not a public key. The error omits the text, because it may be a secret.
    #[error(
        "{place} is not an age public key; expected `age1…`, as `age-keygen -y` prints it (SSH and \
         plugin keys are not supported)"
    )]
    Recipient {
        /// Where the text was given.
        place: String,
    },
    /// A secret key was given in place of a public one.
    #[error(
        "{place} is a secret key; give the public key, which `age-keygen -y` prints, and let the \
         auditor keep the secret one"
    )]
    SecretKey {
        /// Where the key was given.
        place: String,
    },
    /// Reading the exported records or writing the encrypted file failed.
    #[error("cannot write `{PAYLOADS_FILE}`")]
    Write(#[source] io::Error),
    /// The file was encrypted to other keys.
    #[error("`{PAYLOADS_FILE}` was not encrypted to this identity; give the key of a recipient")]
    WrongIdentity,
}

/// Whether a line has exactly the value that a record commits to.
#[must_use]
pub fn opens(line: &PayloadLine, record: &RecordView<'_>) -> bool {
    let committed = record.payload_commitment();
    committed.is_some_and(|(path, signed)| path == line.path && commitment(line) == Some(signed))
}

/// The commitment to a line's value, if it has a value.
fn commitment(line: &PayloadLine) -> Option<[u8; 32]> {
    let opening = unhex(line.opening.as_deref()?)?;
    Some(commit(&opening, line.value.as_deref()?.as_bytes()))
}
