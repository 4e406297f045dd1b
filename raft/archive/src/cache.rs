//! Keeps the objects that were read in a folder, so that an interrupted command can resume.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest as _, Sha256};

use tollbook_audit::hex;

use crate::archive::Archive;
use crate::error::ArchiveError;
use crate::folder::FolderStore;
use crate::store::{ObjectContent, ObjectStore, ObjectVersion, StoreUse};

/// Listings always come from the store. Readers trust a cached object no more than a fetched one.
#[derive(Debug)]
struct CachingStore {
    store: Arc<dyn ObjectStore>,
    cache: FolderStore,
}

impl Archive {
    /// Fetches each version of an object only if `folder` does not have it yet.
    #[must_use]
    pub fn cached_in(mut self, folder: &Path) -> Self {
        self.store = Arc::new(CachingStore { store: self.store, cache: FolderStore::new(folder) });
        self
    }
}

impl ObjectStore for CachingStore {
    fn read(&self, object: &ObjectVersion, bytes_max: u64) -> Result<ObjectContent, ArchiveError> {
        // Only a folder's objects have no version, and a copy of those would save no time.
        let Some(id) = &object.id else {
            return self.store.read(object, bytes_max);
        };
        let name = hex(&Sha256::digest(format!("{id} {}", object.key)));
        let copy = ObjectVersion { key: format!("objects/{name}"), ..object.clone() };
        self.cache.read(&copy, bytes_max).or_else(|_| {
            let content = self.store.read(object, bytes_max)?;
            self.cache.create(&copy.key, &content.bytes, None)?;
            Ok(content)
        })
    }

    fn check(&self, purpose: StoreUse) -> Result<(), ArchiveError> {
        self.store.check(purpose)
    }

    fn create(&self, key: &str, data: &[u8], lock: Option<Duration>) -> Result<bool, ArchiveError> {
        self.store.create(key, data, lock)
    }

    fn versions(&self, prefix: &str) -> Result<Vec<ObjectVersion>, ArchiveError> {
        self.store.versions(prefix)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        self.store.folders(folder)
    }

    fn delete(&self, object: &ObjectVersion) -> Result<bool, ArchiveError> {
        self.store.delete(object)
    }
}
