//! A node whose files and output are all captured in one folder, and a search for secrets there.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Output};
use std::time::Duration;

use base64ct::{Base64, Base64Url, Encoding as _};
use serde_json::Value;

use crate::node::{text, tollbook};

/// A node whose trace-level process log and command output are saved next to its data directory.
pub(crate) struct CapturedNode {
    pub(crate) dir: PathBuf,
    child: Option<Child>,
}

impl CapturedNode {
    /// Creates and starts a node. `make` is the command that creates it, such as `init` or `join`.
    pub(crate) fn start(dir: PathBuf, make: &[&str], configuration: &str) -> Self {
        let mut node = Self { dir, child: None };
        let any = "127.0.0.1:0";
        node.json(&[make, &["--listen", any, "--admin", any, "--peer", any]].concat());
        appended(&node.dir.join("tollbook.toml"))
            .write_all(configuration.as_bytes())
            .unwrap();
        node.serve();
        node
    }

    /// Starts the process and waits until it is ready.
    pub(crate) fn serve(&mut self) {
        let file = appended(&self.dir.with_extension("log"));
        let before = self.log().len();
        let mut command = tollbook();
        command.args(["serve", "--dir"]).arg(&self.dir).stderr(file);
        let mut child = command
            .env("TOLLBOOK_LOG_LEVEL", "info,tollbook=trace")
            .spawn()
            .unwrap();
        while !self.log().split_off(before).contains("ready data=") {
            assert_eq!(child.try_wait().unwrap(), None, "{}", self.log());
            std::thread::sleep(Duration::from_millis(20));
        }
        self.child = Some(child);
    }

    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.with_extension("log")).unwrap()).into_owned()
    }

    /// Saves output that the node sent, so that it is searched for secrets too.
    pub(crate) fn note(&self, said: &[u8]) {
        appended(&self.dir.with_extension("said"))
            .write_all(said)
            .unwrap();
    }

    /// Runs a command with the environment variable `VALUE` set to `value`.
    pub(crate) fn run_with(&self, arguments: &[&str], value: &str) -> Output {
        let mut command = tollbook();
        command.args(arguments).env("TOLLBOOK_DIR", &self.dir);
        let output = command.env("VALUE", value).output().unwrap();
        self.note(&[&output.stdout[..], &output.stderr].concat());
        output
    }

    /// The JSON document that a command prints.
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let output = self.run_with(&[&["--output", "json"], arguments].concat(), "");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The address of a listener: `data`, `admin` or `peer`.
    pub(crate) fn address(&self, listener: &str) -> String {
        let run: Value = serde_json::from_slice(&fs::read(self.dir.join("run")).unwrap()).unwrap();
        run[listener].as_str().unwrap().to_owned()
    }

    /// Adds the node's metrics and a backup to the captured files.
    pub(crate) fn write_all(&self) {
        let token = text(&fs::read(self.dir.join("admin.token")).unwrap());
        let bearer = format!("Authorization: Bearer {}\r\n", token.trim());
        let metrics = crate::web::send("GET", &(self.address("admin") + "/metrics"), &bearer, "");
        assert_eq!(metrics.status(), 200);
        self.note(metrics.body.as_bytes());
        self.json(&[
            "backup",
            "create",
            self.dir.with_extension("backup").to_str().unwrap(),
        ]);
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            drop(child.kill());
            drop(child.wait());
        }
    }
}

impl Drop for CapturedNode {
    fn drop(&mut self) {
        self.kill();
    }
}

fn appended(file: &Path) -> File {
    File::options()
        .create(true)
        .append(true)
        .open(file)
        .unwrap()
}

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
        let whole = secret.as_bytes()[skipped..]
            .as_chunks::<3>()
            .0
            .as_flattened();
        all.extend([
            Base64::encode_string(whole),
            Base64Url::encode_string(whole),
        ]);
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
            open.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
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
        assert_eq!(
            hits(space.path(), &[secret.to_owned()]),
            [&*file],
            "{planted}"
        );
    }
}
