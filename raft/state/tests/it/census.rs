//! A census of more grants than one command reads.

use tollbook_state::codec::encode_batch;
use tollbook_state::command::{Batch, Command, Micros, RELEASE_1_1, RELEASE_1_2};
use tollbook_state::limits::CENSUS_READS;
use tollbook_state::{EntryMeta, Payload, State};

use crate::world::{GRANT, HOUR, START, World, allow, intent};

type StoredRow = (Vec<u8>, Vec<u8>);

/// The row of the grant that this command creates.
fn new_row(world: &mut World, command: Command) -> StoredRow {
    let before = world.rows.clone();
    world.one(command);
    let mut rows = world.rows.clone().into_iter();
    rows.find(|(key, _)| key[1..] == GRANT.0 && !before.contains_key(key)).unwrap()
}

/// The same row for another grant. So many real grants would take too long.
fn renumbered(row: &StoredRow, number: usize) -> StoredRow {
    let mut row = row.clone();
    for bytes in [&mut row.0, &mut row.1] {
        bytes[1..13].copy_from_slice(format!("{number:012}").as_bytes());
    }
    row
}

#[test]
fn a_census_reaches_every_grant_in_bounded_steps() {
    let uncounted = [0, CENSUS_READS - 1, CENSUS_READS];
    for (version, steps) in [(RELEASE_1_1, &[3][..]), (RELEASE_1_2, &[2, 1])] {
        let mut world = World::of_version(version);
        let sequence = new_row(&mut world, Command::Intent(intent(vec![allow(1, vec![])])));
        let counted = new_row(&mut world, Command::Census);
        let mut rows = Vec::from_iter(world.rows.clone());
        for number in 0..=CENSUS_READS {
            rows.push(renumbered(&sequence, number));
            rows.extend((!uncounted.contains(&number)).then(|| renumbered(&counted, number)));
        }
        let mut state = State::load(rows.into_iter()).unwrap();
        for (step, count) in steps.iter().enumerate() {
            let stamp = Some(Micros(START + 24 * HOUR));
            let meta = EntryMeta { term: 1, log_index: 100 + step as u64, node: 1, stamp };
            let batch = Batch { place: world.next_place(), commands: vec![Command::Census] };
            let writes = state.apply(meta, Payload::Batch(&encode_batch(&batch))).writes;
            assert_eq!(writes.iter().filter(|(key, _)| key[0] == counted.0[0]).count(), *count);
            assert_eq!(state.census_is_due(), step + 1 < steps.len());
        }
    }
}
