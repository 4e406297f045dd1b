//! Upstream servers, their tool definitions and their OAuth connections.

mod convert;
pub(crate) mod describe;
pub(crate) mod export;
pub(crate) mod handlers;
pub(crate) mod hooks;
pub(crate) mod oauth;
pub(crate) mod operations;
mod orphans;
pub(crate) mod plain_http;
mod plan;
mod processes;
pub(crate) mod sandbox;
mod sbom;
pub(crate) mod software;
pub(crate) mod tools;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read, ReadPayloads};

use crate::web::route::{AdminRoute, delete, get, post, put};

#[expect(clippy::too_many_lines, reason = "a table of routes")]
pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("servers", Read, handlers::list, "List servers")
            .returns::<Vec<api::Server>>()
            .for_teams(),
        post("servers", Administer, handlers::create, "Add a server")
            .creates::<api::Server>()
            .may_wait()
            .for_teams(),
        get("inventory", Read, software::list, "List the versions that servers run")
            .returns::<Vec<api::ServerSoftware>>()
            .for_teams(),
        get(
            "inventory/sbom",
            Read,
            sbom::export,
            "Export the current versions as a CycloneDX SBOM",
        )
        .sends(sbom::CYCLONEDX)
        .for_teams(),
        get("servers/{name}", Read, handlers::show, "Get a server")
            .returns::<api::Server>()
            .for_teams(),
        put("servers/{name}", Administer, handlers::replace, "Update a server")
            .returns::<api::Server>()
            .may_wait()
            .for_teams(),
        delete("servers/{name}", Administer, handlers::remove, "Remove a server")
            .returns::<api::Server>()
            .for_teams(),
        get(
            "servers/{name}/tools",
            Read,
            tools::list,
            "List a server's pinned and quarantined tools",
        )
        .returns::<api::ServerTools>()
        .for_teams(),
        get(
            "servers/{name}/exits",
            Read,
            processes::exits,
            "Get a server's last exit on each node",
        )
        .returns::<api::ServerExits>()
        .for_teams(),
        post(
            "servers/{name}/stderr",
            ReadPayloads,
            processes::stderr,
            "Get a server's last exits with their stderr, and record that",
        )
        .returns::<api::ServerExits>(),
        post(
            "servers/{name}/restart",
            Administer,
            processes::restart,
            "End a server's processes on every node",
        )
        .returns::<api::ServerRestart>()
        .for_teams(),
        post("servers/{name}/accept", Administer, tools::accept, "Accept tool definitions")
            .returns::<api::ServerTools>()
            .may_wait()
            .for_teams(),
        post("servers/{name}/oauth", Administer, oauth::begin, "Start upstream OAuth for a server")
            .returns::<api::ConnectBegun>()
            .may_wait(),
        put(
            "servers/{name}/oauth",
            Administer,
            oauth::finish,
            "Complete upstream OAuth for a server",
        )
        .returns::<api::Server>()
        .may_wait(),
        delete(
            "servers/{name}/oauth",
            Administer,
            oauth::disconnect,
            "Disconnect upstream OAuth for a server",
        )
        .returns::<api::Disconnected>(),
        get(
            "servers/{name}/recommendation",
            Read,
            tools::recommendation,
            "Recommend a policy for a server's accepted tools",
        )
        .returns::<api::ServerRecommendation>()
        .for_teams(),
        post(
            "servers/{name}/test",
            Administer,
            handlers::test,
            "Connect to a server and list its tools",
        )
        .returns::<api::Server>()
        .for_teams(),
        post(
            "servers/{name}/reject",
            Administer,
            tools::reject,
            "Mark a quarantined tool definition as rejected",
        )
        .takes::<api::ToolRejection>()
        .returns::<api::ServerTools>()
        .may_wait()
        .for_teams(),
    ]
}
