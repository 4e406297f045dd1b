//! Tells a server's log lines from its messages, and finds the request that an unreadable or
//! oversized response belongs to.
//!
//! It looks only at the top-level keys, in bounded memory, and accepts broken JSON. So it never
//! decides that a line is forwarded: that is left to the strict parser.

use super::request_ids::number;

/// Keys and the gateway's request numbers are shorter.
const TOKEN_BYTES_MAX: usize = 32;

/// Scans one line, which may come in pieces.
#[derive(Debug, Default)]
pub(super) struct EnvelopeScanner {
    place: ScanPlace,
    depth: usize,
    /// The start of the current top-level key or value, without quotes.
    token: Vec<u8>,
    key: Vec<u8>,
    id: Option<u64>,
    /// The start of the method.
    method: Option<Vec<u8>>,
    has_version: bool,
    has_other_key: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ScanPlace {
    #[default]
    Before,
    Structure,
    Text,
    Escape,
    After,
}

impl EnvelopeScanner {
    pub(super) fn of(line: &[u8]) -> Self {
        let mut scanner = Self::default();
        scanner.push(line);
        scanner
    }

    pub(super) fn push(&mut self, piece: &[u8]) {
        for &byte in piece {
            self.place = match (self.place, byte) {
                (ScanPlace::After, _) => return,
                (ScanPlace::Text, b'"') => ScanPlace::Structure,
                (ScanPlace::Text, b'\\') => ScanPlace::Escape,
                (ScanPlace::Text | ScanPlace::Escape, _) => {
                    self.collect(byte);
                    ScanPlace::Text
                }
                (place, _) if byte.is_ascii_whitespace() => place,
                (ScanPlace::Before, b'{') | (ScanPlace::Structure, _) => self.structure(byte),
                (ScanPlace::Before, _) => ScanPlace::After,
            };
        }
    }

    /// Whether the line claims to be JSON-RPC. Some servers leave out `jsonrpc`, but then a line
    /// must look like nothing else: log lines have keys such as `id`, `method` and `error` too.
    pub(super) fn is_message(&self) -> bool {
        let is_plausible = match &self.method {
            Some(method) => method.contains(&b'/') || method == b"ping",
            None => self.id.is_some(),
        };
        self.has_version || is_plausible && !self.has_other_key
    }

    /// The number of the request that the line responds to, as far as it has been scanned.
    pub(super) fn responds_to(&self) -> Option<u64> {
        if self.method.is_none() && self.is_message() { self.id } else { None }
    }

    fn structure(&mut self, byte: u8) -> ScanPlace {
        match (byte, self.depth) {
            (b'"', _) => return ScanPlace::Text,
            (b'{' | b'[', _) => self.depth = self.depth.saturating_add(1),
            (b'}' | b']', 1) => {
                self.end_value();
                return ScanPlace::After;
            }
            (b'}' | b']', _) => self.depth = self.depth.saturating_sub(1),
            (b':', 1) => self.end_key(),
            (b',', 1) => self.end_value(),
            _ => self.collect(byte),
        }
        ScanPlace::Structure
    }

    fn collect(&mut self, byte: u8) {
        if self.depth == 1 && self.token.len() < TOKEN_BYTES_MAX {
            self.token.push(byte);
        }
    }

    fn end_key(&mut self) {
        self.key = std::mem::take(&mut self.token);
        match &*self.key {
            b"jsonrpc" => self.has_version = true,
            // The server's own requests have IDs too, and their method may come last.
            b"method" | b"params" => {
                self.method.get_or_insert_default();
            }
            b"id" | b"result" | b"error" => {}
            _ => self.has_other_key = true,
        }
    }

    fn end_value(&mut self) {
        let value = std::mem::take(&mut self.token);
        match &*self.key {
            b"id" if self.id.is_none() => self.id = str::from_utf8(&value).ok().and_then(number),
            b"method" => self.method = Some(value),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_log_line_is_no_message_even_with_the_keys_of_one() {
        for line in [
            r#"{"level":"warn","error":"timeout"}"#,
            r#"{"level":"warn","id":1,"error":"timeout"}"#,
            r#"{"error":"timeout"}"#,
            r#"{"method":"GET"}"#,
            r#"{"method":"tools/call","time":5}"#,
            r#"{"sent":{"jsonrpc":"2.0","id":1,"result":{}}}"#,
            r#"sent {"jsonrpc":"2.0","id":1,"result":{}}"#,
        ] {
            assert!(!EnvelopeScanner::of(line.as_bytes()).is_message(), "{line}");
        }
    }

    #[test]
    fn a_broken_response_names_its_request() {
        let cases: [(&[u8], _); 5] = [
            (b"{\"result\":{\"id\":1,\"text\":\"caf\xe9\"},\"jsonrpc\":\"2.0\",\"id\":7}", Some(7)),
            (br#"{"jsonrpc": "2.0", "id": "7", "result": {"mean": NaN}}"#, Some(7)),
            (br#"{"id":7,"result":{"text":"cut by a line break"#, Some(7)),
            (br#"{"jsonrpc":"2.0","result":{},"id":7"#, None),
            (br#"{"jsonrpc":"2.0","id":7,"params":{"text":"a long request"#, None),
        ];
        for (line, number) in cases {
            assert_eq!(EnvelopeScanner::of(line).responds_to(), number, "{}", line.escape_ascii());
        }
    }

    proptest! {
        #[test]
        fn no_content_and_no_split_hides_or_forges_the_id(
            text in r#"(["\\{}\[\],:é]|"id":9)*"#,
            piece in 1_usize..40,
        ) {
            let result = json!({"id": 9, &text: [&text]});
            let line = format!(r#"{{"result":{result},"jsonrpc":"2.0","id":7}}"#);
            let mut scanner = EnvelopeScanner::default();
            line.as_bytes().chunks(piece).for_each(|piece| scanner.push(piece));
            prop_assert_eq!(scanner.responds_to(), Some(7));
        }
    }
}
