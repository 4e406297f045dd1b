//! Tiles, the proofs and verifications that use them, and multi-threaded verification.

use std::fs::{self, File};
use std::io;
use std::num::NonZero;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use tollbook_audit::Micros;
use tollbook_audit::dir::{self, RecordToProve, Records, TileWriter, VerifyOptions};
use tollbook_audit::layout::{parse_note_name, segment_name};
use tollbook_audit::report::{Report, VerificationResult};
use tollbook_audit::tile::TileName;
use tollbook_audit::tree::leaf_hash;
use tollbook_audit::verify::ClientReceipt;

use crate::audit_log::{AuditLog, ORIGIN, call_id, outcome_of};
use crate::files::Folder;

/// More than a thousand records in several segments, under a checkpoint now and then.
pub(crate) fn long() -> AuditLog {
    let mut audit_log = AuditLog::new();
    for round in 0..5 {
        (0..120).for_each(|number| audit_log.call(round * 1000 + number));
        audit_log.checkpoint();
        audit_log.membership();
    }
    audit_log.checkpoint();
    audit_log
}

#[test]
fn tile_paths_follow_c2sp() {
    for (level, index, path) in [
        (0, 0, "tile/0/000"),
        (0, 999, "tile/0/999"),
        (1, 1_000, "tile/1/x001/000"),
        (2, 1_234_067, "tile/2/x001/x234/067"),
    ] {
        assert_eq!(TileName { level, index }.path(), path);
    }
}

#[test]
fn tiles_prove_a_logs_growth_without_most_of_its_segments() {
    let audit_log = long();
    let folder = Folder::of("tiles", &audit_log);
    let mut writer = TileWriter::open(&folder.root).unwrap();
    let (_, kept) = audit_log.notes.first_key_value().unwrap();
    folder.put("kept", kept);
    // As a node does: up to each checkpoint, in bounded batches.
    for size in audit_log.notes.keys() {
        while writer.size() < *size {
            writer.extend(*size, 100).unwrap();
        }
    }
    let whole = dir::prove_consistency(&folder.root, Some(&folder.root.join("kept"))).unwrap();
    // Level-0 tiles are computed from records, so keep the segments around the older checkpoint and
    // the newest ones.
    let segments = dir::segments(&folder.root).unwrap();
    for segment in &segments[2..segments.len() - 2] {
        fs::remove_file(folder.root.join("log/seg").join(segment_name(*segment))).unwrap();
    }
    let tiles = dir::prove_consistency(&folder.root, Some(&folder.root.join("kept"))).unwrap();
    assert_eq!(tiles, whole);

    // Only the partial tiles for the checkpoint's size remain.
    let files = |folder: PathBuf| -> Vec<String> {
        let entries = fs::read_dir(folder).unwrap();
        let name = |entry: io::Result<fs::DirEntry>| entry.unwrap().file_name().into_string();
        entries.map(|entry| name(entry).unwrap()).collect()
    };
    let tile = folder.root.join("log/tile");
    assert_eq!(files(tile.clone()), ["1"]);
    assert_eq!(files(tile.join("1")), ["000.p"]);
    let width = (audit_log.head.size() / 256).to_string();
    assert_eq!(files(tile.join("1/000.p")), [width]);
}

#[test]
fn tiles_from_the_roots_in_frames_equal_those_from_the_records() {
    let audit_log = long();
    let size = audit_log.head.size();
    let roots = audit_log.frames.iter().flat_map(|frame| &frame.tile_roots);
    let roots: Vec<_> = roots.copied().collect();
    assert_eq!(roots.len() as u64, size / 256);
    let tile_with = |name: &str, is_known: fn(u64) -> bool| {
        let folder = Folder::of(name, &audit_log);
        let root_of = |tile| roots.iter().find(|it| it.0 == tile && is_known(tile));
        let mut writer = TileWriter::open(&folder.root).unwrap();
        while writer.size() < size {
            let by_roots = writer.extend_by_roots(size, |tile| Some(root_of(tile)?.1));
            by_roots.unwrap();
            writer.extend(size, 100).unwrap();
        }
        fs::read(folder.root.join(format!("log/tile/1/000.p/{}", size / 256))).unwrap()
    };
    let from_records = tile_with("no-roots", |_| false);
    assert_eq!(tile_with("all-roots", |_| true), from_records);
    assert_eq!(tile_with("some-roots", |tile| tile % 2 == 1), from_records);
}

