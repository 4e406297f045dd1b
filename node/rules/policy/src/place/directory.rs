//! The `path_in` operator: matches paths at or below the listed directories.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use thiserror::Error;

use super::disguise::{is_blank, is_disguised};
use crate::limits::URL_OR_PATH_BYTES;

/// The list of a `path_in`.
#[derive(Debug)]
pub(crate) struct Directories(Box<[AllowedDirectory]>);

#[derive(Debug)]
struct AllowedDirectory {
    absolute: bool,
    segments: Box<[Box<str>]>,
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
}

impl AllowedDirectory {
    fn parse(text: &str) -> Result<Self, DirectoryFault> {
        read_path(text)?;
        let segments: Vec<Box<str>> = segments(text).map(Into::into).collect();
        if segments.iter().any(|segment| **segment == *"..") {
            return Err(DirectoryFault::Parent);
        }
        Ok(Self { absolute: text.starts_with('/'), segments: segments.into() })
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
