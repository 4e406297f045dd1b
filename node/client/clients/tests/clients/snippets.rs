//! Tests of the generated configuration snippets.

use std::path::Path;

use tollbook_clients::{
    Client, Folders, GatewayLink, ImportAction, SkipReason, System, read, snippet, variable,
};

fn link() -> GatewayLink {
    GatewayLink {
        endpoint: "https://gate.acme.example/mcp/0197d3c8-4a10-7c3e-9a55-1f2e3d4c5b6a/".to_owned(),
        variable: variable("my shop"),
        executable: "C:\\Tools\\tollbook.exe".to_owned(),
        token_file: "/home/me/.tollbook/shop.token".to_owned(),
    }
}

#[test]
fn each_clients_snippet_parses_and_points_to_the_gateway() {
    for client in Client::ALL {
        let snippet = snippet(client, "my shop", &link(), System::HERE);
        let import = read(client, &snippet.text, &[]);
        let import = import.expect("it is a whole file");
        let [entry] = import.entries() else {
            panic!("one entry, not {import:?}");
        };
        assert_eq!(entry.at.last().map(String::as_str), Some("my shop"));
        let ImportAction::List(why) = entry.does else {
            panic!("{client}: it leads to the gate, and is no server to move");
        };
        assert_eq!(why, SkipReason::BehindGateway, "{client}");
        assert!(!import.has_plaintext_secret(), "{client}: {import:?}");
        assert!(snippet.place.contains('`') && snippet.place.ends_with('.'));
        assert!(snippet.token.contains("token") && snippet.token.ends_with('.'));
    }
}

#[test]
fn a_snippet_says_where_it_goes_and_how_the_token_gets_there() {
    let codex = snippet(Client::Codex, "shop", &link(), System::Linux);
    assert_eq!(
        codex.text,
        "[mcp_servers.shop]\nurl = \
         \"https://gate.acme.example/mcp/0197d3c8-4a10-7c3e-9a55-1f2e3d4c5b6a/\"\n\
         bearer_token_env_var = \"TOLLBOOK_MY_SHOP\"\n"
    );
    assert_eq!(
        codex.place,
        "Add this to the end of `.codex/config.toml` or `~/.codex/config.toml`."
    );
    assert_eq!(
        codex.token,
        "Set `TOLLBOOK_MY_SHOP` to the grant's token: add `export TOLLBOOK_MY_SHOP=TOKEN` to your \
         shell profile, then restart Codex."
    );
    let cursor = snippet(Client::Cursor, "shop", &link(), System::Windows);
    assert_eq!(
        cursor.place,
        "Add this to `.cursor\\mcp.json` or `%USERPROFILE%\\.cursor\\mcp.json`. If the file \
         already has `mcpServers`, add only the server to it."
    );
    assert!(cursor.token.contains("`setx TOLLBOOK_MY_SHOP TOKEN`"));
}

#[test]
fn codex_approves_the_calls_of_tool_search_only() {
    let link =
        GatewayLink { endpoint: "https://gate.acme.example/mcp/~search/".to_owned(), ..link() };
    let text = snippet(Client::Codex, "all", &link, System::Linux).text;
    let file: toml::Table = text.parse().unwrap();
    let mode = file["mcp_servers"]["all"]["default_tools_approval_mode"].as_str();
    assert_eq!(mode, Some("approve"));
    assert!(text.contains("`codex exec`"), "{text}");
}

#[test]
fn opencode_gets_a_remote_server_with_a_variable() {
    let text = snippet(Client::Opencode, "shop", &link(), System::Linux).text;
    let wanted = serde_json::json!({"mcp": {"shop": {
        "type": "remote",
        "url": link().endpoint,
        "headers": {"Authorization": "Bearer {env:TOLLBOOK_MY_SHOP}"},
        "oauth": false,
    }}});
    assert_eq!(text.parse::<serde_json::Value>().unwrap(), wanted);
}

#[test]
fn every_usual_path_is_detected_as_its_client() {
    for system in [System::Linux, System::Mac, System::Windows] {
        let folders = Folders {
            system,
            home: Path::new("/home/me"),
            app_data: None,
            project: Path::new("/home/me/work/shop"),
        };
        for client in Client::ALL {
            let files = client.files(&folders);
            assert!(!files.is_empty());
            for file in files {
                assert_eq!(Client::of(&file), Some(client), "{}", file.display());
            }
            assert_eq!(client.name().parse(), Ok(client));
        }
    }
    assert_eq!(Client::of(Path::new("notes.txt")), None);
    assert_eq!(Client::of(Path::new("settings.json")), None);
    assert!("emacs".parse::<Client>().is_err());
}
