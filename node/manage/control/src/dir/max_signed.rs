//! Records the largest checkpoint that this node has signed, so that no crash, restore or copied
//! disk makes it sign two histories. The file is not part of snapshots or backups of the state.
//!
//! It has four lines: `tollbook max_signed 1`, the size, the root in hex, and the CRC32 of the
//! preceding bytes in hex.

use std::io;
use std::path::PathBuf;

use futures_util::future::BoxFuture;

use tollbook_audit::{hex, unhex};
use tollbook_raft::{Divergence, PromiseError, Root, SigningStore, SigningStoreError};
use tollbook_tokens::files::SecretFileError;

use super::{DIVERGED, Dir, DirError, MAX_SIGNED, io_error, read_secret, write_atomically};

const FIRST_LINE: &str = "tollbook max_signed 1";

/// The size and Merkle root of a signed checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaxSigned {
    /// Number of records.
    pub size: u64,
    /// Root of the tree over them.
    pub root: [u8; 32],
}

impl Dir {
    /// The largest checkpoint that was signed; none before the first.
    pub fn max_signed(&self) -> Result<Option<MaxSigned>, DirError> {
        let path = self.path(MAX_SIGNED);
        match read_secret(&path) {
            Ok(text) => {
                MaxSigned::parse(&text).map(Some).ok_or(DirError::File(SecretFileError::Damaged {
                    path,
                    what: "not a size and a root",
                }))
            }
            Err(DirError::File(SecretFileError::Io { source, .. }))
                if source.kind() == io::ErrorKind::NotFound =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Durably records that this checkpoint will be signed. The signature may leave the process
    /// only after this returns. Rejects a smaller size, and a different root at the same size.
    /// Blocks.
    pub fn promise_signed(&self, size: u64, root: &[u8; 32]) -> Result<(), DirError> {
        let next = MaxSigned { size, root: *root };
        if let Some(signed) = self.max_signed()? {
            if next.size < signed.size {
                return Err(DirError::SignedSmaller { size: next.size, signed: signed.size });
            }
            if next.size == signed.size {
                let same = next.root == signed.root;
                return if same { Ok(()) } else { Err(DirError::SignedOther { size: next.size }) };
            }
        }
        // A crash after this leaves a size that was never signed: signing it later, with the same
        // root, is allowed.
        write_atomically(&self.path(MAX_SIGNED), next.write().as_bytes(), 0o600)
    }

    /// Stores two different roots for one size, and the checkpoint that carried one of them, for
    /// later investigation. Blocks.
    pub fn store_divergence(&self, divergence: &Divergence) -> Result<(), DirError> {
        let Divergence { size, own, other, node, note } = divergence;
        let text = format!(
            "size {size}\nown root {}\nother root {}\nas node {node} says\n\n{}",
            hex(own),
            hex(other),
            note.as_deref().unwrap_or_default()
        );
        write_atomically(&self.divergence(), text.as_bytes(), 0o600)
    }

    /// The path of the file that records a divergence. It exists only if one was found.
    pub fn divergence(&self) -> PathBuf {
        self.path(DIVERGED)
    }

    /// Fails if the directory's audit log was found to have diverged from the cluster's.
    pub fn check_undiverged(&self) -> Result<(), DirError> {
        let path = self.divergence();
        match path.try_exists() {
            Ok(false) => Ok(()),
            Ok(true) => Err(DirError::Diverged { path }),
            Err(source) => Err(io_error("read", &path, source)),
        }
    }

    fn promise(&self, size: u64, root: &Root) -> Result<(), PromiseError> {
        let failed = |error: DirError| PromiseError::Failed(error.into());
        match self.promise_signed(size, root) {
            Ok(()) => Ok(()),
            Err(DirError::SignedSmaller { signed, .. }) => {
                Err(PromiseError::Smaller { promised: signed })
            }
            Err(error @ DirError::SignedOther { .. }) => match self.max_signed().map_err(failed)? {
                Some(MaxSigned { root, .. }) => Err(PromiseError::OtherRoot { promised: root }),
                None => Err(failed(error)),
            },
            Err(error) => Err(failed(error)),
        }
    }
}

/// The files are written on blocking threads. Dropping a future does not cancel its write.
impl SigningStore for Dir {
    fn promise(&self, size: u64, root: Root) -> BoxFuture<'static, Result<(), PromiseError>> {
        let dir = self.clone();
        let written = tokio::task::spawn_blocking(move || dir.promise(size, &root));
        Box::pin(async move {
            let written = written.await;
            written.unwrap_or_else(|error| Err(PromiseError::Failed(error.into())))
        })
    }

    fn keep(&self, size: u64, note: String) -> BoxFuture<'static, Result<(), SigningStoreError>> {
        let dir = self.clone();
        write(move || dir.keep_note(size, &note))
    }

    fn diverged(
        &self,
        divergence: Divergence,
    ) -> BoxFuture<'static, Result<(), SigningStoreError>> {
        let dir = self.clone();
        write(move || dir.store_divergence(&divergence))
    }
}

fn write(
    write: impl FnOnce() -> Result<(), DirError> + Send + 'static,
) -> BoxFuture<'static, Result<(), SigningStoreError>> {
    let written = tokio::task::spawn_blocking(write);
    Box::pin(async move { Ok(written.await??) })
}

impl MaxSigned {
    fn write(&self) -> String {
        let body = format!("{FIRST_LINE}\n{}\n{}\n", self.size, hex(&self.root));
        let check = crc32fast::hash(body.as_bytes());
        format!("{body}{check:08x}\n")
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let first = lines.next()?;
        let parsed = Self { size: lines.next()?.parse().ok()?, root: unhex(lines.next()?)? };
        // Serialize again and compare, which verifies the checksum and every byte.
        (first == FIRST_LINE && parsed.write() == text).then_some(parsed)
    }
}
