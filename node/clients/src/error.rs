//! Why a client's file cannot be read in exactly one way.

use thiserror::Error;

use crate::client::Client;

/// What is wrong with a file, and where. Nobody may change a file that is refused. The text says
/// nothing of the file but names of members.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("line {line}: {cause}")]
pub struct ReadError {
    /// The line, counted from 1.
    pub line: usize,
    /// What is wrong there.
    pub cause: FileFault,
}

/// What is wrong with a file.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum FileFault {
    /// Two members without a comma between them.
    #[error("a comma is missing before this")]
    Comma,
    /// A comma after the last member.
    #[error("a comma stands after the last member, which {client} does not take; remove it")]
    CommaAtEnd {
        /// Who reads no such file.
        client: Client,
    },
    /// More than [`crate::limits::DEPTH_MAX`].
    #[error("objects and lists stand more than {most} deep in each other")]
    Deep {
        /// How many may.
        most: usize,
    },
    /// Nobody can say which of the two counts.
    #[error("`{}` stands twice in one object; remove one", .name.escape_debug())]
    Duplicate {
        /// The member's name.
        name: String,
    },
    /// Cut off, or a bracket too few.
    #[error("the file ends before it is complete")]
    End,
    /// More than [`crate::limits::JSON_BYTES_MAX`] or [`crate::limits::TOML_BYTES_MAX`].
    #[error("the file has more than {most} bytes")]
    Large {
        /// How many it may have.
        most: usize,
    },
    /// What two people changed was never put together.
    #[error("a merge was not finished here; resolve the conflict first")]
    Merge,
    /// A quote or an escape is wrong.
    #[error("a text is not closed, or has a character or escape that JSON does not know")]
    Text,
    /// The TOML reader's own words.
    #[error("this is no valid TOML: {said}")]
    Toml {
        /// What it says.
        said: String,
    },
    /// Something that is no JSON.
    #[error("`{}` cannot stand here", .found.escape_debug())]
    Unexpected {
        /// The character.
        found: char,
    },
    /// Valid, but not what the client's documentation describes.
    #[error(
        "`{}` is not {wanted}, so this entry has a form that is not known",
        .name.escape_debug()
    )]
    UnknownForm {
        /// The member's name.
        name: String,
        /// What it should be.
        wanted: &'static str,
    },
    /// The changed file would not say the same of other entries.
    #[error("an entry is written in a way that cannot be changed safely; change it by hand")]
    Unsure,
}

/// What is wrong, and at which byte. The line is counted once, by whoever tells it.
#[derive(Debug)]
pub(crate) struct SyntaxFault {
    pub(crate) at: usize,
    pub(crate) cause: FileFault,
}

impl SyntaxFault {
    pub(crate) fn in_text(self, text: &str) -> ReadError {
        let before = text.as_bytes().get(..self.at).unwrap_or(text.as_bytes());
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let cause = self.cause;
        ReadError { line, cause }
    }
}
