//! The forms in which advisories are mirrored, whole and damaged.

use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::process::Command;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder};

use tollbook_inventory::{AdvisoryReport, Ecosystem};

use crate::advisories::{advisory, check_path, entry};

type NamedFile = (String, Vec<u8>);

const YAML: &str = "id: TEST-yaml\nmodified: 2025-01-01T00:00:00Z\naffected:\n- package:\n    \
    name: notes\n    ecosystem: npm\n  ranges:\n  - type: ECOSYSTEM\n    events:\n    \
    - introduced: 0\n    - fixed: 1.10\n";

fn file(name: &str, content: impl AsRef<[u8]>) -> NamedFile {
    (name.to_owned(), content.as_ref().to_vec())
}

fn json(id: &str) -> String {
    format!("{:#}", advisory(id, "npm", "notes"))
}

fn zip(files: &[NamedFile]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut archive = rawzip::ZipArchiveWriter::new(&mut bytes);
    for (name, content) in files {
        let builder = archive.new_file(name.as_str());
        if content.is_empty() {
            let (mut entry, config) = builder.start().unwrap();
            let (_, descriptor) = config.wrap(&mut entry).finish().unwrap();
            entry.finish(descriptor).unwrap();
            continue;
        }
        let builder = builder.compression_method(rawzip::CompressionMethod::DEFLATE);
        let (mut entry, config) = builder.start().unwrap();
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::default()));
        writer.write_all(content).unwrap();
        let (encoder, descriptor) = writer.finish().unwrap();
        encoder.finish().unwrap();
        entry.finish(descriptor).unwrap();
    }
    archive.finish().unwrap();
    bytes
}

fn tar(files: &[NamedFile]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content.as_slice()).unwrap();
    }
    archive.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Checks `notes` 1.2.0 against `path` in a folder with these files.
fn check(files: &[NamedFile], path: &str) -> AdvisoryReport {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        crate::write(&folder.path().join(name), content);
    }
    check_path(&[entry(Ecosystem::Npm, "notes", "1.2.0")], &folder.path().join(path))
}

fn ids(report: &AdvisoryReport) -> Vec<&str> {
    report.matches.iter().map(|found| &*found.id).collect()
}

#[track_caller]
fn assert_named(report: &AdvisoryReport, name: &str, why: &str) {
    let is_named = report.problems.iter().any(|problem| {
        problem.file.as_ref().is_some_and(|it| it.ends_with(name)) && problem.message.contains(why)
    });
    assert!(is_named, "{name}: {why}: {:?}", report.problems);
}

#[test]
fn folders_and_archives_give_the_same_result() {
    let utf16 = format!("\u{feff}{}", json("TEST-utf16"));
    let files = [
        file("npm/a.JSON", format!("\u{feff}{}", json("TEST-bom").replace('\n', "\r\n"))),
        file("npm/b.json", Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes))),
        file("vulns/notes/c.yaml", YAML),
        file("README.md", "# Mirror"),
        file("modified_id.csv", "2025,TEST-1"),
        file(".git/config.json", "{"),
        file("__MACOSX/npm/._a.JSON", [0, 5, 22, 7]),
        file("triage/false_positives.yaml", "ids: []"),
    ];
    let (zip, tar) = (zip(&files), tar(&files));
    for report in [
        check(&files, ""),
        check(&[file("npm/ALL.ZIP", &zip)], ""),
        check(&[file("download", &zip)], "download"),
        check(&[file("download", &tar)], "download"),
        check(&[file("osv.tar.gz", gzip(&tar))], "osv.tar.gz"),
        check(&[file("a.tgz", gzip(&tar)), file("b.zip", &zip)], ""),
    ] {
        assert_eq!(report.problems, []);
        assert_eq!(ids(&report), ["TEST-bom", "TEST-utf16", "TEST-yaml"]);
        assert_eq!(report.matches[2].fixed.as_deref(), Some("1.10"));
    }
}

#[test]
fn a_zip64_archive_is_read_to_its_last_entry() {
    let mut files = Vec::from_iter((0..66_000).map(|at| file(&at.to_string(), "")));
    files.push(file("last.json", json("TEST-1")));
    let report = check(&[file("all.zip", zip(&files))], "");
    assert_eq!((ids(&report), report.problem_count), (vec!["TEST-1"], 0));
}

