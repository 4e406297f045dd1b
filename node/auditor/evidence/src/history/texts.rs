//! Joins the parts of `text` records, and binds each text to its digest.

use std::collections::BTreeMap;

use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use tollbook_audit::hex;
use tollbook_policy::ToolDefinition;

use super::HistoryError;

/// The kind of a recorded text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TextKind {
    Policy,
    /// A tool's definition.
    Tool,
    SsoRules,
    /// A kind that only a newer version knows.
    #[serde(other)]
    Newer,
}

/// Why no text is found.
#[derive(Debug, Error)]
pub enum TextError {
    /// No text has the digest.
    #[error(
        "the audit log has no text with the digest `{0}`; it may have been pruned, or replaced \
         before the upgrade to 0.4"
    )]
    NotFound(String),
    /// Several digests begin with this prefix.
    #[error("several digests begin with `{0}`; give more digits")]
    Ambiguous(String),
    /// The text does not have the digest under which it is recorded.
    #[error(
        "the text recorded under the digest `{0}` has another digest, or needs a newer version; \
         check the audit log with `tollbook audit verify`"
    )]
    Mismatch(String),
}

#[derive(Debug, Deserialize)]
struct TextPart {
    of: TextKind,
    digest: String,
    part: u32,
    parts: u32,
    chunk: String,
}

#[derive(Debug, Default)]
pub(super) struct RecordedTexts {
    /// The first complete text under each digest. Later ones differ at most in formatting.
    complete: BTreeMap<String, (TextKind, String)>,
    /// The last part that was read, with all chunks so far.
    unfinished: Option<TextPart>,
}

impl RecordedTexts {
    /// Returns whether the record's chunk is kept. A text whose first parts were pruned is dropped.
    pub(super) fn add(&mut self, index: u64, record: &[u8]) -> Result<bool, HistoryError> {
        let mut text: TextPart =
            serde_json::from_slice(record).map_err(|_| HistoryError::Malformed(index))?;
        let earlier = self.unfinished.take().filter(|earlier| {
            earlier.digest == text.digest && earlier.part.checked_add(1) == Some(text.part)
        });
        match earlier {
            _ if self.complete.contains_key(&text.digest) => return Ok(false),
            Some(earlier) => text.chunk = earlier.chunk + &text.chunk,
            None if text.part == 1 => {}
            None => return Ok(false),
        }
        if text.part == text.parts {
            self.complete.insert(text.digest, (text.of, text.chunk));
        } else {
            self.unfinished = Some(text);
        }
        Ok(true)
    }

    /// A text as it is recorded. The caller compiles it, and compares the digest.
    pub(super) fn get(&self, kind: TextKind, digest: &str) -> Option<&str> {
        let found = self.complete.get(digest).filter(|(of, _)| *of == kind);
        found.map(|(_, text)| text.as_str())
    }

    pub(super) fn find(&self, start: &str) -> Result<(TextKind, &str), TextError> {
        let lower = start.to_ascii_lowercase();
        let later = self.complete.range(lower.clone()..);
        let mut found = later.take_while(|(digest, _)| digest.starts_with(&lower));
        let first = found.next();
        let (digest, (kind, text)) = first.ok_or_else(|| TextError::NotFound(start.to_owned()))?;
        if found.next().is_some() {
            return Err(TextError::Ambiguous(start.to_owned()));
        }
        let actual = match kind {
            TextKind::Policy => tollbook_policy::load(text).ok().map(|policy| policy.digest()),
            TextKind::Tool => ToolDefinition::read(text.clone())
                .and_then(|tool| tool.hashes().into_iter().find(|hash| hex(hash) == *digest)),
            TextKind::SsoRules => Some(Sha256::digest(text).into()),
            TextKind::Newer => None,
        };
        if actual.is_none_or(|actual| hex(&actual) != *digest) {
            return Err(TextError::Mismatch(digest.clone()));
        }
        Ok((*kind, text))
    }
}
