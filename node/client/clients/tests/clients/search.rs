//! Tests that secrets are found anywhere in a file, and files in all their usual locations.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use tollbook_clients::{Client, Folders, ImportAction, SkipReason, System, backup_of, read};

/// The locations of the secrets in a file.
fn places(client: Client, file: &Value) -> Vec<String> {
    let text = file.to_string();
    let import = read(client, &text, &[]).unwrap();
    let in_entries = import.entries().iter().flat_map(|entry| &entry.secrets);
    let places: Vec<_> = in_entries.chain(import.elsewhere()).map(|one| one.at.clone()).collect();
    assert_eq!(import.has_plaintext_secret(), !places.is_empty());
    places
}

#[test]
fn a_secret_is_found_inside_of_any_value_of_an_entry() {
    let (plain, key) = ("swordfish", format!("ghp_{}", "a1B2c3".repeat(6)));
    let settings = json!({"apiKey": plain}).to_string();
    for (entry, place) in [
        (json!({"env": {"PGPASSWORD": plain}}), "env.PGPASSWORD"),
        (json!({"env": {"MYSQL_PWD": plain}}), "env.MYSQL_PWD"),
        (json!({"env": {"GH": key}}), "env.GH"),
        (json!({"env": {"CONFIG": settings}}), "env.CONFIG"),
        (json!({"env": {"DB": format!("Server=db;Password={plain}")}}), "env.DB"),
        (json!({"env": {"DB": format!("host=db password={plain}")}}), "env.DB"),
        (json!({"env": {"DSN": format!("app:{plain}@tcp(db:3306)/x")}}), "env.DSN"),
        (json!({"env": {"SECRET": "/x7Gk2Qp9".repeat(4)}}), "env.SECRET"),
        (json!({"args": ["--config", settings]}), "args.1"),
        (json!({"args": [format!("--config={settings}")]}), "args.0"),
        (json!({"args": ["-c", format!("notes --token {plain}")]}), "args.1"),
        (json!({"args": ["serve", key]}), "args.1"),
        (json!({"command": format!("env API_KEY={plain} npx a")}), "command"),
        (json!({"options": {"list": [key]}}), "options.list.0"),
        (json!({"url": "https://a.example/", "headers": {"X-Mine": key}}), "headers.X-Mine"),
        (json!({"url": format!("https://a.example/?k={key}")}), "query.k"),
    ] {
        let file = json!({"mcpServers": {"one": entry}});
        assert_eq!(places(Client::Cursor, &file), [place], "{entry}");
    }
    let harmless = json!({"mcpServers": {"one": {
        "command": "npx -y a-server --port 80",
        "args": ["--config", r#"{"apiKey":"${KEY}","region":"eu"}"#],
        "env": {"PWD": "/home/ann", "MAX_TOKENS": "4096", "DB": "Server=db;Password=${PW}"},
    }}});
    assert_eq!(places(Client::Cursor, &harmless), [""; 0]);
}

#[test]
fn the_path_of_a_key_file_is_no_secret() {
    for path in ["/a/b.json", "/k/p-4f8a9b2c1d3e.json", r"C:\keys\a.pem", "~/.ssh/id_rsa", "a.json"]
    {
        let file = json!({"mcpServers": {"one": {
            "command": "npx",
            "args": ["--credentials", path],
            "env": {"GOOGLE_APPLICATION_CREDENTIALS": path},
        }}});
        assert_eq!(places(Client::Cursor, &file), [""; 0], "{path}");
    }
}

#[test]
fn a_secret_is_found_outside_the_field_that_the_client_reads() {
    let servers = json!({"one": {"command": "a", "env": {"TOKEN": "swordfish"}}});
    for (client, file) in [
        (Client::VsCode, json!({"mcpServers": servers})),
        (Client::VsCode, json!({"mcp": {"servers": servers}})),
        (Client::Cursor, json!({"servers": servers})),
    ] {
        assert_eq!(places(client, &file), ["env.TOKEN"], "{file}");
    }
    let file = json!({"theme": "dark", "model": {"api_key": "x7Gk2Qp9".repeat(3)}});
    assert_eq!(places(Client::Zed, &file), ["model.api_key"]);
}

#[test]
fn files_are_looked_for_where_the_environment_moves_them() {
    let folders = Folders {
        system: System::Linux,
        home: Path::new("/h"),
        app_data: None,
        project: Path::new("/p"),
    };
    let variable = |name: &str| Some(Path::new("/").join(name));
    for (client, file) in [
        (Client::Zed, "/p/.zed/settings.json"),
        (Client::Zed, "/XDG_CONFIG_HOME/zed/settings.json"),
        (Client::VsCode, "/XDG_CONFIG_HOME/Code/User/mcp.json"),
        (Client::VsCode, "/h/.config/Code/User/settings.json"),
        (Client::Opencode, "/p/.opencode/opencode.jsonc"),
        (Client::Opencode, "/XDG_CONFIG_HOME/opencode/opencode.jsonc"),
        (Client::Opencode, "/OPENCODE_CONFIG"),
        (Client::Codex, "/CODEX_HOME/config.toml"),
        (Client::ClaudeCode, "/CLAUDE_CONFIG_DIR/.claude.json"),
    ] {
        let files = client.searched_files(&folders, &variable);
        assert!(files.contains(&PathBuf::from(file)), "{file}");
    }
}

const ID: &str = "7f3c9a52-1b4e-4d6a-8c2f-5e9b0a7d3c41";

#[test]
fn the_gateways_own_url_is_no_secret_and_is_not_moved() {
    let token = format!("Bearer tbg_{}", "a1B2c3".repeat(7));
    for path in [&format!("{ID}/"), ID, "A1b2C3d4E5f6G7h8I9j0K/", "shop/", "~search/", ""] {
        let url = format!("https://gateway.example/tools/mcp/{path}");
        let with = |value: &str| json!({"url": url, "headers": {"Authorization": value}});
        for (entry, wanted) in [
            (with("Bearer ${TOLLBOOK_SHOP}"), &[][..]),
            (with(&token), &["headers.Authorization"]),
            (json!({"command": "tollbook", "args": ["connect", url, "--sign-in"]}), &[]),
        ] {
            let file = json!({"mcpServers": {"one": entry}});
            assert_eq!(places(Client::ClaudeCode, &file), wanted, "{entry}");
            let text = file.to_string();
            let import = read(Client::ClaudeCode, &text, &[]).unwrap();
            let does = &import.entries()[0].does;
            assert!(matches!(does, ImportAction::List(SkipReason::BehindGateway)), "{entry}");
            for (gateway, word) in [
                ("gateway.example:443", "behind_gate"),
                ("gateway.example:7300", "unknown_gateway"),
                ("other.example:443", "unknown_gateway"),
            ] {
                let import = read(Client::ClaudeCode, &text, &[gateway]).unwrap();
                let found = &import.entries()[0];
                let is_listed = matches!(found.does, ImportAction::List(why) if why.word() == word);
                assert!(is_listed, "{gateway}: {found:?}");
                assert_eq!(found.secrets.len(), wanted.len(), "{gateway}: {found:?}");
            }
        }
    }
}

#[test]
fn a_key_in_a_url_like_the_gateways_is_still_a_secret() {
    let (ours, other) = ("Bearer ${TOLLBOOK_SHOP}", "Bearer ${MY_TOKEN}");
    for (path, token, wanted) in [
        (format!("mcp/{ID}/"), None, &["path"][..]),
        (format!("mcp/{ID}"), Some(other), &["path"]),
        (format!("{ID}/mcp/"), Some(ours), &["path"]),
        ("mcp/shop/?key=swordfish".to_owned(), Some(ours), &["query.key"]),
        (format!("mcp/{ID}/"), Some(other), &[]),
        ("mcp/github-enterprise-2024".to_owned(), None, &[]),
    ] {
        let url = format!("https://a.example/{path}");
        let entry = json!({"url": url, "headers": {"Authorization": token}});
        let file = json!({"mcpServers": {"one": entry}});
        assert_eq!(places(Client::ClaudeCode, &file), wanted, "{entry}");
    }
}

#[test]
fn a_backup_is_recognised_by_its_name() {
    for (name, original) in [
        (".claude.json.backup", Some(".claude.json")),
        (".claude.json.corrupted.1798372392414", Some(".claude.json")),
        ("settings.json.orig", Some("settings.json")),
        ("settings_backup.json", Some("settings.json")),
        ("opencode.jsonc.tui-migration.bak", Some("opencode.jsonc")),
        ("config.toml~", Some("config.toml")),
        ("mcp.json.2026-01-31", Some("mcp.json")),
        ("opencode.jsonc", None),
        (".mcp.json.example", None),
        ("mcp.json.tollbook-old.0123456789abcdef", None),
    ] {
        assert_eq!(backup_of(name).as_deref(), original, "{name}");
    }
}
