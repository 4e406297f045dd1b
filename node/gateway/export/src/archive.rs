//! Copies audit log segments to an archive folder before they are pruned.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::num::NonZero;
use std::path::{Path, PathBuf};

use tollbook_audit::check::Check;
use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::layout::{SEGMENTS, segment_name};

/// The reason why a segment could not be archived. Nothing may be pruned after this error.
#[derive(Debug, thiserror::Error)]
pub enum SegmentCopyError {
    /// The archive has a file with the segment's name but different contents.
    #[error(
        "`{}` differs from this node's segment; if it is from another audit log, such as the one \
         before a restore, set `archive.dir` to an empty folder", .0.display()
    )]
    Differs(PathBuf),
    /// The archive is inside the data directory.
    #[error("`archive.dir` must be outside the data directory")]
    Inside,
    /// An I/O operation on this file or folder failed.
    #[error("cannot write `{}`; check that the archive is mounted and has room", .0.display())]
    Io(PathBuf, #[source] io::Error),
    /// The uploads to `archive.url` are behind.
    #[error("the archive does not have all records before {0} yet; see `tollbook doctor`")]
    NotUploaded(u64),
    #[error("cannot tell whether the archive has the records")]
    Unreadable(#[source] tollbook_archive::ArchiveError),
    /// The node's own segment is damaged.
    #[error("the segment that begins at record {0} does not verify; run `tollbook audit verify`")]
    Unverified(u64),
}

/// Makes sure that the archive has every segment of a data directory below `before`. Each is
/// verified, copied, synced, and read back. Several nodes can share one archive. `goes_on` is
/// called before each segment, and aborts the work by returning false. Blocks.
pub fn archive(
    data: &Path,
    archive: &Path,
    before: u64,
    goes_on: impl Fn() -> bool,
) -> Result<(), SegmentCopyError> {
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |error| SegmentCopyError::Io(path, error)
    };
    // The archive itself is never created: a missing one may be a volume that is not mounted.
    let real = archive.canonicalize().map_err(failed(archive))?;
    if real.starts_with(data.canonicalize().map_err(failed(data))?) {
        return Err(SegmentCopyError::Inside);
    }
    let folder = archive.join(SEGMENTS);
    fs::create_dir_all(&folder).map_err(failed(&folder))?;
    let segments = dir::segments(data).map_err(failed(data))?;
    for &[first, next] in segments.array_windows().filter(|[first, _]| *first < before) {
        let name = segment_name(first);
        let source = dir::log_dir(data).join(SEGMENTS).join(&name);
        let copy = folder.join(name);
        if !goes_on() {
            return Err(failed(&copy)(io::ErrorKind::Interrupted.into()));
        }
        if !copy.try_exists().map_err(failed(&copy))? {
            verify(data, first, next)?;
            copy_whole(&source, &copy).map_err(failed(&copy))?;
        }
        // A crash of this or another node can leave a directory entry that is not synced yet.
        dir::sync_parents(&copy).map_err(failed(&copy))?;
        if !is_same(&source, &copy).map_err(failed(&copy))? {
            return Err(SegmentCopyError::Differs(copy));
        }
    }
    Ok(())
}

fn verify(data: &Path, first: u64, next: u64) -> Result<(), SegmentCopyError> {
    let options = VerifyOptions {
        from: Some(first),
        to: Some(next - 1),
        jobs: Some(NonZero::<usize>::MIN),
        ..VerifyOptions::default()
    };
    match dir::verify(data, &options).finding.map(|it| it.check) {
        // `Part` says that nothing was wrong in the segments that were read.
        None | Some(Check::Part) => Ok(()),
        Some(_) => Err(SegmentCopyError::Unverified(first)),
    }
}

/// Copies a file atomically. A failure leaves nothing behind. A crash leaves a hidden file, which
/// no reader mistakes for a segment.
fn copy_whole(source: &Path, copy: &Path) -> io::Result<()> {
    let mut source = File::open(source)?;
    let mut unfinished = tempfile::NamedTempFile::new_in(copy.parent().unwrap_or(copy))?;
    io::copy(&mut source, unfinished.as_file_mut())?;
    (unfinished.as_file()).set_permissions(source.metadata()?.permissions())?;
    unfinished.as_file().sync_all()?;
    match unfinished.persist_noclobber(copy) {
        Err(failed) if failed.error.kind() != io::ErrorKind::AlreadyExists => Err(failed.error),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn is_same(one: &Path, other: &Path) -> io::Result<bool> {
    let open = |path| File::open(path).map(|file| BufReader::with_capacity(1 << 20, file));
    let mut one = open(one)?;
    let mut other = open(other)?;
    loop {
        let ours = one.fill_buf()?;
        let theirs = other.fill_buf()?;
        let length = ours.len().min(theirs.len());
        if length == 0 || ours.get(..length) != theirs.get(..length) {
            return Ok(ours.is_empty() && theirs.is_empty());
        }
        one.consume(length);
        other.consume(length);
    }
}
