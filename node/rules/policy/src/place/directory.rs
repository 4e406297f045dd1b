//! The `path_in` operator: matches paths at or below the listed directories.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use thiserror::Error;

use super::disguise::{decoded, is_disguised};
use crate::fold::{folded, is_blank};
use crate::limits::URL_OR_PATH_BYTES;

/// The list of a `path_in`.
#[derive(Debug)]
pub(crate) struct Directories(Box<[AllowedDirectory]>);

#[derive(Debug)]
struct AllowedDirectory {
    absolute: bool,
    segments: Box<[Box<str>]>,
    loose: LoosePath,
}

/// A path as a server reads it that resolves `..`, decodes escapes, and ignores letter case and the
/// dots and spaces at the end of a name.
#[derive(Debug)]
struct LoosePath {
    is_absolute: bool,
    /// Whether `..` has left the directory in which a relative path begins.
    has_climbed: bool,
    names: Vec<String>,
}

impl LoosePath {
    fn of(text: &str) -> Self {
        let is_absolute = text.starts_with('/');
        let mut path = Self { is_absolute, has_climbed: false, names: Vec::new() };
        for segment in segments(&folded(&decoded(text))) {
            if segment == ".." {
                path.has_climbed |= path.names.pop().is_none() && !is_absolute;
            } else {
                path.names.push(segment.trim_end_matches(['.', ' ']).into());
            }
        }
        path
    }

    /// The server's working directory is not known. It is assumed to be outside this directory.
    fn may_contain(&self, path: &Self) -> bool {
        let own = &self.names[..];
        let suffixes = |names: &'_ [String]| 0..=names.len().saturating_sub(1);
        match (self.is_absolute, path.is_absolute) {
            (true, false) => suffixes(own).any(|at| path.names.starts_with(own.split_at(at).1)),
            (false, _) if path.is_absolute || path.has_climbed => {
                suffixes(&path.names).any(|at| path.names.split_at(at).1.starts_with(own))
            }
            (true, true) | (false, _) => path.names.starts_with(own),
        }
    }
}

/// Why a text is not a valid directory for `path_in`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum DirectoryFault {
    #[error("leading or trailing white space, a control character or a backslash")]
    Character,
    #[error("an encoded or disguised dot or slash")]
    Disguised,
    #[error("empty; the relative root is `.`")]
    Empty,
    #[error("`..`")]
    Parent,
    #[error("it begins with `~`, `//`, a drive letter or a scheme")]
    Start,
    #[error("the path is too long")]
    TooLong,
}

impl Directories {
    /// Parses a list. The error includes the index of the invalid entry.
    pub(crate) fn of<'t>(
        list: impl Iterator<Item = &'t str>,
    ) -> Result<Self, (usize, DirectoryFault)> {
        let directories: Result<Vec<_>, _> = list
            .enumerate()
            .map(|(index, text)| AllowedDirectory::parse(text).map_err(|fault| (index, fault)))
            .collect();
        Ok(Self(directories?.into()))
    }

    /// Each directory in its normal form.
    pub(crate) fn texts(&self) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .map(|it| [if it.absolute { "/" } else { "" }, &it.segments.join("/")].concat())
    }

    /// Whether the text is a path at or below one of the directories.
    pub(crate) fn have(&self, text: &str) -> bool {
        read_path(text).is_ok() && self.0.iter().any(|directory| directory.has(text))
    }

    /// Whether some server could read the text as such a path.
    pub(crate) fn may_have(&self, text: &str) -> bool {
        // A server may normalise Unicode before it looks for escapes or a scheme.
        let normalised = folded(text);
        if !text.is_empty() && (read_path(text).is_err() || read_path(&normalised).is_err()) {
            return true;
        }
        let path = LoosePath::of(&normalised);
        self.0.iter().any(|directory| directory.loose.may_contain(&path))
    }
}

impl AllowedDirectory {
    fn parse(text: &str) -> Result<Self, DirectoryFault> {
        read_path(text)?;
        let segments: Vec<Box<str>> = segments(text).map(Into::into).collect();
        if segments.iter().any(|segment| **segment == *"..") {
            return Err(DirectoryFault::Parent);
        }
        let loose = LoosePath::of(text);
        Ok(Self { absolute: text.starts_with('/'), segments: segments.into(), loose })
    }

    /// Walks the path as the server will, so a path that leaves the directory and returns is
    /// denied.
    fn has(&self, text: &str) -> bool {
        if text.starts_with('/') != self.absolute {
            return false;
        }
        let own = self.segments.len();
        let mut here: Vec<&str> = Vec::new();
        let mut inside = own == 0;
        for segment in segments(text) {
            if segment == ".." {
                if here.pop().is_none() || (inside && here.len() < own) {
                    return false;
                }
                continue;
            }
            here.push(segment);
            if here.len() == own {
                inside = here.iter().zip(&self.segments).all(|(one, other)| **one == **other);
            }
        }
        inside && here.len() >= own
    }
}

/// The segments of a path, without empty ones and `.`.
fn segments(text: &str) -> impl Iterator<Item = &str> {
    text.split('/').filter(|segment| !matches!(*segment, "" | "."))
}

/// Rejects texts that servers could resolve to different paths.
fn read_path(text: &str) -> Result<(), DirectoryFault> {
    if text.is_empty() {
        return Err(DirectoryFault::Empty);
    }
    if text.len() > URL_OR_PATH_BYTES {
        return Err(DirectoryFault::TooLong);
    }
    // A server that trims white space would treat ` /etc` as absolute.
    if text.contains('\\')
        || text.contains(char::is_control)
        || text.starts_with(is_blank)
        || text.ends_with(is_blank)
    {
        return Err(DirectoryFault::Character);
    }
    if text.starts_with('~') || text.starts_with("//") || begins_elsewhere(text) {
        return Err(DirectoryFault::Start);
    }
    if is_disguised(text) {
        return Err(DirectoryFault::Disguised);
    }
    Ok(())
}

/// Whether the path begins with a Windows drive or a scheme, even after resolving dots: a server
/// that normalises first reads `x/../C:/y` as `C:/y`.
fn begins_elsewhere(text: &str) -> bool {
    let mut depth = 0_usize;
    for segment in segments(text) {
        if segment == ".." {
            depth = depth.saturating_sub(1);
            continue;
        }
        let drive = segment.chars().nth(1) == Some(':');
        if depth == 0 && (drive || segment.ends_with(':')) {
            return true;
        }
        depth += 1;
    }
    false
}
