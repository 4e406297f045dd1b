//! `tollbook server versions`, and the versions in `server list` and `server show`.

use clap::Args;

use tollbook_api::{self as api, ServerSoftware, SoftwareVersion};
use tollbook_base::text::shown;

use crate::client::{AdminClient, ClientError};
use crate::commands::{Failure, NodeArgs, Output, out};

/// The most current versions that one cell names.
const CELL_VERSIONS_MAX: usize = 3;
/// The most characters of one version in `server list`.
const VERSION_CHARS_MAX: usize = 32;

#[derive(Args, Debug)]
pub(in crate::commands) struct ServerVersionsArgs {
    /// Server name or ID [default: all servers]
    name: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(args: ServerVersionsArgs, output: Output) -> Result<(), Failure> {
    let client = args.node.client()?;
    let mut servers: Vec<ServerSoftware> = client.get(&["inventory"])?;
    if let Some(name) = &args.name {
        let wanted: api::Server = client.get(&["servers", name])?;
        servers.retain(|server| server.id == wanted.id);
    }
    if output != Output::Table {
        return out::list(output, &servers, &[], |_| Vec::new());
    }
    let mut rows = Vec::new();
    for server in &servers {
        rows.extend(server.versions.iter().map(|version| row(server, version)));
        if server.versions.is_empty() {
            let mut unknown = vec![server.server.clone(), "unknown".to_owned()];
            unknown.resize(HEADS.len(), "-".to_owned());
            rows.push(unknown);
        }
    }
    out::list(output, &rows, &HEADS, Clone::clone)
}

const HEADS: [&str; 7] =
    ["server", "status", "first seen", "node", "package", "sha256", "reported"];

/// The server's own text comes last, so that it cannot shift the other columns.
fn row(server: &ServerSoftware, version: &SoftwareVersion) -> Vec<String> {
    let no_package = if server.is_stdio { "unknown" } else { "-" };
    vec![
        server.server.clone(),
        if version.current { "current" } else { "former" }.to_owned(),
        version.first_seen.clone(),
        version.node.to_string(),
        package(version).unwrap_or_else(|| no_package.to_owned()),
        out::or_dash(version.package.as_ref().and_then(|it| it.sha256.get(..12))),
        out::or_dash(reported(version).as_deref()),
    ]
}

fn reported(version: &SoftwareVersion) -> Option<String> {
    joined([&version.reported_name, &version.reported_version].map(Option::as_deref))
}

fn package(version: &SoftwareVersion) -> Option<String> {
    let package = version.package.as_ref()?;
    joined([Some(&*package.ecosystem), Some(&*package.name), package.version.as_deref()])
}

fn joined<const N: usize>(words: [Option<&str>; N]) -> Option<String> {
    Some(Vec::from_iter(words.into_iter().flatten()).join(" ")).filter(|text| !text.is_empty())
}

/// The current versions of all servers, for tables.
#[derive(Debug)]
pub(super) struct CurrentVersions(Vec<ServerSoftware>);

impl CurrentVersions {
    /// Empty unless a table is printed, and for a node of a release without the inventory.
    pub(super) fn fetch(client: &AdminClient, output: Output) -> Result<Self, ClientError> {
        match (output == Output::Table).then(|| client.get(&["inventory"])) {
            Some(Err(error)) if error.code() == "TB-ADMIN-PATH" => Ok(Self(Vec::new())),
            Some(servers) => servers.map(Self),
            None => Ok(Self(Vec::new())),
        }
    }

    /// Only the version numbers. A package's version is preferred to the reported one.
    pub(super) fn short(&self, server: &api::Server) -> String {
        self.cell(server, |version| {
            let of_package = version.package.as_ref().and_then(|it| it.version.as_ref());
            let number = of_package.or(version.reported_version.as_ref())?;
            Some(shown(number, VERSION_CHARS_MAX))
        })
    }

    pub(super) fn long(&self, server: &api::Server) -> String {
        self.cell(server, |version| {
            let package = package(version).map(|package| format!("({package})"));
            joined([reported(version).as_deref(), package.as_deref()])
        })
    }

    fn cell(&self, server: &api::Server, text: fn(&SoftwareVersion) -> Option<String>) -> String {
        let found = self.0.iter().filter(|it| it.id == server.id);
        let current = found.flat_map(|it| &it.versions).filter(|it| it.current);
        let mut texts = Vec::from_iter(current.filter_map(text));
        texts.dedup();
        if texts.len() > CELL_VERSIONS_MAX {
            let more = texts.split_off(CELL_VERSIONS_MAX).len();
            texts.push(format!("and {more} more"));
        }
        out::or_dash(Some(&*texts.join(", ")).filter(|text| !text.is_empty()))
    }
}
