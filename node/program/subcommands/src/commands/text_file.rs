//! Decodes the text files that commands are given.

use std::io;
use std::path::Path;

use tollbook_upstream::text_files;

use super::Failure;

/// Decodes the content of a file. The error names the file and the line.
pub(super) fn decode_file(path: &Path, bytes: &[u8]) -> Result<String, Failure> {
    match text_files::decode(bytes) {
        Ok(text) => Ok(text.into_owned()),
        Err(error) => Err(Failure::File {
            path: path.to_owned(),
            source: io::Error::new(io::ErrorKind::InvalidData, error),
        }),
    }
}
