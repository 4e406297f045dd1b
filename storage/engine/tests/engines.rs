//! Runs the same tests on the production engine and the simulated one.
#![expect(clippy::indexing_slicing, clippy::unwrap_used, reason = "helpers of tests may panic")]

mod frames;
mod holes;
#[cfg(feature = "rocksdb")]
mod order;
mod payloads;

use bytes::Bytes;

use tollbook_storage::{
    Applied, Engine, EngineError, EntryParts, FORMAT, FrameWriteResult, MetaKey, StateWrite,
};

use self::frames::Frames;
use self::holes::{
    a_conflicting_local_frame_is_never_replaced,
    a_damaged_local_segment_is_replaced_by_verified_bytes,
    a_head_beyond_the_audit_log_leaves_a_gap, a_hole_is_filled_from_its_end_down,
    a_partly_received_segment_is_removed_at_the_next_open, a_second_transfer_supersedes_the_first,
    adopting_a_head_that_is_already_stored_changes_nothing,
    bytes_that_do_not_fit_are_refused_and_change_nothing,
};
use self::payloads::{
    a_payload_file_is_removed_unless_it_has_grown, any_number_of_parts_is_written_in_order,
    only_changes_by_others_are_reported,
    payloads_are_written_at_their_offsets_and_survive_reopening,
};

/// Storage that can be reopened after its engine was closed gracefully.
trait Machine {
    type Engine: Engine;
    fn try_open(&self) -> Result<Self::Engine, EngineError>;
    fn open(&self) -> Self::Engine {
        self.try_open().unwrap()
    }
    /// Changes a byte of a segment while the engine is closed.
    fn damage(&self, segment: u64, at: usize);
    /// Deletes a payload file, bypassing the engine.
    fn lose_payloads(&self, file: u64);
}

mod memory {
    use tollbook_storage::{Disk, EngineError, Memory};

    #[derive(Default)]
    pub(crate) struct SimulatedMachine(Disk);

    impl super::Machine for SimulatedMachine {
        type Engine = Memory;

        fn try_open(&self) -> Result<Memory, EngineError> {
            Memory::open(&self.0)
        }

        fn damage(&self, segment: u64, at: usize) {
            self.0.edit_segments(|segments| segments.get_mut(&segment).unwrap()[at] ^= 1);
        }

        fn lose_payloads(&self, file: u64) {
            self.0.edit_payloads(|files| drop(files.remove(&file)));
        }
    }
}

#[cfg(feature = "rocksdb")]
mod rocks {
    use tempfile::TempDir;
    use tollbook_storage::{EngineError, Paths, Rocks};

    pub(crate) struct Real(pub(crate) TempDir);

    impl Default for Real {
        fn default() -> Self {
            Self(tempfile::tempdir().unwrap())
        }
    }

    impl Real {
        pub(crate) fn paths(&self) -> Paths {
            let path = self.0.path();
            Paths { database: path.join("db"), segments: path.join("log/seg") }
        }
    }

    impl super::Machine for Real {
        type Engine = Rocks;

        fn try_open(&self) -> Result<Rocks, EngineError> {
            Rocks::open(&self.paths())
        }

        fn damage(&self, segment: u64, at: usize) {
            let file = self.paths().segments.join(format!("{segment:020}.tbs"));
            let mut bytes = std::fs::read(&file).unwrap();
            bytes[at] ^= 1;
            let mut file = std::fs::File::create(file).unwrap();
            std::io::Write::write_all(&mut file, &bytes).unwrap();
        }

        fn lose_payloads(&self, file: u64) {
            let file = format!("log/payloads/{file:020}.tbp");
            std::fs::remove_file(self.0.path().join(file)).unwrap();
        }
    }
}

/// The real engine with its log in files.
#[cfg(feature = "rocksdb")]
mod files {
    use tollbook_storage::{Engine, EngineError, FORMAT, MetaKey, Rocks};

    #[derive(Default)]
    pub(crate) struct InFiles(super::rocks::Real);

    impl super::Machine for InFiles {
        type Engine = Rocks;

        fn try_open(&self) -> Result<Rocks, EngineError> {
            let rocks = self.0.try_open()?;
            rocks.put_meta(MetaKey::Format, &FORMAT.to_be_bytes())?;
            Ok(rocks)
        }

        fn damage(&self, segment: u64, at: usize) {
            self.0.damage(segment, at);
        }

        fn lose_payloads(&self, file: u64) {
            self.0.lose_payloads(file);
        }
    }
}

