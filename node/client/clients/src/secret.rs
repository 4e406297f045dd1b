//! A wrapper for secret values that keeps them out of output.

use std::fmt;

use zeroize::Zeroizing;

/// A secret as a file had it. It is wiped when it is dropped, and `Debug` prints nothing of it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// Copies the text into a buffer that is wiped on drop.
    pub fn new(text: &str) -> Self {
        Self(Zeroizing::new(text.to_owned()))
    }

    /// The secret's value. Pass it only to the gateway for storage, and never print it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}
