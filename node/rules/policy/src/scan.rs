//! Finds the bytes of a class in a text with vector instructions, at a low cost per match: prose
//! has an escape on every line, and JSON in a string has one every few bytes.

use fearless_simd::prelude::*;
use fearless_simd::{dispatch, u8x16, u8x64};

use crate::instructions::InstructionSet;

/// The end of the loop over a block's matches is mispredicted, so larger blocks are faster.
pub(crate) const BLOCK_BYTES: usize = 64;
/// This many blocks share the cost of choosing the instructions and loading the class.
const BLOCKS_AT_ONCE: usize = 16;

/// The bit of each of eight high nibbles, for the bytes below 0x80 and for the others.
const HIGH_NIBBLE_BITS: [[u8; 16]; 2] = [
    [1, 2, 4, 8, 16, 32, 64, 128, 0, 0, 0, 0, 0, 0, 0, 0],
    [0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 64, 128],
];

/// A set of bytes. Testing a block takes a few table lookups, however many bytes the set has.
#[derive(Clone, Copy, Debug)]
pub struct ByteClass {
    /// For each low nibble, the [`HIGH_NIBBLE_BITS`] with which it makes a byte of the set.
    by_low_nibble: [[u8; 16]; 2],
}

impl ByteClass {
    pub const fn of(bytes: &[u8]) -> Self {
        Self { by_low_nibble: [[0; 16]; 2] }.with(bytes)
    }

    #[must_use]
    pub const fn with(mut self, mut bytes: &[u8]) -> Self {
        while let [byte, rest @ ..] = bytes {
            self = self.with_range(*byte, *byte);
            bytes = rest;
        }
        self
    }

    /// Adds the bytes from `first` to `last`.
    #[must_use]
    #[expect(clippy::indexing_slicing, reason = "a byte has two halves, and 16 low nibbles")]
    pub const fn with_range(mut self, first: u8, last: u8) -> Self {
        let mut byte = first as usize;
        while byte <= last as usize {
            self.by_low_nibble[byte / 128][byte % 16] |= 1 << (byte / 16 % 8);
            byte += 1;
        }
        self
    }

    /// Sets a bit for each byte of the class, in as many blocks of `text` as there are `marks`.
    #[inline(never)]
    fn mark(&self, instructions: InstructionSet, text: &[u8], marks: &mut [u64; BLOCKS_AT_ONCE]) {
        dispatch!(instructions.0, simd => self.mark_with(simd, text, marks));
    }

    #[inline(always)]
    fn mark_with<S: Simd>(&self, simd: S, text: &[u8], marks: &mut [u64; BLOCKS_AT_ONCE]) {
        let (blocks, end) = text.as_chunks();
        for (block, marks) in blocks.iter().zip(&mut *marks) {
            *marks = self.bits(simd, block);
        }
        if let Some(marks) = marks.get_mut(blocks.len())
            && !end.is_empty()
        {
            let mut block = [0; BLOCK_BYTES];
            block.split_at_mut(end.len()).0.copy_from_slice(end);
            *marks = self.bits(simd, &block) & ((1 << end.len()) - 1);
        }
    }

    #[inline(always)]
    fn bits<S: Simd>(&self, simd: S, block: &[u8; BLOCK_BYTES]) -> u64 {
        let block = u8x64::load_array_ref(simd, block);
        let low = block & 0x0f;
        let high = block >> 4;
        let [ascii, others] = &self.by_low_nibble;
        let [ascii_bits, other_bits] = &HIGH_NIBBLE_BITS;
        let found = (look_up(ascii, low) & look_up(ascii_bits, high))
            | (look_up(others, low) & look_up(other_bits, high));
        !found.simd_eq(0).to_bitmask()
    }
}

#[inline(always)]
fn look_up<S: Simd>(table: &[u8; 16], nibbles: u8x64<S>) -> u8x64<S> {
    let table = u8x64::block_splat(u8x16::load_array_ref(nibbles.simd, table));
    table.swizzle_dyn_within_blocks(nibbles)
}

/// The offsets of the bytes of a class, in order.
#[inline(always)]
pub fn places(text: &[u8], class: &ByteClass) -> impl Iterator<Item = usize> {
    offsets(block_marks(InstructionSet::best(), text, class))
}

/// The offsets of the quotes that do not follow a backslash.
#[inline(always)]
pub fn quotes_without_backslash(text: &[u8]) -> impl Iterator<Item = usize> {
    const QUOTE: ByteClass = ByteClass::of(b"\"");
    const BACKSLASH: ByteClass = ByteClass::of(b"\\");
    let marks_of = |class| block_marks(InstructionSet::best(), text, class);
    let mut previous = 0;
    offsets(marks_of(&QUOTE).zip(marks_of(&BACKSLASH)).map(move |(quotes, backslashes)| {
        let escaped = backslashes << 1 | previous >> (BLOCK_BYTES - 1);
        previous = backslashes;
        quotes & !escaped
    }))
}

