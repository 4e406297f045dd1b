//! The sample files of ten clients in `tests/samples`, and the expected import of each.

use std::fs;
use std::path::Path;

use serde_json::Value;

use tollbook_clients::{Client, read};

use crate::common::{GATEWAY, said};

#[test]
fn each_sample_becomes_what_is_expected_byte_for_byte() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples");
    let expected = fs::read_to_string(folder.join("EXPECTED.json")).expect("it is there");
    let expected: Value = serde_json::from_str(&expected).expect("it is JSON");
    for (name, wanted) in expected.as_object().expect("it names files") {
        let path = folder.join(name);
        let text = fs::read_to_string(&path).expect("a sample is UTF-8");
        let client = Client::of(&path).expect("its name says whose it is");
        let (mut said, after) = said(client, &text);
        if after.is_some() {
            said["after"] = format!("after/{name}").into();
        }
        assert_eq!(said, *wanted, "{name}");
        let kept = fs::read_to_string(folder.join("after").join(name)).ok();
        assert_eq!(after, kept, "{name}");
        nothing_tells(&said, &format!("{:?}", read(client, &text, &[GATEWAY])), name);
    }
}

/// Asserts that no secret appears in the `Debug` output, which may be logged.
fn nothing_tells(said: &Value, logged: &str, name: &str) {
    let entries = said["entries"].as_array().into_iter().flatten();
    for secret in entries.flat_map(|entry| entry["secrets"].as_array().into_iter().flatten()) {
        let value = secret["value"].as_str().expect("a secret is a text");
        assert!(!logged.contains(value), "{name}: {value}");
    }
    assert!(!logged.contains("NotReal"), "{name}: {logged}");
}
