//! Errors for a client configuration file that is invalid or ambiguous.

use thiserror::Error;

use crate::client::Client;

/// An error in a client's file, with its line. Such a file must not be changed. The message quotes
/// nothing from the file except field names.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("line {line}: {cause}")]
pub struct ReadError {
    /// The line, counted from 1.
    pub line: usize,
    pub cause: FileFault,
}

/// Why a client's file is invalid.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum FileFault {
    /// Two fields without a comma between them.
    #[error("a comma is missing")]
    Comma,
    /// A comma after the last field.
    #[error("{client} does not accept a trailing comma; remove it")]
    CommaAtEnd {
        /// The client that rejects trailing commas.
        client: Client,
    },
    /// More than [`crate::limits::DEPTH_MAX`].
    #[error("objects and arrays are nested more than {most} levels deep")]
    Deep {
        /// The limit.
        most: usize,
    },
    /// A key occurs twice, so it is unclear which value counts.
    #[error("duplicate key `{}`; remove one of the two", .name.escape_debug())]
    Duplicate { name: String },
    /// The file is truncated, or lacks a closing bracket.
    #[error("unexpected end of file")]
    End,
    /// More than [`crate::limits::JSON_BYTES_MAX`] or [`crate::limits::TOML_BYTES_MAX`].
    #[error("the file is larger than {most} bytes")]
    Large {
        /// The limit.
        most: usize,
    },
    /// The file has merge conflict markers.
    #[error("unresolved merge conflict; resolve it first")]
    Merge,
    /// An extension of JSON that this client lacks.
    #[error("the client does not accept {syntax} in this file; remove it")]
    Rejected { syntax: &'static str },
    /// A quote or an escape is wrong.
    #[error("a string is unterminated, or contains an invalid character or escape")]
    Text,
    /// Invalid TOML.
    #[error("invalid TOML: {said}")]
    Toml {
        /// The TOML parser's message.
        said: String,
    },
    /// A character that is not valid JSON here.
    #[error("unexpected `{}`", .found.escape_debug())]
    Unexpected { found: char },
    /// Valid, but not what the client's documentation describes.
    #[error(
        "unsupported format: `{}` must be {wanted}",
        .name.escape_debug()
    )]
    UnknownForm {
        /// The field's name.
        name: String,
        /// The expected type.
        wanted: &'static str,
    },
    /// The file may have servers that were not read.
    #[error(
        "this is not a known way to list MCP servers; check it by hand, or list each server by \
         name under `mcpServers`, with a `command` or a `url`"
    )]
    UnknownServers,
    /// The rewritten file would not have the same entries.
    #[error("an entry is written in a way that cannot be edited safely; edit it by hand")]
    Unsure,
}

/// An error at a byte offset. The line is computed only when the error is reported.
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