#[test]
fn damaged_tiles_are_ignored_and_lost_tiles_are_rebuilt() {
    let audit_log = long();
    let folder = Folder::of("again", &audit_log);
    let size = audit_log.head.size();
    let prove = || dir::prove(&folder.root, &RecordToProve::Index(700)).unwrap();
    let scanned = prove();
    for size in [size / 2, size] {
        let mut tiles = TileWriter::open(&folder.root).unwrap();
        tiles.extend(size, u64::MAX).unwrap();
    }
    assert_eq!(prove(), scanned);

    let name = format!("log/tile/1/000.p/{}", size / 256);
    let mut bytes = fs::read(folder.root.join(&name)).unwrap();
    bytes[40] ^= 1;
    folder.put(&name, &bytes);
    assert_eq!(prove(), scanned);
    fs::remove_file(folder.root.join(&name)).unwrap();
    assert_eq!(prove(), scanned);
    let mut again = TileWriter::open(&folder.root).unwrap();
    again.extend(size, u64::MAX).unwrap();
    assert!(folder.root.join(name).exists());
}

/// Older versions also wrote level-0 tiles.
#[test]
fn level_0_tiles_from_an_older_version_are_used_and_then_removed() {
    let audit_log = long();
    let folder = Folder::of("older tiles", &audit_log);
    let (_, kept) = audit_log.notes.first_key_value().unwrap();
    folder.put("kept", kept);
    let growth = || dir::prove_consistency(&folder.root, Some(&folder.root.join("kept"))).unwrap();
    let proved = growth();
    let records = Records::open(&folder.root, 0).unwrap();
    let leaves: Vec<[u8; 32]> = records.map(|record| leaf_hash(&record.unwrap().1)).collect();
    let mut written = 0;
    for (index, tile) in (0..).zip(leaves.chunks(256)) {
        let path = TileName { level: 0, index }.path();
        let path = if tile.len() == 256 { path } else { format!("{path}.p/{}", tile.len()) };
        folder.put(&format!("log/{path}"), tile.as_flattened());
        written += 1;
    }
    folder.put("log/tile/0/x001/x002/003", b"");
    assert_eq!(growth(), proved);
    let mut removed = 0;
    while dir::remove_lowest_tiles(&folder.root, 2).unwrap() > 0 {
        removed += 2;
    }
    assert!(removed > written, "{removed}");
    assert!(!folder.root.join("log/tile/0").exists());
    assert_eq!(growth(), proved);
}

#[test]
fn thinning_retains_one_checkpoint_an_hour_and_prefers_witnessed_ones() {
    const HOUR: u64 = 3600;
    let folder = Folder::of("notes", &AuditLog::new());
    let now = 1_000_000 * HOUR;
    let put = |size: u64, age: u64, length: usize| {
        let name = format!("log/checkpoints/{size}.note");
        folder.put(&name, &vec![b'x'; length]);
        let file = File::options().write(true).open(folder.root.join(name));
        let time = UNIX_EPOCH + Duration::from_secs(now - age);
        file.unwrap().set_modified(time).unwrap();
    };
    // Three checkpoints in one hour, two in the next, and two from yesterday.
    for (size, age, length) in [
        (10, 90 * HOUR - 1, 300),
        (11, 90 * HOUR - 2, 400),
        (12, 90 * HOUR - 3, 300),
        (20, 89 * HOUR - 1, 300),
        (21, 89 * HOUR - 2, 300),
        (30, 24 * HOUR - 1, 300),
        (31, 24 * HOUR - 2, 300),
    ] {
        put(size, age, length);
    }
    let now = Micros(now * 1_000_000);
    assert_eq!(dir::thin_checkpoints(&folder.root, now, || false).unwrap(), 0);
    assert_eq!(dir::thin_checkpoints(&folder.root, now, || true).unwrap(), 3);
    let names = fs::read_dir(folder.root.join("log/checkpoints")).unwrap();
    let mut left: Vec<u64> = names
        .map(|name| name.unwrap().file_name().into_string().unwrap())
        .filter_map(|name| parse_note_name(&name))
        .collect();
    left.sort_unstable();
    assert_eq!(left, [11, 21, 30, 31]);
    assert_eq!(dir::thin_checkpoints(&folder.root, now, || true).unwrap(), 0);
}

#[test]
fn records_are_found_by_index_and_by_their_calls_time_in_a_long_segment() {
    let mut audit_log = AuditLog::new();
    (0..1500).for_each(|number| audit_log.call(number));
    audit_log.checkpoint();
    let folder = Folder::of("found", &audit_log);
    let size = audit_log.head.size();
    for from in (0..size).step_by(97).chain([size - 1]) {
        let (index, _) = Records::open(&folder.root, from).unwrap().next().unwrap().unwrap();
        assert_eq!(index, from);
    }
    assert!(Records::open(&folder.root, size).unwrap().next().is_none());
    for call in [0, 700, 1499] {
        let proof = dir::prove(&folder.root, &RecordToProve::Call(call_id(call))).unwrap();
        assert!(proof.record.contains(&call_id(call)));
    }
}

