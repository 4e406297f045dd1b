//! Configuration files with mistakes, or with other systems' encodings and line endings.

use std::fmt::Write as _;
use std::fs;

use serde_json::json;

use tollbook_kit::assert_has;

use super::{OPEN, stdout};
use crate::tools::fixture::ClusterFixture;

const SERVER: &str = "servers:\n  s:\n    url: http://127.0.0.1:9/mcp\n";

/// What follows [`SERVER`], the line of the error, and a part of its message.
const MISTAKES: [(&str, u32, &str); 22] = [
    ("    headers:\n      X-Key: {stored:key}", 5, "put quotes"),
    ("grants:\n  g:", 5, "remove a section"),
    ("x-a: 1\ngrnts: {}", 5, "grnts"),
    ("    command: npx", 4, "expected a list"),
    ("    networks:", 4, "expected a list"),
    ("    heders: {}", 4, "heders"),
    ("    url: http://127.0.0.1:8/mcp", 4, "url"),
    ("  s:\n    url: http://127.0.0.1:8/mcp", 4, "duplicate"),
    ("---\nservers:\n  s: {url: 'http://127.0.0.1:8/'}", 6, "also defined"),
    ("grants:\n  g:\n    server: t", 6, "server `t` is neither"),
    ("grants:\n  g:\n    server: s\n    policy: p", 7, "policy `p` is neither"),
    ("grants:\n  g:\n    server: s\n    expires: soon", 7, "soon"),
    ("    headers:\n      Authorization: Bearer canary-91b2e0c4", 5, "stored:"),
    ("    headers:\n      X-Api-Key: text:canary-91b2e0c4", 5, "contains a secret"),
    ("policies:\n  p:\n    file: gone.json", 6, "cannot read"),
    ("policies:\n  p:\n    document:\n      version: '1'\n      defualt: allow", 8, "defualt"),
    ("roles:\n  bob:\n    role: root", 6, "root"),
    ("grants:\n  g:\n    server: s\n    binding:", 7, "`binding` has no value"),
    ("grants:\n  g:\n    server: s\n    issuer: null", 7, "lift its restriction"),
    ("roles:\n  bob: {role: approver, servers: }", 5, "lift its restriction"),
    ("    ca:", 4, "lift its restriction"),
    ("    tools:\n      # a: []", 4, "lift its restriction"),
];

#[test]
fn each_mistake_is_refused_with_its_file_and_line_and_changes_nothing() {
    let fixture = ClusterFixture::of(1, "");
    let before = fixture.records("admin");
    for (rest, line, part) in MISTAKES {
        let file = fixture.file("c.yaml", &format!("{SERVER}{rest}\n"));
        let said = fixture.run(&format!("apply {file}"), 2);
        assert_has(&said, &format!("{file}:{line}: "));
        assert_has(&said, part);
        assert!(!said.contains("canary"), "{said}");
    }
    assert_eq!(fixture.records("admin"), before);
}

#[test]
fn the_admin_api_refuses_a_restriction_that_is_null() {
    let fixture = ClusterFixture::of(1, "");
    let assert_refused = |route: &str, body: &str, field: &str| {
        let response = fixture.api(0, &fixture.token(), route, body);
        assert_has(&response.body, &format!("`{field}` has no value"));
    };
    for (route, fields) in [
        ("POST grants", "binding issuer"),
        ("PUT servers/s", "ca client_certificate"),
        ("PUT checks/c", "ca"),
        ("PUT destinations/d", "ca"),
        ("PUT issuers/i", "ca"),
    ] {
        for field in fields.split(' ') {
            assert_refused(route, &json!({ field: null }).to_string(), field);
        }
    }
    for (section, fields) in [
        ("grants", "binding issuer owner"),
        ("roles", "servers"),
        ("servers", "ca client_certificate tools"),
    ] {
        for field in fields.split(' ') {
            let body = json!({ "configuration": { section: { "x": { field: null } } } });
            assert_refused("POST configuration/plan", &body.to_string(), field);
        }
    }
}

#[test]
fn an_alias_bomb_and_a_file_over_the_limit_are_refused() {
    let fixture = ClusterFixture::of(1, "");
    let mut bomb = "sso:\n  a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let aliases = vec![format!("*a{}", level - 1); 9].join(", ");
        writeln!(bomb, "  a{level}: &a{level} [{aliases}]").unwrap();
    }
    let large = "# ".to_owned() + &"x".repeat(128 << 20);
    for (text, part) in [(bomb, "fewer aliases"), (large, "128 MiB")] {
        let file = fixture.file("c.yaml", &text);
        let said = fixture.run(&format!("apply {file}"), 2);
        assert_has(&said, &format!("{file}:"));
        assert_has(&said, part);
    }
}

