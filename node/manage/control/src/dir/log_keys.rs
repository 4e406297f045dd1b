//! `keys/log.key` and `keys/log.next`. The first has the audit log's private key, and is empty if
//! the node does not hold it. The second has a line for each key of an unfinished rotation.

use std::sync::Arc;

use zeroize::Zeroizing;

use tollbook_audit::note::LogKey;
use tollbook_tokens::files::SecretFileError;

use super::{
    Dir, DirError, LOG_KEY, NEXT_LOG_KEYS, read_if_there, read_secret, remove, write_atomically,
};

impl Dir {
    /// The key that signs checkpoints; `None` if the file is empty.
    pub fn log_key_if_held(&self) -> Result<Option<LogKey>, DirError> {
        let is_empty = read_secret(&self.path(LOG_KEY))?.trim().is_empty();
        (!is_empty).then(|| self.log_key()).transpose()
    }

    /// Replaces the key, or empties its file. Blocks.
    pub(crate) fn store_log_key(&self, key: Option<&LogKey>) -> Result<(), DirError> {
        let text = key.map(LogKey::to_secret_text).unwrap_or_default();
        write_atomically(&self.path(LOG_KEY), text.as_bytes(), 0o600)
    }

    /// The keys of unfinished rotations, each with the epoch that its change would begin.
    pub(crate) fn next_log_keys(&self) -> Result<Vec<(u32, Arc<LogKey>)>, DirError> {
        let path = self.path(NEXT_LOG_KEYS);
        let text = read_if_there(&path)?.unwrap_or_default();
        let keys = text.lines().map(|line| {
            let (epoch, key) = line.split_once(' ')?;
            Some((epoch.parse().ok()?, Arc::new(LogKey::parse(key).ok()?)))
        });
        keys.collect::<Option<_>>().ok_or(DirError::File(SecretFileError::Damaged {
            path,
            what: "not a list of log signing keys",
        }))
    }

    /// Replaces those keys. Blocks.
    pub(crate) fn store_next_log_keys(&self, keys: &[(u32, Arc<LogKey>)]) -> Result<(), DirError> {
        let path = self.path(NEXT_LOG_KEYS);
        if keys.is_empty() {
            return remove(&path);
        }
        let mut text = Zeroizing::new(String::new());
        for (epoch, key) in keys {
            text.extend([epoch.to_string().as_str(), " ", &key.to_secret_text()]);
        }
        write_atomically(&path, text.as_bytes(), 0o600)
    }
}
