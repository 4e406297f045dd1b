//! Finds the bytes of a class in a text with vector instructions, at a low cost per match: prose
//! has an escape on every line, and JSON in a string has one every few bytes.

use wide::u8x32;

/// The end of the loop over a block's matches is mispredicted, so larger blocks are faster.
pub(crate) const BLOCK_BYTES: usize = 64;

pub(crate) type Block = [u8; BLOCK_BYTES];

/// The offsets of the bytes that `class` marks, in order. `class` must not mark spaces, which are
/// used as padding.
#[inline(always)]
pub fn places(text: &[u8], class: impl Fn(u8x32) -> u8x32) -> impl Iterator<Item = usize> {
    marked(text, move |block| bits(block, &class))
}

/// The offsets of the quotes that do not follow a backslash.
#[inline(always)]
pub fn quotes_without_backslash(text: &[u8]) -> impl Iterator<Item = usize> {
    let mut previous = 0;
    marked(text, move |block| {
        let backslashes = bits(block, |half| equal(half, b'\\'));
        let escaped = backslashes << 1 | previous >> (BLOCK_BYTES - 1);
        previous = backslashes;
        bits(block, |half| equal(half, b'"')) & !escaped
    })
}

/// The offsets at which at least `LENGTH` bytes of a class begin, after a byte that is not of it.
#[inline(always)]
pub(crate) fn run_starts<const LENGTH: usize>(
    text: &[u8],
    class: impl Fn(u8x32) -> u8x32,
) -> impl Iterator<Item = usize> {
    const { assert!(8 <= LENGTH && LENGTH <= 16) };
    // The marks of the last two blocks.
    let mut window = 0_u128;
    let last_bytes = marked(text, move |block| {
        window = window >> BLOCK_BYTES | u128::from(bits(block, &class)) << BLOCK_BYTES;
        let ends = [1, 2, 4, LENGTH - 8].iter().fold(window, |ends, more| ends & ends << more);
        u64::try_from((ends & !(window << LENGTH)) >> BLOCK_BYTES).unwrap_or_default()
    });
    last_bytes.map(|at| at + 1 - LENGTH)
}

/// A bit for each byte that `class` marks.
#[inline(always)]
pub(crate) fn bits(block: &Block, class: impl Fn(u8x32) -> u8x32) -> u64 {
    let halves = block.as_chunks().0.iter().rev();
    halves
        .fold(0, |bits, half| bits << 32 | u64::from(class(u8x32::from_array(*half)).to_bitmask()))
}

/// The offsets of the bits that `marks_of` returns for each block of the text.
#[inline(always)]
fn marked(text: &[u8], mut marks_of: impl FnMut(&Block) -> u64) -> impl Iterator<Item = usize> {
    let mut rest = text;
    let mut end = 0;
    let mut marks = 0_u64;
    core::iter::from_fn(
        #[inline(always)]
        move || {
            while marks == 0 {
                let last;
                let block = if let Some((block, after)) = rest.split_first_chunk() {
                    rest = after;
                    block
                } else {
                    last = padded(core::mem::take(&mut rest))?;
                    &last
                };
                marks = marks_of(block);
                end += BLOCK_BYTES;
            }
            let within = marks.trailing_zeros() as usize;
            marks &= marks - 1;
            Some(end - BLOCK_BYTES + within)
        },
    )
}

/// The end of a text, padded with spaces; `None` if it is empty.
#[inline(never)]
fn padded(end: &[u8]) -> Option<Block> {
    let mut block = [b' '; BLOCK_BYTES];
    block.get_mut(..end.len())?.copy_from_slice(end);
    (!end.is_empty()).then_some(block)
}

/// Marks this byte.
#[inline(always)]
pub fn equal(block: u8x32, byte: u8) -> u8x32 {
    block.simd_eq(u8x32::splat(byte))
}

/// Marks the bytes from `first` to `last`.
#[inline(always)]
pub fn between(block: u8x32, first: u8, last: u8) -> u8x32 {
    let offsets = block - u8x32::splat(first);
    offsets.min(u8x32::splat(last - first)).simd_eq(offsets)
}

/// Marks the bytes below U+0020.
#[inline(always)]
pub(crate) fn controls(block: u8x32) -> u8x32 {
    block.min(u8x32::splat(0x1f)).simd_eq(block)
}

/// Marks the bytes that must be escaped in a JSON string.
#[inline(always)]
pub(crate) fn needing_escape(block: u8x32) -> u8x32 {
    controls(block) | equal(block, b'"') | equal(block, b'\\')
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn one_byte_of_each_value_is_found_at_each_place_of_each_length() {
        for byte in 0..=u8::MAX {
            for (len, at) in (1..150).flat_map(|len| (0..len).map(move |at| (len, at))) {
                let mut text = vec![b'x'; len];
                text[at] = byte;
                let is_marked = byte < 0x20 || b"\"\\".contains(&byte);
                let found: Vec<usize> = places(&text, needing_escape).collect();
                assert_eq!(found, Vec::from_iter(is_marked.then_some(at)), "{byte} {len}");
            }
        }
    }

    #[test]
    fn a_run_is_found_once_at_each_place_if_it_is_long_enough() {
        for (at, len) in (0..140).flat_map(|at| (0..140).map(move |len| (at, len))) {
            let text = [vec![b'-'; at], vec![b'x'; len], vec![b'-'; at % 2]].concat();
            let found = run_starts::<15>(&text, |block| between(block, b'a', b'z'));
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
            assert!(places(&vec![b'"'; len], needing_escape).eq(0..len));
        }
    }
}
