//! `tollbook-verify` on stored audit logs, and on archives of them.
#![cfg(test)]

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;

use tollbook_archive::{Archive, ArchiveComparison, FolderStore, UploadSource, Uploader};
use tollbook_audit::Micros;
use tollbook_audit::trust::Trust;

fn golden(name: &str) -> PathBuf {
    let logs = "../../../storage/audit/tests/audit/golden";
    Path::new(env!("CARGO_MANIFEST_DIR")).join(logs).join(name)
}

/// A working folder, with the golden log `single` as `log`.
struct Desk(TempDir);

impl Desk {
    fn new() -> Self {
        let desk = Self(TempDir::new().unwrap());
        fs::create_dir(desk.path("tmp")).unwrap();
        desk.link("log");
        desk
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn link(&self, name: &str) {
        std::os::unix::fs::symlink(golden("single"), self.path(name)).unwrap();
    }

    /// Uploads a golden log to the folder `archive`.
    fn archive(&self, name: &str, log_id: &str) {
        fs::create_dir_all(self.path("archive")).unwrap();
        let store = Arc::new(FolderStore::new(&self.path("archive")));
        let trust = Trust::parse(&fs::read(golden(name).join("trust.policy")).unwrap()).unwrap();
        let end = Archive::new(store, log_id, Duration::ZERO).end(&trust).unwrap();
        let Ok(ArchiveComparison::Continues(writer)) = end.compare(&(&golden(name)).into(), 0)
        else {
            panic!("every log continues an empty archive");
        };
        let mut uploader = Uploader::new(writer);
        let source = UploadSource {
            data: &golden(name),
            now: Micros(0),
            payload_retention: Duration::ZERO,
            goes_on: &|| true,
        };
        uploader.upload_records(&source).unwrap();
    }

    /// The exit code, stdout and stderr. No run may leave a temporary file.
    fn run(&self, line: &str) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tollbook-verify"));
        command.current_dir(self.0.path()).args(line.split(' '));
        command.env("TMPDIR", self.path("tmp"));
        command.env("XDG_CACHE_HOME", self.path("cache"));
        let output = command.output().unwrap();
        assert_eq!(fs::read_dir(self.path("tmp")).unwrap().count(), 0, "{line}");
        let [out, error] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        (output.status.code().unwrap(), out, error)
    }
}

#[test]
fn a_folder_that_is_named_like_a_command_is_verified_by_its_path() {
    let desk = Desk::new();
    let (_, expected, _) = desk.run("log --trust log/trust.policy");
    for name in ["access", "calls", "recheck"] {
        let (code, _, error) = desk.run(name);
        assert!(code == 2 && error.contains("Usage: tollbook-verify"), "{error}");
        desk.link(name);
        let (code, out, _) = desk.run(&format!("./{name} --trust log/trust.policy"));
        assert_eq!((code, &out), (0, &expected));
        let (code, help, _) = desk.run(&format!("{name} --help"));
        assert!(code == 0 && help.contains(&format!("Usage: tollbook-verify {name}")));
    }
    let (code, calls, _) = desk.run("calls calls --format csv --limit 1");
    assert_eq!((code, calls.lines().count()), (0, 2), "{calls}");
}

#[test]
fn a_folder_without_a_log_never_gives_an_empty_result() {
    let desk = Desk::new();
    for (line, expected) in [
        ("calls tmp", 2),
        ("access tmp", 4),
        ("recheck tmp", 4),
        ("calls log --since soon", 2),
        ("export log out --trust-included --since 1h", 2),
        ("report log --trust-included --output json", 2),
        ("calls log --log-id other", 2),
        ("recheck log --identity log/trust.policy", 4),
    ] {
        assert_eq!(desk.run(line).0, expected, "{line}");
    }
}

#[test]
fn an_archive_reads_like_its_log() {
    let desk = Desk::new();
    desk.archive("single", "first");
    // The log ends with unsigned records, which an archive does not have.
    for command in ["calls --limit 8", "prove --index 3", "consistency"] {
        let (code, out, note) = desk.run(&format!("{command} archive"));
        let (expected_code, expected, _) = desk.run(&format!("{command} log"));
        assert_eq!((code, out), (expected_code, expected), "{command}: {note}");
        assert!(note.contains("unpacking the archive"), "{note}");
    }
    // The recheck rejects the golden log's made-up calls, and the export is written all the same.
    assert_eq!(desk.run("export archive evidence").0, 3);
    assert_eq!(desk.run("evidence --trust log/trust.policy").0, 0);

    desk.archive("hooks", "second");
    let (code, _, error) = desk.run("archive");
    assert!(code == 2 && error.contains("`--log-id`: first, second"), "{error}");
    assert_eq!(desk.run("archive --log-id first --trust log/trust.policy").0, 0);
    assert_eq!(desk.run("archive --log-id third").0, 4);
}

#[test]
fn every_command_names_a_changed_or_missing_object() {
    let desk = Desk::new();
    desk.archive("single", "first");
    let key = format!("records/first/{:020}/{:020}.zst", 10, 0);
    let object = desk.path("archive").join(&key);
    let mut bytes = fs::read(&object).unwrap();
    let expect = |expected: i32| {
        for command in ["--json", "calls", "access", "recheck", "report", "consistency"] {
            let (code, out, error) = desk.run(&format!("{command} archive"));
            assert_eq!(code, expected, "{command}: {out}{error}");
            assert!(out.contains(&key) || error.contains(&key), "{command}: {out}{error}");
            assert!(!out.contains("valid"), "{command}: {out}");
        }
    };
    fs::remove_file(&object).unwrap();
    expect(4);
    bytes[40] ^= 1;
    File::create(&object).unwrap().write_all(&bytes).unwrap();
    expect(3);
}
