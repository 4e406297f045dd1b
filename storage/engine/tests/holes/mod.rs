//! Tests an audit log that starts at a snapshot's head, and how its gaps are filled.

mod crashes;

use std::collections::BTreeMap;

use tollbook_storage::{
    Engine, EngineError, Extent, FrameMismatchKind, FrameWriteResult, Incoming,
    ReceiveSegmentError, SegmentGap, SegmentMismatch,
};

use super::Machine;
use super::frames::Frames;

/// Segments of 3, 1, 4 and 4 frames.
fn frames() -> Frames {
    Frames::with_cuts(12, 300, &[3, 4, 8])
}

/// The number of frames in the snapshot's state.
const HEAD: usize = 10;

fn audit_log<E: Engine>(engine: &E) -> BTreeMap<u64, Vec<u8>> {
    let read = |segment| engine.read_segment(segment, 0, 1 << 30).unwrap();
    let held = engine.segments().into_iter();
    held.map(|held| (held.segment, read(held.segment))).collect()
}

/// Transfers a segment in chunks that do not align with frames.
fn bring<E: Engine>(
    engine: &E,
    mut incoming: Incoming,
    bytes: &[u8],
) -> Result<(), ReceiveSegmentError> {
    for chunk in bytes.chunks(129) {
        engine.receive_segment_chunk(&mut incoming, chunk)?;
    }
    engine.install_received_segment(incoming)
}

fn bring_head<E: Engine>(engine: &E, frames: &Frames) -> Result<(), ReceiveSegmentError> {
    let head = frames.head(HEAD);
    let incoming = Incoming::head(head.segment, head.bytes, frames.place(HEAD));
    bring(engine, incoming, &frames.audit_log(HEAD)[&head.segment])
}

fn begin_at_head<E: Engine>(engine: &E, frames: &Frames) {
    bring_head(engine, frames).unwrap();
    engine.adopt_head().unwrap();
}

fn newest_hole<E: Engine>(engine: &E) -> Option<SegmentGap> {
    engine.missing().last().copied()
}

/// A peer's segment just below the end of a gap.
fn segment_below<'a>(whole: &'a BTreeMap<u64, Vec<u8>>, hole: &SegmentGap) -> (u64, &'a [u8]) {
    let below = whole.range(..hole.until.records);
    let (segment, bytes) = below.last().unwrap();
    (*segment, bytes)
}

fn fill_all<E: Engine>(engine: &E, frames: &Frames) -> Result<(), ReceiveSegmentError> {
    let whole = frames.audit_log(12);
    while let Some(hole) = newest_hole(engine) {
        let (segment, bytes) = segment_below(&whole, &hole);
        bring(engine, Incoming::segment(segment, &hole), bytes)?;
    }
    Ok(())
}

pub(crate) fn a_head_beyond_the_audit_log_leaves_a_gap<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    engine.append_frame(frames.get(0)).unwrap();
    assert_eq!(engine.missing(), []);
    bring_head(&engine, &frames).unwrap();
    // The audit log does not change until the staged segment is adopted.
    assert_eq!(engine.segment_tail().unwrap().frame_no, 0);
    assert_eq!(engine.staged_head().unwrap(), Some(frames.head(HEAD)));
    drop(engine);
    let engine = machine.open();
    assert_eq!(engine.staged_head().unwrap(), Some(frames.head(HEAD)));
    engine.adopt_head().unwrap();
    assert_eq!(engine.staged_head().unwrap(), None);
    drop(engine);
    for _ in 0..2 {
        let engine = machine.open();
        assert_eq!(engine.segment_tail().unwrap().frame_no, 9);
        let hole = SegmentGap { below: Some(0), until: frames.place(8) };
        assert_eq!(engine.missing(), [hole]);
        let held = engine.segments();
        let extents: Vec<_> = held.iter().map(|held| (held.segment, held.extent)).collect();
        assert_eq!(extents, [(0, Extent::Partial), (8, Extent::Growing)]);
    }
    let engine = machine.open();
    assert_eq!(engine.append_frame(frames.get(9)).unwrap(), FrameWriteResult::Compared);
    assert_eq!(engine.append_frame(frames.get(10)).unwrap(), FrameWriteResult::Written);
    assert_eq!(engine.append_frame(frames.get(0)).unwrap(), FrameWriteResult::Compared);
    let refused = engine.append_frame(frames.get(1)).unwrap_err();
    assert!(matches!(refused, EngineError::FrameGap { last: Some(10), .. }));
}

