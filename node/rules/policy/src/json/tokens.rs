//! Reads the tokens of a JSON text, for the strict parser and for skimming. `None` rejects the
//! text.

use fearless_simd::Simd;

use super::Kind;
use super::strings::{PLAIN_BLOCK, StringContent, count_plain, string_end};

/// A position in the text. Small and free to copy, so that it can stay in registers.
#[derive(Clone, Copy)]
pub(super) struct TextCursor<'t, S> {
    pub(super) simd: S,
    pub(super) text: &'t [u8],
    pub(super) at: u32,
}

impl<'t, S: Simd> TextCursor<'t, S> {
    /// None if the text is too long for positions of 32 bits.
    #[inline(always)]
    pub(super) fn new(simd: S, text: &'t str) -> Option<Self> {
        let text = text.as_bytes();
        (text.len() <= u32::MAX as usize).then_some(Self { simd, text, at: 0 })
    }

    /// Moves to the first byte that is not white space, and returns that byte.
    #[inline(always)]
    pub(super) fn peek(&mut self) -> Option<u8> {
        let mut byte = self.byte()?;
        if byte <= b' ' {
            core::hint::cold_path();
            while matches!(byte, b' ' | b'\t' | b'\n' | b'\r') {
                self.step();
                byte = self.byte()?;
            }
        }
        Some(byte)
    }

    /// Moves past white space, and then past `wanted` if that byte is next.
    #[inline(always)]
    pub(super) fn take(&mut self, wanted: u8) -> bool {
        self.take_adjacent(wanted) || (self.peek().is_some() && self.take_adjacent(wanted))
    }

    /// Moves past `wanted` if that is the very next byte.
    #[inline(always)]
    pub(super) fn take_adjacent(&mut self, wanted: u8) -> bool {
        let is_next = self.byte() == Some(wanted);
        if is_next {
            self.step();
        }
        is_next
    }

    /// Moves past a byte that was read, so the position cannot overflow.
    #[inline(always)]
    pub(super) fn step(&mut self) {
        self.at = self.at.wrapping_add(1);
    }

    #[inline(always)]
    fn byte(self) -> Option<u8> {
        self.text.get(self.at as usize).copied()
    }

    /// The next byte, a block and two more bytes. Within them, no index needs a check.
    #[inline(always)]
    fn window(self) -> Option<&'t [u8; PLAIN_BLOCK + 3]> {
        let at = self.at as usize;
        self.text.get(at..at + PLAIN_BLOCK + 3)?.first_chunk()
    }

    /// Moves past white space and returns the next key with its quotes, if it is short, plain and
    /// directly followed by a colon, as most keys are. Here `None` does not reject the text.
    #[inline(always)]
    pub(super) fn short_key(&mut self) -> Option<&'t [u8]> {
        let mut window = self.window()?;
        if !window.starts_with(b"\"") {
            core::hint::cold_path();
            if self.peek()? != b'"' {
                return None;
            }
            window = self.window()?;
        }
        let len = count_plain(self.simd, window.get(1..)?.first_chunk()?) as usize;
        (window.get(len + 1..len + 3)? == b"\":").then_some(window.get(..len + 2)?)
    }

    /// Moves past the string whose opening quote is next, and returns true, if the string is short
    /// and plain. Otherwise stops inside the string, where [`Self::rest_of_string`] continues.
    #[inline(always)]
    pub(super) fn short_string(&mut self) -> bool {
        let window = self.window();
        self.step();
        let Some([_, block @ .., _, _]) = window else {
            return false;
        };
        let len = count_plain(self.simd, block);
        self.at = self.at.wrapping_add(len);
        let is_whole = window.and_then(|window| window.get(len as usize + 1)) == Some(&b'"');
        if is_whole {
            self.step();
        }
        is_whole
    }

    /// Moves past the end of a string that was plain so far.
    #[inline(always)]
    pub(super) fn rest_of_string(&mut self) -> Option<StringContent> {
        let content;
        (self.at, content) = long_string_end(self.simd, self.text, self.at)?;
        Some(content)
    }

    /// Moves past the string whose opening quote is next.
    #[inline(always)]
    pub(super) fn string(&mut self) -> Option<StringContent> {
        if self.short_string() {
            return Some(StringContent::Plain);
        }
        self.rest_of_string()
    }

    /// Moves past a number and says whether it has an exponent. The caller checks what follows.
    #[inline(always)]
    pub(super) fn number(&mut self) -> Option<bool> {
        if self.byte()? == b'-' {
            core::hint::cold_path();
            self.step();
        }
        if self.byte()? == b'0' {
            self.step();
        } else {
            self.digits()?;
        }
        if self.byte() == Some(b'.') {
            self.step();
            self.digits()?;
        }
        let has_exponent = matches!(self.byte(), Some(b'e' | b'E'));
        if has_exponent {
            self.step();
            if matches!(self.byte(), Some(b'+' | b'-')) {
                self.step();
            }
            self.digits()?;
        }
        Some(has_exponent)
    }

    /// Moves past one digit or more.
    #[inline(always)]
    fn digits(&mut self) -> Option<()> {
        if !self.byte()?.is_ascii_digit() {
            return None;
        }
        self.step();
        while self.byte().is_some_and(|byte| byte.is_ascii_digit()) {
            self.step();
        }
        Some(())
    }

    /// Moves past `null`, `true` or `false`. The caller checks what follows.
    #[inline(always)]
    pub(super) fn word(&mut self) -> Option<Kind> {
        let rest = self.text.get(self.at as usize..)?;
        let (kind, len) = match rest.first_chunk()? {
            b"null" => (Kind::Null, 4),
            b"true" => (Kind::Bool, 4),
            _ if rest.starts_with(b"false") => (Kind::Bool, 5),
            _ => return None,
        };
        self.at += len;
        Some(kind)
    }
}

/// Not inlined, so that the readers' loops keep their values in registers.
#[inline(never)]
fn long_string_end<S: Simd>(simd: S, text: &[u8], at: u32) -> Option<(u32, StringContent)> {
    simd.vectorize(
        #[inline(always)]
        move || string_end(simd, text, at),
    )
}
