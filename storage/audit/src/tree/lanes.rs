//! Hashes eight leaves at once, each in one lane of a vector. That is over twice as fast as
//! hashing them one by one, unless the processor has SHA instructions.
//!
//! Only the writer of the audit log uses this SHA-256 (FIPS 180-4). Verifiers use a library's.

use alloc::vec;
use alloc::vec::Vec;

use fearless_simd::prelude::*;
use fearless_simd::{Avx2, Level, u32x8};

use super::{Hash, leaf_hash};

const LANES: usize = 8;
/// With fewer busy lanes on average, hashing one leaf after another is faster.
const BUSY_LANES_MIN: usize = 3;
const BLOCK_BYTES: usize = 64;
/// The padding has at least one marker byte, and the message's length.
const PADDING_BYTES_MIN: usize = 9;

#[rustfmt::skip]
const INITIAL_STATE: [u32; 8] = [
    0x6a09_e667, 0xbb67_ae85, 0x3c6e_f372, 0xa54f_f53a,
    0x510e_527f, 0x9b05_688c, 0x1f83_d9ab, 0x5be0_cd19,
];

#[rustfmt::skip]
const ROUND_CONSTANTS: [u32; 64] = [
    0x428a_2f98, 0x7137_4491, 0xb5c0_fbcf, 0xe9b5_dba5,
    0x3956_c25b, 0x59f1_11f1, 0x923f_82a4, 0xab1c_5ed5,
    0xd807_aa98, 0x1283_5b01, 0x2431_85be, 0x550c_7dc3,
    0x72be_5d74, 0x80de_b1fe, 0x9bdc_06a7, 0xc19b_f174,
    0xe49b_69c1, 0xefbe_4786, 0x0fc1_9dc6, 0x240c_a1cc,
    0x2de9_2c6f, 0x4a74_84aa, 0x5cb0_a9dc, 0x76f9_88da,
    0x983e_5152, 0xa831_c66d, 0xb003_27c8, 0xbf59_7fc7,
    0xc6e0_0bf3, 0xd5a7_9147, 0x06ca_6351, 0x1429_2967,
    0x27b7_0a85, 0x2e1b_2138, 0x4d2c_6dfc, 0x5338_0d13,
    0x650a_7354, 0x766a_0abb, 0x81c2_c92e, 0x9272_2c85,
    0xa2bf_e8a1, 0xa81a_664b, 0xc24b_8b70, 0xc76c_51a3,
    0xd192_e819, 0xd699_0624, 0xf40e_3585, 0x106a_a070,
    0x19a4_c116, 0x1e37_6c08, 0x2748_774c, 0x34b0_bcb5,
    0x391c_0cb3, 0x4ed8_aa4a, 0x5b9c_ca4f, 0x682e_6ff3,
    0x748f_82ee, 0x78a5_636f, 0x84c8_7814, 0x8cc7_0208,
    0x90be_fffa, 0xa450_6ceb, 0xbef9_a3f7, 0xc671_78f2,
];

/// The vector instructions to hash with, if this processor has them and nothing faster.
pub(super) fn instructions() -> Option<Avx2> {
    Level::new().as_avx2().filter(|_| !std::arch::is_x86_feature_detected!("sha"))
}

/// The [`leaf_hash`] of each record.
pub(super) fn leaf_hashes(simd: impl Simd, records: &[Vec<u8>]) -> Vec<Hash> {
    let mut hashes = vec![Hash::default(); records.len()];
    let mut leaves = Vec::from_iter(records.iter().map(Vec::as_slice).zip(&mut hashes));
    // A group takes as long as its longest leaf.
    leaves.sort_unstable_by_key(|(record, _)| record.len());
    for group in leaves.rchunks_mut(LANES) {
        let blocks = group.iter().map(|(record, _)| block_count(record));
        let longest = blocks.clone().max().unwrap_or(0);
        if blocks.sum::<usize>() < longest * BUSY_LANES_MIN {
            group.iter_mut().for_each(|(record, hash)| **hash = leaf_hash(record));
        } else {
            simd.vectorize(
                #[inline(always)]
                || hash_group(simd, group, longest),
            );
        }
    }
    hashes
}

