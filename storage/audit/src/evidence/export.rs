//! The evidence export: a directory with everything needed to verify the audit log elsewhere, and
//! instructions.

use core::fmt;
use std::borrow::ToOwned;
use std::collections::BTreeMap;
use std::format;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::string::String;
use std::vec;

use sha2::{Digest as _, Sha256};

use super::{Evidence, EvidenceQuery, Format, report};
use crate::dir::{self, VerifyOptions, list, log_dir, open_file, trust_path};
use crate::hex;
use crate::layout::{
    CHECKPOINT, CHECKPOINTS, SEGMENTS, TRUST, note_name, parse_note_name, segment_name,
};
use crate::report::shown;

const README: &str = include_str!("pack.txt");
/// Folder of the log in a pack, as in a node's directory.
const LOG: &str = "log";
/// Folder of hash tiles, which others can make anew.
const TILES: &str = "tile";
/// Folders of tiles in each other: `tile/<level>/x001/…/<number>.p/<width>` has fewer.
const TILES_DEPTH_MAX: usize = 12;

/// Why there is no pack, or a part of one.
#[derive(Debug)]
pub enum ExportError {
    /// It would lie in the log's own folder, which is only read.
    Inside,
    /// A file.
    Io {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Something is there already.
    NotEmpty,
}

impl fmt::Display for ExportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Inside => f.write_str(
                "the output directory is inside the audit log's directory; choose another",
            ),
            Self::Io { path, .. } => write!(
                f,
                "`{}` cannot be read or written",
                shown(&path.to_string_lossy())
            ),
            Self::NotEmpty => f.write_str("the output directory is not empty; choose another"),
        }
    }
}

impl core::error::Error for ExportError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            Self::Io { source, .. } => Some(source),
            Self::Inside | Self::NotEmpty => None,
        }
    }
}

/// Copies the log in `dir` into the new or empty folder `out`, with a report of what is wanted. The
/// copy is verified, not the original, so the report is about what is handed over. All files are on
/// the disk when it returns. A node may go on writing meanwhile.
///
/// The file `SHA256SUMS` is written last: a folder without it was not finished, and can be deleted.
pub fn export(
    dir: &Path,
    out: &Path,
    wanted: &EvidenceQuery,
    options: &VerifyOptions,
) -> Result<Evidence, ExportError> {
    let mut pack = Pack::begin(dir, out)?;
    let log = log_dir(dir);
    let (trust, _) = trust_path(dir, &log, options);
    // A link to the auditor's own is fine here, as nowhere in the log.
    let trust = fs::canonicalize(&trust).unwrap_or(trust);
    pack.copy(&trust, TRUST)?;
    // In the verifier's order, so that records reach as far as the checkpoints say.
    pack.copy(&log.join(CHECKPOINT), &format!("{LOG}/{CHECKPOINT}"))?;
    let notes = log.join(CHECKPOINTS);
    for size in list(&notes, parse_note_name).map_err(|source| at(&notes, source))? {
        let name = note_name(size);
        pack.copy(&notes.join(&name), &format!("{LOG}/{CHECKPOINTS}/{name}"))?;
    }
    let segments = log.join(SEGMENTS);
    for first_index in dir::segments(dir).map_err(|source| at(&segments, source))? {
        let name = segment_name(first_index);
        pack.copy(&segments.join(&name), &format!("{LOG}/{SEGMENTS}/{name}"))?;
    }
    pack.tiles(&log)?;
    let evidence = report(out, wanted, options);
    for (name, format) in [("report.html", Format::Html), ("report.csv", Format::Csv)] {
        pack.write(name, |out| evidence.write(format, out))?;
    }
    pack.write("README.txt", |out| {
        out.write_all(readme(&evidence).as_bytes())
    })?;
    pack.finish()?;
    Ok(evidence)
}

fn readme(evidence: &Evidence) -> String {
    let report = &evidence.report;
    let (whom, when) = evidence.subject();
    let origin = report.origin.as_deref().map(shown);
    // The verdict first: nothing that a log says can then stand for it.
    README
        .replace("{verdict}", report.verdict.name())
        .replace("{origin}", &origin.unwrap_or_else(|| "unknown".to_owned()))
        .replace("{subject}", &format!("{whom}, {when}"))
}

