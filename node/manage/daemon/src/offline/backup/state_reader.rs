//! Reads a backup's file `state` one row at a time, because its day keys may not fit in memory.
//!
//! The file has the number of rows that a node loads, those rows, the day keys' rows, and the
//! SHA-256 of all that. `tollbook_state::codec` writes the number and the rows.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, Take};

use sha2::{Digest as _, Sha256};
use thiserror::Error;

use tollbook_control::audit_log::state_query;
use tollbook_state::codec::{self, CodecError};
use tollbook_state::{DiskDayKey, LoadError, State, StateLoader};

const CHECKSUM_BYTES: usize = 32;
const BUFFER_BYTES: usize = 256 << 10;
const MALFORMED: LoadError = LoadError::Image(CodecError::Malformed);

#[derive(Debug, Error)]
pub(super) enum ReadFault {
    #[error("the file does not match its checksum")]
    Damaged,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Load(#[from] LoadError),
}

/// The file up to its checksum. Hashing the very bytes that are decoded means that nobody can
/// change the file between the two.
struct HashedContent<'a> {
    file: Take<&'a File>,
    hash: Sha256,
}

impl Read for HashedContent<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.hash.update(buffer.get(..length).unwrap_or_default());
        Ok(length)
    }
}

pub(super) struct StateReader<'a>(BufReader<HashedContent<'a>>);

impl<'a> StateReader<'a> {
    pub(super) fn new(mut file: &'a File) -> Result<Self, ReadFault> {
        file.rewind()?;
        let length = file.metadata()?.len().checked_sub(CHECKSUM_BYTES as u64);
        let file = file.take(length.ok_or(ReadFault::Damaged)?);
        let content = HashedContent { file, hash: Sha256::new() };
        Ok(Self(BufReader::with_capacity(BUFFER_BYTES, content)))
    }

    /// Reads all rows, and returns the state without its day keys.
    pub(super) fn state(&mut self) -> Result<State, ReadFault> {
        let mut loader = StateLoader::default();
        self.memory_rows(|key, value| loader.add(key, value))?;
        while self.day_key()?.is_some() {}
        Ok(loader.finish()?)
    }

    /// Reads up to the first day key, and passes on each row's key and value.
    pub(super) fn memory_rows(
        &mut self,
        mut row: impl FnMut(&[u8], &[u8]) -> Result<(), LoadError>,
    ) -> Result<(), ReadFault> {
        codec::body(&[self.byte()?]).map_err(LoadError::Image)?;
        for _ in 0..self.number()? {
            row(&self.field()?, &self.field()?)?;
        }
        Ok(())
    }

    /// The next day key, or `None` after the last.
    pub(super) fn day_key(&mut self) -> Result<Option<DiskDayKey>, ReadFault> {
        if self.0.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let key = self.field()?;
        let day_key = DiskDayKey::decode(&key, &self.field()?);
        Ok(Some(day_key.ok_or(LoadError::UnknownRow { key })?))
    }

    /// Skips any remaining rows, and verifies the checksum. Returns the `query` of the record that
    /// covers this state.
    pub(super) fn finish(&mut self) -> Result<String, ReadFault> {
        io::copy(&mut self.0, &mut io::sink())?;
        let HashedContent { file, hash } = self.0.get_mut();
        let mut checksum = [0; CHECKSUM_BYTES];
        file.get_mut().read_exact(&mut checksum)?;
        if hash.clone().finalize()[..] != checksum {
            return Err(ReadFault::Damaged);
        }
        Ok(state_query(hash.clone()))
    }

    fn byte(&mut self) -> Result<u8, ReadFault> {
        let byte = *self.0.fill_buf()?.first().ok_or(MALFORMED)?;
        self.0.consume(1);
        Ok(byte)
    }

    /// A LEB128 number.
    fn number(&mut self) -> Result<u64, ReadFault> {
        let mut number = 0;
        for group in 0..9 {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << (7 * group);
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(MALFORMED.into())
    }

    /// A length, and that many bytes.
    fn field(&mut self) -> Result<Vec<u8>, ReadFault> {
        let length = self.number()?;
        // A damaged length must not allocate more than the file has.
        if length > self.0.get_ref().file.limit() + self.0.buffer().len() as u64 {
            return Err(MALFORMED.into());
        }
        let mut bytes = vec![0; usize::try_from(length).map_err(|_| MALFORMED)?];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}
