//! Parses a body in place into one JSON document of the strict profile.

use tollbook_policy::json::{
    self, InstructionSet, Json, JsonText, ParseError, ProfileErrorKind, ProfileLimits, Spare,
};

use crate::limits::SCRATCH_KEPT_BYTES;
use crate::malformed::{Malformed, MalformedKind, RefusedBody};

/// A parser and its memory. One a thread: it is cheap to use again and not to share.
#[derive(Debug)]
pub struct Parser {
    limits: ProfileLimits,
    /// Memory of documents that were given back.
    spare: Spare,
}

impl Parser {
    /// A parser that refuses what exceeds `limits`.
    pub fn new(limits: ProfileLimits) -> Self {
        Self {
            limits,
            spare: Spare::default(),
        }
    }

    /// Reads one document and holds it to the strict profile. The text of the result is `body`,
    /// byte for byte.
    pub fn parse(&mut self, body: Vec<u8>) -> Result<Json, Malformed> {
        let text = self.text(body)?;
        self.read(text).map_err(|text| self.explain(text))
    }

    /// The same for what a client asks: a refusal says whom it is for, where that can be read.
    pub(crate) fn parse_request(&mut self, body: Vec<u8>) -> Result<Json, RefusedBody> {
        let text = self.text(body)?;
        self.read(text).map_err(|text| {
            let refused = RefusedBody::of(text.as_bytes(), MalformedKind::Disagreement.at(0));
            RefusedBody {
                malformed: self.explain(text),
                ..refused
            }
        })
    }

    /// The same for a text, which comes back if it is refused.
    pub(crate) fn read(&mut self, text: JsonText) -> Result<Json, JsonText> {
        InstructionSet::best().read(text, &self.limits, &mut self.spare)
    }

    /// What a document may be at most.
    pub(crate) fn limits(&self) -> ProfileLimits {
        self.limits
    }

    fn text(&self, body: Vec<u8>) -> Result<JsonText, Malformed> {
        let limit = self.limits.document_bytes.min(u32::MAX as usize);
        if body.len() > limit {
            return Err(MalformedKind::BodyTooLarge { limit }.at(limit));
        }
        JsonText::from_utf8(body).map_err(|at| MalformedKind::NotUtf8.at(at))
    }

    /// Takes the memory of a document that is done with, for the next one; gives its text back.
    pub fn recycle(&mut self, json: Json) -> JsonText {
        let text = self.spare.recycle(json);
        if self.spare.size_bytes() > SCRATCH_KEPT_BYTES {
            self.spare = Spare::default();
        }
        text
    }

    /// The scalar parser names the place and the reason. It cannot make the text valid again: if
    /// the two disagree, the text has two readings.
    #[cold]
    fn explain(&self, text: JsonText) -> Malformed {
        match json::parse(text.into_string(), &self.limits) {
            Err(error) => error.into(),
            Ok(_) => MalformedKind::Disagreement.at(0),
        }
    }
}

impl From<ParseError> for Malformed {
    fn from(error: ParseError) -> Self {
        let kind = MalformedKind::of_parse_error(error.kind);
        let many = matches!(kind, MalformedKind::Profile(ProfileErrorKind::Nodes { .. }));
        // It is the whole document that has too many.
        kind.at(if many { 0 } else { error.at })
    }
}