/// Runs each test on every engine.
macro_rules! claims {
    ($($claim:ident),* $(,)?) => {
        mod on_memory {
            $(#[test] fn $claim() { super::$claim(&super::memory::SimulatedMachine::default()); })*
        }
        #[cfg(feature = "rocksdb")]
        mod on_rocks {
            $(#[test] fn $claim() { super::$claim(&super::rocks::Real::default()); })*
        }
        #[cfg(feature = "rocksdb")]
        mod on_files {
            $(#[test] fn $claim() { super::$claim(&super::files::InFiles::default()); })*
        }
    };
}

claims!(
    appended_entries_are_read_back_in_order,
    a_gap_in_the_log_is_refused,
    a_read_stops_at_its_byte_limit_but_gives_one,
    a_truncated_log_ends_before_the_cut_and_goes_on,
    a_purged_log_begins_after_the_mark_and_may_go_on_beyond,
    meta_rows_are_overwritten_and_survive_reopening,
    a_directory_of_a_newer_format_is_refused,
    state_rows_are_set_removed_and_shown_in_order,
    a_replaced_state_has_the_new_rows_alone,
    a_flush_says_up_to_where_the_state_is_durable,
    frames_are_written_once_and_compared_after,
    another_frame_in_the_same_place_is_refused,
    a_frame_out_of_turn_is_refused,
    a_new_segment_begins_at_its_first_frame,
    a_segment_is_read_up_to_its_last_whole_frame,
    a_head_beyond_the_audit_log_leaves_a_gap,
    a_hole_is_filled_from_its_end_down,
    adopting_a_head_that_is_already_stored_changes_nothing,
    bytes_that_do_not_fit_are_refused_and_change_nothing,
    a_conflicting_local_frame_is_never_replaced,
    a_damaged_local_segment_is_replaced_by_verified_bytes,
    a_second_transfer_supersedes_the_first,
    a_partly_received_segment_is_removed_at_the_next_open,
    payloads_are_written_at_their_offsets_and_survive_reopening,
    a_payload_file_is_removed_unless_it_has_grown,
    any_number_of_parts_is_written_in_order,
    only_changes_by_others_are_reported,
);

fn rows(count: u64, from: u64) -> Vec<EntryParts> {
    let parts = |index: u64| EntryParts(["entry".into(), " ".into(), index.to_string().into()]);
    (from..from + count).map(parts).collect()
}

fn read_all<E: Engine>(engine: &E) -> Vec<u64> {
    engine.read_log(0..u64::MAX, usize::MAX).unwrap().into_iter().map(|(index, _)| index).collect()
}

fn appended_entries_are_read_back_in_order<M: Machine>(machine: &M) {
    let engine = machine.open();
    assert_eq!(engine.log_range(), None);
    engine.append_log(3, &rows(2, 3)).unwrap();
    engine.append_log(5, &rows(300, 5)).unwrap();
    engine.sync().unwrap();
    let found = engine.read_log(4..7, usize::MAX).unwrap();
    let expected: Vec<_> =
        (4..7).map(|index| (index, Bytes::from(format!("entry {index}")))).collect();
    assert_eq!(found, expected);
    assert_eq!(engine.read_log(7..7, usize::MAX).unwrap(), []);
    drop(engine);
    let engine = machine.open();
    assert_eq!(engine.log_range(), Some((3, 304)));
    assert_eq!(read_all(&engine), (3..305).collect::<Vec<_>>());
}

fn a_gap_in_the_log_is_refused<M: Machine>(machine: &M) {
    let engine = machine.open();
    engine.append_log(1, &rows(2, 1)).unwrap();
    for first in [1, 2, 4] {
        let refused = engine.append_log(first, &rows(1, first)).unwrap_err();
        assert!(matches!(refused, EngineError::LogGap { last: 2, found } if found == first));
    }
    assert_eq!(read_all(&engine), [1, 2]);
}

fn a_read_stops_at_its_byte_limit_but_gives_one<M: Machine>(machine: &M) {
    let engine = machine.open();
    let big = Bytes::from(vec![7; 1000]);
    engine.append_log(0, &vec![big.into(); 3]).unwrap();
    assert_eq!(engine.read_log(0..3, 1).unwrap().len(), 1);
    assert_eq!(engine.read_log(0..3, 1001).unwrap().len(), 2);
    assert_eq!(engine.read_log(0..3, usize::MAX).unwrap().len(), 3);
}

fn a_truncated_log_ends_before_the_cut_and_goes_on<M: Machine>(machine: &M) {
    let engine = machine.open();
    engine.append_log(1, &rows(9, 1)).unwrap();
    engine.truncate_log(20).unwrap();
    assert_eq!(engine.log_range(), Some((1, 9)));
    engine.truncate_log(5).unwrap();
    assert_eq!(engine.log_range(), Some((1, 4)));
    engine.append_log(5, &[Bytes::from_static(b"other").into()]).unwrap();
    engine.sync().unwrap();
    drop(engine);
    let engine = machine.open();
    assert_eq!(read_all(&engine), [1, 2, 3, 4, 5]);
    assert_eq!(engine.read_log(5..6, 1).unwrap(), [(5, Bytes::from_static(b"other"))]);
    engine.truncate_log(0).unwrap();
    assert_eq!(engine.log_range(), None);
    assert_eq!(read_all(&engine), []);
}

fn a_purged_log_begins_after_the_mark_and_may_go_on_beyond<M: Machine>(machine: &M) {
    let engine = machine.open();
    engine.append_log(1, &rows(9, 1)).unwrap();
    engine.purge_log(4, b"four").unwrap();
    assert_eq!(engine.log_range(), Some((5, 9)));
    assert_eq!(engine.meta(MetaKey::Purged).unwrap().as_deref(), Some(&b"four"[..]));
    engine.purge_log(20, b"twenty").unwrap();
    assert_eq!(engine.log_range(), None);
    engine.append_log(21, &rows(1, 21)).unwrap();
    engine.sync().unwrap();
    drop(engine);
    let engine = machine.open();
    assert_eq!(read_all(&engine), [21]);
    assert_eq!(engine.meta(MetaKey::Purged).unwrap().as_deref(), Some(&b"twenty"[..]));
}

fn meta_rows_are_overwritten_and_survive_reopening<M: Machine>(machine: &M) {
    let engine = machine.open();
    assert_eq!(engine.meta(MetaKey::Vote).unwrap(), None);
    engine.put_meta(MetaKey::Vote, b"one").unwrap();
    engine.put_meta(MetaKey::Committed, b"c").unwrap();
    engine.put_meta(MetaKey::Vote, b"two").unwrap();
    engine.sync().unwrap();
    drop(engine);
    let engine = machine.open();
    assert_eq!(engine.meta(MetaKey::Vote).unwrap().as_deref(), Some(&b"two"[..]));
    assert_eq!(engine.meta(MetaKey::Committed).unwrap().as_deref(), Some(&b"c"[..]));
    assert_eq!(engine.meta(MetaKey::Purged).unwrap(), None);
}

fn a_directory_of_a_newer_format_is_refused<M: Machine>(machine: &M) {
    for format in [FORMAT, FORMAT + 1] {
        let engine = machine.open();
        let stamp = format.to_be_bytes();
        engine.put_meta(MetaKey::Format, &stamp).unwrap();
        engine.sync().unwrap();
    }
    let refused = machine.try_open().map(drop).unwrap_err();
    assert!(
        matches!(refused, EngineError::NewerFormat { found, known: FORMAT } if found == FORMAT + 1)
    );
}

fn set(key: &[u8], value: &[u8]) -> StateWrite {
    (key.to_vec(), Some(value.to_vec()))
}

fn shown<E: Engine>(engine: &E) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    engine.each_row(&mut |key, value| rows.push((key.to_vec(), value.to_vec()))).unwrap();
    rows
}

fn state_rows_are_set_removed_and_shown_in_order<M: Machine>(machine: &M) {
    let engine = machine.open();
    assert_eq!(engine.applied().unwrap(), None);
    assert_eq!(shown(&engine), []);
    engine.apply(3, b"m3", &[set(b"b", b"1"), set(b"", b"empty"), set(b"\xff\xff", b"2")]).unwrap();
    engine.apply(4, b"m4", &[set(b"a", b"3"), (b"b".to_vec(), None)]).unwrap();
    let rows = [(&b""[..], &b"empty"[..]), (b"a", b"3"), (b"\xff\xff", b"2")];
    assert_eq!(shown(&engine), rows.map(|(key, value)| (key.to_vec(), value.to_vec())));
    engine.flush().unwrap();
    drop(engine);
    let engine = machine.open();
    assert_eq!(shown(&engine), rows.map(|(key, value)| (key.to_vec(), value.to_vec())));
    assert_eq!(engine.applied().unwrap(), Some(Applied { index: 4, mark: b"m4".to_vec() }));
}

fn a_replaced_state_has_the_new_rows_alone<M: Machine>(machine: &M) {
    let engine = machine.open();
    engine.apply(3, b"m3", &[set(b"a", b"1"), set(b"\xff", b"2")]).unwrap();
    let rows = [(b"b".to_vec(), b"9".to_vec())];
    engine.replace_state(9, b"m9", &rows).unwrap();
    assert_eq!(shown(&engine), rows);
    drop(engine);
    let engine = machine.open();
    assert_eq!(shown(&engine), rows);
    assert_eq!(engine.applied().unwrap(), Some(Applied { index: 9, mark: b"m9".to_vec() }));
}

fn a_flush_says_up_to_where_the_state_is_durable<M: Machine>(machine: &M) {
    let engine = machine.open();
    assert_eq!(engine.flush().unwrap(), None);
    engine.apply(7, b"", &[set(b"k", b"v")]).unwrap();
    assert_eq!(engine.flush().unwrap(), Some(7));
    assert_eq!(engine.flush().unwrap(), Some(7));
    drop(engine);
    assert_eq!(machine.open().flush().unwrap(), Some(7));
}

fn frames_are_written_once_and_compared_after<M: Machine>(machine: &M) {
    let frames = Frames::new(5, 300);
    let engine = machine.open();
    assert_eq!(engine.segment_tail(), None);
    for frame in frames.iter() {
        assert_eq!(engine.append_frame(frame).unwrap(), FrameWriteResult::Written);
    }
    engine.sync_segments().unwrap();
    let tail = engine.segment_tail().unwrap();
    assert_eq!((tail.frame_no, tail.next_record), (4, 5));
    drop(engine);
    let engine = machine.open();
    assert_eq!(engine.segment_tail(), Some(tail));
    for frame in frames.iter().skip(2) {
        assert_eq!(engine.append_frame(frame).unwrap(), FrameWriteResult::Compared);
    }
    let longer = Frames::new(6, 300);
    assert_eq!(engine.append_frame(longer.get(5)).unwrap(), FrameWriteResult::Written);
}

fn another_frame_in_the_same_place_is_refused<M: Machine>(machine: &M) {
    let engine = machine.open();
    Frames::new(3, 300).iter().for_each(|frame| {
        assert_eq!(engine.append_frame(frame).unwrap(), FrameWriteResult::Written);
    });
    let others = Frames::new(3, 301);
    let refused = engine.append_frame(others.get(0)).unwrap_err();
    assert!(matches!(refused, EngineError::FrameDiffers { segment: 0, frame_no: 0 }));
}

fn a_frame_out_of_turn_is_refused<M: Machine>(machine: &M) {
    let frames = Frames::new(4, 300);
    let engine = machine.open();
    engine.append_frame(frames.get(0)).unwrap();
    for skipped in [2, 3] {
        let refused = engine.append_frame(frames.get(skipped)).unwrap_err();
        assert!(matches!(refused, EngineError::FrameGap { last: Some(0), .. }));
    }
    let cut = frames.get(1).bytes[..200].to_vec();
    let cut = tollbook_storage::SegmentFrame { bytes: &cut, ..frames.get(1) };
    assert!(matches!(engine.append_frame(cut), Err(EngineError::FrameGap { .. })));
    engine.append_frame(frames.get(1)).unwrap();
}

fn a_new_segment_begins_at_its_first_frame<M: Machine>(machine: &M) {
    let frames = Frames::with_cuts(9, 300, &[3, 4, 8]);
    let engine = machine.open();
    frames.iter().for_each(|frame| {
        assert_eq!(engine.append_frame(frame).unwrap(), FrameWriteResult::Written);
    });
    drop(engine);
    let engine = machine.open();
    assert_eq!(engine.segment_tail().unwrap().segment, 8);
    frames.iter().for_each(|frame| {
        assert_eq!(engine.append_frame(frame).unwrap(), FrameWriteResult::Compared);
    });
    let first = engine.read_segment(3, 0, 1 << 20).unwrap();
    assert_eq!(first, frames.get(3).bytes);
}

fn a_segment_is_read_up_to_its_last_whole_frame<M: Machine>(machine: &M) {
    let frames = Frames::new(2, 300);
    let engine = machine.open();
    frames.iter().for_each(|frame| {
        assert_eq!(engine.append_frame(frame).unwrap(), FrameWriteResult::Written);
    });
    let all = engine.read_segment(0, 0, 1 << 20).unwrap();
    assert_eq!(all, [frames.get(0).bytes, frames.get(1).bytes].concat());
    let at = frames.get(1).offset;
    assert_eq!(engine.read_segment(0, at, 4).unwrap(), b"TBF1");
    assert_eq!(engine.read_segment(0, all.len() as u64, 4).unwrap(), []);
    assert_eq!(engine.read_segment(77, 0, 4).unwrap(), []);
}

#[cfg(feature = "rocksdb")]
mod directory {
    use tollbook_storage::{Engine, EngineError, FrameWriteResult, MetaKey, Rocks};

    use super::frames::Frames;
    use super::rocks::Real;
    use super::{Machine, rows, set};

    #[test]
    fn a_directory_in_use_is_refused_by_name() {
        let real = Real::default();
        let first = real.open();
        let refused = Rocks::open(&real.paths()).unwrap_err();
        assert!(matches!(refused, EngineError::InUse { .. }));
        drop(first);
        drop(real.open());
    }

    #[test]
    fn a_torn_tail_is_cut_by_the_next_write_and_not_before() {
        let real = Real::default();
        let frames = Frames::new(3, 300);
        let engine = real.open();
        engine.append_frame(frames.get(0)).unwrap();
        drop(engine);
        let file = real.paths().segments.join("00000000000000000000.tbs");
        let whole = std::fs::read(&file).unwrap();
        let torn = [&whole[..], &frames.get(1).bytes[..77]].concat();
        {
            use std::io::Write;
            let mut open = std::fs::File::create(&file).unwrap();
            open.write_all(&torn).unwrap();
        }
        let engine = real.open();
        assert_eq!(engine.segment_tail().unwrap().frame_no, 0);
        assert_eq!(std::fs::read(&file).unwrap(), torn);
        assert_eq!(engine.append_frame(frames.get(0)).unwrap(), FrameWriteResult::Compared);
        assert_eq!(engine.append_frame(frames.get(1)).unwrap(), FrameWriteResult::Written);
        let bytes = [frames.get(0).bytes, frames.get(1).bytes].concat();
        assert_eq!(std::fs::read(&file).unwrap(), bytes);
    }

    #[test]
    fn temporary_files_are_removed_at_open() {
        let real = Real::default();
        drop(real.open());
        let segments = real.paths().segments;
        for name in ["head.part", "segment.part", "notes.txt"] {
            drop(std::fs::File::create(segments.join(name)).unwrap());
        }
        drop(real.open());
        let names = std::fs::read_dir(segments).unwrap();
        let mut names: Vec<_> = names.map(|name| name.unwrap().file_name()).collect();
        names.sort_unstable();
        assert_eq!(names, ["notes.txt", "order"]);
    }

    /// Simulates a crash by copying the directory, which loses the writes that are still buffered.
    #[test]
    fn the_purge_mark_survives_a_crash_after_the_purge() {
        let (real, crashed) = (Real::default(), Real::default());
        let engine = real.open();
        engine.append_log(0, &rows(100, 0)).unwrap();
        engine.sync().unwrap();
        engine.flush().unwrap();
        engine.purge_log(99, b"purged").unwrap();
        let copy = crashed.paths().database;
        for folder in ["", "raft"] {
            std::fs::create_dir_all(copy.join(folder)).unwrap();
            let entries = std::fs::read_dir(real.paths().database.join(folder)).unwrap();
            for file in entries.map(Result::unwrap).filter(|entry| entry.path().is_file()) {
                std::fs::copy(file.path(), copy.join(folder).join(file.file_name())).unwrap();
            }
        }
        let engine = crashed.open();
        let purged = engine.meta(MetaKey::Purged).unwrap();
        assert_eq!(purged.as_deref(), Some(&b"purged"[..]));
        assert_eq!(engine.log_range(), None);
    }

    /// The error is reported immediately, without waiting for the flush.
    #[test]
    fn a_flush_that_the_disk_refuses_is_an_error() {
        let real = Real::default();
        let engine = real.open();
        engine.apply(1, b"", &[set(b"key", b"value")]).unwrap();
        std::fs::remove_dir_all(real.paths().database).unwrap();
        let refused = engine.flush().unwrap_err();
        assert!(refused.to_string().contains("flush"), "{refused}");
    }

    /// Many flushes while others write: no state may be durable before its frames.
    #[test]
    fn a_flush_beside_writes_covers_what_came_before() {
        let real = Real::default();
        let engine = real.open();
        let frames = Frames::new(200, 300);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..10 {
                    engine.flush().unwrap();
                }
            });
            for frame in frames.iter() {
                engine.append_frame(frame).unwrap();
                let index = frame.frame_no;
                engine.apply(index, b"", &[set(&index.to_be_bytes(), b"v")]).unwrap();
            }
        });
        assert_eq!(engine.flush().unwrap(), Some(199));
        drop(engine);
        assert_eq!(real.open().applied().unwrap().unwrap().index, 199);
    }
}
