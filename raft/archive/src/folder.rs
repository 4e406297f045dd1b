//! A folder as a store. It cannot lock files: that is up to the file system below it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tollbook_audit::dir::sync_parents;

use crate::compression::stored_bytes_max;
use crate::error::{ArchiveError, ObjectFault, ObjectProblem, note_problem};
use crate::parallel::{at_once, fetch_each};
use crate::store::{ObjectContent, ObjectStore, ObjectVersion, StoreUse};

/// A folder in which each object is a file.
#[derive(Clone, Debug)]
pub struct FolderStore(PathBuf);

impl FolderStore {
    /// The folder itself is never created: a missing one may be a volume that is not mounted.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        Self(root.to_owned())
    }

    /// Copies those of the objects, which are all under `prefix`, that this folder lacks. Returns
    /// those that are gone or too large.
    pub(crate) fn copy_from(
        &self,
        store: &dyn ObjectStore,
        prefix: &str,
        objects: &[ObjectVersion],
        bytes_max: u64,
    ) -> Result<Vec<ObjectProblem>, ArchiveError> {
        let present: BTreeSet<String> =
            self.versions(prefix)?.into_iter().map(|it| it.key).collect();
        let lacking: Vec<_> = objects.iter().filter(|it| !present.contains(&it.key)).collect();
        let copy = |object: &&ObjectVersion| {
            let content = store.read(object, stored_bytes_max(bytes_max))?;
            self.create(&object.key, &content.bytes, None).map(drop)
        };
        let mut problems = Vec::new();
        for (_, copied) in fetch_each(&lacking, at_once(bytes_max), copy) {
            note_problem(copied, &mut problems)?;
        }
        Ok(problems)
    }

    fn path(&self, key: &str) -> Result<PathBuf, ArchiveError> {
        fs::read_dir(&self.0).map_err(ArchiveError::at(&self.0))?;
        if key.starts_with('/') || key.split('/').any(|part| part == "..") {
            return Err(ObjectFault::Changed.of(key).into());
        }
        Ok(self.0.join(key))
    }

    /// The sorted names of a folder's folders or files. Hidden files are unfinished writes.
    fn names(&self, folder: &str, of_folders: bool) -> Result<Vec<String>, ArchiveError> {
        let path = self.path(folder)?;
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(ArchiveError::at(&path))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.map_err(ArchiveError::at(&path))?;
            let is_wanted = match of_folders {
                true => entry.path().is_dir(),
                false => entry.path().is_file(),
            };
            let name = entry.file_name().into_string().ok();
            names.extend(name.filter(|name| is_wanted && !name.starts_with('.')));
        }
        names.sort_unstable();
        Ok(names)
    }
}

/// A crash leaves the whole file, or a hidden one that no reader lists.
fn create_file(path: &Path, bytes: &[u8]) -> io::Result<bool> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    let mut unfinished = tempfile::NamedTempFile::new_in(folder)?;
    unfinished.write_all(bytes)?;
    unfinished.as_file().sync_all()?;
    let is_new = match unfinished.persist_noclobber(path) {
        Ok(_) => true,
        Err(failed) if failed.error.kind() == ErrorKind::AlreadyExists => false,
        Err(failed) => return Err(failed.error),
    };
    sync_parents(path)?;
    Ok(is_new)
}

impl ObjectStore for FolderStore {
    fn check(&self, _purpose: StoreUse) -> Result<(), ArchiveError> {
        self.path("").map(drop)
    }

    fn create(&self, key: &str, bytes: &[u8], _: Option<Duration>) -> Result<bool, ArchiveError> {
        let path = self.path(key)?;
        create_file(&path, bytes).map_err(ArchiveError::at(&path))
    }

    fn read(&self, object: &ObjectVersion, bytes_max: u64) -> Result<ObjectContent, ArchiveError> {
        let path = self.path(&object.key)?;
        let mut bytes = Vec::new();
        let read = |file: File| file.take(bytes_max + 1).read_to_end(&mut bytes);
        match File::open(&path).and_then(read) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(ObjectFault::Missing.of(&object.key).into())
            }
            Err(error) => Err(ArchiveError::Io(path, error)),
            Ok(length) if length as u64 > bytes_max => {
                Err(ObjectFault::TooLarge.of(&object.key).into())
            }
            Ok(_) => Ok(ObjectContent { bytes, lacks_lock: false }),
        }
    }

    fn versions(&self, prefix: &str) -> Result<Vec<ObjectVersion>, ArchiveError> {
        let (folder, start) = prefix.rsplit_once('/').unwrap_or((prefix, ""));
        let names = self.names(folder, false)?.into_iter();
        let versions = names.filter(|name| name.starts_with(start)).map(|name| ObjectVersion {
            key: format!("{folder}/{name}"),
            id: None,
            is_delete_marker: false,
        });
        Ok(versions.collect())
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        self.names(folder, true)
    }

    fn delete(&self, object: &ObjectVersion) -> Result<bool, ArchiveError> {
        let path = self.path(&object.key)?;
        match fs::remove_file(&path).and_then(|()| sync_parents(&path)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(ArchiveError::Io(path, error));
            }
            Ok(()) | Err(_) => {}
        }
        // As in a bucket, a folder ends with its last object. This fails until then.
        drop(path.parent().map(fs::remove_dir));
        Ok(true)
    }
}