#[test]
fn files_from_windows_mean_the_same() {
    let fixture = ClusterFixture::of(1, "");
    let folder = fixture.home.path().join("config");
    fs::create_dir_all(folder.join("policies")).unwrap();
    let main = format!("{SERVER}policies:\n  p:\n    file: policies\\p.json\n");
    let files = [
        ("Main.YML", &*main),
        ("more.yaml", OPEN),
        ("policies/p.json", "{\n\"version\": \"1\"\n}\n"),
    ];
    let save = |encode: fn(String) -> Vec<u8>| {
        for (name, text) in files {
            fs::write(folder.join(name), encode(text.to_owned())).unwrap();
        }
    };
    let folder = folder.to_str().unwrap();
    save(String::into_bytes);
    stdout(&fixture, &["apply", folder]);
    save(|text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes());
    stdout(&fixture, &["plan", folder, "--prune"]);
    save(|text| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    });
    stdout(&fixture, &["plan", folder, "--prune"]);
}

#[test]
fn the_limit_on_expanded_values_holds_for_all_files_together() {
    let fixture = ClusterFixture::of(1, "");
    let folder = fixture.home.path().join("config");
    fs::create_dir(&folder).unwrap();
    for (anchor, aliases) in [(format!("[{}]", "x,".repeat(1000)), 600), ("x".repeat(1 << 16), 600)]
    {
        let text = format!("x-a: &a {anchor}\nx-b: [{}]\n", "*a,".repeat(aliases));
        for name in ["a.yaml", "b.yaml", "c.yaml"] {
            fs::write(folder.join(name), &text).unwrap();
        }
        let said = fixture.run(&format!("plan {}", folder.display()), 2);
        assert_has(&said, "b.yaml:");
        assert_eq!(said.matches("64 MiB together").count(), 1, "{said}");
    }
    let documents = |count| fixture.file("d.yaml", &"--- {}\n".repeat(count));
    fixture.run(&format!("plan {}", documents(2000)), 0);
    let said = fixture.run(&format!("plan {}", documents(50_001)), 2);
    assert_has(&said, "50000 documents");
}

fn denying(op: &str, value: &str) -> String {
    // The accent makes offsets in bytes differ from those in characters.
    let rule = format!("{{on_deny: é, conditions: [{{path: args.x, op: {op}, value: {value}}}]}}");
    format!("policies:\n  p:\n    document: {{version: '1', tools: {{t: {{deny_if: [{rule}]}}}}}}")
}

#[test]
fn a_value_that_means_something_else_gets_a_warning() {
    let fixture = ClusterFixture::of(1, "");
    let grant = |field| format!("grants:\n  g:\n    server: s\n    {field}");
    for (rest, part) in [
        (denying("in", "[main, 2]"), "`2` is read as the number 2,"),
        (denying("in", "[main, true]"), "the boolean true"),
        (denying("in", "[1.9, 1.10]"), "`1.10` is read as the number 1.1,"),
        (format!("x-n: &n +1555\n{}", denying("eq", "*n")), "`+1555` is read as"),
        (denying("eq", "'${DB}'"), "like a variable"),
        (grant("owner: ${USER}"), ":7: grants.g.owner: this looks like a variable"),
        (grant("expires:"), "has no value"),
        ("    ca: ''".into(), "restricts nothing"),
        ("    headers: {X-Team: 'text:${TEAM}'}".into(), "`X-Team` has a variable"),
        ("  t: {url: 'http://127.0.0.1:9/${STAGE}'}".into(), "URL has a variable"),
    ] {
        let file = fixture.file("c.yaml", &format!("{SERVER}{rest}\n"));
        assert_has(&fixture.run(&format!("plan {file}"), 3), part);
    }
    for empty in ["binding: {}", "binding: {networks: []}"] {
        let file = fixture.file("c.yaml", &format!("{SERVER}{}\n", grant(empty)));
        assert_has(&fixture.run(&format!("plan {file}"), 2), "remove it");
    }
}

#[test]
fn anchors_empty_sections_and_ordinary_numbers_get_no_warning() {
    let fixture = ClusterFixture::of(1, "");
    let anchors = "x-bot: &bot {server: s}\ngrants:\n  g: {<<: *bot, owner: 12e999}";
    for (rest, part) in [
        (anchors.to_owned(), "+ grant g"),
        ("    headers:\n      # none\ngrants:\n  # none\nsso:".into(), "1 to add"),
        (denying("gt", "1000.00"), "+ policy p"),
        (denying("in", "[1, 2.5, -3]"), "+ policy p"),
        (denying("in", "[all, 0, '0', '1.10']"), "+ policy p"),
    ] {
        let file = fixture.file("c.yaml", &format!("{SERVER}{rest}\n"));
        let said = fixture.run(&format!("plan {file}"), 3);
        assert_has(&said, part);
        assert!(!said.contains("c.yaml:"), "{said}");
    }
}
