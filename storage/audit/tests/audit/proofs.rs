//! Proofs compared with RFC 6962's definitions, and corrupted proofs.

use base64ct::{Base64, Encoding as _};
use proptest::prelude::*;
use sha2::{Digest, Sha256};

use tollbook_audit::next_frame;
use tollbook_audit::note::{Checkpoint, Note};
use tollbook_audit::proof::{
    ConsistencyProof, Proof, ProofError, SubtreeRoots, is_consistent, root_of,
};
use tollbook_audit::tree::{Hash, Tree, leaf_hash};

use crate::audit_log::{AuditLog, key, trust};

fn leaves(count: u64) -> Vec<Hash> {
    (0..count).map(|n| leaf_hash(n.to_string().as_bytes())).collect()
}

fn root(leaves: &[Hash]) -> Hash {
    let mut tree = Tree::new();
    leaves.iter().for_each(|leaf| tree.push(*leaf));
    tree.root()
}

fn split(count: usize) -> usize {
    let mut k = 1;
    while k * 2 < count {
        k *= 2;
    }
    k
}

/// PATH of section 2.1.1, as it is written there.
fn path(at: usize, leaves: &[Hash]) -> Vec<Hash> {
    if leaves.len() == 1 {
        return Vec::new();
    }
    let (left, right) = leaves.split_at(split(leaves.len()));
    let (mut proof, beside) = if at < left.len() {
        (path(at, left), root(right))
    } else {
        (path(at - left.len(), right), root(left))
    };
    proof.push(beside);
    proof
}

/// SUBPROOF of section 2.1.2.
fn subproof(old: usize, leaves: &[Hash], is_old: bool) -> Vec<Hash> {
    if old == leaves.len() {
        return if is_old { Vec::new() } else { vec![root(leaves)] };
    }
    let (left, right) = leaves.split_at(split(leaves.len()));
    let (mut proof, beside) = if old <= left.len() {
        (subproof(old, left, is_old), root(right))
    } else {
        (subproof(old - left.len(), right, false), root(left))
    };
    proof.push(beside);
    proof
}

fn made(mut parts: SubtreeRoots, leaves: &[Hash]) -> Vec<Hash> {
    leaves.iter().for_each(|leaf| parts.push(*leaf));
    parts.finish().expect("all leaves were there")
}

fn proof(at: u64, hashes: Vec<Hash>) -> Proof {
    Proof { record: at.to_string(), index: at, hashes, note: String::new() }
}

#[test]
fn every_record_of_every_small_tree_is_proved_as_the_definition_says() {
    for size in 1..70 {
        let leaves = leaves(size);
        let whole = root(&leaves);
        for at in 0..size {
            let hashes = made(SubtreeRoots::of_record(at, size), &leaves);
            assert_eq!(hashes, path(usize::try_from(at).unwrap(), &leaves));
            let good = proof(at, hashes.clone());
            assert_eq!(good.root(size), Some(whole), "{at} of {size}");
            // The proof fails at any other index, and with a hash added or removed.
            for other in (0..size + 2).filter(|other| *other != at) {
                let moved = Proof { index: other, ..good.clone() };
                assert_ne!(moved.root(size), Some(whole), "{at} as {other} of {size}");
            }
            let mut more = hashes.clone();
            more.push([0; 32]);
            assert_ne!(proof(at, more).root(size), Some(whole));
            if let Some((_, fewer)) = hashes.split_last() {
                assert_ne!(proof(at, fewer.to_vec()).root(size), Some(whole));
            }
        }
        assert_eq!(proof(0, Vec::new()).root(0), None);
    }
}

#[test]
fn consistency_proofs_of_small_trees_match_the_definition() {
    for new in 1..60 {
        let leaves = leaves(new);
        let after = (new, root(&leaves));
        for old in 1..=new {
            let before = usize::try_from(old).unwrap();
            let hashes = made(SubtreeRoots::of_trees(old, new), &leaves);
            assert_eq!(hashes, subproof(before, &leaves, true), "{old} to {new}");
            let begun = (old, root(&leaves[..before]));
            assert!(is_consistent(begun, after, &hashes), "{old} to {new}");
            assert!(!is_consistent((old, [9; 32]), after, &hashes));
            assert!(!is_consistent(begun, (new, [9; 32]), &hashes));
            for at in 0..hashes.len() {
                let mut spoilt = hashes.clone();
                spoilt[at][0] ^= 1;
                assert!(!is_consistent(begun, after, &spoilt), "{old} to {new}, hash {at}");
            }
            let mut more = hashes;
            more.push([0; 32]);
            assert!(!is_consistent(begun, after, &more));
        }
        assert!(!is_consistent((0, Sha256::digest([]).into()), after, &[]));
        assert!(!is_consistent((new + 1, after.1), after, &[]));
    }
}

/// The records of a test log, and its signed checkpoints by size.
fn of_audit_log() -> (Vec<Vec<u8>>, Vec<(u64, String)>) {
    let mut audit_log = AuditLog::new();
    for calls in [0..3, 3..5] {
        calls.for_each(|call| audit_log.call(call));
        audit_log.checkpoint();
    }
    let mut records = Vec::new();
    for frame in &audit_log.frames {
        let view = next_frame(&frame.bytes).unwrap().expect("a whole frame");
        records.extend(view.records().map(<[u8]>::to_vec));
    }
    let notes = audit_log.notes.into_iter();
    let notes = notes.map(|(size, note)| (size, String::from_utf8(note).unwrap()));
    (records, notes.collect())
}

