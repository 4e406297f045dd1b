use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use super::*;

fn secrets() -> Secrets {
    Secrets::new(Clock::default(), Path::new("/nowhere"))
}

fn put(path: &Path, bytes: &[u8], mode: u32) {
    let mut file = File::create(path).expect("created");
    file.write_all(bytes).expect("written");
    file.set_permissions(std::fs::Permissions::from_mode(mode)).expect("permitted");
}

/// Expires the cache entry of a file.
fn forget(secrets: &Secrets, path: &Path) {
    let now = secrets.clock.moment();
    secrets.lock().get_mut(path).expect("kept").believed_until = now;
}

#[test]
fn a_header_needs_a_reference_and_an_unreserved_name() {
    use HeaderError::{Credential, Environment, Name, Ours, Relative, Shape, Unreferenced};

    let ours = |name: &'static str| Ours { name: HeaderName::from_static(name) };
    let name = |text: &str| text.to_owned();
    let cases = [
        ("Authorization: file:/etc/t/token", Ok(())),
        ("Authorization:env:TOKEN", Ok(())),
        ("X-Api-Key: cred:stripe", Ok(())),
        ("Authorization", Err(Shape)),
        ("Authorization: Bearer sk_live_1", Err(Unreferenced)),
        ("Authorization: FILE:/x", Err(Unreferenced)),
        ("Authorization: file:token", Err(Relative { path: PathBuf::from("token") })),
        ("Authorization: file:", Err(Relative { path: PathBuf::new() })),
        ("Authorization: env:", Err(Environment { name: name("") })),
        ("Authorization: env:A=B", Err(Environment { name: name("A=B") })),
        ("Authorization: cred:../shadow", Err(Credential { name: name("../shadow") })),
        ("Authorization: cred:a/b", Err(Credential { name: name("a/b") })),
        ("Authorization: cred:..", Err(Credential { name: name("..") })),
        ("Authorization: cred:", Err(Credential { name: name("") })),
        ("Auth orization: env:A", Err(Name { name: name("Auth orization") })),
        (": env:A", Err(Name { name: name("") })),
        ("Host: env:A", Err(ours("host"))),
        ("content-length: env:A", Err(ours("content-length"))),
        ("Mcp-Name: env:A", Err(ours("mcp-name"))),
        ("Mcp-Session-Id: env:A", Err(ours("mcp-session-id"))),
        ("Proxy-Authorization: env:A", Err(ours("proxy-authorization"))),
        ("Connection: env:A", Err(ours("connection"))),
    ];
    for (text, expected) in cases {
        assert_eq!(FixedHeader::parse(text).map(|_| ()), expected, "{text}");
    }
}

#[test]
fn an_error_does_not_echo_a_literal_secret() {
    let error = FixedHeader::parse("Authorization: sk_live_1").expect_err("refused");
    assert!(!format!("{error} {error:?}").contains("sk_live_1"));
}

#[test]
fn a_value_is_read_however_it_was_saved_and_never_shown() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("token");
    let utf16 = "\u{feff}Bearer sk_live_1\r\n".encode_utf16();
    let utf16: Vec<u8> = utf16.flat_map(u16::to_le_bytes).collect();
    let saved: [&[u8]; 4] = [
        b"Bearer sk_live_1\r\n",
        b"\xef\xbb\xbfBearer sk_live_1\n",
        b"\n Bearer sk_live_1 \t\n\n",
        &utf16,
    ];
    for bytes in saved {
        put(&path, bytes, 0o600);
        let secrets = secrets();
        let value = secrets.value(&Reference::File(path.clone()));
        let value = value.expect("readable");
        let value = value.into_line(&Reference::File(path.clone())).expect("one line");
        assert_eq!(value.as_bytes(), b"Bearer sk_live_1");
        assert!(value.is_sensitive());
        assert!(!format!("{value:?} {secrets:?}").contains("sk_live_1"));
    }
}

