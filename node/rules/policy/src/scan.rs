//! Finds the bytes of a class in a text with vector instructions, at a low cost per match: prose
//! has an escape on every line, and JSON in a string has one every few bytes.

use wide::u8x32;

const BLOCK_BYTES: usize = 32;

/// The offsets of the bytes that `class` marks, in order. `class` must not mark spaces, which are
/// used as padding.
#[inline(always)]
pub(crate) fn places(text: &[u8], class: impl Fn(u8x32) -> u8x32) -> impl Iterator<Item = usize> {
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
                marks = class(u8x32::from_array(block)).to_bitmask();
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
    fn every_byte_of_a_text_can_be_found() {
        for len in 0..100 {
            assert!(places(&vec![b'"'; len], needing_escape).eq(0..len));
        }
    }
}
