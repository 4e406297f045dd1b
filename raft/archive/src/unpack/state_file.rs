//! Writes loaded rows and the archive's day keys as a backup's file `state`. The day keys of a year
//! may not fit in memory, so they are read a day at a time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, Write as _};

use sha2::{Digest as _, Sha256};

use tollbook_state::command::GrantId;
use tollbook_state::{DayKeyIndex, DiskDayKey, State, codec};

use super::points::ArchivedRows;
use super::{UnpackPurpose, Unpacking, create};
use crate::compression;
use crate::error::{ArchiveError, ObjectFault, note_problem};
use crate::keys::DAY;
use crate::layout::OBJECT_BYTES_MAX;
use crate::store::{ObjectStore, ObjectVersion};

/// The state's file in a backup.
const STATE_FILE: &str = "state";
const BUFFER_BYTES: usize = 256 << 10;

impl Unpacking<'_> {
    /// For a verification, this returns the state, which knows of its day keys but holds none.
    pub(super) fn write_state(
        &mut self,
        mut rows: ArchivedRows,
    ) -> Result<Option<State>, ArchiveError> {
        let path = self.into.join(STATE_FILE);
        // They follow the other rows, but the index among those rows is made from them.
        let mut day_keys = tempfile::tempfile_in(self.into).map_err(ArchiveError::at(self.into))?;
        rows.extend(self.write_day_keys(&mut day_keys)?.into_rows());
        write_file(create(&path)?, &rows, day_keys).map_err(ArchiveError::at(&path))?;
        let is_wanted = self.purpose == UnpackPurpose::Verify;
        Ok(is_wanted.then(|| State::load(rows.into_iter()).ok()).flatten())
    }

    fn write_day_keys(&mut self, out: &mut File) -> Result<DayKeyIndex, ArchiveError> {
        let mut index = DayKeyIndex::default();
        let objects = Vec::from_iter(self.keys.named(DAY));
        let day_of = |rest: &str| rest.split('-').next().map(str::to_owned);
        for of_day in objects.chunk_by(|(one, _), (next, _)| day_of(one) == day_of(next)) {
            // After an interrupted upload, two objects can have the same key.
            let mut keys = BTreeMap::new();
            for (_, object) in of_day {
                let read = read_day_keys(self.keys.store(), object);
                keys.extend(note_problem(read, &mut self.problems)?.into_iter().flatten());
            }
            let mut rows = Vec::new();
            for ((grant, day), row) in keys {
                // A copy of the keys can be older than the records.
                let named = (String::from_utf8_lossy(&grant.0).into(), u64::from(day));
                match self.required.erased.get(&named).copied() {
                    None => {
                        index.add(grant, day);
                        rows.push(row);
                    }
                    Some(record) if record < self.settled => {
                        let key = self.keys.day_key_pattern(day.into());
                        self.problems.push(ObjectFault::HasErasedKey(record).of(&key));
                    }
                    // The erasure may have happened since the keys were read.
                    Some(_) => {}
                }
            }
            out.write_all(&codec::encode_rows(&rows)).map_err(ArchiveError::at(self.into))?;
        }
        Ok(index)
    }
}

type DayKeyRows = Vec<((GrantId, u32), (Vec<u8>, Vec<u8>))>;

fn read_day_keys(
    store: &dyn ObjectStore,
    object: &ObjectVersion,
) -> Result<DayKeyRows, ArchiveError> {
    let (bytes, _) = compression::read(store, object, OBJECT_BYTES_MAX)?;
    let rows = codec::decode::<Vec<(Vec<u8>, Vec<u8>)>>(&bytes).ok();
    let named = |(key, value): (Vec<u8>, Vec<u8>)| {
        let DiskDayKey { grant, day, .. } = DiskDayKey::decode(&key, &value)?;
        Some(((grant, day), (key, value)))
    };
    let rows = rows.and_then(|rows| rows.into_iter().map(named).collect());
    rows.ok_or_else(|| ObjectFault::Changed.of(&object.key).into())
}

/// The file ends with the SHA-256 of all that precedes it.
fn write_file(file: File, rows: &ArchivedRows, mut day_keys: File) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, file);
    let mut hash = Sha256::new();
    let mut write = |bytes: &[u8]| {
        hash.update(bytes);
        out.write_all(bytes)
    };
    write(&codec::encode_row_count(rows.len()))?;
    for (key, value) in rows {
        write(&codec::encode_rows(&[(key.clone(), value.clone())]))?;
    }
    day_keys.rewind()?;
    let mut buffer = vec![0; BUFFER_BYTES];
    while let length @ 1.. = day_keys.read(&mut buffer)? {
        write(buffer.get(..length).unwrap_or_default())?;
    }
    out.write_all(&hash.finalize())?;
    out.flush()
}