/// The folder while it is filled.
struct Pack {
    out: PathBuf,
    /// Hex SHA-256 of each file by its name, with `/` between folders.
    sums: BTreeMap<String, String>,
}

impl Pack {
    fn begin(dir: &Path, out: &Path) -> Result<Self, ExportError> {
        let source = fs::canonicalize(dir).map_err(|source| at(dir, source))?;
        let target = std::path::absolute(out).map_err(|source| at(out, source))?;
        let existing = target
            .ancestors()
            .find_map(|path| fs::canonicalize(path).ok());
        if existing.is_some_and(|path| path.starts_with(&source)) {
            return Err(ExportError::Inside);
        }
        fs::create_dir_all(out).map_err(|source| at(out, source))?;
        let mut entries = fs::read_dir(out).map_err(|source| at(out, source))?;
        if entries.next().is_some() {
            return Err(ExportError::NotEmpty);
        }
        let (out, sums) = (out.to_owned(), BTreeMap::new());
        let pack = Self { out, sums };
        // The verifier wants the folder of segments, also of a log that has none yet.
        let segments = pack.out.join(LOG).join(SEGMENTS);
        fs::create_dir_all(&segments).map_err(|source| at(&segments, source))?;
        Ok(pack)
    }

    /// What is not there is not copied: old checkpoints may be thinned out meanwhile, and what is
    /// missing otherwise the verification of the copy finds.
    fn copy(&mut self, from: &Path, name: &str) -> Result<(), ExportError> {
        let mut file = match open_file(from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(|source| at(from, source))?,
        };
        self.write(name, |out| io::copy(&mut file, out).map(drop))
    }

    fn write(
        &mut self,
        name: &str,
        fill: impl FnOnce(&mut Summed) -> io::Result<()>,
    ) -> Result<(), ExportError> {
        let path = self.out.join(name);
        let written = || {
            if let Some(folder) = path.parent() {
                fs::create_dir_all(folder)?;
            }
            let (file, sum) = (File::create_new(&path)?, Sha256::new());
            let mut summed = Summed { file, sum };
            fill(&mut summed)?;
            summed.file.sync_all()?;
            Ok(hex(&summed.sum.finalize()))
        };
        let sum = written().map_err(|source| at(&path, source))?;
        self.sums.insert(name.to_owned(), sum);
        Ok(())
    }

    /// Hash tiles, where the log has them. Their names are digits and little else.
    fn tiles(&mut self, log: &Path) -> Result<(), ExportError> {
        let mut folders = vec![TILES.to_owned()];
        while let Some(folder) = folders.pop() {
            let path = log.join(&folder);
            let entries = match fs::read_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries.map_err(|source| at(&path, source))?,
            };
            for entry in entries {
                let entry = entry.map_err(|source| at(&path, source))?;
                let name = entry.file_name();
                let of_tile = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.';
                let Some(name) = name.to_str().filter(|name| name.bytes().all(of_tile)) else {
                    continue;
                };
                let name = format!("{folder}/{name}");
                let kind = entry.file_type().map_err(|source| at(&path, source))?;
                if kind.is_file() {
                    self.copy(&entry.path(), &format!("{LOG}/{name}"))?;
                } else if kind.is_dir() && name.split('/').count() < TILES_DEPTH_MAX {
                    folders.push(name);
                }
            }
        }
        Ok(())
    }

    /// The sums, and then the folders themselves, without whose sync a crash could lose the files.
    fn finish(mut self) -> Result<(), ExportError> {
        let sums = core::mem::take(&mut self.sums);
        let lines = sums.iter().map(|(name, sum)| format!("{sum}  {name}\n"));
        let lines: String = lines.collect();
        self.write("SHA256SUMS", |out| out.write_all(lines.as_bytes()))?;
        let synced = dir::sync_tree(&self.out).and_then(|()| dir::sync_parents(&self.out));
        synced.map_err(|source| at(&self.out, source))
    }
}

/// A file whose sum is known when it is written.
struct Summed {
    file: File,
    sum: Sha256,
}

impl Write for Summed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.sum.update(bytes.get(..written).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn at(path: &Path, source: io::Error) -> ExportError {
    ExportError::Io {
        path: path.into(),
        source,
    }
}
