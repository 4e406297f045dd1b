//! Reads the fields of intents and outcomes that refer to captured payloads.

use super::cursor::RecordCursor;
use super::{RecordError, RecordView};
use crate::commitment::{ARGUMENTS, PARAMS, REPLY};
use crate::record::PayloadRef;
use crate::unhex;

impl RecordView<'_> {
    /// The path and the commitment of the value that this record's payload holds, or would hold.
    #[must_use]
    pub fn payload_commitment(&self) -> Option<(&'static str, [u8; 32])> {
        let of_intent = |path| Some((path, self.commitment_to(path)?));
        let (path, commitment) = match self.reply_commitment {
            Some(commitment) => (REPLY, commitment),
            None => of_intent(ARGUMENTS).or_else(|| of_intent(PARAMS))?,
        };
        Some((path, unhex(commitment.raw())?))
    }
}

pub(super) fn read<'a>(
    c: &mut RecordCursor<'a>,
    view: &mut RecordView<'a>,
) -> Result<(), RecordError> {
    if c.key("payload") {
        let fields = |c: &mut RecordCursor<'a>| c.inside("file at bytes hash", reference);
        view.payload = Some(c.expect("payload", fields)?);
    }
    view.payload_missing = c.optional("payload_missing")?;
    Ok(())
}

fn reference(c: &mut RecordCursor<'_>) -> Option<PayloadRef> {
    c.token("{\"file\":")?;
    let file = c.value_integer()?;
    let at = c.integer("at").ok()?;
    let bytes = c.small("bytes").ok()?;
    // Verifiers accept any string as a hash. Unless it is 32 hex digits, it matches no ciphertext.
    let mut hash = [0; 16];
    let decoded = base16ct::lower::decode(c.text("hash").ok()?.raw(), &mut hash);
    if decoded.map(<[u8]>::len) != Ok(16) {
        hash = [0; 16];
    }
    Some(PayloadRef { file, at, bytes, hash })
}
