//! Proof files: inclusion proofs (C2SP `tlog-proof`), and consistency proofs from a saved
//! checkpoint (the request of C2SP `tlog-witness`).

mod path;

use alloc::borrow::ToOwned as _;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;

use base64ct::{Base64, Encoding};

pub use self::path::{SubtreeRoots, is_consistent, root_of};
use crate::encode::is_escaped;
use crate::limits::{NOTE_BYTES_MAX, RECORD_BYTES_MAX};
use crate::note::{Checkpoint, Note, NoteError};
use crate::tree::{Hash, leaf_hash};
use crate::trust::Trust;

const HEADER: &str = "c2sp.org/tlog-proof@v1";
/// No proof in a tree of less than 2^63 records has more.
const HASHES_MAX: usize = 63;
/// Longest file: its note, its record in base64, its hashes.
pub const PROOF_BYTES_MAX: usize = NOTE_BYTES_MAX + 2 * RECORD_BYTES_MAX;

/// That a record stands in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The record, byte for byte. A reader may show it on a terminal.
    pub record: String,
    /// Which record, from 0.
    pub index: u64,
    /// From the leaf's sibling to the child of the root.
    pub hashes: Vec<Hash>,
    /// The signed checkpoint, as it stands in the log's directory.
    pub note: String,
}

/// That a log goes on from an older checkpoint of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    /// Size of the older checkpoint.
    pub old: u64,
    /// In the order of RFC 6962, section 2.1.2.
    pub hashes: Vec<Hash>,
    /// The newer signed checkpoint.
    pub note: String,
}

/// What is wrong with a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProofError {
    /// The newer tree is not shown to begin with the older one.
    Forked,
    /// A checkpoint does not count.
    Note(NoteError),
    /// It goes on from another checkpoint than the one that was kept.
    Other,
    /// The record does not stand there.
    Path,
    /// Fewer have cosigned its checkpoint than the trust file asks for.
    Quorum,
    /// Not a proof's file.
    Syntax,
}

impl fmt::Display for ProofError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Forked => {
                "the proof does not show that the log extends your saved checkpoint: ask for \
                 another proof, and if that fails too, the two checkpoints are evidence that the \
                 log was changed"
            }
            Self::Note(NoteError::Syntax) => {
                "a checkpoint cannot be read; if a mail program has broken its long lines, ask for \
                 it as an attachment"
            }
            Self::Note(_) => "the trust file does not accept the proof's checkpoint",
            Self::Other => {
                "the proof starts from a different checkpoint than the one that you saved"
            }
            Self::Path => "the log has no such record at that index",
            Self::Quorum => {
                "the proof's checkpoint has fewer cosignatures than the trust file requires; \
                 check that the trust file is current"
            }
            Self::Syntax => {
                "not a proof; create one with `tollbook audit prove` or `tollbook audit \
                 consistency`; if a mail program has broken its long lines, ask for it as an \
                 attachment"
            }
        })
    }
}

impl core::error::Error for ProofError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            Self::Note(error) => Some(error),
            Self::Forked | Self::Other | Self::Path | Self::Quorum | Self::Syntax => None,
        }
    }
}

impl ProofError {
    /// Whether it says that something is wrong. A trust file of another log, or an old one, says
    /// nothing, and neither does a file that cannot be read as a proof or a checkpoint.
    #[must_use]
    pub const fn is_verdict(self) -> bool {
        !matches!(
            self,
            Self::Note(NoteError::OtherLog | NoteError::Syntax) | Self::Quorum | Self::Syntax
        )
    }
}

impl Proof {
    /// Reads a proof's file. One without the record is none here.
    pub fn parse(text: &str) -> Result<Self, ProofError> {
        let (mut lines, note) = split(text)?;
        if lines.next() != Some(HEADER) {
            return Err(ProofError::Syntax);
        }
        Ok(Self {
            record: record(value(lines.next(), "extra ")?)?,
            index: number(value(lines.next(), "index ")?)?,
            hashes: hashes(lines)?,
            note,
        })
    }

    /// Root of a tree of `size` in which the record stands there beside these hashes; none where
    /// they are of no such tree.
    #[must_use]
    pub fn root(&self, size: u64) -> Option<Hash> {
        root_of(
            leaf_hash(self.record.as_bytes()),
            self.index,
            size,
            &self.hashes,
        )
    }

