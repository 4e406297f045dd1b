//! Decodes hand-edited text files as editors save them. The implementation is in the verifier's
//! crate, which needs it too and depends on no other Tollbook crate.

pub use tollbook_audit::text_files::{NotText, decode, decode_lossy, trim, without_mark};

/// A message as one line. JSON has line breaks only between tokens, where a space is equivalent.
pub fn one_line(body: &[u8]) -> Vec<u8> {
    let ends_line = |byte: u8| matches!(byte, b'\n' | b'\r');
    let plain = body.iter().map(|byte| if ends_line(*byte) { b' ' } else { *byte });
    plain.chain(*b"\n").collect()
}