/// Flips the lowest bit of every byte of a text that a checker accepts.
fn spoil(text: &str, check: impl Fn(&str) -> Result<(), ProofError>) {
    check(text).expect("a good proof");
    for at in 0..text.len() {
        let mut changed = text.as_bytes().to_vec();
        changed[at] ^= 1;
        let changed = String::from_utf8(changed).expect("ASCII stays ASCII");
        assert!(check(&changed).is_err(), "byte {at}: {changed}");
    }
}

#[test]
fn a_proof_is_read_as_it_was_written_and_every_changed_byte_is_found() {
    let (records, notes) = of_audit_log();
    let (size, note) = notes.last().expect("a checkpoint");
    let leaves: Vec<Hash> = records.iter().map(|record| leaf_hash(record)).collect();
    let proof = Proof {
        record: String::from_utf8(records[3].clone()).unwrap(),
        index: 3,
        hashes: made(SubtreeRoots::of_record(3, *size), &leaves),
        note: note.clone(),
    };
    let text = proof.to_string();
    assert!(text.starts_with("c2sp.org/tlog-proof@v1\nextra "));
    assert_eq!(Proof::parse(&text).as_ref(), Ok(&proof));
    spoil(&text, |text| Proof::parse(text)?.check(&trust()).map(drop));
    let shown = Proof { record: "{\u{1b}[2J}".to_owned(), ..proof };
    assert_eq!(Proof::parse(&shown.to_string()), Err(ProofError::Syntax));
    let alone = text.lines().filter(|line| !line.starts_with("extra "));
    let alone = alone.collect::<Vec<_>>().join("\n");
    assert_eq!(Proof::parse(&alone), Err(ProofError::Syntax));
}

#[test]
fn a_consistency_proof_distinguishes_appending_from_rewriting() {
    let (records, notes) = of_audit_log();
    let [(old, before), (new, after)] = notes.as_slice() else {
        panic!("two checkpoints");
    };
    let leaves: Vec<Hash> = records.iter().map(|record| leaf_hash(record)).collect();
    let growth = ConsistencyProof {
        old: *old,
        hashes: made(SubtreeRoots::of_trees(*old, *new), &leaves),
        note: after.clone(),
    };
    let text = growth.to_string();
    assert_eq!(ConsistencyProof::parse(&text).as_ref(), Ok(&growth));
    spoil(&text, |text| ConsistencyProof::parse(text)?.check(before, &trust()).map(drop));
    // The same key has signed another root of that size before.
    let known = trust().open(&Note::parse(before.as_bytes()).unwrap());
    let other = Checkpoint { root: [9; 32], ..known.unwrap() };
    let other = key().sign(&other);
    assert_eq!(growth.check(&other, &trust()), Err(ProofError::Forked));
    assert_eq!(growth.check(after, &trust()), Err(ProofError::Other));
}

/// Whether our code accepts the proof in one line of `vectors.txt`. `None` for invalid base64.
fn holds(kind: &str, numbers: [u64; 2], hashes: [&str; 2], proof: &str) -> Option<bool> {
    // Some vectors have hashes of the wrong length. Pad or truncate them.
    let hash = |text| -> Option<Hash> {
        let mut bytes = Base64::decode_vec(text).ok()?;
        bytes.resize(32, 0);
        Hash::try_from(bytes.as_slice()).ok()
    };
    let [first, second] = [hash(hashes[0])?, hash(hashes[1])?];
    let proof = proof.split(',').filter(|text| *text != "-" || proof != "-");
    let proof: Vec<Hash> = proof.map(hash).collect::<Option<_>>()?;
    let [one, two] = numbers;
    Some(match kind {
        "inclusion" => root_of(first, one, two, &proof) == Some(second),
        _ => is_consistent((one, first), (two, second), &proof),
    })
}

#[test]
fn the_vectors_of_another_implementation_hold() {
    let mut seen = [0, 0];
    let lines = include_str!("vectors.txt").lines();
    for line in lines.filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split(' ').collect();
        let [kind, wanted, one, two, first, second, proof] = words[..] else {
            panic!("seven words: {line}");
        };
        let numbers = [one.parse().unwrap(), two.parse().unwrap()];
        let good = holds(kind, numbers, [first, second], proof) == Some(true);
        assert_eq!(good, wanted == "good", "{line}");
        seen[usize::from(good)] += 1;
    }
    assert!(seen[0] > 150 && seen[1] > 8, "{seen:?}");
}

proptest! {
    #[test]
    fn no_text_makes_the_reader_panic(text in "(c2sp.org/tlog-proof@v1\n)?(extra [A-Za-z=]{0,9}\n)?\
        (index [0-9]{0,3}\n)?([A-Za-z0-9+/]{43}=\n){0,3}\n?.{0,40}") {
        drop(Proof::parse(&text));
        drop(ConsistencyProof::parse(&text));
    }
}