    /// The checkpoint that vouches for the record; an error where none does that `trust` counts.
    pub fn check(&self, trust: &Trust) -> Result<Checkpoint, ProofError> {
        let checkpoint = vouched(&self.note, trust)?;
        if self.root(checkpoint.size) == Some(checkpoint.root) {
            Ok(checkpoint)
        } else {
            Err(ProofError::Path)
        }
    }
}

impl Growth {
    /// Reads the file of such a proof.
    pub fn parse(text: &str) -> Result<Self, ProofError> {
        let (mut lines, note) = split(text)?;
        Ok(Self {
            old: number(value(lines.next(), "old ")?)?,
            hashes: hashes(lines)?,
            note,
        })
    }

    /// The newer checkpoint, which goes on from the one in the note `known`.
    pub fn check(&self, known: &str, trust: &Trust) -> Result<Checkpoint, ProofError> {
        let known = Note::parse(known.as_bytes()).and_then(|note| trust.open(&note));
        let known = known.map_err(ProofError::Note)?;
        let checkpoint = vouched(&self.note, trust)?;
        let is_next = known.size == self.old && known.size <= checkpoint.size;
        if known.origin != checkpoint.origin || !is_next {
            return Err(ProofError::Other);
        }
        let (before, after) = ((known.size, known.root), (checkpoint.size, checkpoint.root));
        if is_consistent(before, after, &self.hashes) {
            Ok(checkpoint)
        } else {
            Err(ProofError::Forked)
        }
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        writeln!(f, "extra {}", Base64::encode_string(self.record.as_bytes()))?;
        writeln!(f, "index {}", self.index)?;
        write_rest(f, &self.hashes, &self.note)
    }
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "old {}", self.old)?;
        write_rest(f, &self.hashes, &self.note)
    }
}

fn write_rest(f: &mut fmt::Formatter<'_>, hashes: &[Hash], note: &str) -> fmt::Result {
    for hash in hashes {
        writeln!(f, "{}", Base64::encode_string(hash))?;
    }
    write!(f, "\n{note}")
}

/// The lines before the empty one, and the note after it.
fn split(text: &str) -> Result<(core::str::Split<'_, char>, String), ProofError> {
    let halves = text.split_once("\n\n");
    match halves.filter(|_| text.len() <= PROOF_BYTES_MAX) {
        Some((head, note)) => Ok((head.split('\n'), note.to_owned())),
        None => Err(ProofError::Syntax),
    }
}

fn value<'t>(line: Option<&'t str>, name: &str) -> Result<&'t str, ProofError> {
    let value = line.and_then(|line| line.strip_prefix(name));
    value.ok_or(ProofError::Syntax)
}

/// No sign and no zeros before it: one number, one spelling.
fn number(text: &str) -> Result<u64, ProofError> {
    let number: u64 = text.parse().map_err(|_| ProofError::Syntax)?;
    if number.to_string() == text {
        Ok(number)
    } else {
        Err(ProofError::Syntax)
    }
}

fn hashes<'t>(lines: impl Iterator<Item = &'t str>) -> Result<Vec<Hash>, ProofError> {
    let hash = |line| Hash::try_from(base64(line)?.as_slice()).map_err(|_| ProofError::Syntax);
    let hashes: Vec<Hash> = lines.map(hash).collect::<Result<_, _>>()?;
    if hashes.len() > HASHES_MAX {
        return Err(ProofError::Syntax);
    }
    Ok(hashes)
}

/// Whoever made the proof may have made the record too: what no record holds as it is, is none.
fn record(text: &str) -> Result<String, ProofError> {
    let record = String::from_utf8(base64(text)?).map_err(|_| ProofError::Syntax)?;
    if record.chars().any(is_escaped) {
        return Err(ProofError::Syntax);
    }
    Ok(record)
}

fn base64(text: &str) -> Result<Vec<u8>, ProofError> {
    Base64::decode_vec(text).map_err(|_| ProofError::Syntax)
}

/// The checkpoint in a note that enough have signed.
fn vouched(note: &str, trust: &Trust) -> Result<Checkpoint, ProofError> {
    let note = Note::parse(note.as_bytes()).map_err(ProofError::Note)?;
    let checkpoint = trust.open(&note).map_err(ProofError::Note)?;
    if trust.is_quorate(&note).map_err(ProofError::Note)? {
        Ok(checkpoint)
    } else {
        Err(ProofError::Quorum)
    }
}
