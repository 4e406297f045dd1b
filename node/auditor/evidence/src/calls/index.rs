//! What the archive's catalog stores about a block's calls, so that a search fetches only the
//! blocks that can match.

use serde::{Deserialize, Serialize};

use super::summary::{SummaryBuilder, SummaryColumn, SummaryHeader, UNDECIDED};

/// A column with more different values in one block is not indexed.
const VALUES_MAX: usize = 2048;

/// A stored format, which includes the order of the columns and their hash function.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CallIndex {
    /// The lowest and the highest ID among the intents, and among the outcomes of earlier calls.
    ids: Option<(u128, u128)>,
    stray_ids: Option<(u128, u128)>,
    /// The numbers of intents, of records about approval requests, and of records about users.
    counts: (usize, usize, usize),
    /// For each column, the hashes that occur in it, ascending.
    columns: Vec<Option<Vec<u16>>>,
    /// The same for the keys of approval requests.
    requests: Option<Vec<u16>>,
}

impl CallIndex {
    /// Indexes frames whose first record has this index. `None` if they are damaged.
    pub(super) fn of(frames: &[u8], first: u64) -> Option<Self> {
        let builder = SummaryBuilder::of_frames(frames, first)?;
        let columns = builder.column_hashes().map(distinct).collect();
        let requests = distinct(builder.request_keys().map(request_hash).collect());
        let (header, _) = builder.finish()?;
        Some(Self {
            ids: header.ids,
            stray_ids: header.stray_ids,
            counts: (header.calls, header.requests, header.owners),
            columns,
            requests,
        })
    }

    /// Completes the header of a summary that has not been built.
    pub(super) const fn fill(&self, header: &mut SummaryHeader) {
        (header.ids, header.stray_ids) = (self.ids, self.stray_ids);
        (header.calls, header.requests, header.owners) = self.counts;
    }

    /// Whether a call of the block can pass a test.
    pub(super) fn may_pass(&self, test: &[(SummaryColumn, Vec<u16>)]) -> bool {
        test.iter().any(|(column, wanted)| {
            let hashes = self.columns.get(*column as usize).and_then(Option::as_ref);
            let mut wanted = wanted.iter().chain(&[UNDECIDED]);
            hashes.is_none_or(|hashes| wanted.any(|hash| hashes.binary_search(hash).is_ok()))
        })
    }

    pub(super) fn may_have_request(&self, key: u128) -> bool {
        let has = |hashes: &Vec<u16>| hashes.binary_search(&request_hash(key)).is_ok();
        self.requests.as_ref().is_none_or(has)
    }
}

const fn request_hash(key: u128) -> u16 {
    let [low, high, ..] = key.to_le_bytes();
    u16::from_le_bytes([low, high])
}

fn distinct(mut hashes: Vec<u16>) -> Option<Vec<u16>> {
    hashes.sort_unstable();
    hashes.dedup();
    (hashes.len() <= VALUES_MAX).then_some(hashes)
}

#[cfg(test)]
mod tests {
    use super::SummaryColumn;

    #[test]
    fn the_hashes_that_catalogs_store_do_not_change() {
        assert_eq!(SummaryColumn::Tool.hash("a"), 0x292c ^ 0xe40c);
        assert_eq!(SummaryColumn::Grant.hash("a/b"), 0x292c ^ 0xe40c);
        assert_eq!(SummaryColumn::Tool as usize, 5);
        assert_eq!(SummaryColumn::Outcome as usize, 9);
    }
}