fn by(folder: &Folder, jobs: usize, from: Option<u64>) -> Report {
    let jobs = NonZero::new(jobs);
    let options = VerifyOptions { jobs, from, ..VerifyOptions::default() };
    dir::verify(&folder.root, &options)
}

#[test]
fn the_report_does_not_depend_on_the_number_of_threads() {
    let mut audit_log = AuditLog::new();
    (0..6_000).for_each(|number| audit_log.call(number));
    audit_log.membership();
    audit_log.checkpoint();
    let whole = audit_log.segments.clone();
    let folder = Folder::of("threads", &audit_log);
    assert_eq!(outcome_of(&by(&folder, 4, None)), (VerificationResult::Valid, ""));
    let length = whole[&0].len();
    assert!(length > 4 * 1024 * 1024, "more pieces than threads: {length}");
    for at in [200, length / 3, length / 2, length - 5_000, length - 1] {
        audit_log.segments.clone_from(&whole);
        audit_log.segments.get_mut(&0).unwrap()[at] ^= 4;
        folder.write(&audit_log);
        let alone = by(&folder, 1, None);
        assert_eq!(alone.verdict, VerificationResult::Tampered, "byte {at}");
        assert_eq!(alone.to_json(), by(&folder, 4, None).to_json(), "byte {at}");
    }
}

#[test]
fn the_newer_part_of_a_log_is_verified_from_its_tiles() {
    let audit_log = long();
    let folder = Folder::of("newer", &audit_log);
    let from = audit_log.head.size() - 100;
    let without = by(&folder, 1, Some(from));
    let sound = (VerificationResult::Incomplete, "part");
    assert_eq!(outcome_of(&without), sound, "{without}");
    TileWriter::open(&folder.root).unwrap().extend(audit_log.head.size(), u64::MAX).unwrap();
    let part = by(&folder, 2, Some(from));
    assert_eq!(outcome_of(&part), sound, "{part}");
    let (first, _) = audit_log.segments.range(..=from).next_back().unwrap();
    assert_eq!(part.first_record, *first);
    assert_eq!(part.records, audit_log.head.size());
    assert_eq!(outcome_of(&by(&folder, 1, Some(0))), (VerificationResult::Valid, ""));

    // Tiles are not authenticated: if they are wrong, the earlier records are read instead.
    let tile = format!("log/tile/1/000.p/{}", audit_log.head.size() / 256);
    let mut bad = fs::read(folder.root.join(&tile)).unwrap();
    bad[0] ^= 1;
    folder.put(&tile, &bad);
    let spoilt = by(&folder, 1, Some(from));
    assert_eq!(outcome_of(&spoilt), sound, "{spoilt}");
    let mut changed = audit_log.clone();
    changed.segments.get_mut(&0).unwrap()[200] ^= 1;
    folder.write(&changed);
    let changed = by(&folder, 1, Some(from));
    assert_eq!(changed.verdict, VerificationResult::Unreadable, "{changed}");
}

#[test]
fn the_older_part_of_a_log_is_verified_without_what_comes_after() {
    let audit_log = long();
    let folder = Folder::of("older", &audit_log);
    let verify = |to, seen| {
        let options = VerifyOptions { to: Some(to), seen, ..VerifyOptions::default() };
        dir::verify(&folder.root, &options)
    };
    let last = audit_log.head.size() - 1;
    let sound = (VerificationResult::Incomplete, "part");
    assert_eq!(outcome_of(&verify(last, None)), (VerificationResult::Valid, ""));
    let part = verify(0, None);
    assert_eq!(outcome_of(&part), sound, "{part}");
    assert!(part.records <= last, "{part}");
    let mut changed = audit_log.clone();
    let newest = changed.segments.values_mut().next_back().unwrap();
    newest[200] ^= 1;
    folder.write(&changed);
    assert_eq!(outcome_of(&verify(0, None)), sound);
    assert_eq!(verify(last, None).verdict, VerificationResult::Tampered);

    // The record in a client's receipt is always reached, even beyond `to`.
    folder.write(&audit_log);
    let frame = audit_log.head.chain();
    let cases = [
        ((ORIGIN, last, frame), (VerificationResult::Valid, "")),
        ((ORIGIN, last, [0; 32]), (VerificationResult::Diverged, "seen")),
        ((ORIGIN, last + 1, frame), (VerificationResult::Incomplete, "seen_later")),
        ((ORIGIN, 0, frame), (VerificationResult::Diverged, "seen")),
        (("another", 0, frame), (VerificationResult::Unreadable, "origin")),
        (("another", last + 1, frame), (VerificationResult::Unreadable, "origin")),
    ];
    for ((log, index, frame), expected) in cases {
        let log = log.into();
        let report = verify(0, Some(ClientReceipt { log, index, frame }));
        assert_eq!(outcome_of(&report), expected, "{index}: {report}");
    }
}
