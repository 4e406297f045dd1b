//! Where a response ends, however its bytes are split into reads.

use bytes::BytesMut;

use crate::http1::{MalformedResponse, ResponseDecoder};

const HEAD_BYTES: usize = 256;
const CHUNKED: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";

#[derive(Debug, PartialEq)]
enum Decoded {
    /// A complete body, after which the connection can be used again.
    Kept(String),
    /// A complete body, and the last on its connection.
    Last(String),
    Incomplete,
    Malformed(MalformedResponse),
}

/// Decodes a response that arrives in pieces of `step` bytes, after which the server closes.
fn decode(response: &str, step: usize) -> Result<Decoded, MalformedResponse> {
    let (mut decoder, mut input) = (ResponseDecoder::new(HEAD_BYTES), BytesMut::new());
    let (mut has_head, mut body) = (false, String::new());
    for piece in response.as_bytes().chunks(step) {
        input.extend_from_slice(piece);
        has_head = has_head || decoder.head(&mut input, false)?.is_some();
        while has_head && let Some(data) = decoder.data(&mut input)? {
            body += str::from_utf8(&data).unwrap();
        }
    }
    Ok(if has_head && decoder.is_reusable() && input.is_empty() {
        Decoded::Kept(body)
    } else if has_head && decoder.end_input() {
        Decoded::Last(body)
    } else {
        Decoded::Incomplete
    })
}

fn check(response: &str, expected: &Decoded) {
    for step in 1..=response.len() {
        let decoded = decode(response, step).unwrap_or_else(Decoded::Malformed);
        assert_eq!(&decoded, expected, "{response:?} in pieces of {step}");
    }
}

#[test]
fn the_headers_decide_where_a_body_ends() {
    let (kept, last) = (|| Decoded::Kept("ok".into()), || Decoded::Last("ok".into()));
    let invalid = || Decoded::Malformed(MalformedResponse::Length);
    for (headers, body, expected) in [
        ("Content-Length: 2", "ok", kept()),
        ("content-length: 2, 2\r\ncontent-length: 02", "ok", kept()),
        ("content-length: 2", "okHTTP/1.1", last()),
        ("content-length: 2\r\nconnection: x, Close", "ok", last()),
        ("content-length: 3", "ok", Decoded::Incomplete),
        ("x: y", "ok", last()),
        ("transfer-encoding: \u{e9}, chunked", "2\r\nok\r\n0\r\n\r\n", invalid()),
        ("transfer-encoding: gzip, Chunked", "2\r\nok\r\n0\r\n\r\n", kept()),
        ("transfer-encoding: chunked\r\ncontent-length: 1", "2\r\nok\r\n0\r\n\r\n", last()),
        ("transfer-encoding: chunked, gzip\r\ncontent-length: 1", "ok", last()),
        ("content-length: 2, 3", "ok", invalid()),
        ("content-length: +2", "ok", invalid()),
        ("content-length:", "ok", invalid()),
        ("content-length: 18446744073709551616", "ok", invalid()),
        ("a: b\r\n c\r\ncontent-length: 2", "ok", last()),
        ("content-length : 2", "ok", last()),
        ("transfer-encoding: gzip,\r\n\tchunked", "2\r\nok\r\n0\r\n\r\n", last()),
        ("content-length: 2\r\ncontent-length : 1", "ok", invalid()),
        ("content-length: 0\r\n 2", "ok", invalid()),
        ("a b: c", "ok", Decoded::Malformed(MalformedResponse::Head)),
    ] {
        check(&format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{body}"), &expected);
    }
    for (headers, expected) in [
        ("content-length: 2", last()),
        ("content-length: 2\r\nconnection: keep-alive", kept()),
        ("transfer-encoding: chunked", invalid()),
    ] {
        check(&format!("HTTP/1.0 200 OK\r\n{headers}\r\n\r\nok"), &expected);
    }
    check("HTTP/1.1 304 x\r\ncontent-length: 2\r\n\r\n", &Decoded::Kept(String::new()));
}

#[test]
fn chunks_are_read_strictly() {
    for chunks in [
        "1\r\no\r\n1\r\nk\r\n0\r\n\r\n",
        "02 ;a=b\r\nok\r\n000\r\n\r\n",
        "2\r\nok\r\n0\r\nx: y\r\nz: w\r\n\r\n",
    ] {
        check(&format!("{CHUNKED}{chunks}"), &Decoded::Kept("ok".into()));
    }
    for chunks in ["", "2\r\no", "2\r\nok\r\n", "2\r\nok\r\n0\r\n", "ffffffffffffffff\r\nok"] {
        check(&format!("{CHUNKED}{chunks}"), &Decoded::Incomplete);
    }
    for chunks in [
        "\r\n\r\n",
        "-2\r\nok",
        "2\nok",
        "2;a\nb\r\nok",
        "1\r\nok\r\n",
        "2\r\nok\n0\r\n\r\n",
        "10000000000000000\r\n",
        "0\r\nno colon\r\n\r\n",
        "0\r\n\n",
        "0\r\nx: y\n\r\n",
    ] {
        check(&format!("{CHUNKED}{chunks}"), &Decoded::Malformed(MalformedResponse::Chunk));
    }
}

#[test]
fn no_line_is_buffered_beyond_the_limit() {
    let long = "x".repeat(HEAD_BYTES);
    for response in [
        format!("HTTP/1.1 200 OK\r\nx: {long}\r\n\r\n"),
        format!("{CHUNKED}2;{long}\r\nok"),
        format!("{CHUNKED}0\r\nx: {long}\r\n\r\n"),
    ] {
        let limit = HEAD_BYTES;
        check(&response, &Decoded::Malformed(MalformedResponse::HeadTooLarge { limit }));
    }
}

#[test]
fn a_response_to_head_has_no_body() {
    let mut decoder = ResponseDecoder::new(HEAD_BYTES);
    let mut input = BytesMut::from("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n");
    assert!(decoder.head(&mut input, true).unwrap().is_some());
    assert!(decoder.is_reusable());
}
