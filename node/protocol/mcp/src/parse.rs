//! Parses a body in place into one JSON document of the strict profile.

use tollbook_policy::json::{
    self, InstructionSet, Json, JsonText, ParseError, ProfileErrorKind, ProfileLimits, TapeBuffers,
};

use crate::limits::SCRATCH_KEPT_BYTES;
use crate::malformed::{Malformed, MalformedKind, RejectedBody};

/// A JSON parser with reusable buffers. Use one per thread.
#[derive(Debug)]
pub struct Parser {
    limits: ProfileLimits,
    /// Buffers of recycled documents.
    spare: TapeBuffers,
}

impl Parser {
    /// Creates a parser that rejects documents that exceed `limits`.
    pub fn new(limits: ProfileLimits) -> Self {
        Self { limits, spare: TapeBuffers::default() }
    }

    /// Parses one document and enforces the strict profile. The text of the result is `body`, byte
    /// for byte.
    pub fn parse(&mut self, body: Vec<u8>) -> Result<Json, Malformed> {
        let text = self.text(body)?;
        self.read(text).map_err(|text| self.explain(text))
    }

    /// Like [`Self::parse`], but a rejection includes the request's id if it can be recovered.
    pub(crate) fn parse_request(&mut self, body: Vec<u8>) -> Result<Json, RejectedBody> {
        let text = self.text(body)?;
        self.read(text).map_err(|text| {
            let refused = RejectedBody::of(text.as_bytes(), MalformedKind::Disagreement.at(0));
            RejectedBody { malformed: self.explain(text), ..refused }
        })
    }

    /// Like [`Self::parse`], but for valid UTF-8. A rejected text is returned as the error.
    pub(crate) fn read(&mut self, text: JsonText) -> Result<Json, JsonText> {
        InstructionSet::best().read(text, &self.limits, &mut self.spare)
    }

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

    /// Takes over a document's buffers for the next parse, and returns its text.
    pub fn recycle(&mut self, json: Json) -> JsonText {
        let text = self.spare.recycle(json);
        if self.spare.size_bytes() > SCRATCH_KEPT_BYTES {
            self.spare = TapeBuffers::default();
        }
        text
    }

    /// Reruns a rejected text through the scalar parser to get the error's offset and reason. If
    /// that parser accepts the text, the two disagree, so it is still rejected as ambiguous.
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
        // The node limit applies to the whole document, so report offset 0.
        kind.at(if many { 0 } else { error.at })
    }
}
