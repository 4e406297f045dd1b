//! Configuration files with mistakes, and as other systems save them.

use std::fmt::Write as _;
use std::fs;

use super::{OPEN, stdout};
use crate::tools::office::{Office, assert_has};

const SERVER: &str = "servers:\n  s:\n    url: http://127.0.0.1:9/mcp\n";

/// What follows [`SERVER`], the line of the error, and a part of its message.
const MISTAKES: [(&str, u32, &str); 14] = [
    ("    headers:\n      X-Key: {stored:key}", 5, "put quotes"),
    ("grants:", 4, "remove a section"),
    ("    heders: {}", 4, "heders"),
    ("    url: http://127.0.0.1:8/mcp", 4, "url"),
    ("  s:\n    url: http://127.0.0.1:8/mcp", 4, "duplicate"),
    (
        "---\nservers:\n  s: {url: 'http://127.0.0.1:8/'}",
        6,
        "also defined",
    ),
    ("grants:\n  g:\n    server: t", 6, "server `t` is neither"),
    (
        "grants:\n  g:\n    server: s\n    policy: p",
        7,
        "policy `p` is neither",
    ),
    ("grants:\n  g:\n    server: s\n    expires: soon", 7, "soon"),
    (
        "    headers:\n      Authorization: Bearer canary-91b2e0c4",
        5,
        "stored:",
    ),
    (
        "    headers:\n      X-Api-Key: text:canary-91b2e0c4",
        5,
        "contains a secret",
    ),
    ("policies:\n  p:\n    file: gone.json", 6, "cannot read"),
    (
        "policies:\n  p:\n    document:\n      version: '1'\n      defualt: allow",
        8,
        "defualt",
    ),
    ("roles:\n  bob:\n    role: root", 6, "root"),
];

#[test]
fn each_mistake_is_refused_with_its_file_and_line_and_changes_nothing() {
    let office = Office::of(1, "");
    let before = office.records("admin");
    for (rest, line, part) in MISTAKES {
        let file = office.file("c.yaml", &format!("{SERVER}{rest}\n"));
        let said = office.run(&format!("apply {file}"), 2);
        assert_has(&said, &format!("{file}:{line}: "));
        assert_has(&said, part);
        assert!(!said.contains("canary"), "{said}");
    }
    assert_eq!(office.records("admin"), before);
}

#[test]
fn an_alias_bomb_and_a_file_over_the_limit_are_refused() {
    let office = Office::of(1, "");
    let mut bomb = "sso:\n  a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let aliases = vec![format!("*a{}", level - 1); 9].join(", ");
        writeln!(bomb, "  a{level}: &a{level} [{aliases}]").unwrap();
    }
    let large = "# ".to_owned() + &"x".repeat(16 << 20);
    for (text, part) in [(bomb, "fewer aliases"), (large, "16 MiB")] {
        let file = office.file("c.yaml", &text);
        let said = office.run(&format!("apply {file}"), 2);
        assert_has(&said, &format!("{file}:"));
        assert_has(&said, part);
    }
}

#[test]
fn files_from_windows_mean_the_same() {
    let office = Office::of(1, "");
    let folder = office.home.path().join("config");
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
    stdout(&office, &["apply", folder]);
    save(|text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes());
    stdout(&office, &["plan", folder, "--prune"]);
    save(|text| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    });
    stdout(&office, &["plan", folder, "--prune"]);
}
