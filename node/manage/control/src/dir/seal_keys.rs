//! `keys/seal.key`: the key-encryption key for the cluster's credentials. The file has one line, or
//! two during a rotation, with the new key first.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::{fs, io};

use zeroize::Zeroizing;

use tollbook_gate::token::{Token, TokenClass};
use tollbook_tokens::files::SecretFileError;
use tollbook_upstream::secret::Reference;

use super::modes::OTHERS;
use super::{ClusterKeys, Dir, DirError, SEAL_KEY, read_secret, write_atomically};
use crate::config::Config;

/// Parses the keys in a file's text, newest first. `None` if there is no key, or an invalid line.
fn seal_keys_in(text: &str) -> Option<Vec<Token>> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let keys = lines.map(|line| Token::parse_as(TokenClass::Seal, line).ok());
    let keys: Vec<Token> = keys.collect::<Option<_>>()?;
    Some(keys).filter(|keys| !keys.is_empty())
}

/// The keys that `[seal] key` refers to: at least one, the newest first.
pub(crate) fn supplied_seal_keys(reference: &Reference) -> Result<Vec<Token>, DirError> {
    if let Reference::Environment(name) = reference {
        let text = std::env::var(name).unwrap_or_default();
        return seal_keys_in(&text).ok_or_else(|| {
            DirError::File(SecretFileError::Damaged {
                path: name.into(),
                what: "the variable does not hold a key-encryption key",
            })
        });
    }
    let path = reference.path().unwrap_or_default();
    let keys = Dir::seal_keys_at(&path)?;
    if keys.is_empty() {
        let what = "it is missing or holds no key-encryption key";
        return Err(DirError::File(SecretFileError::Damaged { path, what }));
    }
    Ok(keys)
}

impl ClusterKeys {
    /// Generates the cluster's keys. If `[seal] key` is set, that key is used, because the node
    /// reads no other key-encryption key.
    pub fn for_first_node(config: &Config) -> Result<Self, DirError> {
        let mut keys = Self::generate(&config.cluster.origin)?;
        if let Some(Ok(reference)) = config.seal.key.as_deref().map(Reference::parse) {
            keys.seal = supplied_seal_keys(&reference)?.into_iter().next();
        }
        Ok(keys)
    }
}

impl Dir {
    /// The key-encryption keys; empty if the file does not exist yet.
    pub fn seal_keys(&self) -> Result<Vec<Token>, DirError> {
        Self::seal_keys_at(&self.path(SEAL_KEY))
    }

    /// The keys in any file, or none if it does not exist. Its group may read it, as with a
    /// Kubernetes Secret or a systemd credential.
    pub fn seal_keys_at(path: &Path) -> Result<Vec<Token>, DirError> {
        let text = match read_secret(path) {
            Err(DirError::File(SecretFileError::Io { source, .. }))
                if source.kind() == io::ErrorKind::NotFound =>
            {
                return Ok(Vec::new());
            }
            read => read?,
        };
        let damaged =
            |what| DirError::File(SecretFileError::Damaged { path: path.to_owned(), what });
        let mode = fs::metadata(path).map_or(0, |metadata| metadata.permissions().mode());
        if mode & OTHERS != 0 {
            return Err(damaged(
                "accessible to every user of this machine; run `chmod o=` on it, or give its \
                 Kubernetes volume `defaultMode: 0440`",
            ));
        }
        seal_keys_in(&text).ok_or_else(|| damaged("not a key-encryption key"))
    }

    /// Stores these keys, newest first. Blocks.
    pub fn store_seal_keys(&self, keys: &[Token]) -> Result<(), DirError> {
        let mut text = Zeroizing::new(String::new());
        for key in keys {
            text.push_str(key.expose());
            text.push('\n');
        }
        write_atomically(&self.path(SEAL_KEY), text.as_bytes(), 0o600)
    }
}
