//! Tests of behaviour that needs real files.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use tempfile::TempDir;

use super::*;
use crate::engine::LOG_IN_FILES;

fn paths(directory: &Path) -> Paths {
    Paths { database: directory.join("db"), segments: directory.join("log/seg") }
}

fn open(directory: &TempDir) -> Rocks {
    Rocks::open(&paths(directory.path())).unwrap()
}

fn append(rocks: &Rocks, entries: RangeInclusive<u64>, bytes: usize) {
    let first = *entries.start();
    let entries: Vec<_> = entries.map(|index| entry(index, bytes).into()).collect();
    rocks.append_log(first, &entries).unwrap();
}

/// An entry in which no sector is all zeros.
fn entry(index: u64, bytes: usize) -> Bytes {
    index.to_be_bytes().repeat(bytes.div_ceil(8)).into()
}

fn held(rocks: &Rocks) -> Vec<u64> {
    let rows = rocks.read_log(0..u64::MAX, usize::MAX).unwrap();
    rows.into_iter().map(|(index, _)| index).collect()
}

/// Writing the format that allows files atomically migrates all meta values and unpurged entries.
#[test]
fn the_raft_log_is_migrated_from_rows_to_files() {
    for (first, last) in [(1, 0), (1, 3), (5, 9)] {
        let directory = tempfile::tempdir().unwrap();
        // An early cluster version's directory, with the files of an interrupted migration.
        let rocks = open(&directory);
        for index in first..=last {
            rocks
                .db
                .put_cf(&rocks.family(LOG), migration::log_key(index), entry(index, 700_000))
                .unwrap();
        }
        let earlier = (LOG_IN_FILES - 1).to_be_bytes();
        for (key, value) in [(MetaKey::Vote, b"vote"), (MetaKey::Format, &earlier)] {
            rocks.db.put_cf(&rocks.family(META), migration::meta_key(key), value).unwrap();
        }
        rocks.flush().unwrap();
        drop(rocks);

        let rocks = open(&directory);
        let wanted = Vec::from_iter((first..=last).map(|index| (index, entry(index, 700_000))));
        assert_eq!(rocks.read_log(0..u64::MAX, usize::MAX).unwrap(), wanted);
        assert_eq!(rocks.meta(MetaKey::Vote).unwrap().as_deref(), Some(&b"vote"[..]));
        assert!(rocks.db.iterator_cf(&rocks.family(LOG), IteratorMode::Start).next().is_none());

        // The replay of an earlier version does not repeat the migration.
        append(&rocks, last + 1..=last + 1, 8);
        rocks.put_meta(MetaKey::Format, &earlier).unwrap();
        drop(rocks);
        assert_eq!(held(&open(&directory)), Vec::from_iter(first..=last + 1));
    }
}

#[test]
fn flushes_go_on_while_no_file_is_compacted() {
    let directory = tempfile::tempdir().unwrap();
    let rocks = open(&directory);
    for name in FAMILIES {
        let off = [("disable_auto_compactions", "true")];
        rocks.db.set_options_cf(&rocks.family(name), &off).unwrap();
    }
    for index in 1..=60 {
        append(&rocks, index..=index, 8);
        let row = (b"key".to_vec(), Some(index.to_be_bytes().to_vec()));
        rocks.apply(index, b"", &[row]).unwrap();
        assert_eq!(rocks.flush().unwrap(), Some(index));
    }
    assert_eq!(held(&rocks), (1..=60).collect::<Vec<_>>());
}

#[test]
fn readers_and_flushes_see_every_applied_entry() {
    let directory = tempfile::tempdir().unwrap();
    let (rocks, mut expected) = (open(&directory), std::collections::BTreeMap::new());
    for index in 1..=2_000_u64 {
        let key = |number: u64| number.to_be_bytes().to_vec();
        let writes = [
            (key(0), Some(key(index))),
            (key(index), Some(key(index))),
            (key(index / 2 + 1), None),
        ];
        rocks.apply(index, b"", &writes).unwrap();
        for (key, value) in writes {
            match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
        }
        let mut found = Vec::new();
        match index % 700 {
            1 => found = rocks.view().unwrap().rows(None, usize::MAX).unwrap(),
            2 => {
                let mut add = |key: &[u8], value: &[u8]| found.push((key.to_vec(), value.to_vec()));
                rocks.each_row(&mut add).unwrap();
            }
            3 => {
                assert_eq!(rocks.flush().unwrap(), Some(index));
                let written = RocksStateView::new(&rocks).unwrap();
                assert_eq!(written.applied().unwrap().index, index);
                found = written.rows(None, usize::MAX).unwrap();
            }
            _ => continue,
        }
        assert_eq!(found, Vec::from_iter(expected.clone()), "{index}");
    }
    assert_eq!(rocks.applied().unwrap().unwrap().index, 2_000);
}

#[test]
fn startup_allocates_little_disk_space() {
    use std::os::unix::fs::MetadataExt;
    let directory = tempfile::tempdir().unwrap();
    let rocks = open(&directory);
    append(&rocks, 1..=1, 8);
    rocks.sync().unwrap();
    let files = fs::read_dir(rocks.db.path()).unwrap();
    let taken = files.map(|file| file.unwrap().metadata().unwrap().blocks() * 512);
    assert!(taken.sum::<u64>() < 1 << 20);
}

