//! Encrypted day keys: on disk, erased, pruned, and migrated from plaintext.

use std::collections::BTreeMap;

use tollbook_state::codec::{encode_row_count, encode_rows};
use tollbook_state::command::{
    Command, DayKey, GrantId, Micros, Pruned, SEALED_DAY_KEYS, SealedDayKey,
};
use tollbook_state::{DiskDayKey, State, StoredDayKey, limits};

use crate::world::{GRANT, START, World};

/// The day of `START`.
pub(crate) const TODAY: u32 = 20_781;

fn key(byte: u8) -> SealedDayKey {
    SealedDayKey { generation: 1, bytes: [byte; 32] }
}

pub(crate) fn put(
    grant: GrantId,
    days: impl IntoIterator<Item = u32>,
    byte: u8,
    replaces: bool,
) -> Command {
    let keys = days.into_iter().map(|day| (day, key(byte))).collect();
    Command::SealedKeysPut { grant, keys, replaces }
}

fn erase(day: u32) -> Command {
    Command::Erase { actor: "admin".into(), grant: GRANT, day }
}

/// The day and the first byte of each key on disk.
fn on_disk(world: &World) -> Vec<(u32, u8)> {
    let rows = world.rows.iter().filter_map(|(key, value)| DiskDayKey::decode(key, value));
    rows.map(|row| (row.day, row.sealed.bytes[0])).collect()
}

pub(crate) fn commands() -> [(&'static str, Command); 1] {
    [("sealed_keys_put", put(GRANT, [TODAY], 7, false))]
}

pub(crate) fn rows() -> BTreeMap<&'static str, (Vec<u8>, Vec<u8>)> {
    let mut world = World::of_version(SEALED_DAY_KEYS);
    world.run(vec![put(GRANT, [1, TODAY], 7, false), erase(1)]);
    let names = BTreeMap::from([(b'6', "grant_days"), (b'~', "sealed_day_key")]);
    let rows = world.rows.into_iter();
    rows.filter_map(|(key, value)| Some((*names.get(&key[0])?, (key, value)))).collect()
}

#[test]
fn past_keys_stay_on_disk_and_a_backup_has_them() {
    let mut world = World::newest();
    let before = world.state.to_bytes().len();
    world.one(put(GRANT, TODAY - 999..=TODAY, 7, false));
    assert!(world.state.to_bytes().len() - before < 400);
    let sealed = Some(StoredDayKey::Sealed(key(7)));
    let found = [0, 1, 2, 1000].map(|ago| world.state.day_keys.get(&GRANT, TODAY - ago));
    assert_eq!(found, [sealed, sealed, Some(StoredDayKey::OnDisk), None]);
    let rows = Vec::from_iter(world.rows.clone());
    let backup = [encode_row_count(rows.len() - 1000), encode_rows(&rows)].concat();
    assert_eq!(State::from_bytes(&backup).unwrap().day_keys.get(&GRANT, TODAY - 999), sealed);
}

#[test]
fn the_first_key_stays_and_an_erased_day_gets_no_other() {
    let mut world = World::newest();
    world.run(vec![put(GRANT, [5, 6, TODAY], 7, false), erase(5), erase(TODAY)]);
    let plain = |day| Command::DayKeyPut { grant: GRANT, day, key: DayKey([9; 32]) };
    world.run(vec![put(GRANT, [5, 6, TODAY], 8, false), plain(5), plain(6)]);
    assert_eq!(on_disk(&world), [(6, 7)]);
    assert_eq!(Vec::from_iter(world.state.day_keys.days_with_keys(GRANT)), [6]);
    assert!(!world.state.to_bytes().windows(32).any(|bytes| bytes == [7; 32]));
}

#[test]
fn encrypting_replaces_plaintext_and_does_not_revive_an_erased_key() {
    let mut world = World::newest();
    world.day_keys(3);
    world.run(vec![put(GRANT, [0], 8, false), erase(1), put(GRANT, 0..4, 7, true)]);
    assert_eq!(on_disk(&world), [(0, 7), (2, 7)]);
    assert_eq!(world.state.day_keys.iter_plain().count(), 0);
    assert!(world.state.day_keys.has_had(&GRANT, 1));
}

#[test]
fn pruning_deletes_old_keys_in_bounded_steps() {
    let mut world = World::of_version(SEALED_DAY_KEYS);
    world.run(vec![put(GRANT, 0..1000, 7, false), put(GRANT, TODAY - 99..=TODAY, 7, false)]);
    world.one(Command::Seal);
    let records = world.records().len();
    world.one(Command::PruneBefore {
        actor: "admin".into(),
        pruned: Pruned { before: records as u64, edge: vec![vec![[0; 32]; records]] },
        since: Micros(START),
    });
    world.one(Command::Seal);
    assert_eq!(on_disk(&world).len(), 1100 - limits::FORGET_ROWS);
    world.one(Command::Seal);
    assert_eq!(on_disk(&world), [(TODAY - 1, 7), (TODAY, 7)]);
}
