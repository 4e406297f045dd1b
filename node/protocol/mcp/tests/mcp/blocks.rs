//! Checks that vectorised code gives the same result at every offset within a block.

use tollbook_mcp::inspect::{InvalidServerMessage, ServerMessage, inspect};
use tollbook_mcp::sse::escape_extra_line_breaks;
use tollbook_mcp::{MalformedKind, MessageLimits, Parser};

/// A stray continuation, cut sequences, overlong forms, a surrogate, and beyond U+10FFFF.
const NOT_UTF8: [&[u8]; 9] = [
    b"\x80",
    b"\xc3",
    b"\xe2\x82",
    b"\xf0\x9f\x98",
    b"\xc0\xa2",
    b"\xe0\x80\xa2",
    b"\xed\xa0\x80",
    b"\xf4\x90\x80\x80",
    b"\xff",
];

#[test]
fn invalid_utf8_is_rejected_with_its_position() {
    let mut parser = Parser::new(MessageLimits::DEFAULT.json);
    for (at, after) in (0..200).flat_map(|at| [(at, 0), (at, 130)]) {
        let start = format!(r#"{{"id":1,"result":"é{}"#, "x".repeat(at));
        let end = "y".repeat(after) + r#""}"#;
        let body = |middle: &[u8]| [start.as_bytes(), middle, end.as_bytes()].concat();
        for invalid in NOT_UTF8 {
            let error = parser.parse(body(invalid)).err();
            let seen = error.map(|error| (error.kind, error.at));
            assert_eq!(seen, Some((MalformedKind::NotUtf8, start.len())));
            let rejected = ServerMessage::Invalid(InvalidServerMessage::NotAnObject);
            assert_eq!(inspect(&body(invalid)), rejected);
        }
        assert!(parser.parse(body("😀".as_bytes())).is_ok());
    }
}

#[test]
fn a_message_is_classified_alike_by_skimming_and_by_serde_json() {
    let crowded: Vec<String> = (0..257).map(|key| format!(r#""{key}":0"#)).collect();
    let crowded = format!(r#""id":1,"result":{{{}}}"#, crowded.join(","));
    for fields in [
        r#""id":1,"result":{"content":[{"a":1e999,"a":2}],"isError":true}"#,
        r#""other":{"isError":true},"id":1,"result":{}"#,
        r#""id":1,"result":{},"other":{"isError":true}"#,
        r#""id":1,"result":[{"isError":true}]"#,
        r#""id":1,"result":{"isError":true,"isError":false}"#,
        r#""id":1,"result":{"iserror":true}"#,
        r#""id":1,"result":{"is\u0045rror":true}"#,
        r#""id":1,"result":{},"result":{}"#,
        r#""id":"a", "result" : { "task" : { "taskId" : "t" } , "requestState" : 7 } "#,
        r#""id":1,"result":{"inputRequests":{"a":{"method":"roots/list"}}}"#,
        r#""id":null,"error":{"code":-32042}"#,
        r#""method":"notifications/progress","params":{"progress":1}"#,
        &crowded,
    ] {
        // Skimming gives up on half of a surrogate pair, which classification allows.
        let [skimmed, other] = ["a", r"\ud800"].map(|x| format!(r#"{{"x":"{x}",{fields}}}"#));
        let seen = inspect(skimmed.as_bytes());
        assert_ne!(seen, ServerMessage::Invalid(InvalidServerMessage::NotAnObject));
        assert_eq!(seen, inspect(other.as_bytes()), "{fields}");
    }
}

#[test]
fn each_character_that_some_clients_end_lines_at_is_replaced() {
    let spaces = ['\u{b}', '\u{c}', '\u{1c}', '\u{1d}', '\u{1e}'].map(|end| (end, " "));
    let escapes = [('\u{85}', r"\u0085"), ('\u{2028}', r"\u2028"), ('\u{2029}', r"\u2029")];
    for (end, replacement) in spaces.into_iter().chain(escapes) {
        for before in (0..140).map(|at| format!("—©{}", "x".repeat(at))) {
            let passed = escape_extra_line_breaks(format!("{before}{end}").into_bytes());
            assert_eq!(passed, format!("{before}{replacement}").into_bytes());
        }
    }
}
