//! Extracts the ID of a request that is rejected or too large to buffer, without validating the
//! rest.
//!
//! Clients match responses to requests by ID alone, and some end their session on an error without
//! one. So the ID is extracted even where the strict parser fails, but only if it is unambiguous:
//! at the top level, exactly once, and with no other key that could be mistaken for it.

use serde_json::value::RawValue;

use crate::fold::mistaken_for;
use crate::id::Id;
use crate::limits::MessageLimits;

/// How many bytes of a key are examined. All envelope keys are shorter.
const KEY_BYTES: usize = 64;
/// The start of a notification's method in JSON, including the opening quote.
const NOTIFICATION: &[u8] = b"\"notifications/";
/// The keys in `params` that refer to an earlier call.
const OF_EARLIER_CALL: [&[u8]; 3] = [b"inputResponses", b"requestState", b"taskId"];

/// Scans a body incrementally for its request id, in bounded memory.
#[derive(Debug)]
pub struct RequestIdScanner {
    at: At,
    /// UTF-8 state: the minimum value of the next continuation byte, and how many remain.
    character: (u8, u8),
    key: Vec<u8>,
    id: Vec<u8>,
    /// The first bytes of the method.
    method: Vec<u8>,
    /// The first bytes of the latest string directly within a field's value, such as a key.
    inner: Vec<u8>,
    continues_call: bool,
    has_method: bool,
    is_answer: bool,
}

/// The scanner's state: where in the message the next byte is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum At {
    /// Before the message.
    Before,
    /// After the opening brace.
    First,
    /// Before a field's key.
    Key,
    /// Between key and value.
    Colon,
    /// Before a field's value.
    Value,
    /// In a number or a literal such as `true`.
    Plain,
    /// In an object or array at this depth.
    Nested(u32),
    /// In a string at this depth; top-level fields are at 0.
    Text { depth: u32, escaped: bool },
    /// In a field's key.
    KeyText,
    /// After a field.
    Next,
    /// After the message.
    After,
    /// The body is malformed or ambiguous, so it yields no id.
    Lost,
}

impl Default for RequestIdScanner {
    fn default() -> Self {
        Self {
            at: At::Before,
            character: (0x80, 0),
            key: Vec::new(),
            id: Vec::new(),
            method: Vec::new(),
            inner: Vec::new(),
            continues_call: false,
            has_method: false,
            is_answer: false,
        }
    }
}

impl RequestIdScanner {
    /// Scans a complete body.
    pub fn of(body: &[u8]) -> Self {
        Self::default().after(body)
    }

    /// Scans the next piece of the body.
    #[must_use]
    pub fn after(mut self, piece: &[u8]) -> Self {
        let mut bytes = piece.iter().copied();
        while let Some(byte) = self.next_that_matters(&mut bytes) {
            let is_whole = self.follows(byte);
            self.at = if is_whole { self.step(byte) } else { At::Lost };
        }
        self
    }

    /// Skips the bytes that leave the state as it is. Most of a body is plain text in its `params`.
    fn next_that_matters(&self, bytes: &mut impl Iterator<Item = u8>) -> Option<u8> {
        let is_in_nested_text = matches!(self.at, At::Text { depth: 1.., escaped: false });
        if is_in_nested_text && !self.keeps_inner() && self.character.1 == 0 {
            return bytes.find(|byte| !byte.is_ascii() || matches!(byte, b'"' | b'\\'));
        }
        let byte = bytes.next()?;
        (self.at != At::Lost).then_some(byte)
    }

    /// Whether the next byte belongs in `inner`.
    fn keeps_inner(&self) -> bool {
        matches!(self.at, At::Text { depth: 1, .. }) && self.inner.len() < KEY_BYTES
    }

    /// Whether the request is an input round of an earlier call, or is about a call's task.
    pub fn continues_call(&self) -> bool {
        self.continues_call
    }

    /// The request's id, if the whole body has been scanned and the id is unambiguous. `None` for a
    /// response, whose id belongs to the server's request.
    pub fn id(&self) -> Option<Id> {
        let is_short = self.id.len() <= MessageLimits::DEFAULT.id_bytes;
        if self.at != At::After || !self.has_method || self.is_answer || !is_short {
            return None;
        }
        Id::of_raw(serde_json::from_slice::<&RawValue>(&self.id).ok()?.get())
    }

    /// Whether the sender waits for a response. False only if the body is recognisably a
    /// notification or a response.
    pub fn waits(&self) -> bool {
        let is_notification = self.method == NOTIFICATION && self.id.is_empty();
        let is_quiet = match (self.has_method, self.is_answer) {
            (true, false) => is_notification,
            (false, true) => true,
            (true, true) | (false, false) => false,
        };
        self.at != At::After || !is_quiet
    }

