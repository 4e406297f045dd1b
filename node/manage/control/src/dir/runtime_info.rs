//! Small facts that a running node writes down: its certificate, and the time of its last backup.

use tollbook_audit::{hex, unhex_all};
use tollbook_state::Micros;

use super::{Dir, DirError, read_if_there, remove, write_atomically};

/// The certificates that the node may be presenting, in hex, one per line.
const CERTIFICATES: &str = "run.tls";
/// Microseconds since 1970.
const LAST_BACKUP: &str = "last-backup";

impl Dir {
    /// The certificates, in DER, by which commands recognise the running node. They can differ from
    /// the configured file, which may have been replaced or broken since.
    pub fn certificates(&self) -> Result<Vec<Vec<u8>>, DirError> {
        let text = read_if_there(&self.path(CERTIFICATES))?.unwrap_or_default();
        Ok(text.lines().filter_map(unhex_all).collect())
    }

    /// Replaces [`Dir::certificates`]. Blocks.
    pub fn record_certificates<'a>(
        &self,
        all: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), DirError> {
        let text: String = all.map(|der| hex(der) + "\n").collect();
        let path = self.path(CERTIFICATES);
        if text.is_empty() {
            remove(&path)
        } else {
            write_atomically(&path, text.as_bytes(), 0o644)
        }
    }

    /// When a backup was last made from this node, if that is known.
    pub fn last_backup(&self) -> Option<Micros> {
        let text = read_if_there(&self.path(LAST_BACKUP)).ok()??;
        text.trim().parse().ok().map(Micros)
    }

    /// Replaces [`Dir::last_backup`]. Blocks.
    pub fn record_backup(&self, time: Micros) -> Result<(), DirError> {
        let text = format!("{}\n", time.0);
        write_atomically(&self.path(LAST_BACKUP), text.as_bytes(), 0o644)
    }
}
