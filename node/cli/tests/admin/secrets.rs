//! A search for secrets in the files of captured nodes.

use std::fs;
use std::path::{Path, PathBuf};

use base64ct::{Base64, Base64Url, Encoding as _};
use serde_json::Value;

/// The encodings in which a secret might be written.
fn spellings(secret: &str) -> Vec<String> {
    let hex = tollbook_audit::hex(secret.as_bytes());
    let in_form: String = url::form_urlencoded::byte_serialize(secret.as_bytes()).collect();
    let in_json = Value::from(secret).to_string().trim_matches('"').to_owned();
    let in_debug = format!("{:?}", secret.as_bytes()).replace(['[', ']'], "");
    let mut all = vec![
        secret.to_owned(),
        hex.to_uppercase(),
        hex,
        in_form.replace('+', "%20"),
        in_form,
        in_json,
        in_debug,
    ];
    // Base64 encodes groups of three bytes, and the secret may start at any offset in a group.
    for skipped in 0..3 {
        let whole = secret.as_bytes()[skipped..].as_chunks::<3>().0.as_flattened();
        all.extend([Base64::encode_string(whole), Base64Url::encode_string(whole)]);
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// The files at or below `path` that contain any of the secrets, in any encoding.
pub(crate) fn hits(path: &Path, secrets: &[String]) -> Vec<PathBuf> {
    let all = secrets.iter().flat_map(|secret| spellings(secret));
    let all: Vec<String> = all.map(|text| regex::escape(&text)).collect();
    let any = regex::bytes::Regex::new(&all.join("|")).unwrap();
    let (mut open, mut hits) = (vec![path.to_owned()], Vec::new());
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if any.is_match(&fs::read(&path).unwrap()) {
            hits.push(path);
        }
    }
    hits
}

#[test]
fn a_planted_secret_is_found_in_each_spelling() {
    let secret = "Zq7/\"k+ 9?>vW3xT";
    let space = tempfile::tempdir().unwrap();
    fs::create_dir(space.path().join("deep")).unwrap();
    let file = space.path().join("deep/file");
    let base64 = |before: &str| Base64::encode_string(format!("{before}{secret}!").as_bytes());
    for planted in [
        secret,
        r#"Zq7/\"k+ 9?>vW3xT"#,
        "Zq7%2F%22k%2B%209%3F%3EvW3xT",
        "5a71372f226b2b20393f3e7657337854",
        &base64(""),
        &base64("a"),
        &base64("a:"),
    ] {
        fs::write(&file, [b"\xff\0", planted.as_bytes(), b"\n"].concat()).unwrap();
        assert_eq!(hits(space.path(), &[secret.to_owned()]), [&*file], "{planted}");
    }
}
