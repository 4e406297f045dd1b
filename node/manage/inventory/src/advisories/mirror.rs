//! Finds the advisory files in folders, zip archives and tar archives.
//!
//! A file is skipped only if its name shows that it holds no advisories. Every other file is either
//! read completely, or reported.

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use flate2::read::{DeflateDecoder, MultiGzDecoder};
use rawzip::{CompressionMethod, ZipArchive};

use super::osv::AdvisorySyntax;

const ADVISORY_BYTES_MAX: u64 = 32 << 20;
/// An archive may expand to this multiple of its size, plus the size limit of two advisories.
const EXPANSION_MAX: u64 = 200;
/// The size limit for the headers of one tar entry, which are read into memory.
const TAR_HEADER_BYTES_MAX: u64 = 1 << 20;
/// Endings of files that may hold advisories in a form that is not supported.
const UNSUPPORTED: &str = "7z br bz2 crdownload jsonl lz4 ndjson part rar tbz2 txz xz zst";

/// Receives what a mirror contains. A file in an archive is named `ARCHIVE:FILE`.
pub(super) trait MirrorVisitor {
    fn advisory(&mut self, name: &str, bytes: &[u8], syntax: AdvisorySyntax);
    fn problem(&mut self, name: &str, message: &str);
    /// How many advisories and problems were received.
    fn count(&self) -> u64;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MirrorFile {
    Advisory(AdvisorySyntax),
    Zip,
    Tar,
    TarGz,
    Unsupported,
    Unrelated,
}

impl MirrorFile {
    fn by_name(path: &str) -> Self {
        let path = path.to_ascii_lowercase();
        // The only YAML file in PyPA's database that is not an advisory.
        if path.ends_with("triage/false_positives.yaml") {
            return Self::Unrelated;
        }
        match path.rsplit_once('.').map_or("", |(_, ending)| ending) {
            "json" => Self::Advisory(AdvisorySyntax::Json),
            "yaml" | "yml" => Self::Advisory(AdvisorySyntax::Yaml),
            "zip" => Self::Zip,
            "tar" => Self::Tar,
            "gz" | "tgz" => Self::TarGz,
            ending if UNSUPPORTED.split(' ').any(|it| it == ending) => Self::Unsupported,
            _ => Self::Unrelated,
        }
    }

    fn in_archive(path: &str) -> Self {
        if path.split(['/', '\\']).any(is_hidden) { Self::Unrelated } else { Self::by_name(path) }
    }

