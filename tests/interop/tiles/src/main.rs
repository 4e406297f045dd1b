//! A log of ours as others read it: its newest note by the crate `signed_note`, its tiles, a proof
//! and a proof of growth by `tlog_tiles`. Both are by people who never saw this project.
//!
//!     tiles LOG TRUST PROOF GROWTH
//!
//! LOG is a node's `log/`, TRUST its trust file, PROOF what `audit prove` prints, GROWTH what
//! `audit consistency` does for the note of its first checkpoint.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use signed_note::{Note, StandardVerifier, VerifierList};
use tlog_tiles::Checkpoint;
use tlog_tiles::tile::{Tile, TileHashReader, TileReader};
use tlog_tiles::tlog::{
    self, Hash, HashReader as _, check_record, check_tree, prove_record, record_hash,
    stored_hash_index,
};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Proofs that are made from the tiles, beside the one that we made.
const PROOFS: u64 = 500;

/// The tiles of a log. Those of level 0 are made from the records: its leaves.
struct Tiles {
    log: PathBuf,
    leaves: Vec<[u8; 32]>,
}

impl Tiles {
    /// A tile of level 0 by its path.
    fn lowest(&self, path: &str) -> Option<Vec<u8>> {
        let name = path.strip_prefix("tile/0/")?;
        let (name, width) = name.split_once(".p/").unwrap_or((name, "256"));
        let digits: String = name.chars().filter(char::is_ascii_digit).collect();
        let index: usize = digits.parse().ok()?;
let width: usize = width.parse().ok()?;
        Some(self.leaves.get(index * 256..)?.get(..width)?.concat())
    }
}

impl TileReader for Tiles {
    fn height(&self) -> u8 {
        8
    }

    fn read_tiles(&self, tiles: &[Tile]) -> std::result::Result<Vec<Vec<u8>>, tlog::Error> {
        let read = |tile: &Tile| {
            // Go's names, which the crate has, say the height; those of C2SP do not.
            let path = tile.path().replacen("tile/8/", "tile/", 1);
            if let Some(lowest) = self.lowest(&path) {
                return Ok(lowest);
            }
            fs::read(self.log.join(&path))
                .map_err(|error| tlog::Error::InvalidInput(format!("{path}: {error}")))
        };
        tiles.iter().map(read).collect()
    }

    fn save_tiles(&self, _: &[Tile], _: &[Vec<u8>]) {}
}

/// What a note says, if the log's key signed it.
fn open(note: &[u8], trust: &str) -> Result<Checkpoint> {
    let keys = trust.lines().filter_map(|line| line.strip_prefix("log "));
    let keys = keys.map(|key| Ok(Box::new(StandardVerifier::new(key)?) as _));
    let note = Note::from_bytes(note)?;
    note.verify(&VerifierList::new(keys.collect::<Result<_>>()?))?;
    Checkpoint::from_bytes(note.text()).map_err(|_| "no checkpoint".into())
}

/// The records, by what FORMAT.md says of frames.
fn records(log: &Path) -> Result<Vec<Vec<u8>>> {
    let mut segments: Vec<_> = fs::read_dir(log.join("seg"))?.collect::<std::io::Result<_>>()?;
    segments.sort_by_key(fs::DirEntry::file_name);
    let mut records = Vec::new();
    for segment in segments {
        let bytes = fs::read(segment.path())?;
        let mut frames = &bytes[..];
        while !frames.is_empty() {
            let length = u32::from_le_bytes(frames[8..12].try_into()?) as usize;
            let mut body = &frames[128..128 + length];
            while let [high, low, rest @ ..] = body {
                let (record, next) = rest.split_at(usize::from(u16::from_be_bytes([*high, *low])));
                records.push(record.to_vec());
                body = next;
            }
            frames = &frames[128 + length + 32..];
        }
    }
    Ok(records)
}

/// A proof's lines of hashes, and the note after them.
fn hashes(text: &str) -> Result<(Vec<Hash>, &str)> {
    let (lines, note) = text.split_once("\n\n").ok_or("no note")?;
    let hashes = lines.lines().map(|line| Ok(Hash::parse_hash(line)?));
    Ok((hashes.collect::<Result<_>>()?, note))
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [log, trust, proof, growth] = &arguments[..] else {
        return Err("usage: tiles LOG TRUST PROOF GROWTH".into());
    };
    let log = Path::new(log);
let trust = fs::read_to_string(trust)?;
    let newest = open(&fs::read(log.join("checkpoint"))?, &trust)?;
    let size = newest.size();
let root = *newest.hash();

    let records = records(log)?;
    let tiles = Tiles {
        log: log.to_owned(),
        leaves: records.iter().map(|record| record_hash(record).0).collect(),
    };
    let tree = TileHashReader::new(size, root, &tiles);
    let leaves: Vec<u64> = (0..size).map(|index| stored_hash_index(0, index)).collect();
    let read = tree.read_hashes(&leaves)?;
    let own = records.iter().take(leaves.len()).map(|record| record_hash(record));
    assert!(read.into_iter().eq(own), "tiles and records differ");
    for number in 0..PROOFS {
        let index = number * size / PROOFS;
        let leaf = record_hash(&records[usize::try_from(index)?]);
        check_record(&prove_record(size, index, &tree)?, size, root, index, leaf)?;
    }

    let proof = fs::read_to_string(proof)?;
    let rest = proof.strip_prefix("c2sp.org/tlog-proof@v1\nextra ").ok_or("no proof")?;
    let (_, rest) = rest.split_once("\nindex ").ok_or("no index")?;
    let (index, rest) = rest.split_once('\n').ok_or("no hashes")?;
    let (hashes_of, note) = hashes(rest)?;
    let index = index.parse()?;
let at = open(note.as_bytes(), &trust)?;
    let leaf = record_hash(&records[usize::try_from(index)?]);
    check_record(&hashes_of, at.size(), *at.hash(), index, leaf)?;

    let growth = fs::read_to_string(growth)?;
    let (old, rest) = growth.split_once('\n').ok_or("no size")?;
    let old: u64 = old.strip_prefix("old ").ok_or("no size")?.parse()?;
    let kept = open(&fs::read(log.join(format!("checkpoints/{old}.note")))?, &trust)?;
    let (hashes_of, note) = hashes(rest)?;
    let at = open(note.as_bytes(), &trust)?;
    check_tree(&hashes_of, at.size(), *at.hash(), old, *kept.hash())?;
    println!("{size} records: note, tiles and proofs read by `signed_note` and `tlog_tiles`");
    Ok(())
}