    /// Whether the input is still valid UTF-8 with this byte. In other encodings, a character's
    /// last byte may look like a backslash that escapes a quote.
    fn follows(&mut self, byte: u8) -> bool {
        let (least, more) = self.character;
        if more > 0 {
            self.character = (0x80, more - 1);
            return (least..0xc0).contains(&byte);
        }
        self.character = match byte {
            0x00..=0x7f => return true,
            0xc2..=0xdf => (0x80, 1),
            0xe0 => (0xa0, 2),
            0xe1..=0xef => (0x80, 2),
            0xf0 => (0x90, 3),
            0xf1..=0xf4 => (0x80, 3),
            0x80..=0xc1 | 0xf5..=0xff => return false,
        };
        // Only ASCII is valid outside strings.
        matches!(self.at, At::KeyText | At::Text { .. })
    }

    fn step(&mut self, byte: u8) -> At {
        let is_space = matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
        match (self.at, byte) {
            (At::Text { depth, escaped }, _) => self.text(byte, depth, escaped),
            (At::KeyText, _) => self.key_text(byte),
            (At::Plain, _) if is_space => At::Next,
            (at, _) if is_space => at,
            (At::Before, b'{') => At::First,
            (At::First | At::Key, b'"') => {
                self.key.clear();
                At::KeyText
            }
            (At::Colon, b':') => At::Value,
            (At::Value, b'"') => {
                self.keep(byte);
                At::Text { depth: 0, escaped: false }
            }
            (At::Value, b'{' | b'[') if self.key != b"id" => At::Nested(1),
            (At::Value | At::Plain, _) if is_plain(byte) => {
                self.keep(byte);
                At::Plain
            }
            (At::Plain | At::Next, b',') => At::Key,
            (At::First | At::Plain | At::Next, b'}') => At::After,
            (At::Nested(depth), b'"') => {
                self.inner.clear();
                At::Text { depth, escaped: false }
            }
            (At::Nested(1), b':') if self.key == b"params" => {
                self.continues_call |= OF_EARLIER_CALL.contains(&self.inner.as_slice());
                At::Nested(1)
            }
            (At::Nested(depth), b'{' | b'[') => At::Nested(depth.saturating_add(1)),
            (At::Nested(1), b'}' | b']') => At::Next,
            (At::Nested(depth), b'}' | b']') => At::Nested(depth.saturating_sub(1)),
            (At::Nested(depth), b',' | b':') => At::Nested(depth),
            (At::Nested(depth), _) if is_plain(byte) => At::Nested(depth),
            (
                At::Before
                | At::First
                | At::Key
                | At::Colon
                | At::Value
                | At::Plain
                | At::Nested(_)
                | At::Next
                | At::After
                | At::Lost,
                _,
            ) => At::Lost,
        }
    }

    fn text(&mut self, byte: u8, depth: u32, escaped: bool) -> At {
        if depth == 0 {
            self.keep(byte);
        } else if byte != b'"' && self.keeps_inner() {
            self.inner.push(byte);
        }
        match byte {
            b'"' if !escaped && depth == 0 => At::Next,
            b'"' if !escaped => At::Nested(depth),
            _ => At::Text { depth, escaped: byte == b'\\' && !escaped },
        }
    }

    /// Gives up on a key that has escapes or resembles `id`, because parsers would disagree about
    /// which key it is.
    fn key_text(&mut self, byte: u8) -> At {
        match byte {
            b'\\' | 0x00..=0x1f => return At::Lost,
            b'"' => {}
            _ => {
                if self.key.len() < KEY_BYTES {
                    self.key.push(byte);
                }
                return At::KeyText;
            }
        }
        match self.key.as_slice() {
            b"id" if !self.id.is_empty() => return At::Lost,
            b"id" => {}
            b"method" => self.has_method = true,
            b"result" | b"error" => self.is_answer = true,
            other if may_be_id(other) => return At::Lost,
            _ => {}
        }
        At::Colon
    }

    /// Stores the id, up to one byte over its limit, and the first bytes of the method.
    fn keep(&mut self, byte: u8) {
        if self.key == b"id" && self.id.len() <= MessageLimits::DEFAULT.id_bytes {
            self.id.push(byte);
        }
        if self.key == b"method" && self.method.len() < NOTIFICATION.len() {
            self.method.push(byte);
        }
    }
}

/// Whether a lenient parser could take this key for `id`. Long keys are truncated, so a long
/// non-ASCII key counts as a match.
fn may_be_id(key: &[u8]) -> bool {
    let is_cut = key.len() >= KEY_BYTES && !key.is_ascii();
    is_cut || std::str::from_utf8(key).is_ok_and(|key| mistaken_for(key, &["id"]).is_some())
}