#[test]
fn a_damaged_file_is_named_and_the_others_are_still_read() {
    let whole = json("TEST-2");
    let invalid = "not a valid OSV advisory";
    for (name, content, why) in [
        ("cut.json", whole.get(..100).unwrap(), invalid),
        ("empty.json", "", "the file is empty"),
        ("error.json", r#"{"error":"AccessDenied"}"#, "missing field `id`"),
        ("list.json", &format!("[{whole}]"), invalid),
        ("two.json", &whole.repeat(2), invalid),
        ("two.yaml", &format!("{YAML}---\n{YAML}"), invalid),
        ("time.json", &whole.replace("2025-01", "2025-13"), "RFC 3339"),
        ("all.zip", "<html>Forbidden</html>", "damaged or incomplete"),
        ("all.tar.zst", "", "extract"),
    ] {
        let files = [file(name, content), file("z.json", json("TEST-1"))];
        for report in [check(&files, ""), check(&[file("outer.zip", zip(&files))], "")] {
            let is_nested = report.problems[0].message.contains("inside an archive");
            assert_named(&report, name, if is_nested { "extract" } else { why });
            assert_eq!((ids(&report), report.problem_count), (vec!["TEST-1"], 1));
        }
    }
}

#[test]
fn an_archive_that_is_cut_off_anywhere_is_named() {
    let files = [file("a.json", json("TEST-1")), file("b.json", json("TEST-2"))];
    let tar = tar(&files);
    for (name, bytes, step) in
        [("all.zip", zip(&files), 1), ("all.tar.gz", gzip(&tar), 1), ("all.tar", tar, 512)]
    {
        for length in (0..bytes.len()).step_by(step) {
            let report = check(&[file(name, &bytes[..length])], name);
            assert_named(&report, name, "damaged or incomplete");
        }
    }
}

#[test]
fn a_changed_byte_in_an_archive_never_hides_a_match() {
    let files = [file("a.json", json("TEST-1")), file("b.json", json("TEST-2"))];
    for (name, bytes) in [("all.zip", zip(&files)), ("all.tgz", gzip(&tar(&files)))] {
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            let report = check(&[file(name, changed)], name);
            assert!(report.problem_count > 0 || report.matches.len() == 2, "{name} at {at}");
        }
    }
}

#[test]
fn a_path_without_advisories_is_named() {
    let files = [file("docs/README.md", "text"), file("ok/a.json", json("TEST-1"))];
    assert_named(&check(&files, "docs"), "docs", "contains no advisories");
    assert_named(&check(&files, "missing"), "missing", "No such file");
    assert_named(&check(&files, "docs/README.md"), "README.md", "not a valid OSV advisory");
    let files = [file("all.zip", zip(&files[..1])), files[1].clone()];
    assert_named(&check(&files, ""), "all.zip", "contains no advisories");
}

#[test]
fn links_are_followed_once_and_a_fifo_is_not_opened() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    crate::write(&path("elsewhere/a.json"), json("TEST-1"));
    crate::write(&path("mirror/README"), "");
    for (target, link) in [("../elsewhere", "npm"), (".", "loop"), ("gone", "PyPI")] {
        symlink(target, path("mirror").join(link)).unwrap();
    }
    assert!(Command::new("mkfifo").arg(path("mirror/b.json")).status().unwrap().success());
    let report = check_path(&[entry(Ecosystem::Npm, "notes", "1.0.0")], &path("mirror"));
    assert_eq!((ids(&report), report.problem_count), (vec!["TEST-1"], 2));
    assert_named(&report, "b.json", "not a regular file");
    assert_named(&report, "PyPI", "No such file");
}

#[test]
fn decompression_is_limited() {
    let megabyte = gzip(&vec![b' '; 1 << 20]);
    for (name, why) in [("a.json", "larger than 32 MiB"), ("README", "expands beyond")] {
        let mut header = tar::Header::new_gnu();
        header.set_path(name).unwrap();
        header.set_size(100 << 20);
        header.set_cksum();
        let bomb = [gzip(header.as_bytes()), megabyte.repeat(100), gzip(&[0; 1024])].concat();
        let report = check(&[file("bomb.tgz", bomb)], "");
        assert!(report.problems[0].message.contains(why), "{:?}", report.problems);
    }
}

#[test]
fn problems_beyond_the_first_hundred_are_counted() {
    let files = Vec::from_iter((0..150).map(|at| file(&format!("{at}.json"), "{")));
    let report = check(&files, "");
    assert_eq!((report.problems.len(), report.problem_count), (101, 151));
    assert_eq!(report.problems[100].file, None);
}
