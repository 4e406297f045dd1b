//! Tests the saved segment order, which saves startup from checking every old segment.

use std::fs::{self, File};
use std::io::Write as _;

use tollbook_storage::Engine;

use crate::Machine as _;
use crate::frames::Frames;
use crate::rocks::Real;

/// More segments than startup always checks.
const SEGMENTS: usize = 1_100;

/// Segments of one frame each.
fn many() -> (Real, Frames) {
    let cuts: Vec<usize> = (1..SEGMENTS).collect();
    let (real, frames) = (Real::default(), Frames::with_cuts(SEGMENTS, 10, &cuts));
    let folder = real.paths().segments;
    fs::create_dir_all(&folder).unwrap();
    // Write all but the last directly. The last is appended through the engine.
    for (segment, bytes) in frames.audit_log(SEGMENTS - 1) {
        let mut file = File::create(folder.join(format!("{segment:020}.tbs"))).unwrap();
        file.write_all(&bytes).unwrap();
    }
    (real, frames)
}

#[test]
fn startup_checks_only_new_segments_but_notices_deleted_ones() {
    let (real, frames) = many();
    let engine = real.open();
    engine.append_frame(frames.get(SEGMENTS - 1)).unwrap();
    drop(engine);
    let order = real.paths().segments.join("order");
    let rows = fs::read(&order).unwrap().len() / 24;
    assert_eq!(rows, SEGMENTS - 1, "one for each but the first");

    // Damage an old segment's header, which startup would notice if it checked.
    real.damage(5, 0);
    let engine = real.open();
    assert_eq!(engine.segments().len(), SEGMENTS);
    assert!(engine.missing().is_empty());
    drop(engine);

    fs::remove_file(real.paths().segments.join(format!("{:020}.tbs", 7))).unwrap();
    let engine = real.open();
    let missing = engine.missing();
    assert_eq!(missing.len(), 1, "{missing:?}");
    assert_eq!((missing[0].below, missing[0].until.records), (Some(6), 8));
    drop(engine);

    assert!(!order.exists(), "nothing is known of a book with holes");
    let engine = real.open();
    assert_eq!(engine.missing().len(), 2, "the damaged one is missing, too");
}

#[test]
fn old_segments_go_one_after_another() {
    let (real, _) = many();
    let engine = real.open();
    for before in [1, 2, 9] {
        engine.forget(before).unwrap();
        assert_eq!(engine.segments()[0].segment, before);
    }
    drop(engine);
    let engine = real.open();
    assert_eq!(engine.segments()[0].segment, 9);
    assert_eq!(engine.missing().len(), 1, "what is below the oldest");
}
