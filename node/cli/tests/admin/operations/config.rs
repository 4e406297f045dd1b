//! `config check`, `config show` and `config reload`.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::time::Duration;

use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

use tollbook_control::config::KEYS;
use tollbook_kit::{assert_has, code, output_of, retry, stderr, stdout};

use super::fixture::{PackagedNode, tollbook};

fn setting(node: &PackagedNode, key: &str) -> Value {
    let all = node.json("config show");
    let mut all = all.as_array().unwrap().iter();
    all.find(|one| one["key"] == key).unwrap().clone()
}

#[test]
fn show_names_the_source_of_each_value_that_the_node_uses() {
    let mut node = PackagedNode::new();
    node.configure("[limits]\nbody_bytes = \"1.5 MiB\"\nheaders = 50\n");
    node.start_with(|serve| _ = serve.env("TOLLBOOK_LIMITS_HEADERS", "60"));
    let site = node.path("site.toml");
    for (key, value, source) in [
        ("limits.body_bytes", "\"1536KiB\"", format!("{site}:6")),
        ("limits.headers", "60", "environment variable TOLLBOOK_LIMITS_HEADERS".to_owned()),
        ("limits.sources", "64", "default".to_owned()),
        ("node.id", "1", node.path("data/tollbook.toml:11")),
    ] {
        let found = setting(&node, key);
        assert_eq!((&found["value"], &found["source"]), (&json!(value), &json!(source)));
    }
    // For a stopped node, the files are read, including the one that was only passed to `serve`.
    node.stop();
    assert_eq!(setting(&node, "limits.headers")["source"], format!("{site}:7"));
    // The settings of the first start were not copied into the data directory.
    node.configure("");
    assert_eq!(setting(&node, "limits.body_bytes")["source"], "default");
}

#[test]
fn a_reload_takes_effect_without_a_restart() {
    let node = PackagedNode::serving("");
    assert!(!node.allows_host("mcp.example"));
    node.configure(
        "[http]\nallowed_hosts = [\"mcp.example\"]\n[deadlines]\nhead = \"0.5s\"\n\
         [log]\nlevel = \"info,tollbook_gate=debug\"\n",
    );
    assert_eq!(setting(&node, "deadlines.head")["pending"], "\"500ms\"");
    let changed = json!(["http.allowed_hosts", "log.level", "deadlines.head"]);
    assert_eq!(node.json("config reload")["changed"], changed);
    assert!(node.allows_host("mcp.example"));
    // The new timeout applies. Before the reload, an idle connection stayed open for 30 s.
    let mut idle = node.connect("data");
    idle.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    idle.read_to_end(&mut Vec::new()).unwrap();
    node.await_log("DEBUG");

    node.configure("");
    kill_process(node.pid(), Signal::HUP).unwrap();
    retry(|| (!node.allows_host("mcp.example")).then_some(()).ok_or_else(|| node.log()));
}

#[test]
fn a_reload_applies_everything_or_nothing() {
    let node = PackagedNode::serving("");
    let good = "[http]\nallowed_hosts = [\"mcp.example\"]\n";
    for (rest, error, part) in [
        ("[log]\nlevel = \"warning\"\n", "TB-CONFIG-VALUE", "`warning`, which is not a level"),
        ("[limits]\ncalls = 7\n", "TB-CONFIG-RESTART", "need a restart: `limits.calls`"),
        ("[limits]\ncalls = \"7\"\n", "TB-CONFIG-VALUE", "site.toml:8: `limits.calls`"),
        ("[limits\n", "TB-CONFIG-SYNTAX", "site.toml:7: not valid TOML"),
        ("[upstream]\nca_file = \"/missing\"\n", "TB-NODE-TLS", "`upstream.ca_file`"),
    ] {
        node.configure(&format!("{good}{rest}"));
        let refused = node.run("config reload");
        assert_eq!(code(&refused), 2, "{refused:?}");
        assert_has(&stderr(&refused), &format!("error[{error}]: nothing was reloaded"));
        assert_has(&stderr(&refused), part);
        assert!(!node.allows_host("mcp.example"));
    }
    node.configure("[log]\nlevle = \"debug\"\n");
    kill_process(node.pid(), Signal::HUP).unwrap();
    node.await_log("site.toml:6: unknown key `levle`; did you mean `level`?");
    assert_eq!(code(&node.run("status")), 0);
}

#[test]
fn check_needs_no_data_directory_and_names_the_line() {
    let node = PackagedNode::new();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let cases: [(Vec<u8>, i32, &str); 10] = [
        (b"[cluster]\norigin = \"a\"\n".to_vec(), 2, "name the audit log with `bootstrap.origin`"),
        (b"[bootstrap]\njoin_token_file = \"/t\"\n".to_vec(), 2, "`bootstrap.nodes` is missing"),
        (
            b"[bootstrap]\nsecret_file = \"/s\"\nnodes = [\"node=a:1\", \"b=b:1\"]".to_vec(),
            2,
            "set it to `0.0.0.0:1`",
        ),
        (Vec::new(), 0, "the configuration is valid"),
        (utf16("\u{feff}[deadlines]\r\ncall = \"1h30m\"\r\n"), 0, "is valid"),
        (b"\n# caf\xe9\n".to_vec(), 2, "file.toml:2: not valid TOML: the text is not UTF-8"),
        (b"[tls]\nkey = \"/k\"\n".to_vec(), 2, "file.toml:2: `tls.certificate` is missing"),
        (b"[listen]\ndata = \"0.0.0.0:1\"\n".to_vec(), 2, "other machines without TLS"),
        (b"[log]\nlevel = \"verbose\"\n".to_vec(), 2, "`verbose`, which is not a level"),
        (b"[seal]\nkey = \"hunter2\"\n".to_vec(), 2, "`seal.key` cannot be `…`"),
    ];
    for (content, exit, part) in cases {
        let file = node.write("file.toml", content);
        let checked = output_of(
            tollbook().env_remove("TOLLBOOK_DIR").args(["config", "check", "--config", &file]),
        );
        assert_eq!(code(&checked), exit, "{checked:?}");
        assert_has(&(stdout(&checked) + &stderr(&checked)), part);
    }
}

#[test]
fn the_helm_chart_lists_every_setting() {
    let file = "deploy/helm/tollbook/files/settings.txt";
    let text = std::fs::read_to_string(format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR")));
    let listed: BTreeSet<String> = text.unwrap().lines().map(str::to_owned).collect();
    let known: BTreeSet<String> = KEYS.iter().map(ToString::to_string).collect();
    let wrong: Vec<_> = known.symmetric_difference(&listed).collect();
    assert!(wrong.is_empty(), "add or remove in {file}: {wrong:?}");
}
