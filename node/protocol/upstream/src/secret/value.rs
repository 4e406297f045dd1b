//! A secret's value. A single line can be used anywhere; a multi-line value, such as a private key,
//! only in a stdio server's environment.

use std::fmt;
use std::sync::Arc;

use http::header::HeaderValue;
use zeroize::Zeroizing;

use super::{Reference, SECRET_BYTES_MAX, SecretError};
use crate::text_files;

/// A secret's value. `Debug` does not show it.
#[derive(Clone)]
pub enum SecretValue {
    /// One line, marked sensitive.
    Line(HeaderValue),
    /// Several lines, with their line ends.
    Lines(Arc<Zeroizing<Vec<u8>>>),
}

impl SecretValue {
    /// Reads a value without the byte order mark and the white space that editors put around it.
    pub fn parse(bytes: &[u8], reference: &Reference) -> Result<Self, SecretError> {
        let reference = || reference.clone();
        let Ok(saved) = text_files::decode(bytes).map(|text| Zeroizing::new(text.into_owned()))
        else {
            return Err(SecretError::Unprintable { reference: reference() });
        };
        let text = text_files::trim(&saved);
        let bytes = Zeroizing::new(text.as_bytes().to_vec());
        if bytes.len() > SECRET_BYTES_MAX {
            return Err(SecretError::TooLong { reference: reference() });
        }
        if bytes.is_empty() {
            return Err(SecretError::Empty { reference: reference() });
        }
        let is_control = |byte: &u8| byte.is_ascii_control() && !b"\t\r\n".contains(byte);
        if bytes.iter().any(is_control) || text.contains(is_unseen) {
            return Err(SecretError::Unprintable { reference: reference() });
        }
        Ok(match HeaderValue::from_bytes(&bytes) {
            Ok(mut line) => {
                line.set_sensitive(true);
                Self::Line(line)
            }
            Err(_line_ends) => Self::Lines(Arc::new(bytes)),
        })
    }

    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Line(line) => line.as_bytes(),
            Self::Lines(lines) => lines,
        }
    }

    /// The value for a header, a URL or a client secret, where a line break is not allowed.
    pub fn into_line(self, reference: &Reference) -> Result<HeaderValue, SecretError> {
        match self {
            Self::Line(line) => Ok(line),
            Self::Lines(_) => Err(SecretError::SeveralLines { reference: reference.clone() }),
        }
    }

    /// The texts to hide in output that is read line by line: each line that has a letter or a
    /// digit. A line also ends at the `\n` of a JSON string, because a server may print a key that
    /// it has read out of a JSON document.
    pub fn pieces(&self) -> Vec<String> {
        let text = Zeroizing::new(String::from_utf8_lossy(self.as_bytes()).into_owned());
        if let Self::Line(_) = self {
            return vec![text.to_string()];
        }
        let lines = text.split(['\r', '\n']).flat_map(|line| line.split("\\n"));
        let lines = lines.filter(|line| line.contains(char::is_alphanumeric));
        lines.map(|line| line.trim().to_owned()).collect()
    }
}

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretValue(..)")
    }
}

/// Invisible characters that get copied from web pages, and that no server expects.
fn is_unseen(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{206f}' | '\u{feff}')
}
