//! Packages, and the ecosystems that define their names.

/// The longest package name, which is npm's limit.
const PACKAGE_NAME_BYTES_MAX: usize = 214;
const PACKAGE_VERSION_BYTES_MAX: usize = 128;

/// Where a package comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ecosystem {
    Npm,
    PyPi,
    /// A script or binary that belongs to no package.
    Executable,
}

impl Ecosystem {
    /// The name in the admin API. For a registry, OSV uses the same name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Npm => "npm",
            Self::PyPi => "PyPI",
            Self::Executable => "executable",
        }
    }

    /// The reverse of [`Self::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Npm, Self::PyPi, Self::Executable];
        all.into_iter().find(|one| one.name() == name)
    }

    /// The spelling in which two names of one package are equal. PEP 503 defines it for Python.
    pub(crate) fn normalize(self, name: &str) -> String {
        match self {
            Self::Npm | Self::Executable => name.to_owned(),
            Self::PyPi => {
                let words = name.split(['-', '_', '.']).filter(|word| !word.is_empty());
                Vec::from_iter(words).join("-").to_ascii_lowercase()
            }
        }
    }
}

/// The code that a stdio server runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Package {
    pub ecosystem: Ecosystem,
    /// The package's name, or the file name of an executable. At most 214 bytes.
    pub name: String,
    /// At most 128 bytes. An executable has no version.
    pub version: Option<String>,
    /// The SHA-256 of an executable, or of the list of a package's files and their hashes.
    pub sha256: [u8; 32],
}

/// One version of a package in a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackageRelease {
    pub ecosystem: Ecosystem,
    pub name: String,
    pub version: String,
}

pub(crate) fn is_package_name(text: &str) -> bool {
    is_word(text, PACKAGE_NAME_BYTES_MAX)
}

pub(crate) fn is_package_version(text: &str) -> bool {
    is_word(text, PACKAGE_VERSION_BYTES_MAX)
}

fn is_word(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A file's name as safe text that is no longer than a package name.
pub(crate) fn executable_name(name: &str) -> String {
    let mut name = String::from_iter(name.chars().map(tollbook_base::text::visible));
    name.truncate(name.floor_char_boundary(PACKAGE_NAME_BYTES_MAX));
    name
}