pub(crate) fn a_hole_is_filled_from_its_end_down<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    engine.append_frame(frames.get(0)).unwrap();
    engine.append_frame(frames.get(1)).unwrap();
    begin_at_head(&engine, &frames);
    let whole = frames.audit_log(HEAD);
    let mut filled = Vec::new();
    while let Some(hole) = newest_hole(&engine) {
        let (segment, bytes) = segment_below(&whole, &hole);
        bring(&engine, Incoming::segment(segment, &hole), bytes).unwrap();
        filled.push(segment);
    }
    assert_eq!(filled, [4, 3, 0]);
    engine.append_frame(frames.get(10)).unwrap();
    assert_eq!(audit_log(&engine), frames.audit_log(11));
    drop(engine);
    let engine = machine.open();
    assert_eq!(engine.missing(), []);
    engine.append_frame(frames.get(11)).unwrap();
    assert_eq!(audit_log(&engine), frames.audit_log(12));
    let extents: Vec<_> = engine.segments().iter().map(|held| held.extent).collect();
    let [whole, growing] = [Extent::Whole, Extent::Growing];
    assert_eq!(extents, [whole, whole, whole, growing]);
}

pub(crate) fn adopting_a_head_that_is_already_stored_changes_nothing<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    for frame in frames.iter().take(11) {
        engine.append_frame(frame).unwrap();
    }
    begin_at_head(&engine, &frames);
    assert_eq!(engine.staged_head().unwrap(), None);
    assert_eq!(audit_log(&engine), frames.audit_log(11));
    assert_eq!(engine.append_frame(frames.get(11)).unwrap(), FrameWriteResult::Written);
}

/// Invalid copies of segment 4 that a peer could send, each with its expected error.
fn lies(frames: &Frames) -> Vec<(Vec<u8>, FrameMismatchKind)> {
    let segment = frames.audit_log(12)[&4].clone();
    let length = frames.get(4).bytes.len();
    let frame = |n: usize| frames.get(n).bytes;
    let mut flipped = segment.clone();
    flipped[length + 200] ^= 1;
    let mut no_frame = segment.clone();
    no_frame[length] ^= 1;
    let other_log = Frames::with_cuts(12, 301, &[3, 4, 8]).audit_log(12)[&4].clone();
    let mut remade = segment.clone();
    // A frame with a changed record and a recomputed hash.
    remade[length + 200] ^= 1;
    let hashed = 2 * length - 32;
    let hash = blake3_of(&remade[length..hashed]);
    remade[hashed..2 * length].copy_from_slice(&hash);
    let hash_differs = FrameMismatchKind::Frame(tollbook_audit::FrameError::HashDiffers);
    vec![
        (flipped, hash_differs),
        (no_frame, FrameMismatchKind::Frame(tollbook_audit::FrameError::Magic)),
        (remade, FrameMismatchKind::Chain),
        (segment[..3 * length].to_vec(), FrameMismatchKind::Short),
        (segment[..3 * length + 50].to_vec(), FrameMismatchKind::Short),
        (Vec::new(), FrameMismatchKind::Short),
        ([&segment[..], frame(8)].concat(), FrameMismatchKind::TooLong),
        ([&segment[..], &[0; 9]].concat(), FrameMismatchKind::TooLong),
        ([frame(4), frame(6), frame(5), frame(7)].concat(), FrameMismatchKind::Order),
        ([frame(4), frame(4)].concat(), FrameMismatchKind::Order),
        (frames.audit_log(12)[&0].clone(), FrameMismatchKind::Order),
        // A valid chain that starts one frame too late.
        (segment[length..].to_vec(), FrameMismatchKind::Order),
        (other_log, FrameMismatchKind::OtherLog),
    ]
}

fn blake3_of(bytes: &[u8]) -> [u8; 32] {
    *blake3::Hasher::new_derive_key(tollbook_audit::frame::FRAME_CONTEXT)
        .update(bytes)
        .finalize()
        .as_bytes()
}

