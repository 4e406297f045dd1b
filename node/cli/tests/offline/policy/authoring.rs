//! The offline commands that write policies.

use std::fs;

use serde_json::{Value, json};

use tollbook_kit::{code, run, run_with, stderr, stdout, tollbook};

#[test]
fn every_library_policy_passes_its_test_cases() {
    let folder = tempfile::tempdir().unwrap();
    let entries: Vec<Value> =
        serde_json::from_slice(&run(&["policy", "library", "--output", "json"]).stdout).unwrap();
    assert!(entries.len() >= 20);
    for name in entries.iter().map(|entry| entry["name"].as_str().unwrap()) {
        let save = |file: String, flags: &[&str]| {
            fs::write(
                folder.path().join(file),
                run(&[&["policy", "library", name], flags].concat()).stdout,
            )
            .unwrap();
        };
        save(format!("{name}.json"), &[]);
        save("test.json".to_owned(), &["--tests"]);
        let tested =
            tollbook().args(["policy", "test", "test.json"]).current_dir(&folder).output().unwrap();
        assert_eq!(code(&tested), 0, "{name}: {}{}", stdout(&tested), stderr(&tested));
    }
    let unknown = run(&["policy", "library", "githb"]);
    assert_eq!(code(&unknown), 6);
    assert!(stderr(&unknown).contains("did you mean `github`"));
}

#[test]
fn classify_reads_a_list_as_windows_saves_it_and_prints_names_as_text() {
    let list = json!({"tools": [{"name": "delete_\u{1b}[2Jall"}]}).to_string() + "\r\n";
    let units = "\u{feff}".encode_utf16().chain(list.encode_utf16());
    let utf16 = Vec::from_iter(units.flat_map(u16::to_le_bytes));
    let command = ["policy", "classify", "--tools", "-", "--output", "json"];
    let found: Value = serde_json::from_slice(&run_with(&command, &utf16).stdout).unwrap();
    assert_eq!(found[0]["classes"], json!(["write", "destroy"]));
    assert_eq!(found[0]["reasons"][0], "destroy: its name has `delete`");
    let table = stdout(&run_with(&command[..4], &utf16));
    assert!(table.contains("write,destroy") && !table.contains('\u{1b}'), "{table}");
}

#[test]
fn a_failed_export_leaves_no_file_and_a_good_one_imports_again() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| tollbook().args(line.split(' ')).current_dir(&folder).output().unwrap();
    let write = |text: &str| fs::write(folder.path().join("shop.json"), text).unwrap();
    write(r#"{"version": "1", "tools": {"a": {"only": 1}}}"#);
    let failed = run("policy export --cedar shop.json --out out");
    assert_eq!(code(&failed), 3);
    assert!(stderr(&failed).contains("shop.json:1:"), "{}", stderr(&failed));
    assert!(!folder.path().join("out").exists());
    write(r#"{"version": "1", "tools": {"a": {}, "b": {"schema": "match"}}}"#);
    let exported = run("policy export --cedar shop.json --out out --deny-warnings");
    assert_eq!(code(&exported), 3);
    assert!(
        stderr(&exported).contains("shop.json:1:53: Cedar has no JSON Schema"),
        "{}",
        stderr(&exported)
    );
    assert_eq!(fs::read_dir(folder.path().join("out")).unwrap().count(), 2);
    let imported = run("policy import --cedar out/policies.cedar");
    let policy: Value = serde_json::from_slice(&imported.stdout).unwrap();
    assert_eq!(policy["tools"], json!({"a": {}}));
    let foreign = run("policy import --cedar shop.json");
    assert_eq!((code(&foreign), &*stdout(&foreign)), (2, ""));
}
