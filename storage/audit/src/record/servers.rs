//! The records about what upstream servers offer and run, and where stdio servers connect.

use super::declaration::fields;
use crate::decode::RecordString;
use crate::limits::{FINDS_MAX, ID_BYTES_MAX, NAME_BYTES_MAX, TEXT_BYTES_MAX, WINDOW_BYTES_MAX};

fields! {
    /// A server's list of tools has changed.
    #[derive(Clone, Copy, Debug)]
    pub struct Manifest<'a> => ParsedManifest {
        /// UUID of the server.
        server: text(ID_BYTES_MAX),
        server_name: text(NAME_BYTES_MAX),
        /// The number of tools that it lists.
        tools: small,
        /// SHA-256 (hex) of the list before; absent for the first.
        before: optional_text(ID_BYTES_MAX),
        /// SHA-256 (hex) of the list.
        after: text(ID_BYTES_MAX),
    } from version 2 {
        /// With a tool, the hashes are those of its accepted and its listed definition.
        tool: optional_group<ManifestTool<'a>, ParsedManifestTool<'a>>,
    }
}

fields! {
    /// The one tool that a `manifest` is about.
    #[derive(Clone, Copy, Debug)]
    pub struct ManifestTool<'a> => ParsedManifestTool {
        name as "tool": group_text(NAME_BYTES_MAX),
        /// `accepted`, `new`, `changed` or `reworded`.
        state: group_text(WINDOW_BYTES_MAX),
        /// Warnings about its definition.
        findings: list<&'a str, RecordString<'a>>(FINDS_MAX, [NAME_BYTES_MAX]),
    }
}

fields! {
    /// A count of the connections or name lookups of one stdio server, with one grant, target and
    /// decision.
    #[derive(Clone, Copy, Debug)]
    pub struct ConnectionRecord<'a> => ParsedConnection {
        /// Public ID of the grant that the process runs for. Absent for the gateway's own process.
        /// It comes first, where a reader that does not know this kind expects it.
        grant: optional_text(ID_BYTES_MAX),
        /// The grant's name.
        label: optional_text(NAME_BYTES_MAX),
        /// The grant's owner.
        owner: optional_text(NAME_BYTES_MAX),
        /// UUID of the server.
        server: text(ID_BYTES_MAX),
        /// Absent if the server has been removed.
        server_name: optional_text(NAME_BYTES_MAX),
        /// As the server gave it. Absent for the hosts over the recording limit.
        host: optional_text(NAME_BYTES_MAX),
        /// Absent for a name lookup.
        port: port,
        /// `allow` or `deny`.
        decision: text(WINDOW_BYTES_MAX),
        /// `observed`, `not_listed`, `private_address`, `own_address` or `too_many`.
        reason: text(ID_BYTES_MAX),
        count: integer,
    }
}

fields! {
    /// A version of a server became current.
    #[derive(Clone, Copy, Debug)]
    pub struct SoftwareRecord<'a> => ParsedSoftware {
        /// UUID of the server.
        server: text(ID_BYTES_MAX),
        server_name: text(NAME_BYTES_MAX),
        /// `first`, `changed`, `returned`, `resolved` or `restored`.
        change: text(WINDOW_BYTES_MAX),
        /// The server's own statement; not verified.
        reported_name: optional_text(NAME_BYTES_MAX),
        /// The server's own statement; not verified.
        reported_version: optional_text(NAME_BYTES_MAX),
        /// Absent for an HTTP server, and if the package is unknown.
        package: optional_group<RecordedPackage<'a>, ParsedPackage<'a>>,
        /// The version that was seen before this one, in words.
        previous: optional_text(TEXT_BYTES_MAX),
        /// How many changes since the server's last such record were over the recording limit.
        skipped: count,
    }
}

fields! {
    /// The package that a stdio server's process runs.
    #[derive(Clone, Copy, Debug)]
    pub struct RecordedPackage<'a> => ParsedPackage {
        /// `npm`, `PyPI` or `executable`.
        ecosystem: group_text(WINDOW_BYTES_MAX),
        name as "package": group_text(NAME_BYTES_MAX),
        version as "package_version": optional_text(NAME_BYTES_MAX),
        /// Hex.
        sha256: group_text(ID_BYTES_MAX),
    }
}
