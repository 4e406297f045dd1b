//! Proofs and disclosures checked from files, without the log that they are of.

use core::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::string::String;
use std::vec::Vec;

use super::read_limited;
use crate::disclosure::{Disclosure, DisclosureError};
use crate::limits::{NOTE_BYTES_MAX, TRUST_BYTES_MAX};
use crate::note::Checkpoint;
use crate::proof::{Growth, PROOF_BYTES_MAX, Proof, ProofError};
use crate::trust::{Trust, TrustError};

/// What stands before a disclosure's proof: an argument's name, for the most part.
const HEAD_BYTES_MAX: usize = 4_096;

/// What a file has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckedProof {
    /// A call had this value.
    Disclosed {
        /// Where in the call, as `args.amount`.
        path: String,
        /// The record that commits to it, from 0.
        index: u64,
        /// It, byte for byte.
        record: String,
        /// What vouches for it.
        checkpoint: Checkpoint,
    },
    /// The log goes on from the checkpoint that was kept.
    Growth {
        /// Records that were known.
        old: u64,
        /// The newer checkpoint.
        checkpoint: Checkpoint,
    },
    /// A record stands in the log.
    Record {
        /// Which, from 0.
        index: u64,
        /// It, byte for byte.
        record: String,
        /// What vouches for it.
        checkpoint: Checkpoint,
    },
}

impl fmt::Display for CheckedProof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disclosed {
                path,
                index,
                checkpoint,
                ..
            } => write!(
                f,
                "valid: record {index} of {} commits to this value of `{path}`",
                checkpoint.origin
            ),
            Self::Growth { old, checkpoint } => write!(
                f,
                "valid: the {} records of {} begin with the {old} that you knew",
                checkpoint.size, checkpoint.origin
            ),
            Self::Record {
                index, checkpoint, ..
            } => write!(
                f,
                "valid: record {index} of {}, by its signed checkpoint of {} records",
                checkpoint.origin, checkpoint.size
            ),
        }
    }
}

/// Why a proof shows nothing.
#[derive(Debug)]
pub enum CheckError {
    /// The disclosure does not hold, or is none.
    Disclosure(DisclosureError),
    /// A file cannot be read.
    Read {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The proof does not hold, or is none.
    Proof(ProofError),
    /// The trust file.
    Trust(TrustError),
}

impl fmt::Display for CheckError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disclosure(error) => error.fmt(f),
            Self::Read { path, .. } => write!(f, "`{}` cannot be read", path.display()),
            Self::Proof(error) => error.fmt(f),
            Self::Trust(_) => f.write_str("the trust file is wrong"),
        }
    }
}

impl core::error::Error for CheckError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            Self::Disclosure(error) => error.source(),
            Self::Read { source, .. } => Some(source),
            Self::Proof(error) => error.source(),
            Self::Trust(error) => Some(error),
        }
    }
}

impl CheckError {
    /// Whether it says that something is wrong, rather than that nothing could be said. By another
    /// log's trust file, or an old one, nothing can.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        match self {
            Self::Disclosure(DisclosureError::None | DisclosureError::Other) => true,
            Self::Disclosure(DisclosureError::Proof(error)) | Self::Proof(error) => {
                error.is_verdict()
            }
            Self::Disclosure(DisclosureError::Syntax) | Self::Read { .. } | Self::Trust(_) => false,
        }
    }
}

/// Checks by a trust file that a call had exactly `value` where the disclosure in a file says.
pub fn check_disclosure(
    file: &Path,
    trust: &Path,
    value: &[u8],
) -> Result<CheckedProof, CheckError> {
    let trust = read(trust, TRUST_BYTES_MAX)?;
    let trust = Trust::parse(&trust).map_err(CheckError::Trust)?;
    let text = String::from_utf8(read(file, PROOF_BYTES_MAX + HEAD_BYTES_MAX)?);
    let text = text.map_err(|_| CheckError::Disclosure(DisclosureError::Syntax))?;
    let found = Disclosure::parse(&text).map_err(CheckError::Disclosure)?;
    let checkpoint = found.check(value, &trust).map_err(CheckError::Disclosure)?;
    Ok(CheckedProof::Disclosed {
        path: found.path,
        index: found.proof.index,
        record: found.proof.record,
        checkpoint,
    })
}

/// Checks the proof in a file by a trust file: of a record, or, where the auditor's own checkpoint
/// is given as `known`, that the log goes on from it.
pub fn check_proof(
    proof: &Path,
    trust: &Path,
    known: Option<&Path>,
) -> Result<CheckedProof, CheckError> {
    let trust = read(trust, TRUST_BYTES_MAX)?;
    let trust = Trust::parse(&trust).map_err(CheckError::Trust)?;
    let text = read_text(proof, PROOF_BYTES_MAX)?;
    let shown = match known {
        Some(known) => {
            let known = read_text(known, NOTE_BYTES_MAX)?;
            Growth::parse(&text).and_then(|growth| {
                let checkpoint = growth.check(&known, &trust)?;
                let old = growth.old;
                Ok(CheckedProof::Growth { old, checkpoint })
            })
        }
        None => Proof::parse(&text).and_then(|proof| {
            let checkpoint = proof.check(&trust)?;
            Ok(CheckedProof::Record {
                index: proof.index,
                record: proof.record,
                checkpoint,
            })
        }),
    };
    shown.map_err(CheckError::Proof)
}

fn read(path: &Path, limit: usize) -> Result<Vec<u8>, CheckError> {
    read_limited(path, limit).map_err(|source| CheckError::Read {
        path: path.into(),
        source,
    })
}

fn read_text(path: &Path, limit: usize) -> Result<String, CheckError> {
    String::from_utf8(read(path, limit)?).map_err(|_| CheckError::Proof(ProofError::Syntax))
}
