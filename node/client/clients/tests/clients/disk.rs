//! Tests of replacing, backing up and restoring files.

use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use tollbook_clients::Client;
use tollbook_clients::files::{FileError, forget, inspect, kept, open, undo};

const OLD: &str = "\u{feff}{ \"old\": 1 }\r\n";
const NEW: &str = "{ \"new\": 1 }";

fn write(path: &Path, text: &str) {
    let mut file = File::create(path).expect("the folder can be written");
    file.write_all(text.as_bytes()).expect("there is room");
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).expect("it is there")
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it is there").permissions().mode() & 0o7777
}

/// A world-readable client file.
fn file() -> (TempDir, PathBuf) {
    let folder = TempDir::new().expect("there is room");
    let path = folder.path().join("mcp.json");
    write(&path, OLD);
    fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("it is ours");
    (folder, path)
}

fn names(folder: &TempDir) -> usize {
    fs::read_dir(folder.path()).expect("it is there").count()
}

#[test]
fn the_old_file_stays_private_until_it_is_restored() {
    let (folder, path) = file();
    let found = open(&path).expect("it is a file");
    assert_eq!(found.text().expect("it is UTF-8"), OLD);
    found.replace(NEW).expect("nobody has changed it");
    assert_eq!((text(&path), mode(&path)), (NEW.to_owned(), 0o644));
    let old = kept(&path).expect("the folder can be read");
    let [old] = old.as_slice() else {
        panic!("one old file, not {old:?}");
    };
    assert_eq!((text(old), mode(old)), (OLD.to_owned(), 0o600));
    undo(&path, Client::Cursor).expect("nobody has changed it");
    assert_eq!((text(&path), mode(&path)), (OLD.to_owned(), 0o644));
    assert_eq!(names(&folder), 1);
    assert!(matches!(undo(&path, Client::Cursor), Err(FileError::NothingKept { .. })));
}

#[test]
fn forget_deletes_the_backup_and_is_idempotent() {
    let (folder, path) = file();
    let found = open(&path).expect("it is a file");
    found.replace(NEW).expect("nobody has changed it");
    forget(&path).expect("it is ours");
    forget(&path).expect("twice is as good as once");
    assert_eq!((text(&path), names(&folder)), (NEW.to_owned(), 1));
}

#[test]
fn a_file_that_has_changed_stays_as_it_is() {
    let (folder, path) = file();
    let found = open(&path).expect("it is a file");
    write(&path, "{}");
    assert!(matches!(found.replace(NEW), Err(FileError::Changed { .. })));
    assert_eq!((text(&path), names(&folder)), ("{}".to_owned(), 1));

    let found = open(&path).expect("it is a file");
    found.replace(NEW).expect("nobody has changed it");
    write(&path, "{ \"later\": 1 }");
    assert!(matches!(undo(&path, Client::Cursor), Err(FileError::Changed { .. })));
    assert_eq!(text(&path), "{ \"later\": 1 }");
    // A second import would lose the first one's backup.
    let found = open(&path).expect("it is a file");
    assert!(matches!(found.replace(NEW), Err(FileError::Kept { .. })));
    assert_eq!((text(&path), names(&folder)), ("{ \"later\": 1 }".to_owned(), 2));
}

#[test]
fn a_crash_between_two_steps_is_repaired_by_the_next_command() {
    let (folder, path) = file();
    let old = folder.path().join("mcp.json.tollbook-old.0123456789abcdef");
    let new = folder.path().join("mcp.json.tollbook-new");
    // The backup exists, but the file has not been replaced yet.
    write(&old, OLD);
    write(&new, "half");
    undo(&path, Client::Cursor).expect("there is nothing to restore");
    assert_eq!((text(&path), names(&folder)), (OLD.to_owned(), 1));
    write(&old, OLD);
    write(&new, "half");
    let found = open(&path).expect("it is a file");
    found.replace(NEW).expect("the copy holds nothing else");
    assert_eq!((text(&path), names(&folder)), (NEW.to_owned(), 2));
    undo(&path, Client::Cursor).expect("nobody has changed it");
    assert_eq!((text(&path), names(&folder)), (OLD.to_owned(), 1));
}

#[test]
fn links_and_folders_are_refused() {
    let (folder, path) = file();
    let link = folder.path().join("link.json");
    symlink(&path, &link).expect("the folder can be written");
    assert!(matches!(open(&link), Err(FileError::Link { .. })));
    assert!(matches!(open(folder.path()), Err(FileError::NoFile { .. })));
    let second = folder.path().join("second.json");
    fs::hard_link(&path, &second).expect("the folder can be written");
    assert!(matches!(open(&path), Err(FileError::Link { .. })));
    let missing = folder.path().join("missing.json");
    assert!(matches!(open(&missing), Err(FileError::Io { .. })));
}

#[test]
fn a_linked_file_is_read_but_not_replaced() {
    let (folder, path) = file();
    let [soft, hard] = ["soft.json", "hard.json"].map(|name| folder.path().join(name));
    symlink(&path, &soft).unwrap();
    fs::hard_link(&path, &hard).unwrap();
    for link in [&soft, &hard] {
        let found = inspect(link).unwrap();
        assert_eq!(found.text().unwrap(), OLD);
        assert!(matches!(found.replace(NEW), Err(FileError::Link { .. })));
    }
    assert!(soft.is_symlink());
    assert_eq!((text(&path), names(&folder)), (OLD.to_owned(), 3));
}

#[test]
fn a_file_in_another_encoding_is_refused() {
    let (_folder, path) = file();
    let mut file = File::create(&path).expect("it is ours");
    file.write_all(b"\xff\xfe{\0}\0").expect("there is room");
    let found = open(&path).expect("it is a file");
    assert!(matches!(found.text(), Err(FileError::NotText { .. })));
    assert!(!format!("{found:?}").contains("255"));
}
