//! Reads and writes the small files that hold tokens and keys, on a node or on a client's machine.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use tollbook_audit::platform::{private_file, set_mode, sync_folder};
use tollbook_audit::text_files;

use crate::token::{Token, TokenClass, TokenError};

/// Tollbook's own files are small, so a larger one is treated as damaged.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretFileError {
    /// A file has unexpected content.
    #[error(
        "`{path}` is damaged or is the wrong file: {what}; check the path, or restore it from a \
         backup"
    )]
    Damaged {
        path: PathBuf,
        /// What is wrong.
        what: &'static str,
    },
    /// A file operation failed.
    #[error("cannot {action} `{path}`; check that it exists and that this user has permission")]
    Io {
        /// `read`, `write`, …
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// `admin.token`, or a file given instead, does not hold a valid token.
    #[error("`{path}` does not hold a valid token")]
    Token { path: PathBuf, source: TokenError },
}

impl SecretFileError {
    /// The stable code.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Damaged { .. } => "TB-DIR-DAMAGED",
            Self::Io { .. } => "TB-DIR-IO",
            Self::Token { .. } => "TB-DIR-TOKEN",
        }
    }
}

/// Reads a file that holds one token of class `class`. Tolerates the encodings and whitespace that
/// editors add, and a `Bearer` prefix.
pub fn read_token(path: &Path, class: TokenClass) -> Result<Token, SecretFileError> {
    let text = read_value(path)?;
    let token = text.strip_prefix("Bearer ").unwrap_or(&text);
    Token::parse_as(class, token)
        .map_err(|source| SecretFileError::Token { path: path.to_owned(), source })
}

/// Reads a single value from a hand-edited file, without the white space around it.
pub fn read_value(path: &Path) -> Result<Zeroizing<String>, SecretFileError> {
    Ok(Zeroizing::new(text_files::trim(&read_secret(path)?).to_owned()))
}

/// Reads a text file of bounded size, in UTF-8 or UTF-16. The result is zeroed when dropped.
pub fn read_secret(path: &Path) -> Result<Zeroizing<String>, SecretFileError> {
    let text = text_files::decode(&read_bytes(path)?).map(String::from);
    text.map(Zeroizing::new).map_err(|_| SecretFileError::Damaged {
        path: path.to_owned(),
        what: "neither UTF-8 nor UTF-16",
    })
}

/// Writes a file atomically and durably.
pub fn write_atomically(path: &Path, bytes: &[u8], mode: u32) -> Result<(), SecretFileError> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);
    let failed = |source| SecretFileError::Io { action: "write", path: path.to_owned(), source };
    // A crash here leaves the temporary file, which the next write replaces.
    let mut file = private_file().create(true).truncate(true).open(&temporary).map_err(failed)?;
    set_mode(&temporary, mode).map_err(failed)?;
    file.write_all(bytes).map_err(failed)?;
    file.sync_all().map_err(failed)?;
    fs::rename(&temporary, path).map_err(failed)?;
    // A crash here leaves the old file or the new one, whole.
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or_else(|| Path::new("."));
    sync_folder(parent).map_err(failed)
}

/// Reads a file of bounded size. The result is zeroed when dropped.
pub fn read_bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>, SecretFileError> {
    let failed = |source| SecretFileError::Io { action: "read", path: path.to_owned(), source };
    let file = File::open(path).map_err(failed)?;
    let mut bytes = Zeroizing::new(Vec::new());
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length > FILE_BYTES_MAX) {
        return Err(SecretFileError::Damaged { path: path.to_owned(), what: "larger than 1 MiB" });
    }
    Ok(bytes)
}
