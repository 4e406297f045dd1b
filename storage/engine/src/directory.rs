//! Stores audit log segments as files in a directory.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::num::NonZero;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Advice, fadvise};

use tollbook_audit::segment_index::{ORDER, ROW_BYTES, SegmentLink};

use crate::blocking::wait_for_disk;
use crate::error::EngineError;
use crate::incoming::IncomingPart;
use crate::parts::PartFiles;
use crate::segments::Files;

const SUFFIX: &str = ".tbs";
const DIGITS: usize = 20;

/// A snapshot's open segment, staged until it becomes the end of the audit log.
const STAGED: &str = "head.whole";

/// The temporary name of the segment order file while it is written.
const ORDER_PART: &str = "order.part";

const fn part_name(part: IncomingPart) -> &'static str {
    match part {
        IncomingPart::Head => "head.part",
        IncomingPart::Segment => "segment.part",
    }
}

/// The segment directory, with the newest segment's file held open.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    growing: Option<(u64, Arc<File>)>,
    /// The segment order file, once it has been opened to append a row.
    followed: Option<File>,
}

impl Directory {
    /// Opens or creates the directory.
    pub(crate) fn open(path: PathBuf) -> Result<Self, EngineError> {
        let directory = Self { path, growing: None, followed: None };
        fs::create_dir_all(&directory.path)
            .map_err(|source| directory.error("create directory", source))?;
        for part in [IncomingPart::Head, IncomingPart::Segment] {
            let unfinished = directory.path.join(part_name(part));
            remove(&unfinished).map_err(|source| directory.error("tidy", source))?;
        }
        // Directory entries that a process created just before it died may not be durable. Sync
        // those of the segments, and of the parent directories.
        directory.sync_names()?;
        for above in directory.path.ancestors().skip(1).take(2) {
            // The last ancestor of a relative path is empty.
            if !above.as_os_str().is_empty() {
                sync(above)
                    .map_err(|source| directory.error("sync the parent directories of", source))?;
            }
        }
        Ok(directory)
    }

    fn file(&self, segment: u64) -> PathBuf {
        self.path.join(format!("{segment:0DIGITS$}{SUFFIX}"))
    }

    fn sync_names(&self) -> Result<(), EngineError> {
        sync(&self.path).map_err(|source| self.error("sync directory", source))
    }

    fn staged_file(&self) -> PathBuf {
        self.path.join(STAGED)
    }

    /// Renames a file and syncs the directory.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), EngineError> {
        let renamed = fs::rename(from, to);
        renamed.map_err(|source| EngineError::Io {
            op: "rename",
            path: from.to_owned(),
            source,
        })?;
        // A power loss here leaves the complete file under either name.
        self.sync_names()
    }

    fn growing(&mut self, segment: u64) -> Result<&Arc<File>, EngineError> {
        let opened = match self.growing.take() {
            Some((name, file)) if name == segment => file,
            Some(_) | None => OpenOptions::new()
                .read(true)
                .append(true)
                .open(self.file(segment))
                .map(Arc::new)
                .map_err(|source| self.file_error("open", segment, source))?,
        };
        Ok(&self.growing.insert((segment, opened)).1)
    }

    /// The segment's file handle, so that it can be synced without holding the lock.
    pub(crate) fn open_file(&mut self, segment: u64) -> Result<Arc<File>, EngineError> {
        self.growing(segment).map(Arc::clone)
    }

    /// Opens a segment's file, so that the caller can delay freeing its blocks after a removal.
    pub(crate) fn hold(&self, segment: u64) -> Option<File> {
        File::open(self.file(segment)).ok()
    }

    pub(crate) fn sync_failed(&self, segment: u64, source: io::Error) -> EngineError {
        self.file_error("sync", segment, source)
    }

    fn error(&self, op: &'static str, source: io::Error) -> EngineError {
        EngineError::Io { op, path: self.path.clone(), source }
    }

    fn file_error(&self, op: &'static str, segment: u64, source: io::Error) -> EngineError {
        EngineError::Io { op, path: self.file(segment), source }
    }
}

impl Files for Directory {
    fn list(&self) -> Result<BTreeMap<u64, u64>, EngineError> {
        let mut segments = BTreeMap::new();
        let entries = fs::read_dir(&self.path).map_err(|source| self.error("list", source))?;
        for entry in entries {
            let entry = entry.map_err(|source| self.error("list", source))?;
            let name = entry.file_name();
            let Some(segment) = name.to_str().and_then(segment_named) else {
                continue;
            };
            let length = entry
                .metadata()
                .map_err(|source| self.file_error("inspect", segment, source))?
                .len();
            segments.insert(segment, length);
        }
        Ok(segments)
    }

    fn read_at(&self, segment: u64, offset: u64, length: usize) -> Result<Vec<u8>, EngineError> {
        let opened;
        let file = match &self.growing {
            Some((name, file)) if *name == segment => file,
            Some(_) | None => {
                opened = File::open(self.file(segment))
                    .map_err(|source| self.file_error("open", segment, source))?;
                &opened
            }
        };
        read_at(file, offset, length).map_err(|source| self.file_error("read", segment, source))
    }

    fn create(&mut self, segment: u64) -> Result<(), EngineError> {
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .create_new(true)
            .open(self.file(segment))
            .map_err(|source| self.file_error("make", segment, source))?;
        self.sync_names()?;
        self.growing = Some((segment, Arc::new(file)));
        Ok(())
    }

    fn append(&mut self, segment: u64, _offset: u64, bytes: &[u8]) -> Result<(), EngineError> {
        let mut file: &File = self.growing(segment)?;
        let result = file.write_all(bytes);
        result.map_err(|source| self.file_error("append to", segment, source))
    }