#[test]
fn each_kind_of_invalid_secret_file_has_its_own_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("token");
    let most = SECRET_BYTES_MAX;
    let long = vec![b'x'; most + 1];
    let cases: [(&[u8], u32, &str); 11] = [
        (b"x", 0o640, "ok"),
        (b"x", 0o604, "Open"),
        (b"x", 0o602, "Open"),
        (b"", 0o600, "Empty"),
        (b" \n", 0o600, "Empty"),
        (b"a\nb", 0o600, "SeveralLines"),
        (b"a\0b", 0o600, "Unprintable"),
        (b"Bearer \xef\xbb\xbfa", 0o600, "Unprintable"),
        ("Bearer é".as_bytes(), 0o600, "ok"),
        (&long, 0o600, "TooLong"),
        (&long[..most], 0o600, "ok"),
    ];
    for (bytes, mode, expected) in cases {
        put(&path, bytes, mode);
        let reference = Reference::File(path.clone());
        let value = secrets().value(&reference);
        let got = match value.and_then(|value| value.into_line(&reference)) {
            Ok(_) => "ok",
            Err(SecretError::Empty { .. }) => "Empty",
            Err(SecretError::Missing { .. } | SecretError::Sealed { .. }) => "kept",
            Err(SecretError::Certificate(..)) => "Certificate",
            Err(SecretError::NotSet { .. }) => "NotSet",
            Err(SecretError::Open { .. }) => "Open",
            Err(SecretError::Private { .. }) => "Private",
            Err(SecretError::SeveralLines { .. }) => "SeveralLines",
            Err(SecretError::TooLong { .. }) => "TooLong",
            Err(SecretError::Unprintable { .. }) => "Unprintable",
            Err(SecretError::Unreadable { .. }) => "Unreadable",
        };
        assert_eq!(got, expected, "{} bytes, mode {mode:o}", bytes.len());
    }
    let absent = Reference::File(directory.path().join("absent"));
    let absent = secrets().value(&absent);
    assert!(matches!(absent, Err(SecretError::Unreadable { .. })), "{absent:?}");
    let directory = Reference::File(directory.path().to_owned());
    let directory = secrets().value(&directory);
    assert!(matches!(directory, Err(SecretError::Unreadable { .. })), "{directory:?}");
}

#[test]
fn a_file_in_the_data_directory_is_rejected_as_a_credential() {
    let directory = tempfile::tempdir().expect("a directory");
    let keys = directory.path().join("node/keys");
    std::fs::create_dir_all(&keys).expect("a directory");
    let key = keys.join("log.key");
    put(&key, b"secret", 0o600);
    let link = directory.path().join("link");
    std::os::unix::fs::symlink(&key, &link).expect("a link");
    let secrets = Secrets::new(Clock::default(), &directory.path().join("node"));
    for path in [keys.join("../keys/log.key"), link, key] {
        let refused = secrets.value(&Reference::File(path));
        assert!(matches!(refused, Err(SecretError::Private { .. })), "{refused:?}");
    }
}

#[test]
fn a_file_is_cached_briefly_and_then_read_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("token");
    let reference = Reference::File(path.clone());
    let secrets = secrets();
    put(&path, b"first", 0o600);
    assert_eq!(secrets.value(&reference).expect("readable").as_bytes(), b"first");
    put(&path, b"second", 0o600);
    assert_eq!(secrets.value(&reference).expect("remembered").as_bytes(), b"first");
    forget(&secrets, &path);
    assert_eq!(secrets.value(&reference).expect("read again").as_bytes(), b"second");
    put(&path, b"third", 0o644);
    forget(&secrets, &path);
    let result = secrets.value(&reference);
    assert!(matches!(result, Err(SecretError::Open { .. })), "{result:?}");
}

#[test]
fn a_variable_is_read_and_a_missing_one_named() {
    let value = secrets().value(&Reference::Environment("PATH".to_owned()));
    assert!(matches!(value, Ok(SecretValue::Line(line)) if line.is_sensitive()));
    let absent = Reference::Environment("TOLLBOOK_TEST_UNSET".to_owned());
    let error = secrets().value(&absent).expect_err("not set");
    assert_eq!(error.to_string(), "`env:TOLLBOOK_TEST_UNSET` is not set");
}

#[tokio::test]
async fn several_lines_reach_a_variable_and_no_header() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("key");
    put(&path, b"{\r\n \"key\": \"one\\ntwo\"\r\n}\r\n", 0o600);
    let template = Template::parse(&format!("key={{file:{}}}", path.display())).expect("valid");
    let (secrets, grant, mut used) = (secrets(), GrantId([1; 12]), Vec::new());
    let value = secrets.variable(&template, &grant, &mut used).await;
    assert_eq!(value.expect("readable"), "key={\r\n \"key\": \"one\\ntwo\"\r\n}");
    let pieces: Vec<String> = used.iter().flat_map(SecretValue::pieces).collect();
    assert_eq!(pieces, ["\"key\": \"one", "two\""]);
    assert!(!format!("{used:?} {secrets:?}").contains("two"));
    let header = secrets.fill(&template, &grant, &mut Vec::new(), &mut used).await;
    assert!(matches!(header, Err(SecretError::SeveralLines { .. })), "{header:?}");
}
