//! Reads the strings of a record without copying them.

use std::borrow::Cow;
use std::ops::Deref;

use serde::Deserialize;

/// A string that is borrowed unless it has escapes, also inside an `Option` or a list.
#[derive(Debug, Default, Deserialize)]
pub struct BorrowedText<'a>(#[serde(borrow)] pub(crate) Cow<'a, str>);

impl Deref for BorrowedText<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}
