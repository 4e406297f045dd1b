//! Verifies proof and disclosure files without access to the audit log.

use core::fmt;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::string::String;
use std::vec::Vec;

use super::read_saved;
use crate::disclosure::{Disclosure, DisclosureError};
use crate::limits::{NOTE_BYTES_MAX, TRUST_BYTES_MAX};
use crate::note::Checkpoint;
use crate::proof::{Growth, PROOF_BYTES_MAX, Proof, ProofError};
use crate::read::RecordView;
use crate::text_files;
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
                "valid: the log of size {} of {} extends your known checkpoint of size {old}",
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
            Self::Trust(_) => f.write_str("the trust file is invalid"),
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
    let trust = read_text(trust, TRUST_BYTES_MAX)?;
    let trust = Trust::parse(trust.as_bytes()).map_err(CheckError::Trust)?;
    let bytes = read(file, PROOF_BYTES_MAX + HEAD_BYTES_MAX)?;
    let mut found =
        Disclosure::parse(&text_files::lines(&bytes)).map_err(CheckError::Disclosure)?;
    // An argument's name may end in a blank. Then the record says so, and no editor has added it.
    let text = text_files::text(&bytes);
    let exact = text.lines().find_map(|line| line.strip_prefix("path "));
    let record = RecordView::parse(found.proof.record.as_bytes());
    if let Some(exact) = exact
        && record.is_ok_and(|record| record.commitment_to(exact).is_some())
    {
        found.path = exact.into();
    }
    // White space around JSON and the kind of its line ends are no part of a value, and an editor
    // changes them. The commitment is to the bytes that were sent.
    let trimmed = text_files::value(value);
    let with_lf = String::from_utf8_lossy(&trimmed).replace("\r\n", "\n");
    let spellings = [value, &trimmed, with_lf.as_bytes()];
    let checkpoint = spellings
        .into_iter()
        .map(|value| found.check(value, &trust))
        .find(|checked| *checked != Err(DisclosureError::Other))
        .unwrap_or(Err(DisclosureError::Other))
        .map_err(CheckError::Disclosure)?;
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
    let trust = read_text(trust, TRUST_BYTES_MAX)?;
    let trust = Trust::parse(trust.as_bytes()).map_err(CheckError::Trust)?;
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
    let bytes = File::open(path).and_then(|file| read_saved(file, limit));
    bytes.map_err(|source| CheckError::Read {
        path: path.into(),
        source,
    })
}

fn read_text(path: &Path, limit: usize) -> Result<String, CheckError> {
    Ok(text_files::lines(&read(path, limit)?))
}