/// The offsets at which at least `LENGTH` bytes of a class begin, after a byte that is not of it.
#[inline(always)]
pub(crate) fn run_starts<const LENGTH: usize>(
    text: &[u8],
    class: &ByteClass,
) -> impl Iterator<Item = usize> {
    const { assert!(8 <= LENGTH && LENGTH <= 16) };
    // The marks of the last two blocks.
    let mut window = 0_u128;
    let last_bytes = offsets(block_marks(InstructionSet::best(), text, class).map(move |marks| {
        window = window >> BLOCK_BYTES | u128::from(marks) << BLOCK_BYTES;
        let ends = [1, 2, 4, LENGTH - 8].iter().fold(window, |ends, more| ends & ends << more);
        u64::try_from((ends & !(window << LENGTH)) >> BLOCK_BYTES).unwrap_or_default()
    }));
    last_bytes.map(|at| at + 1 - LENGTH)
}

/// For each block of the text, a bit for each byte of the class.
#[inline(always)]
fn block_marks(
    instructions: InstructionSet,
    text: &[u8],
    class: &ByteClass,
) -> impl Iterator<Item = u64> {
    let mut marks = [0; BLOCKS_AT_ONCE];
    (0..text.len().div_ceil(BLOCK_BYTES)).map(
        #[inline(always)]
        move |block| {
            if block % BLOCKS_AT_ONCE == 0 {
                class.mark(instructions, text.split_at(block * BLOCK_BYTES).1, &mut marks);
            }
            marks.get(block % BLOCKS_AT_ONCE).copied().unwrap_or_default()
        },
    )
}

/// The offset of each bit in the marks of consecutive blocks.
#[inline(always)]
fn offsets(mut blocks: impl Iterator<Item = u64>) -> impl Iterator<Item = usize> {
    let mut end = 0;
    let mut marks = 0_u64;
    core::iter::from_fn(
        #[inline(always)]
        move || {
            while marks == 0 {
                marks = blocks.next()?;
                end += BLOCK_BYTES;
            }
            let within = marks.trailing_zeros() as usize;
            marks &= marks - 1;
            Some(end - BLOCK_BYTES + within)
        },
    )
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    const NEEDING_ESCAPE: ByteClass = ByteClass::of(b"\"\\").with_range(0, 0x1f);

    #[test]
    fn each_set_of_instructions_finds_exactly_the_bytes_of_a_class() {
        let every_byte = (0..=u8::MAX).cycle();
        let text = Vec::from_iter(every_byte.take(2 * BLOCKS_AT_ONCE * BLOCK_BYTES + 7));
        for instructions in InstructionSet::available() {
            for first in 0..=u8::MAX {
                let last = first.saturating_add(first % 37);
                let class = ByteClass::of(&[!first]).with_range(first, last);
                let is_of_class = |byte| byte == !first || (first..=last).contains(&byte);
                let expected = (0..text.len()).filter(|at| is_of_class(text[*at]));
                assert!(offsets(block_marks(instructions, &text, &class)).eq(expected), "{first}");
            }
        }
    }

    #[test]
    fn one_byte_of_each_value_is_found_at_each_place_of_each_length() {
        for byte in 0..=u8::MAX {
            for (len, at) in (1..150).flat_map(|len| (0..len).map(move |at| (len, at))) {
                let mut text = vec![b'x'; len];
                text[at] = byte;
                let is_marked = byte < 0x20 || b"\"\\".contains(&byte);
                let found: Vec<usize> = places(&text, &NEEDING_ESCAPE).collect();
                assert_eq!(found, Vec::from_iter(is_marked.then_some(at)), "{byte} {len}");
            }
        }
    }

    #[test]
    fn a_run_is_found_once_at_each_place_if_it_is_long_enough() {
        for (at, len) in (0..140).flat_map(|at| (0..140).map(move |len| (at, len))) {
            let text = [vec![b'-'; at], vec![b'x'; len], vec![b'-'; at % 2]].concat();
            let letters = ByteClass::of(b"").with_range(b'a', b'z');
            let found = run_starts::<15>(&text, &letters);
            assert!(found.eq((len >= 15).then_some(at)), "{at} {len}");
        }
    }

    #[test]
    fn a_backslash_hides_the_quote_after_it_at_each_place() {
        for at in 0..150 {
            let text = [&vec![b'x'; at][..], br#"\"""#].concat();
            assert!(quotes_without_backslash(&text).eq([at + 2]), "{at}");
        }
    }

    #[test]
    fn every_byte_of_a_text_can_be_found() {
        for len in 0..150 {
            assert!(places(&vec![b'"'; len], &NEEDING_ESCAPE).eq(0..len));
        }
    }
}
