//! The public keys that payloads are encrypted to, and the secret keys that decrypt them.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use age::{Encryptor, Identity, IdentityFile, Recipient, pq, tag, tagpq, x25519};

use tollbook_audit::text_files;

use super::PackageError;

/// Room for some hundred post-quantum keys.
const KEY_FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The public keys of everyone who may read an export's payloads.
#[derive(Default)]
pub struct Recipients(Vec<Box<dyn Recipient>>);

/// An auditor's secret keys.
pub struct Identities(pub(super) Vec<Box<dyn Identity + Send + Sync>>);

impl Recipients {
    /// Reads keys given as text, and files with one key on each line. As in `age`, a file may have
    /// empty lines and comments that begin with `#`.
    pub fn read(
        keys: &[impl AsRef<str>],
        files: &[impl AsRef<Path>],
    ) -> Result<Self, PackageError> {
        let mut all = Self::default();
        for (number, key) in (1..).zip(keys) {
            all.add(key.as_ref(), format!("recipient {number}"))?;
        }
        for path in files {
            let path = path.as_ref();
            for (number, line) in (1..).zip(read_text(path)?.lines()) {
                if !line.is_empty() && !line.starts_with('#') {
                    all.add(line, format!("line {number} of `{}`", path.display()))?;
                }
            }
        }
        all.encryptor()?;
        Ok(all)
    }

    /// Parses keys given as text.
    pub fn parse<K: AsRef<str>>(keys: impl IntoIterator<Item = K>) -> Result<Self, PackageError> {
        Self::read(&keys.into_iter().collect::<Vec<_>>(), &[] as &[&Path])
    }

    #[expect(deprecated, reason = "`age-keygen` and hardware keys still make classic keys")]
    fn add(&mut self, key: &str, place: String) -> Result<(), PackageError> {
        fn boxed<R: Recipient + std::str::FromStr + 'static>(
            key: &str,
        ) -> Option<Box<dyn Recipient>> {
            Some(Box::new(key.parse::<R>().ok()?))
        }
        let key = key.trim();
        if key.to_ascii_uppercase().starts_with("AGE-SECRET-KEY-") {
            return Err(PackageError::SecretKey { place });
        }
        let recipient = boxed::<x25519::Recipient>(key)
            .or_else(|| boxed::<pq::Recipient>(key))
            .or_else(|| boxed::<tag::Recipient>(key))
            .or_else(|| boxed::<tagpq::Recipient>(key));
        self.0.push(recipient.ok_or(PackageError::Recipient { place })?);
        Ok(())
    }

    pub(super) fn encryptor(&self) -> Result<Encryptor, PackageError> {
        if self.0.is_empty() {
            return Err(PackageError::NoRecipient);
        }
        Encryptor::with_recipients(self.0.iter().map(|recipient| &**recipient))
            .map_err(|_| PackageError::MixedRecipients)
    }
}

/// Reads a file that `age-keygen` wrote.
pub fn read_identities(path: &Path) -> Result<Identities, PackageError> {
    let file = IdentityFile::from_buffer(read_text(path)?.as_bytes());
    let identities = file.ok().and_then(|file| file.into_identities().ok());
    let identities = identities.filter(|identities| !identities.is_empty());
    identities.map(Identities).ok_or_else(|| PackageError::Identity { path: path.into() })
}

/// Reads a text file, normalising its encoding and line endings.
fn read_text(path: &Path) -> Result<String, PackageError> {
    let read = || {
        let mut bytes = Vec::new();
        let mut file = File::open(path)?.take(KEY_FILE_BYTES_MAX + 1);
        if file.read_to_end(&mut bytes)? as u64 > KEY_FILE_BYTES_MAX {
            return Err(io::Error::other("it is too large for a file of keys"));
        }
        Ok(text_files::lines(&bytes))
    };
    read().map_err(|source| PackageError::File { path: path.into(), source })
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recipients({})", self.0.len())
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identities(..)")
    }
}