    /// For a file that the user names, whose ending may be missing.
    fn by_content(file: &File) -> Self {
        let mut start = [0; 262];
        match file.read_at(&mut start, 0).map(|_| start) {
            Ok([b'P', b'K', ..]) => Self::Zip,
            Ok([0x1f, 0x8b, ..]) => Self::TarGz,
            Ok([.., b'u', b's', b't', b'a', b'r']) => Self::Tar,
            Ok(_) | Err(_) => Self::Advisory(AdvisorySyntax::Json),
        }
    }
}

/// Whether a name is one such as `.git`, or one of the `._` files of macOS.
fn is_hidden(name: &str) -> bool {
    name.starts_with('.') && name != "." && name != ".." || name == "lost+found"
}

/// Visits every advisory at or below `path`.
pub(super) fn visit(path: &Path, visitor: &mut dyn MirrorVisitor) {
    let before = visitor.count();
    let mut pending = vec![path.to_owned()];
    let mut folders = HashSet::new();
    while let Some(next) = pending.pop() {
        let name = next.to_string_lossy();
        let visited = fs::metadata(&next).and_then(|metadata| {
            let kind = MirrorFile::by_name(&name);
            if metadata.is_dir() {
                // A link can lead to a folder that was visited before.
                if folders.insert((metadata.dev(), metadata.ino())) {
                    let mut entries = fs::read_dir(&next)?.collect::<io::Result<Vec<_>>>()?;
                    entries.retain(|entry| !is_hidden(&entry.file_name().to_string_lossy()));
                    entries.sort_by_cached_key(fs::DirEntry::file_name);
                    pending.extend(entries.iter().rev().map(fs::DirEntry::path));
                }
                Ok(())
            } else if kind == MirrorFile::Unrelated && next != path {
                Ok(())
            } else if metadata.is_file() {
                visit_file(&name, File::open(&next)?, kind, visitor)
            } else {
                Err(io::Error::other("it is not a regular file"))
            }
        });
        if let Err(error) = visited {
            visitor.problem(&name, &format!("cannot read it: {error}"));
        }
    }
    if visitor.count() == before {
        let message = "it contains no advisories; expected OSV files that end in `.json` or \
                       `.yaml`, or zip or tar.gz archives of them";
        visitor.problem(&path.to_string_lossy(), message);
    }
}

fn visit_file(
    name: &str,
    file: File,
    kind: MirrorFile,
    visitor: &mut dyn MirrorVisitor,
) -> io::Result<()> {
    let before = visitor.count();
    let size = file.metadata()?.len();
    let expansion = Expansion {
        left: Cell::new(size.saturating_mul(EXPANSION_MAX).saturating_add(2 * ADVISORY_BYTES_MAX)),
    };
    let visited = match kind {
        MirrorFile::Advisory(syntax) => {
            visitor.advisory(name, &read_advisory(file)?, syntax);
            return Ok(());
        }
        MirrorFile::Unrelated => {
            let kind = MirrorFile::by_content(&file);
            return visit_file(name, file, kind, visitor);
        }
        MirrorFile::Unsupported => {
            return Err(io::Error::other(
                "this format is not supported; extract the advisories into one file each",
            ));
        }
        MirrorFile::Zip => visit_zip(name, file, &expansion, visitor),
        MirrorFile::Tar => visit_tar(name, BufReader::new(file), visitor),
        MirrorFile::TarGz => visit_tar(name, expansion.limit(MultiGzDecoder::new(file)), visitor),
    };
    match visited {
        Err(error) if expansion.is_used_up() => return Err(error),
        Err(error) => {
            let message = format!("the archive is damaged or incomplete: {error}; copy it again");
            visitor.problem(name, &message);
        }
        Ok(()) if visitor.count() == before => visitor.problem(name, "it contains no advisories"),
        Ok(()) => {}
    }
    Ok(())
}

fn read_advisory(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(8 << 10);
    let mut reader = reader.take(ADVISORY_BYTES_MAX + 1);
    reader.read_to_end(&mut bytes)?;
    if reader.limit() == 0 {
        let message = format!("it is larger than {} MiB", ADVISORY_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// Visits one file of an archive. `read` is called only for an advisory.
fn visit_entry(
    archive: &str,
    path: &str,
    visitor: &mut dyn MirrorVisitor,
    read: impl FnOnce() -> io::Result<Vec<u8>>,
) {
    let name = format!("{archive}:{path}");
    match MirrorFile::in_archive(path) {
        MirrorFile::Advisory(syntax) => match read() {
            Ok(bytes) => visitor.advisory(&name, &bytes, syntax),
            Err(error) => visitor.problem(&name, &format!("cannot read it: {error}")),
        },
        MirrorFile::Zip | MirrorFile::Tar | MirrorFile::TarGz | MirrorFile::Unsupported => {
            visitor.problem(&name, "it is an archive inside an archive; extract it first");
        }
        MirrorFile::Unrelated => {}
    }
}

fn visit_zip(
    name: &str,
    file: File,
    expansion: &Expansion,
    visitor: &mut dyn MirrorVisitor,
) -> io::Result<()> {
    let mut buffer = vec![0; rawzip::MAX_CENTRAL_DIRECTORY_RECORD_SIZE];
    let mut local_buffer = buffer.clone();
    let archive = ZipArchive::from_file(file, &mut buffer).map_err(io::Error::other)?;
    let mut entries = archive.entries(&mut buffer);
    let mut count = 0;
    while let Some(header) = entries.next_entry().map_err(io::Error::other)? {
        count += 1;
        let path = String::from_utf8_lossy(header.file_path().as_bytes());
        let entry = archive.get_entry(header.wayfinder()).map_err(io::Error::other)?;
        // No checksum covers a name, so a damaged one would only make an advisory look unrelated.
        if MirrorFile::in_archive(&path) == MirrorFile::Unrelated {
            let local = entry.local_header(&mut local_buffer).map_err(io::Error::other)?;
            let local = String::from_utf8_lossy(local.file_path().as_bytes());
            if MirrorFile::in_archive(&local) != MirrorFile::Unrelated {
                return Err(io::Error::other(format!("`{local}` has two different names")));
            }
        }
        visit_entry(name, &path, visitor, || {
            let content: Box<dyn Read> = match header.compression_method() {
                CompressionMethod::STORE => Box::new(entry.reader()),
                CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.reader())),
                _ => return Err(io::Error::other("its compression method is not Deflate")),
            };
            read_advisory(expansion.limit(entry.verifying_reader(content)))
        });
        if expansion.is_used_up() {
            return Err(too_large());
        }
    }
    // Without zip64, some programs write only the lowest 16 bits of the number.
    if count < archive.entries_hint() {
        let expected = archive.entries_hint();
        return Err(io::Error::other(format!("it has {count} of {expected} entries")));
    }
    Ok(())
}

fn visit_tar(name: &str, reader: impl Read, visitor: &mut dyn MirrorVisitor) -> io::Result<()> {
    let headers = Expansion { left: Cell::new(TAR_HEADER_BYTES_MAX) };
    let mut archive = tar::Archive::new(headers.limit(reader));
    for entry in archive.entries()? {
        // The library's message would quote the damaged bytes.
        let mut entry = entry.map_err(|error| {
            if error.kind() == io::ErrorKind::Other {
                io::Error::other("a tar header is invalid or cut off")
            } else {
                error
            }
        })?;
        headers.left.set(u64::MAX);
        let path = entry.path_bytes().into_owned();
        let kind = entry.header().entry_type();
        // A hard link repeats an earlier entry.
        if !kind.is_dir() && !kind.is_hard_link() {
            visit_entry(name, &String::from_utf8_lossy(&path), visitor, || {
                if kind.is_symlink() {
                    return Err(io::Error::other("it is a link; extract the archive first"));
                }
                read_advisory(&mut entry)
            });
        }
        io::copy(&mut entry, &mut io::sink())?;
        headers.left.set(TAR_HEADER_BYTES_MAX);
    }
    // The library also ends quietly at the end of the file. Reading on checks gzip's checksum too.
    let mut rest = Vec::new();
    archive.into_inner().read_to_end(&mut rest)?;
    if rest.is_empty() || rest.iter().any(|byte| *byte != 0) {
        return Err(io::Error::other("it does not end as a tar archive must"));
    }
    Ok(())
}

/// How many more bytes may be read from an archive.
struct Expansion {
    left: Cell<u64>,
}

struct ExpansionReader<'e, R> {
    expansion: &'e Expansion,
    reader: R,
}

impl Expansion {
    fn limit<R: Read>(&self, reader: R) -> ExpansionReader<'_, R> {
        ExpansionReader { expansion: self, reader }
    }

    fn is_used_up(&self) -> bool {
        self.left.get() == 0
    }
}

fn too_large() -> io::Error {
    let message = "it expands beyond the limit for an archive; extract it if you trust it";
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}

impl<R: Read> Read for ExpansionReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.expansion.is_used_up() {
            return Err(too_large());
        }
        let read = self.reader.read(buffer)?;
        self.expansion.left.update(|left| left.saturating_sub(read as u64));
        Ok(read)
    }
}
