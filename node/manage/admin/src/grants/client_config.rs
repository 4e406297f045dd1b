//! A grant's entry in the configuration of each known MCP client.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use http::header::USER_AGENT;
use http::{HeaderMap, StatusCode};

use tollbook_api::{ClientLines, Grant};
use tollbook_clients::{Client, GatewayLink, System, snippet, variable};

use super::handlers;
use super::operations::find;
use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond;

pub(crate) async fn show(
    State(context): State<Arc<AdminContext>>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, AdminApiError> {
    let grant = context
        .replica
        .read(|state| find(state, &name).map(|it| handlers::shown(&context, state, it)))?;
    respond::object(StatusCode::OK, &lines(&grant, system(&headers)), None)
}

/// Guesses the browser's operating system from `User-Agent`.
pub(crate) fn system(headers: &HeaderMap) -> System {
    let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    let mut known = [("Windows", System::Windows), ("Mac", System::Mac)].into_iter();
    let found = known.find(|(name, _)| agent.is_some_and(|agent| agent.contains(name)));
    found.map_or(System::Linux, |(_, system)| system)
}

pub(crate) fn lines(grant: &Grant, system: System) -> Vec<ClientLines> {
    if grant.hooks {
        return vec![hook_lines(grant)];
    }
    let (server, endpoint) = grant.client_entry();
    let token = grant.token_name(endpoint);
    let link = GatewayLink {
        endpoint: endpoint.to_owned(),
        variable: variable(token),
        executable: "tollbook".to_owned(),
        token_file: format!("/path/to/{token}.token"),
    };
    let clients = Client::ALL.map(|client| {
        let lines = snippet(client, server, &link, system);
        ClientLines {
            client: client.title().to_owned(),
            text: lines.text,
            place: lines.place,
            token: lines.token,
        }
    });
    clients.into()
}

/// Hooks are set up by an administrator's files, so this gives the command that writes them.
fn hook_lines(grant: &Grant) -> ClientLines {
    ClientLines {
        client: "Claude Code, Codex and Gemini CLI".to_owned(),
        text: format!(
            "tollbook client config --managed --gateway {} --out managed",
            grant.endpoint
        ),
        place: "An administrator installs the files that this command writes.".to_owned(),
        token:
            "Set `TOLLBOOK_HOOK_TOKEN` to the token. It works only for hooks. With SSO there is \
                none: the files need `--sign-in` and the SSO listener's URL."
                .to_owned(),
    }
}
