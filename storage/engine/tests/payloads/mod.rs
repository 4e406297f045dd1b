//! Payload files.

use std::io::IoSlice;

use tollbook_storage::{Crash, Disk, Engine, Memory, PayloadNote, PayloadStamps};

use super::Machine;

const NONE: [u64; 0] = [];

pub(crate) fn payloads_are_written_at_their_offsets_and_survive_reopening<M: Machine>(machine: &M) {
    let engine = machine.open();
    let store = engine.payloads();
    assert_eq!(store.read(5, 0, 9).unwrap(), b"");
    assert_eq!(store.note(PayloadNote::Expired).unwrap(), b"");
    store.write(5, 3, b"def").unwrap();
    assert_eq!(store.read(5, 0, 9).unwrap(), b"\0\0\0def");
    store.write(9, 0, b"x").unwrap();
    engine.sync_segments().unwrap();
    // Repair fills the hole, and a replay writes the same bytes again.
    store.write(5, 0, b"abc").unwrap();
    store.write(5, 3, b"def").unwrap();
    store.put_note(PayloadNote::Expired, b"4\n").unwrap();
    engine.flush().unwrap();
    drop(engine);
    let engine = machine.open();
    let store = engine.payloads();
    assert_eq!(store.read(5, 1, 4).unwrap(), b"bcde");
    assert_eq!(store.read(5, u64::MAX, 4).unwrap(), b"");
    assert_eq!(store.note(PayloadNote::Expired).unwrap(), b"4\n");
    assert_eq!(store.note(PayloadNote::Checked).unwrap(), b"");
}

/// One system call takes at most 1,024 parts.
pub(crate) fn any_number_of_parts_is_written_in_order<M: Machine>(machine: &M) {
    let engine = machine.open();
    let store = engine.payloads();
    let texts: Vec<String> =
        (0..3000).map(|number| number.to_string().repeat(number % 3)).collect();
    let mut parts: Vec<_> = texts.iter().map(|text| IoSlice::new(text.as_bytes())).collect();
    store.write(5, 0, b"first").unwrap();
    store.write_parts(5, 5, &mut parts).unwrap();
    store.write(5, 0, b"").unwrap();
    assert_eq!(store.read(5, 0, 1 << 20).unwrap(), format!("first{}", texts.concat()).as_bytes());
}

pub(crate) fn a_payload_file_is_removed_unless_it_has_grown<M: Machine>(machine: &M) {
    let engine = machine.open();
    let store = engine.payloads();
    store.write(5, 0, b"abc").unwrap();
    assert!(!store.remove(5, 2).unwrap());
    assert!(store.remove(5, 3).unwrap());
    assert!(!store.remove(5, 3).unwrap());
    store.write(5, 3, b"d").unwrap();
    assert_eq!(store.read(5, 0, 9).unwrap(), b"\0\0\0d");
}

pub(crate) fn only_changes_by_others_are_reported<M: Machine>(machine: &M) {
    let (engine, mut stamps) = (machine.open(), PayloadStamps::new());
    let store = engine.payloads();
    for round in 0..3 {
        for file in [1, 2, 3] {
            store.write(file, round, b"x").unwrap();
        }
        // This closes all but the newest.
        engine.sync_segments().unwrap();
        assert_eq!(store.changed(&mut stamps).unwrap(), NONE);
    }
    machine.lose_payloads(1);
    assert_eq!(store.changed(&mut stamps).unwrap(), [1]);
    // Delete the open file between two writes.
    store.write(3, 3, b"y").unwrap();
    machine.lose_payloads(3);
    store.write(3, 4, b"z").unwrap();
    assert_eq!(store.changed(&mut stamps).unwrap(), [3]);
    store.write(3, 0, b"xxxyz").unwrap();
    assert_eq!(store.read(3, 0, 9).unwrap(), b"xxxyz");
    assert_eq!(store.changed(&mut stamps).unwrap(), NONE);
    drop(engine);
    machine.lose_payloads(2);
    assert_eq!(machine.open().payloads().changed(&mut stamps).unwrap(), [2]);
}

#[test]
fn a_power_cut_loses_only_payloads_that_were_not_synced() {
    let mut lost = 0;
    for seed in 0..40 {
        let disk = Disk::new();
        let engine = Memory::open(&disk).unwrap();
        engine.payloads().write(1, 0, b"synced").unwrap();
        engine.flush().unwrap();
        engine.payloads().write(1, 6, b" or not").unwrap();
        disk.crash(Crash::Power { seed });
        assert!(disk.payloads()[&1].starts_with(b"synced"));
        lost += u32::from(disk.payloads()[&1] != b"synced or not");
    }
    assert!((5..35).contains(&lost), "{lost}");
}