pub(crate) fn bytes_that_do_not_fit_are_refused_and_change_nothing<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    begin_at_head(&engine, &frames);
    let before = audit_log(&engine);
    let hole = newest_hole(&engine).unwrap();
    for (at, (lie, expected)) in lies(&frames).into_iter().enumerate() {
        let refused = bring(&engine, Incoming::segment(4, &hole), &lie).unwrap_err();
        let misfit = match refused {
            ReceiveSegmentError::Unfit(unfit) => Some(unfit.misfit),
            ReceiveSegmentError::Engine(_) => None,
        };
        assert_eq!(misfit, Some(expected), "{at}");
        assert_eq!(audit_log(&engine), before, "{at}");
        assert_eq!(engine.missing(), [hole], "{at}");
    }
    // Segments 3 and 4 as one.
    let joined = [&frames.audit_log(12)[&3][..], &frames.audit_log(12)[&4]].concat();
    let refused = bring(&engine, Incoming::segment(3, &hole), &joined).unwrap_err();
    assert!(matches!(
        refused,
        ReceiveSegmentError::Unfit(SegmentMismatch { misfit: FrameMismatchKind::TooLong, .. })
    ));
    fill_all(&engine, &frames).unwrap();
}

pub(crate) fn a_conflicting_local_frame_is_never_replaced<M: Machine>(machine: &M) {
    let frames = frames();
    let ours = Frames::with_cuts(2, 301, &[]);
    let engine = machine.open();
    for frame in ours.iter() {
        engine.append_frame(frame).unwrap();
    }
    begin_at_head(&engine, &frames);
    let refused = fill_all(&engine, &frames).unwrap_err();
    assert!(matches!(
        refused,
        ReceiveSegmentError::Engine(EngineError::FrameDiffers { segment: 0, frame_no: 0 })
    ));
    assert_eq!(audit_log(&engine)[&0], ours.audit_log(2)[&0]);
    drop(engine);
    assert_eq!(audit_log(&machine.open())[&0], ours.audit_log(2)[&0]);
}

pub(crate) fn a_damaged_local_segment_is_replaced_by_verified_bytes<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    for frame in frames.iter().take(3) {
        engine.append_frame(frame).unwrap();
    }
    begin_at_head(&engine, &frames);
    fill_all(&engine, &frames).unwrap();
    drop(engine);
    // In the hash that ends segment 0, and in the first header of segment 4.
    machine.damage(0, frames.audit_log(12)[&0].len() - 1);
    machine.damage(4, 0);
    let engine = machine.open();
    let holes: Vec<_> = engine.missing().iter().map(|hole| hole.below).collect();
    assert_eq!(holes, [Some(0), Some(3)]);
    fill_all(&engine, &frames).unwrap();
    assert_eq!(audit_log(&engine), frames.audit_log(HEAD));
}

pub(crate) fn a_second_transfer_supersedes_the_first<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    begin_at_head(&engine, &frames);
    let hole = newest_hole(&engine).unwrap();
    let bytes = &frames.audit_log(12)[&4];
    let mut first = Incoming::segment(4, &hole);
    engine.receive_segment_chunk(&mut first, &bytes[..500]).unwrap();
    let mut second = Incoming::segment(4, &hole);
    engine.receive_segment_chunk(&mut second, &bytes[..700]).unwrap();
    let refused = engine.receive_segment_chunk(&mut first, &bytes[500..]).unwrap_err();
    assert!(matches!(
        refused,
        ReceiveSegmentError::Unfit(SegmentMismatch { misfit: FrameMismatchKind::Superseded, .. })
    ));
    engine.receive_segment_chunk(&mut second, &bytes[700..]).unwrap();
    engine.install_received_segment(second).unwrap();
    assert_eq!(audit_log(&engine)[&4], *bytes);
}

pub(crate) fn a_partly_received_segment_is_removed_at_the_next_open<M: Machine>(machine: &M) {
    let frames = frames();
    let engine = machine.open();
    let head = frames.head(HEAD);
    let mut incoming = Incoming::head(head.segment, head.bytes, frames.place(HEAD));
    let bytes = &frames.audit_log(HEAD)[&head.segment];
    engine.receive_segment_chunk(&mut incoming, &bytes[..400]).unwrap();
    drop(engine);
    let engine = machine.open();
    let refused = engine.receive_segment_chunk(&mut incoming, &bytes[400..]).unwrap_err();
    assert!(matches!(
        refused,
        ReceiveSegmentError::Unfit(SegmentMismatch { misfit: FrameMismatchKind::Superseded, .. })
    ));
    assert_eq!(engine.staged_head().unwrap(), None);
    assert_eq!(engine.segments(), []);
    bring_head(&engine, &frames).unwrap();
    engine.discard_head().unwrap();
    assert_eq!(engine.staged_head().unwrap(), None);
    engine.append_frame(frames.get(0)).unwrap();
}
