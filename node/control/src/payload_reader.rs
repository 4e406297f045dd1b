//! Turns a record's payload reference into plain text: reads the file, then decrypts.

use std::path::Path;

use tollbook_audit::hex;
use tollbook_audit::payload::PayloadFiles;
use tollbook_audit::read::RecordView;
use tollbook_evidence::calls::{PayloadLine, PayloadSource};

use crate::payload::{Decryptor, NotDecrypted, PayloadOf};

/// The payloads of a data directory or a backup, with the keys that decrypt them.
#[derive(Debug)]
pub struct DecryptingReader {
    files: PayloadFiles,
    decryptor: Decryptor,
}

impl DecryptingReader {
    /// `dir` is a data directory, a backup, or the `log/` folder of either.
    #[must_use]
    pub fn new(dir: &Path, decryptor: Decryptor) -> Self {
        Self {
            files: PayloadFiles::open(dir),
            decryptor,
        }
    }

    /// The text and its opening, or the word for why there is none.
    fn plain(&mut self, index: u64, record: &RecordView<'_>) -> Result<(String, String), &str> {
        let changed = NotDecrypted::Changed.word();
        let (reference, of) = record.payload.zip(PayloadOf::of(record)).ok_or(changed)?;
        let ciphertext = self.files.read(index, &reference);
        let ciphertext = ciphertext.map_err(|fault| fault.name())?.to_vec();
        let plain = self.decryptor.decrypt(&of, ciphertext);
        let plain = plain.map_err(NotDecrypted::word)?;
        let text = String::from_utf8(plain.value).map_err(|_| "not_text")?;
        Ok((text, hex(&plain.opening)))
    }
}

impl PayloadSource for DecryptingReader {
    fn read(&mut self, index: u64, record: &[u8]) -> Option<PayloadLine> {
        let mut line = PayloadLine {
            index,
            ..PayloadLine::default()
        };
        let Ok(record) = RecordView::parse(record) else {
            line.missing = Some("unreadable".to_owned());
            return Some(line);
        };
        if let Some(word) = record.payload_missing {
            line.missing = Some(word.decode().into_owned());
        } else {
            record.payload?;
            match self.plain(index, &record) {
                Ok((value, opening)) => (line.value, line.opening) = (Some(value), Some(opening)),
                Err(word) => line.missing = Some(word.to_owned()),
            }
        }
        let usual = record.status.map_or("args", |_| "reply");
        line.path = record.payload_commitment().map_or(usual, |of| of.0).into();
        line.call = record
            .call
            .map(|call| call.decode().into())
            .unwrap_or_default();
        Some(line)
    }
}
