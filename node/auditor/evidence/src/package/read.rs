//! Decrypts the payloads of an export, one line at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::Path;

use age::stream::StreamReader;
use age::{DecryptError, Decryptor, Identity};

use tollbook_audit::commitment::REPLY;
use tollbook_audit::limits::PAYLOAD_BYTES_MAX;
use tollbook_report::PAYLOADS_FILE;

use super::{Identities, PackageError};
use crate::calls::PayloadLine;

/// A payload is JSON, which at most doubles when it is quoted.
const LINE_BYTES_MAX: u64 = 2 * PAYLOAD_BYTES_MAX as u64 + 4096;
const READ_BYTES: usize = 256 * 1024;

/// The payloads of an export, in the order of the file. Anyone can encrypt to a public key, so
/// trust a value only after [`opens`](super::opens) has compared it with its signed record.
pub struct PayloadReader {
    input: BufReader<StreamReader<BufReader<File>>>,
    text: Vec<u8>,
    lines: u64,
    /// The index of the last line with arguments.
    last_intent: Option<u64>,
    /// A line that [`Self::arguments_of`] has read ahead.
    ahead: Option<PayloadLine>,
    /// The results that were passed on the way, by the index of their outcome, if they are kept.
    results: Option<BTreeMap<u64, PayloadLine>>,
    has_failed: bool,
}

impl PayloadReader {
    /// Opens the payloads of the export in `dir`. `None` if it has none.
    pub fn open(dir: &Path, identities: &Identities) -> Result<Option<Self>, PackageError> {
        let path = dir.join(PAYLOADS_FILE);
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.map_err(|source| PackageError::File { path, source })?,
        };
        let keys = identities.0.iter().map(|key| &**key as &dyn Identity);
        let decryptor = Decryptor::new_buffered(BufReader::with_capacity(READ_BYTES, file));
        let input = decryptor.and_then(|decryptor| decryptor.decrypt(keys));
        let input = input.map_err(|error| {
            if matches!(error, DecryptError::NoMatchingKeys) {
                PackageError::WrongIdentity
            } else {
                PackageError::Damaged
            }
        })?;
        Ok(Some(Self {
            input: BufReader::with_capacity(READ_BYTES, input),
            text: Vec::new(),
            lines: 0,
            last_intent: None,
            ahead: None,
            results: None,
            has_failed: false,
        }))
    }

    /// The line with the arguments of the intent at `index`, if the file has one. Call this with
    /// ascending indices: earlier lines are skipped.
    pub fn arguments_of(&mut self, index: u64) -> Result<Option<PayloadLine>, PackageError> {
        if self.ahead.as_ref().is_some_and(|line| line.index > index) {
            return Ok(None);
        }
        while let Some(line) = self.next().transpose()? {
            if line.path != REPLY && line.index >= index {
                self.ahead = Some(line);
                break;
            }
            self.keep(line);
        }
        Ok(self.ahead.take_if(|line| line.index == index))
    }

    /// Lets [`Self::result_of`] find results. Call this before reading.
    pub(crate) fn keep_results(&mut self) {
        self.results = Some(BTreeMap::new());
    }

    fn keep(&mut self, line: PayloadLine) {
        if let Some(results) = self.results.as_mut()
            && line.path == REPLY
        {
            results.insert(line.index, line);
        }
    }

    /// The line with the result of the outcome at `index`. It follows the arguments of its call, so
    /// it precedes those of every intent after the outcome.
    pub(crate) fn result_of(&mut self, index: u64) -> Result<Option<PayloadLine>, PackageError> {
        loop {
            if let Some(line) = self.results.as_mut().and_then(|all| all.remove(&index)) {
                return Ok(Some(line));
            }
            match self.next().transpose()? {
                Some(line) if line.path == REPLY || line.index < index => self.keep(line),
                later => {
                    self.ahead = later;
                    return Ok(None);
                }
            }
        }
    }

    fn read(&mut self) -> Result<Option<PayloadLine>, PackageError> {
        self.text.clear();
        let mut limited = self.input.by_ref().take(LINE_BYTES_MAX);
        let read = limited.read_until(b'\n', &mut self.text);
        if read.map_err(|_| PackageError::Damaged)? == 0 {
            return Ok(None);
        }
        self.lines += 1;
        let malformed = || PackageError::Line { line: self.lines };
        let text = self.text.strip_suffix(b"\n").ok_or_else(malformed)?;
        let line: PayloadLine = serde_json::from_slice(text).map_err(|_| malformed())?;
        if line.path != REPLY {
            if self.last_intent >= Some(line.index) {
                return Err(malformed());
            }
            self.last_intent = Some(line.index);
        }
        Ok(Some(line))
    }
}

impl Iterator for PayloadReader {
    type Item = Result<PayloadLine, PackageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(line) = self.ahead.take() {
            return Some(Ok(line));
        }
        if self.has_failed {
            return None;
        }
        let line = self.read().transpose();
        self.has_failed = matches!(line, Some(Err(_)));
        line
    }
}

impl fmt::Debug for PayloadReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PayloadReader").field("lines", &self.lines).finish_non_exhaustive()
    }
}