    fn cut(&mut self, segment: u64, length: u64) -> Result<(), EngineError> {
        let file = self.growing(segment)?;
        let result = wait_for_disk(|| file.set_len(length).and_then(|()| file.sync_all()));
        result.map_err(|source| self.file_error("cut", segment, source))
    }

    fn sync(&mut self, segment: u64) -> Result<(), EngineError> {
        let file = self.growing(segment)?;
        let result = wait_for_disk(|| file.sync_data());
        result.map_err(|source| self.file_error("sync", segment, source))
    }

    fn place(&mut self, part: IncomingPart, segment: u64) -> Result<(), EngineError> {
        let to = match part {
            IncomingPart::Head => self.staged_file(),
            IncomingPart::Segment => self.file(segment),
        };
        self.rename(&self.path.join(part_name(part)), &to)
    }

    fn staged(&self) -> Result<Option<u64>, EngineError> {
        match fs::metadata(self.staged_file()) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(self.error("inspect the staged segment in", source)),
        }
    }

    fn read_staged(&self, offset: u64, length: usize) -> Result<Vec<u8>, EngineError> {
        let file = File::open(self.staged_file());
        file.and_then(|file| read_at(&file, offset, length))
            .map_err(|source| self.error("read the staged segment in", source))
    }

    fn adopt(&mut self, segment: u64) -> Result<(), EngineError> {
        // The cached handle may refer to the file that is being replaced.
        self.growing = None;
        self.rename(&self.staged_file(), &self.file(segment))
    }

    fn discard(&mut self) -> Result<(), EngineError> {
        remove(&self.staged_file()).map_err(|source| self.error("tidy", source))
    }

    fn remove(&mut self, segment: u64) -> Result<(), EngineError> {
        let removed = remove(&self.file(segment));
        removed.map_err(|source| self.file_error("remove", segment, source))?;
        self.sync_names()
    }

    fn order(&self) -> Option<Vec<SegmentLink>> {
        let bytes = fs::read(self.path.join(ORDER)).ok()?;
        let (rows, torn) = bytes.as_chunks::<ROW_BYTES>();
        let rows = rows.iter().map(SegmentLink::from_bytes);
        torn.is_empty().then(|| rows.collect())
    }

    fn save_segment_order(&mut self, order: Option<&[SegmentLink]>) {
        self.followed = None;
        let path = self.path.join(ORDER);
        let unfinished = self.path.join(ORDER_PART);
        let written = remove(&path).and_then(|()| {
            let Some(order) = order else { return Ok(()) };
            let rows: Vec<u8> = order.iter().flat_map(|row| row.to_bytes()).collect();
            File::create(&unfinished)?.write_all(&rows)?;
            fs::rename(&unfinished, &path)
        });
        if let Err(error) = written {
            tracing::warn!(
                %error,
                "cannot save the order of the segments; the next start will scan all of them"
            );
        }
    }

    fn follow(&mut self, newest: SegmentLink) {
        let mut options = OpenOptions::new();
        let file = match self.followed.take() {
            Some(file) => Ok(file),
            // Do not create the file: only `save_segment_order` knows all segments.
            None => options.append(true).open(self.path.join(ORDER)),
        };
        let written = file.and_then(|mut file| {
            file.write_all(&newest.to_bytes())?;
            Ok(file)
        });
        self.followed = written.ok();
    }
}

/// The temporary files of a directory, written without its lock.
#[derive(Debug)]
pub(crate) struct DirectoryParts {
    path: PathBuf,
    open: BTreeMap<IncomingPart, File>,
}

impl DirectoryParts {
    pub(crate) const fn new(path: PathBuf) -> Self {
        Self { path, open: BTreeMap::new() }
    }

    fn on_file(
        &self,
        op: &'static str,
        part: IncomingPart,
        action: impl FnOnce(&mut &File) -> io::Result<()>,
    ) -> Result<(), EngineError> {
        let file = self.open.get(&part).ok_or_else(|| io::ErrorKind::NotFound.into());
        file.and_then(|mut file| action(&mut file)).map_err(|source| EngineError::Io {
            op,
            path: self.path.join(part_name(part)),
            source,
        })
    }
}

impl PartFiles for DirectoryParts {
    fn begin(&mut self, part: IncomingPart) -> Result<(), EngineError> {
        let path = self.path.join(part_name(part));
        // Create a new file rather than truncating: the old one may also be linked as a segment.
        let file = remove(&path).and_then(|()| File::create_new(&path));
        let file = file.map_err(|source| EngineError::Io { op: "make", path, source })?;
        drop(self.open.insert(part, file));
        Ok(())
    }

    fn append(&mut self, part: IncomingPart, bytes: &[u8]) -> Result<(), EngineError> {
        self.on_file("append to", part, |file| file.write_all(bytes))
    }

    fn sync(&mut self, part: IncomingPart) -> Result<(), EngineError> {
        self.on_file("sync", part, |file| wait_for_disk(|| file.sync_all()))
    }
}

/// Releases the page cache of a file's first `bytes`, which are synced and rarely read again. Later
/// writes reuse that memory, where they would otherwise displace the cached audit log.
pub(crate) fn uncache(file: &File, bytes: u64) {
    if let length @ Some(_) = NonZero::new(bytes) {
        fadvise(file, 0, length, Advice::DontNeed).unwrap_or_default();
    }
}

pub(crate) fn read_at(file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let mut filled = 0;
    while let Some(rest) = bytes.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}

/// Removes a file if it is there.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

pub(crate) fn sync(directory: &Path) -> io::Result<()> {
    wait_for_disk(|| File::open(directory)?.sync_all())
}

/// Parses a name such as `00000000000000000042.tbs`. `None` for other files.
fn segment_named(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    let plain = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    if plain { digits.parse().ok() } else { None }
}
