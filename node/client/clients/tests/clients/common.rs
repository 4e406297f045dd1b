//! Renders an import report as readable JSON.

use serde_json::{Value, json};

use tollbook_clients::{
    Client, GatewayLink, Import, ImportAction, PlaintextSecret, ServerEntry, read, variable,
};

/// The gateway's host in all test files.
pub(crate) const GATEWAY: &str = "gate.acme.example";

/// A gateway link whose parts are easy to find in a file.
pub(crate) fn link(server: &str) -> GatewayLink {
    GatewayLink {
        endpoint: format!("@{{endpoint:{server}}}"),
        variable: variable(server),
        executable: "@{tollbook}".to_owned(),
        token_file: format!("@{{token:{server}}}"),
    }
}

/// The file after importing all entries that can be moved.
pub(crate) fn edited(import: &Import<'_>) -> String {
    let edited = import.edit(|server| Some(link(server.name())));
    edited.expect("what comes out can be read").to_string()
}

/// The import report for this text, and the rewritten text if it differs.
pub(crate) fn said(client: Client, text: &str) -> (Value, Option<String>) {
    let import = match read(client, text, &[GATEWAY]) {
        Ok(import) => import,
        Err(error) => {
            let broken = format!("line {}", error.line);
            return (json!({ "client": client.name(), "exit": 4, "broken": broken }), None);
        }
    };
    let entries: Vec<Value> = import.entries().iter().map(entry).collect();
    let exit = if import.has_plaintext_secret() { 3 } else { 0 };
    let mut said = json!({ "client": client.name(), "exit": exit, "entries": entries });
    let in_comments = import.in_comments().iter();
    let in_comments: Vec<&str> = in_comments.map(|one| one.value.expose()).collect();
    if !in_comments.is_empty() {
        said["in_comments"] = json!(in_comments);
    }
    let after = edited(&import);
    (said, (after != text).then_some(after))
}

fn entry(entry: &ServerEntry) -> Value {
    let secret = |one: &PlaintextSecret| json!({ "at": one.at, "value": one.value.expose() });
    let secrets: Vec<Value> = entry.secrets.iter().map(secret).collect();
    match &entry.does {
        ImportAction::List(why) => {
            json!({ "at": entry.at, "does": "list", "why": why.word(), "secrets": secrets })
        }
        ImportAction::Move(server) => {
            let credentials = server.credentials();
            let credentials = credentials.map(|(name, secret)| (name, json!(secret.expose())));
            json!({
                "at": entry.at,
                "does": "move",
                "secrets": secrets,
                "server": {
                    "name": server.name(),
                    "url": server.url(),
                    "transport": server.transport().word(),
                    "headers": server.headers(),
                },
                "credentials": credentials.collect::<serde_json::Map<_, _>>(),
            })
        }
    }
}
