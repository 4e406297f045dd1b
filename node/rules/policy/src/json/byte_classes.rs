//! Classifies the characters of a JSON string, eight bytes at a time.

const ONES: u64 = 0x0101_0101_0101_0101;
const HIGH_BITS: u64 = 0x80 * ONES;
const SPACES: u64 = 0x20 * ONES;
const QUOTES: u64 = b'"' as u64 * ONES;
const BACKSLASHES: u64 = b'\\' as u64 * ONES;

/// The classes of bytes seen so far. A class was seen if any byte of its word has the high bit set.
#[derive(Clone, Copy)]
pub(super) struct StringByteClasses {
    special: u64,
    control: u64,
    beyond: u64,
}

impl StringByteClasses {
    /// Classifies all bytes of `text`.
    pub(super) fn of(text: &[u8]) -> Self {
        let mut letters = Self { special: 0, control: 0, beyond: 0 };
        let (words, rest) = text.as_chunks();
        for word in words {
            letters.add(u64::from_le_bytes(*word));
        }
        let rest = rest.iter().fold(SPACES, |word, byte| word << 8 | u64::from(*byte));
        letters.add(rest);
        letters
    }

    /// A borrow or carry from a matching byte can falsely flag the byte above it. That happens only
    /// if a byte really matches, so the test for any match is exact.
    fn add(&mut self, word: u64) {
        let is_zero = |word: u64| word.wrapping_sub(ONES) & !word;
        self.special |= is_zero(word ^ QUOTES) | is_zero(word ^ BACKSLASHES);
        self.control |= word.wrapping_sub(SPACES) & !word;
        self.beyond |= word | word.wrapping_add(ONES);
    }

    /// Quotes or backslashes.
    #[inline(always)]
    pub(super) fn has_special(self) -> bool {
        self.special & HIGH_BITS != 0
    }

    /// Below U+0020.
    #[inline(always)]
    pub(super) fn has_control(self) -> bool {
        self.control & HIGH_BITS != 0
    }

    /// DEL or non-ASCII bytes.
    #[inline(always)]
    pub(super) fn has_beyond(self) -> bool {
        self.beyond & HIGH_BITS != 0
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn one_byte_of_each_value_is_seen_at_each_place_of_each_length() {
        for byte in 0..=u8::MAX {
            for (len, at) in (1..40).flat_map(|len| (0..len).map(move |at| (len, at))) {
                let mut text: Vec<u8> = Vec::from([b'x'; 40]);
                text.truncate(len);
                text[at] = byte;
                let letters = StringByteClasses::of(&text);
                assert_eq!(letters.has_special(), matches!(byte, b'"' | b'\\'));
                assert_eq!(letters.has_control(), byte < 0x20);
                assert_eq!(letters.has_beyond(), byte >= 0x7f);
            }
        }
    }
}
