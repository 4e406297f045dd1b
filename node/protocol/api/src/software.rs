//! The versions that servers run.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A server in the version inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerSoftware {
    /// The server's name.
    pub server: String,
    /// The server's ID.
    pub id: String,
    /// Whether the nodes run the server, and so can resolve its package.
    pub is_stdio: bool,
    /// Newest first, by when each last became current. Empty if no version was ever seen.
    pub versions: Vec<SoftwareVersion>,
}

impl ServerSoftware {
    /// The current versions, or one `None` if none is known, so that the server is not left out.
    pub fn current_versions(&self) -> impl Iterator<Item = Option<&SoftwareVersion>> {
        let mut current = self.versions.iter().filter(|version| version.current);
        std::iter::once(current.next()).chain(current.map(Some))
    }
}

/// One version that a server runs, or has run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SoftwareVersion {
    /// Whether the server runs this version, as of the last handshake. Several can be current.
    pub current: bool,
    /// The name that the server states. It is not verified, and can be any text.
    pub reported_name: Option<String>,
    /// The version that the server states. It is not verified, and can be any text.
    pub reported_version: Option<String>,
    /// Null for an HTTP server, and if a stdio server's package could not be resolved.
    pub package: Option<SoftwarePackage>,
    /// RFC 3339.
    pub first_seen: String,
    /// The node that saw this version first.
    pub node: u32,
}

/// The package that a stdio server's process runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SoftwarePackage {
    /// `npm`, `PyPI` or `executable`.
    pub ecosystem: String,
    /// The package's name.
    pub name: String,
    /// Null if the package states no version.
    pub version: Option<String>,
    /// The package's SHA-256 hash, in hex.
    pub sha256: String,
}