/// Whether the byte can be part of a number or literal, including non-JSON ones (`NaN`). Excludes
/// bytes that start a comment or another kind of quote, which parsers treat differently.
fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(body: &str) -> Option<String> {
        let mut piecewise = RequestIdScanner::default();
        for byte in body.as_bytes() {
            piecewise = piecewise.after(&[*byte]);
        }
        let id = RequestIdScanner::of(body.as_bytes()).id();
        assert_eq!(id, piecewise.id(), "{body}");
        id.map(|id| id.token().to_owned())
    }

    #[test]
    fn the_request_id_is_found_at_any_position() {
        for (body, id) in [
            (r#"{"jsonrpc":"2.0","id":7,"method":"a"}"#, "7"),
            (
                r#" { "method" : "a", "params":{"id":1,"b":"}\"]\\"} , "id" : "x\u0031" } "#,
                r#""x\u0031""#,
            ),
            (r#"{"id":-1,"method":"a","params":{"n":NaN,"m":1e999}}"#, "-1"),
            (r#"{"id":2,"method":"a","größe":1,"METHOD":"b"}"#, "2"),
            (r#"{"id":0,"method":"a","params":{"é":"\ud83d","é":"é"}}"#, "0"),
            (r#"{"method":"a","method":"b","id":"","params":[[],{}]}"#, r#""""#),
        ] {
            assert_eq!(found(body).as_deref(), Some(id), "{body}");
        }
    }

    #[test]
    fn notifications_and_responses_expect_no_response() {
        for (body, waits) in [
            (r#"{"method":"notifications/cancelled","params":{"n":1e999}}"#, false),
            (r#"{"id":1,"result":{"n":1e999}}"#, false),
            (r#"{"id":1,"error":{}}"#, false),
            (r#"{"id":1,"method":"notifications/cancelled"}"#, true),
            (r#"{"method":"tools/call"}"#, true),
            (r#"{"method":"notifications/x","result":{}}"#, true),
            (r#"{"method":"notifications/x""#, true),
            (r#"{"id":1}"#, true),
        ] {
            assert_eq!(RequestIdScanner::of(body.as_bytes()).waits(), waits, "{body}");
        }
    }

    #[test]
    fn only_a_key_of_params_shows_that_a_request_continues_a_call() {
        for (params, continues) in [
            (r#"{"name":"a","requestState":"s"}"#, true),
            (r#"{"arguments":{"b":"c"},"inputResponses" : {}}"#, true),
            (r#"{"taskId":"t"}"#, true),
            (r#"{"name":"taskId","arguments":{"taskId":"t"}}"#, false),
        ] {
            let body = format!(r#"{{"id":1,"method":"a","params":{params}}}"#);
            assert_eq!(RequestIdScanner::of(body.as_bytes()).continues_call(), continues, "{body}");
            assert_eq!(found(&body).as_deref(), Some("1"));
        }
    }

    #[test]
    fn an_ambiguous_body_yields_no_id() {
        let long = format!(r#"{{"id":{},"method":"a"}}"#, "7".repeat(2_000));
        for body in [
            "",
            "5",
            "[]",
            r#"{"id":1}"#,
            r#"{"id":1,"result":{}}"#,
            r#"{"id":1,"method":"a","error":{}}"#,
            r#"{"id":1,"method":"a","id":1}"#,
            r#"{"id":1,"method":"a","ID":2}"#,
            r#"{"id":1,"method":"a","\u0069d":2}"#,
            r#"{"id":1,"method":"a","ｉd":2}"#,
            r#"{"id":null,"method":"a"}"#,
            r#"{"id":1.5,"method":"a"}"#,
            r#"{"id":[1],"method":"a"}"#,
            r#"{"id":"\ud83d","method":"a"}"#,
            r#"{"method":"a","params":{"id":1}}"#,
            r#"{"id":1,"method":"a","params":{/*"}}*/}}"#,
            r#"{"id":1,"method":'a'}"#,
            r#"{"id":1,"method":"a""#,
            r#"{"id":1,"method":"a"}}"#,
            r#"{"id":1,"method":"a"}{"id":2,"method":"a"}"#,
            &long,
        ] {
            assert_eq!(found(body), None, "{body}");
        }
    }

    #[test]
    fn a_body_that_is_not_utf_8_yields_no_id() {
        // Shift-JIS writes one character as 0x95 0x5c, and 0x5c is a backslash.
        let body = [
            &br#"{"id":1,"method":"a","params":{"a":""#[..],
            &[0x95, 0x5c],
            br#"","b":"","id":2,"c":""}}"#,
        ];
        assert_eq!(RequestIdScanner::of(&body.concat()).id(), None);
        for odd in [&[0xc0, 0xa2][..], &[0xe0, 0x80, 0xa2], &[0xff], &[0xe2, 0x82]] {
            let body = [&br#"{"id":1,"method":""#[..], odd, b"\"}"].concat();
            assert_eq!(RequestIdScanner::of(&body).id(), None, "{odd:?}");
        }
    }
}
