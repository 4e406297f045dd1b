//! Formats IDs for audit records.

use alloc::string::String;

use crate::command::{CallId, GrantId, JoinTokenId, ServerId, SignInId, id_text};
use tollbook_audit::hex;

/// A UUID in its hyphenated form.
pub(crate) fn uuid(bytes: &[u8; 16]) -> String {
    let mut text = [b'-'; 36];
    let places = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
    for (byte, at) in bytes.iter().zip(places) {
        if let Some(pair) = text.get_mut(at..).and_then(<[u8]>::first_chunk_mut) {
            *pair = [hex_digit(byte >> 4), hex_digit(byte & 0xf)];
        }
    }
    str::from_utf8(&text).unwrap_or_default().into()
}

fn hex_digit(value: u8) -> u8 {
    b"0123456789abcdef".get(usize::from(value)).copied().unwrap_or_default()
}

/// A grant's public ID.
pub(crate) fn grant(id: &GrantId) -> String {
    id_text(&id.0)
}

/// A sign-in's public ID.
pub(crate) fn sign_in(id: &SignInId) -> String {
    id_text(&id.0)
}

/// A join token's public id.
pub(crate) fn join_token(id: &JoinTokenId) -> String {
    id_text(&id.0)
}

/// An optional hash as hex.
pub(crate) fn hex_option<const N: usize>(bytes: Option<&[u8; N]>) -> Option<String> {
    bytes.map(|bytes| hex(bytes))
}

pub(crate) fn server(id: &ServerId) -> String {
    uuid(&id.0)
}

pub(crate) fn call(id: &CallId) -> String {
    uuid(&id.0)
}

#[cfg(test)]
mod tests {
    use super::{grant, uuid};
    use crate::command::GrantId;

    #[test]
    fn ids_are_formatted_as_uuid_base62_or_hex() {
        let id = core::array::from_fn(|at| u8::try_from(at * 16 + at).unwrap());
        assert_eq!(uuid(&id), "00112233-4455-6677-8899-aabbccddeeff");
        assert_eq!(grant(&GrantId(*b"abcDEF012345")), "abcDEF012345");
        assert_eq!(grant(&GrantId([b'"'; 12])), "222222222222222222222222");
    }
}
