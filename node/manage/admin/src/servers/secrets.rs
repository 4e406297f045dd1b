//! Finds secrets that are written out in a server's definition, where a reference belongs.

use tollbook_api::ServerConfig;
use tollbook_clients::literal_secrets;

/// The placeholder for a secret in an export.
pub(crate) const HIDDEN: &str = "<redacted>";

/// Replaces each secret, and returns the paths of the fields that have one or had one.
pub(crate) fn hide(server: &mut ServerConfig) -> Vec<Vec<String>> {
    let mut fields = Vec::new();
    let mut hide_in = |path: &[&str], name: &str, text: &mut String| {
        let plain = text.strip_prefix("text:").unwrap_or(text);
        let secrets = literal_secrets(name, plain).into_iter().map(str::to_owned);
        for secret in secrets.collect::<Vec<_>>() {
            *text = text.replace(&secret, HIDDEN);
        }
        if text.contains(HIDDEN) {
            fields.push(path.iter().copied().map(str::to_owned).collect());
        }
    };
    if let Some(url) = &mut server.url {
        hide_in(&["url"], "", url);
    }
    for (section, values) in [("headers", &mut server.headers), ("env", &mut server.env)] {
        for (name, value) in values {
            hide_in(&[section, name], name, value);
        }
    }
    let mut flag = String::new();
    for word in &mut server.command {
        let name = std::mem::take(&mut flag);
        if word.starts_with("--") && !word.contains('=') {
            flag.clone_from(word);
        } else {
            // A flag is not the value of the preceding flag.
            let name = if word.starts_with("--") { "" } else { &name };
            hide_in(&["command"], name, word);
        }
    }
    fields.dedup();
    fields
}

/// What to write in place of a secret in a field that [`hide`] names.
pub(crate) fn advice(field: &str) -> &'static str {
    if field == "command" {
        "store it with `tollbook credential set`, and pass it in an environment variable with the \
         value `{stored:NAME}`, because a command's references are not expanded"
    } else {
        "store it with `tollbook credential set`, and write `{stored:NAME}` in its place"
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn hidden(server: Value) -> (Vec<String>, String) {
        let mut server: ServerConfig = serde_json::from_value(server).unwrap();
        let fields = hide(&mut server).into_iter().map(|path| path.join("."));
        (fields.collect(), serde_json::to_string(&server).unwrap())
    }

    #[test]
    fn a_secret_is_found_in_each_field_that_can_hold_one() {
        for (server, field) in [
            (json!({"url": "https://h/mcp?x=1&api_key=canary-91b2"}), "url"),
            (
                json!({"headers": {"Authorization": "text:Bearer canary-91b2"}}),
                "headers.Authorization",
            ),
            (json!({"headers": {"X-Api-Key": "text:canary-91b2"}}), "headers.X-Api-Key"),
            (json!({"env": {"PGPASSWORD": "text:canary-91b2"}}), "env.PGPASSWORD"),
            (json!({"command": ["s", "--token", "canary-91b2"]}), "command"),
            (json!({"command": ["s", "--api-key=canary-91b2"]}), "command"),
            (json!({"command": ["s", "postgres://app:canary-91b2@db/shop"]}), "command"),
        ] {
            let (fields, text) = hidden(server);
            assert_eq!(fields, [field], "{text}");
            assert!(!text.contains("canary"), "{text}");
        }
    }

    #[test]
    fn references_and_ordinary_values_are_no_secrets() {
        for server in [
            json!({"url": "https://h/mcp?api_key={stored:shop}&toolsets=repos,issues"}),
            json!({"url": "https://h/v1/0192f0c1-2b3a-7cde-8f01-23456789abcd/mcp"}),
            json!({"headers": {"Authorization": "Bearer {own:git}", "X-Key": "stored:long-name"}}),
            json!({"env": {"AUTH_MODE": "text:service-account", "USE_TOKEN": "text:false"}}),
            json!({"env": {"SSH_KEY": "text:/etc/ssh/deploy_key", "TOKEN": "file:/run/token"}}),
            json!({"command": ["npx", "-y", "@a/server@1.2", "--key-file", "/etc/a.key"]}),
            json!({"command": ["s", "--max-tokens", "10000000", "--no-token", "--port=80"]}),
            json!({"command": ["docker", "run", "-e", "GITHUB_TOKEN", "ghcr.io/github/server"]}),
        ] {
            let (fields, text) = hidden(server);
            assert!(fields.is_empty(), "{text}");
        }
    }
}
