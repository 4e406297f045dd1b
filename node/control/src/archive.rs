//! Opens the archive that the settings name, for a node or for a command without one.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

use tollbook_archive::{Archive, ArchiveError, FolderStore, ObjectStore};
use tollbook_base::clock::Clock;
use tollbook_evidence::calls::evicted::EvictedLog;
use tollbook_export::bucket::{BucketAccess, BucketStore};
use tollbook_upstream::secret::{Reference, Secrets};
use tollbook_upstream::with_causes;

use crate::config::{ArchiveSettings, Config};
use crate::identity::Identity;

/// The archive's two places.
#[derive(Clone, Debug)]
pub struct ArchiveStores {
    pub write_once: Arc<dyn ObjectStore>,
    /// `None` for a bucket without `archive.keys_url`, which only a reader can do without.
    pub erasable: Option<Arc<dyn ObjectStore>>,
}

impl ArchiveStores {
    /// `None` if `archive.url` is not set. Nothing that is named may be in `data`, a node's data
    /// directory. Blocks.
    pub fn open(
        config: &Config,
        data: Option<&Path>,
        clock: Clock,
    ) -> Result<Option<Self>, ArchiveError> {
        let settings = &config.archive;
        let Some(url) = &settings.url else {
            return Ok(None);
        };
        let open = |url: &str| -> Result<Arc<dyn ObjectStore>, ArchiveError> {
            match ArchiveSettings::folder(url) {
                Some(folder) => Ok(Arc::new(open_folder(&folder, data)?)),
                None => Ok(Arc::new(BucketStore::new(url, access(config, data, clock)?)?)),
            }
        };
        let own_folder = ArchiveSettings::folder(url).map(|_| url);
        let keys_url = settings.keys_url.as_ref().or(own_folder);
        Ok(Some(Self {
            write_once: open(url)?,
            erasable: keys_url.map(|url| open(url)).transpose()?,
        }))
    }
}

fn open_folder(folder: &Path, data: Option<&Path>) -> Result<FolderStore, ArchiveError> {
    let real = folder.canonicalize().map_err(ArchiveError::at(folder))?;
    if data.is_some_and(|data| data.canonicalize().is_ok_and(|data| real.starts_with(data))) {
        let message = "the archive's folder must be outside the data directory";
        return Err(ArchiveError::Store(message.to_owned()));
    }
    Ok(FolderStore::new(folder))
}

fn access(
    config: &Config,
    data: Option<&Path>,
    clock: Clock,
) -> Result<BucketAccess, ArchiveError> {
    let reference = config.archive.credentials.as_deref().unwrap_or_default();
    let reference = Reference::parse(reference);
    let unset = |_| ArchiveError::Store("a bucket needs `archive.credentials`".to_owned());
    let reference = reference.map_err(unset)?;
    let secrets = Secrets::new(clock, data.unwrap_or_else(|| Path::new("/dev/null")));
    let credentials = move || match secrets.value(&reference) {
        Ok(value) => Ok(Zeroizing::new(value.as_bytes().to_vec())),
        Err(error) => Err(format!("`archive.credentials`: {}", with_causes(&error))),
    };
    let cas = config.upstream.ca_file.as_ref().map(|file| {
        let cas = CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
        cas.map_err(|error| ArchiveError::Store(format!("cannot read `upstream.ca_file`: {error}")))
    });
    Ok(BucketAccess {
        region: config.archive.region.clone(),
        credentials: Arc::new(credentials),
        extra_cas: cas.transpose()?.unwrap_or_default(),
        clock,
    })
}

/// This node's archive, which is opened on first use. Clones share its connections.
#[derive(Clone, Debug)]
pub struct ArchiveHandle {
    identity: Arc<Identity>,
    stores: Arc<OnceLock<Option<ArchiveStores>>>,
}

impl ArchiveHandle {
    pub fn of_node(identity: &Arc<Identity>) -> Self {
        Self { identity: Arc::clone(identity), stores: Arc::default() }
    }

    /// `None` if `archive.url` is not set. Blocks.
    pub(crate) fn stores(&self) -> Result<Option<&ArchiveStores>, ArchiveError> {
        if let Some(stores) = self.stores.get() {
            return Ok(stores.as_ref());
        }
        let Identity { config, dir, clock, .. } = &*self.identity;
        let stores = ArchiveStores::open(config, Some(dir.root()), *clock)?;
        Ok(self.stores.get_or_init(|| stores).as_ref())
    }

    /// A reader of the records that this node evicts to the archive.
    pub fn evicted_log(&self) -> Arc<EvictedLog> {
        let (handle, pages) = (self.clone(), self.identity.dir.archive_catalog());
        Arc::new(EvictedLog::new(move || handle.open(), pages))
    }

    /// The objects of this node's audit log; `None` if `archive.url` is not set. Blocks.
    pub fn open(&self) -> Result<Option<Archive>, ArchiveError> {
        let config = &self.identity.config;
        let lock_period = config.archive.lock_period.unwrap_or_default();
        let store = self.stores()?.map(|stores| Arc::clone(&stores.write_once));
        Ok(store.map(|store| Archive::new(store, &config.cluster.origin, lock_period)))
    }
}