/// A view is unaffected by later writes, and by replacing the state.
#[test]
fn a_view_is_unaffected_by_later_writes() {
    let directory = tempfile::tempdir().unwrap();
    let rocks = open(&directory);
    let set = |key: &[u8], value: &[u8]| (key.to_vec(), Some(value.to_vec()));
    let row = |key: &[u8], value: &[u8]| (key.to_vec(), value.to_vec());
    assert_eq!(rocks.view().unwrap().applied(), None);
    rocks.apply(1, b"m", &[set(b"", b"0"), set(b"a", b"1"), set(b"b", b"2")]).unwrap();
    let view = rocks.view().unwrap();
    rocks.apply(2, b"n", &[(b"a".to_vec(), None), set(b"c", b"3")]).unwrap();
    let new = [row(b"b", b"9"), row(b"d", b"4")];
    rocks.replace_state(7, b"o", &new).unwrap();
    let applied = |index, mark: &[u8]| Applied { index, mark: mark.to_vec() };
    assert_eq!(view.applied(), Some(&applied(1, b"m")));
    let all = [row(b"", b"0"), row(b"a", b"1"), row(b"b", b"2")];
    assert_eq!(view.rows(None, usize::MAX).unwrap(), all);
    // Paging returns at least one row at a time.
    for at in 0..3_usize {
        let after = at.checked_sub(1).map(|before| all[before].0.as_slice());
        assert_eq!(view.rows(after, 1).unwrap(), all[at..=at]);
    }
    assert_eq!(view.rows(Some(b"b"), 1).unwrap(), []);
    drop(view);
    let view = rocks.view().unwrap();
    assert_eq!(view.applied(), Some(&applied(7, b"o")));
    assert_eq!(view.rows(None, usize::MAX).unwrap(), new);
}

#[test]
fn a_superseded_staged_state_cannot_be_adopted() {
    let directory = tempfile::tempdir().unwrap();
    let rocks = open(&directory);
    let first = rocks.stage_state(1, b"").unwrap().finish().unwrap();
    let second = rocks.stage_state(2, b"").unwrap().finish().unwrap();
    let refused = rocks.adopt_state(first).unwrap_err();
    assert!(matches!(refused, EngineError::Superseded));
    assert_eq!(rocks.applied().unwrap(), None);
    rocks.adopt_state(second).unwrap();
    assert_eq!(rocks.applied().unwrap().unwrap().index, 2);
    // A staged state that was never adopted is removed at the next start.
    rocks.stage_state(3, b"").unwrap().finish().unwrap();
    let staged = rocks.db.path().join("state.staged");
    assert!(staged.exists());
    drop(rocks);
    assert_eq!(open(&directory).applied().unwrap().unwrap().index, 2);
    assert!(!staged.exists());
}

#[test]
fn an_unfinished_state_supersedes_nothing_and_leaves_no_file() {
    let directory = tempfile::tempdir().unwrap();
    let rocks = open(&directory);
    let database = rocks.db.path().to_owned();
    let staged_files = || {
        let names = database.read_dir().unwrap().map(|entry| entry.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().contains("staged")).count()
    };
    let ticket = rocks.stage_state(1, b"").unwrap().finish().unwrap();
    let dropped = rocks.stage_state(2, b"").unwrap();
    let _left_by_a_crash = rocks.stage_state(3, b"").unwrap();
    rocks.adopt_state(ticket).unwrap();
    drop(dropped);
    assert_eq!(staged_files(), 1);
    drop(rocks);
    assert_eq!(open(&directory).applied().unwrap().unwrap().index, 1);
    assert_eq!(staged_files(), 0);
}

fn has_in_files(folder: &Path, kind: &str, part: &[u8]) -> bool {
    let files = fs::read_dir(folder).unwrap().flatten().map(|file| file.path());
    let files = files.filter(|file| file.to_string_lossy().contains(kind));
    files.flat_map(fs::read).any(|bytes| bytes.windows(part.len()).any(|it| it == part))
}

#[test]
fn a_deleted_row_leaves_the_disk_from_the_first_level_and_from_the_last() {
    let directory = tempfile::tempdir().unwrap();
    assert!(has_in_files(open(&directory).db.path(), "OPTIONS", b"ttl=43200"));
    let secret = b"a key: 0f3b9c71d2e845a6";
    for is_in_last_level in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let mut family = options::family();
        family.set_ttl(1);
        let db = DB::open_cf_with_opts(&options::database().unwrap(), &folder, [(STATE, family)]);
        let db = db.unwrap();
        let family = db.cf_handle(STATE).unwrap();
        // Every flush of the state has the index of the last applied entry.
        let flush = || {
            db.put_cf(&family, b"applied", b"").unwrap();
            db.flush_cf(&family).unwrap();
        };
        db.put_cf(&family, b"key", secret).unwrap();
        flush();
        if is_in_last_level {
            db.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>);
        }
        let is_on_disk = || has_in_files(folder.path(), ".sst", secret);
        assert!(is_on_disk());
        db.delete_cf(&family, b"key").unwrap();
        flush();
        let is_gone = (0..300).any(|_| {
            thread::sleep(Duration::from_millis(100));
            !is_on_disk()
        });
        assert!(is_gone, "in the last level: {is_in_last_level}");
    }
}
