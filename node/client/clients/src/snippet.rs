//! Generates the configuration snippet that connects a client to one server through the gateway.

use std::path::Path;

use crate::client::{Client, Folders, System, TokenReference};
use crate::edit::{GatewayLink, arguments, authorization, question, quoted};

/// The gateway's path for tool search.
const SEARCH_PATH: &str = "/mcp/~search/";
/// Codex asks its user before each call of `tools_call`, which may run any tool.
const CODEX_APPROVAL: &str = "# Without this, `codex exec` cancels every call. The gateway's \
    policy still applies.\ndefault_tools_approval_mode = \"approve\"\n";

/// The instructions for connecting a client to one server. They contain no token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snippet {
    /// The text to paste.
    pub text: String,
    /// One sentence on where to put it.
    pub place: String,
    /// One sentence on how the client gets the token.
    pub token: String,
}

/// Generates the entry for a server that is called `server` in the client, with a variable or a
/// prompt in place of the token if the client supports one. `system` determines file locations and
/// how variables are set; [`System::HERE`] is the current one.
pub fn snippet(client: Client, server: &str, link: &GatewayLink, system: System) -> Snippet {
    let text = if client == Client::Codex {
        let is_bare = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        let name = if !server.is_empty() && server.chars().all(is_bare) {
            server.to_owned()
        } else {
            quoted(server)
        };
        let is_search = link.endpoint.ends_with(SEARCH_PATH);
        let approval = if is_search { CODEX_APPROVAL } else { "" };
        format!(
            "[mcp_servers.{name}]\nurl = {}\nbearer_token_env_var = {}\n{approval}",
            quoted(&link.endpoint),
            quoted(&link.variable)
        )
    } else {
        json(client, server, link)
    };
    let place = place(client, system);
    let token = token(client, link, system);
    Snippet { text, place, token }
}

fn json(client: Client, server: &str, link: &GatewayLink) -> String {
    let mut members = Vec::new();
    if client.reference() == TokenReference::Connect {
        members.push(("command", quoted(&link.executable)));
        members.push(("args", arguments(link)));
    } else {
        if matches!(client, Client::ClaudeCode | Client::Cline | Client::Opencode | Client::VsCode)
        {
            members.push(("type", quoted(client.http())));
        }
        let address = if client == Client::Gemini {
            "httpUrl"
        } else if client == Client::Windsurf {
            "serverUrl"
        } else {
            "url"
        };
        members.push((address, quoted(&link.endpoint)));
        let value = quoted(&authorization(client, server, link));
        members.push(("headers", format!("{{ \"Authorization\": {value} }}")));
        // Otherwise it starts a sign-in when the token is rejected, and hides the reason.
        if client == Client::Opencode {
            members.push(("oauth", "false".to_owned()));
        }
    }
    let mut text = "{\n".to_owned();
    if client == Client::VsCode {
        text.push_str(&format!("  \"inputs\": [\n    {}\n  ],\n", question(server)));
    }
    let holder = quoted(client.servers());
    let name = quoted(server);
    text.push_str(&format!("  {holder}: {{\n    {name}: {{\n"));
    let members = members.iter().map(|(name, value)| format!("      \"{name}\": {value}"));
    text.push_str(&members.collect::<Vec<_>>().join(",\n"));
    text.push_str("\n    }\n  }\n}\n");
    text
}

fn place(client: Client, system: System) -> String {
    let is_windows = system == System::Windows;
    let files = client.files(&Folders {
        system,
        home: Path::new(if is_windows { "%USERPROFILE%" } else { "~" }),
        app_data: is_windows.then_some(Path::new("%APPDATA%")),
        project: Path::new(""),
    });
    let files = files.iter().map(|file| {
        let file = file.display().to_string();
        let file = if is_windows { file.replace('/', "\\") } else { file };
        format!("`{file}`")
    });
    let files = files.collect::<Vec<_>>().join(" or ");
    if client == Client::Codex {
        return format!("Add this to the end of {files}.");
    }
    format!(
        "Add this to {files}. If the file already has `{}`, add only the server to it{}.",
        client.servers(),
        if client == Client::VsCode { ", and the prompt to `inputs`" } else { "" }
    )
}

fn token(client: Client, link: &GatewayLink, system: System) -> String {
    let title = client.title();
    let variable = &link.variable;
    match client.reference() {
        TokenReference::Connect => format!(
            "Save the grant's token in `{}`, readable only by you. {title} starts `tollbook \
             connect`, which reads the token from that file.",
            link.token_file
        ),
        TokenReference::Prompt => {
            format!(
                "{title} asks for the grant's token when it first starts the server, and stores it."
            )
        }
        TokenReference::Variable(..) | TokenReference::VariableByName => {
            let is_of_shell = matches!(
                client,
                Client::ClaudeCode | Client::Codex | Client::Gemini | Client::Opencode
            );
            let how = match system {
                System::Windows => format!("run `setx {variable} TOKEN`"),
                _ if is_of_shell => {
                    format!("add `export {variable}=TOKEN` to your shell profile")
                }
                // Applications started from the desktop do not see the shell's variables.
                System::Mac => format!("run `launchctl setenv {variable} TOKEN` after each login"),
                System::Linux => format!(
                    "add `{variable}=TOKEN` to `~/.config/environment.d/tollbook.conf` and log in \
                     again"
                ),
            };
            format!("Set `{variable}` to the grant's token: {how}, then restart {title}.")
        }
    }
}
