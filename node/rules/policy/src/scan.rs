//! Finds the bytes of a class in a text with vector instructions, at a low cost per match: prose
//! has an escape on every line, and JSON in a string has one every few bytes.

use wide::u8x32;

const BLOCK_BYTES: usize = 32;

/// The offsets of the bytes that `class` marks, in order. `class` must not mark spaces, which are
/// used as padding.
#[inline(always)]
pub(crate) fn places(text: &[u8], class: impl Fn(u8x32) -> u8x32) -> impl Iterator<Item = usize> {
    marked(text, move |block| class(block).to_bitmask())
}

/// The offsets at which at least `LENGTH` bytes of a class begin, after a byte that is not of it.
#[inline(always)]
pub(crate) fn run_starts<const LENGTH: usize>(
    text: &[u8],
    class: impl Fn(u8x32) -> u8x32,
) -> impl Iterator<Item = usize> {
    const { assert!(8 <= LENGTH && LENGTH <= 16) };
    // The marks of the last two blocks.
    let mut window = 0_u64;
    let last_bytes = marked(text, move |block| {
        window = window >> BLOCK_BYTES | u64::from(class(block).to_bitmask()) << BLOCK_BYTES;
        let ends = [1, 2, 4, LENGTH - 8].iter().fold(window, |ends, more| ends & ends << more);
        u32::try_from((ends & !(window << LENGTH)) >> BLOCK_BYTES).unwrap_or_default()
    });
    last_bytes.map(|at| at + 1 - LENGTH)
}

/// The offsets of the bits that `marks_of` returns for each block of the text.
#[inline(always)]
fn marked(text: &[u8], mut marks_of: impl FnMut(u8x32) -> u32) -> impl Iterator<Item = usize> {
    let (mut rest, mut end, mut marks) = (text, 0, 0_u32);
    core::iter::from_fn(
        #[inline(always)]
        move || {
            while marks == 0 {
                let block = match rest.split_first_chunk() {
                    Some((block, after)) => {
                        rest = after;
                        *block
                    }
                    None => padded(core::mem::take(&mut rest))?,
                };
                marks = marks_of(u8x32::from_array(block));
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
fn padded(end: &[u8]) -> Option<[u8; BLOCK_BYTES]> {
    let mut block = [b' '; BLOCK_BYTES];
    block.get_mut(..end.len())?.copy_from_slice(end);
    (!end.is_empty()).then_some(block)
}

/// Marks this byte.
#[inline(always)]
pub(crate) fn equal(block: u8x32, byte: u8) -> u8x32 {
    block.simd_eq(u8x32::splat(byte))
}

/// Marks the bytes from `first` to `last`.
#[inline(always)]
pub(crate) fn between(block: u8x32, first: u8, last: u8) -> u8x32 {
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
            for (len, at) in (1..100).flat_map(|len| (0..len).map(move |at| (len, at))) {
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
        for (at, len) in (0..70).flat_map(|at| (0..70).map(move |len| (at, len))) {
            let text = [vec![b'-'; at], vec![b'x'; len], vec![b'-'; at % 2]].concat();
            let found = run_starts::<15>(&text, |block| between(block, b'a', b'z'));
            assert!(found.eq((len >= 15).then_some(at)), "{at} {len}");
        }
    }

    #[test]
    fn every_byte_of_a_text_can_be_found() {
        for len in 0..100 {
            assert!(places(&vec![b'"'; len], needing_escape).eq(0..len));
        }
    }
}
