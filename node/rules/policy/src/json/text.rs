//! Owned text whose UTF-8 can be checked with vector instructions, without a copy.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;

use yoke::Yoke;

/// The text of a document.
///
/// Safe code can turn bytes into a `String` only by the standard library's scalar check or by a
/// copy. So checked bytes are kept together with the `&str` that `simdutf8` returned for them.
pub struct JsonText(TextStorage);

enum TextStorage {
    String(String),
    Checked(Yoke<&'static str, Vec<u8>>),
}

impl JsonText {
    /// Checks that the bytes are UTF-8. The error is the number of valid bytes at the start.
    pub fn from_utf8(bytes: Vec<u8>) -> Result<Self, usize> {
        let checked = Yoke::try_attach_to_cart(bytes, |bytes| {
            simdutf8::basic::from_utf8(bytes)
                .or_else(|_| str::from_utf8(bytes))
                .map_err(|error| error.valid_up_to())
        });
        checked.map(TextStorage::Checked).map(Self)
    }

    /// The same buffer as bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        match self.0 {
            TextStorage::String(text) => text.into_bytes(),
            TextStorage::Checked(text) => text.into_backing_cart(),
        }
    }

    /// The text as a `String`, which is a copy if the text was made from bytes.
    pub fn into_string(self) -> String {
        match self.0 {
            TextStorage::String(text) => text,
            TextStorage::Checked(text) => String::from(*text.get()),
        }
    }
}

impl From<String> for JsonText {
    fn from(text: String) -> Self {
        Self(TextStorage::String(text))
    }
}

impl Deref for JsonText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        match &self.0 {
            TextStorage::String(text) => text,
            TextStorage::Checked(text) => text.get(),
        }
    }
}

impl Clone for JsonText {
    fn clone(&self) -> Self {
        String::from(&**self).into()
    }
}

impl fmt::Debug for JsonText {
    /// Only the size, because a document's content must not reach a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JsonText({} bytes)", self.len())
    }
}