/// Functions with vector operations are always inlined, because only their caller is compiled for
/// those instructions.
#[inline(always)]
fn hash_group<S: Simd>(simd: S, group: &mut [(&[u8], &mut Hash)], blocks: usize) {
    let mut state = [u32x8::splat(simd, 0); 8];
    for (word, initial) in state.iter_mut().zip(INITIAL_STATE) {
        *word += initial;
    }
    let mut words = [[0; LANES]; 16];
    for number in 0..blocks {
        for (lane, (record, _)) in group.iter().enumerate() {
            let block = padded_block(record, number);
            for (word, bytes) in words.iter_mut().zip(block.as_chunks().0) {
                if let Some(of_lane) = word.get_mut(lane) {
                    *of_lane = u32::from_be_bytes(*bytes);
                }
            }
        }
        compress(simd, &mut state, &words);
        // A lane whose leaf has ended goes on, but nothing reads it again.
        for (lane, (record, hash)) in group.iter_mut().enumerate() {
            if number + 1 == block_count(record) {
                for (bytes, word) in hash.as_chunks_mut().0.iter_mut().zip(&state) {
                    *bytes = word.as_slice().get(lane).copied().unwrap_or(0).to_be_bytes();
                }
            }
        }
    }
}

const fn block_count(record: &[u8]) -> usize {
    (1 + record.len() + PADDING_BYTES_MIN).div_ceil(BLOCK_BYTES)
}

/// One block of a leaf's message: a zero byte, the record, and the padding.
#[inline]
fn padded_block(record: &[u8], number: usize) -> [u8; BLOCK_BYTES] {
    let start = number * BLOCK_BYTES;
    let prefix_bytes = usize::from(number == 0);
    let rest = record.get(start + prefix_bytes - 1..).unwrap_or_default();
    if let Some(whole) = rest.first_chunk().filter(|_| number > 0) {
        return *whole;
    }
    let mut block = [0; BLOCK_BYTES];
    for (to, from) in block.iter_mut().skip(prefix_bytes).zip(rest) {
        *to = *from;
    }
    let message_bytes = 1 + record.len();
    if let Some(marker) = message_bytes.checked_sub(start).and_then(|at| block.get_mut(at)) {
        *marker = 0x80;
    }
    if let Some(length) = block.last_chunk_mut().filter(|_| number + 1 == block_count(record)) {
        *length = (message_bytes as u64 * 8).to_be_bytes();
    }
    block
}

/// The variables have the names of the standard's section 6.2.2.
#[inline(always)]
#[expect(clippy::indexing_slicing, reason = "every index is below the schedule's fixed length")]
fn compress<S: Simd>(simd: S, state: &mut [u32x8<S>; 8], words: &[[u32; LANES]; 16]) {
    let mut schedule = [u32x8::splat(simd, 0); 64];
    for (scheduled, word) in schedule.iter_mut().zip(words) {
        *scheduled = u32x8::from_slice(simd, word);
    }
    for t in words.len()..schedule.len() {
        let early = schedule[t - 15];
        let late = schedule[t - 2];
        let sigma0 = rotate(early, 7) ^ rotate(early, 18) ^ (early >> 3);
        let sigma1 = rotate(late, 17) ^ rotate(late, 19) ^ (late >> 10);
        schedule[t] = schedule[t - 16] + sigma0 + schedule[t - 7] + sigma1;
    }
    let mut working = *state;
    for (word, constant) in schedule.iter().zip(&ROUND_CONSTANTS) {
        let [a, b, c, d, e, f, g, h] = working;
        let choice = g ^ (e & (f ^ g));
        let majority = (a & b) | (c & (a | b));
        let t1 = h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + choice + *word + *constant;
        let t2 = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + majority;
        working = [t1 + t2, a, b, c, d + t1, e, f, g];
    }
    for (word, added) in state.iter_mut().zip(working) {
        *word += added;
    }
}

/// Rotates each lane to the right.
#[inline(always)]
fn rotate<S: Simd>(word: u32x8<S>, bits: u32) -> u32x8<S> {
    (word >> bits) | (word << (32 - bits))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::RECORD_BYTES_MAX;

    /// Uses the vector instructions even if the processor has SHA instructions.
    fn assert_agrees_with_the_library(records: &[Vec<u8>]) {
        let expected = Vec::from_iter(records.iter().map(|record| leaf_hash(record)));
        assert_eq!(leaf_hashes(Level::new().as_sse2().unwrap(), records), expected);
        if let Some(avx2) = Level::new().as_avx2() {
            assert_eq!(leaf_hashes(avx2, records), expected);
        }
    }

    #[test]
    fn a_leaf_of_any_length_is_hashed_in_any_lane() {
        let lengths = (0..5 * BLOCK_BYTES).chain(RECORD_BYTES_MAX - 3 * LANES..=RECORD_BYTES_MAX);
        let record = |length| (1..=u8::MAX).cycle().skip(length).take(length).collect();
        let records: Vec<Vec<u8>> = lengths.map(record).collect();
        records.windows(LANES).for_each(assert_agrees_with_the_library);
    }

    proptest! {
        #[test]
        fn leaves_of_mixed_lengths_keep_their_order(
            records in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..1500), 0..30),
        ) {
            assert_agrees_with_the_library(&records);
        }
    }
}
