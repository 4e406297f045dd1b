//! Compares the decoder of servers' HTTP/1.1 responses with hyper's client. The input is all that a
//! connection receives.

mod reference;

use bytes::BytesMut;
use http::Method;

use tollbook_upstream::http1::ResponseDecoder;

use self::reference::{Afterwards, CompleteResponse};
use crate::rng::SeededRng;

/// Below each of hyper's limits.
const HEAD_BYTES_MAX: usize = 1024;

/// A response that the decoder has read to its end.
struct AcceptedResponse {
    response: CompleteResponse,
    /// Its bytes in the input, with any interim responses before it.
    length: usize,
    ends_at_close: bool,
}

/// hyper must read each response that the decoder accepts with the same status, body and end. The
/// decoder may reject more than hyper does.
///
/// # Panics
/// If that does not hold.
pub fn framing(data: &[u8]) {
    // The input also chooses where it is split, so that a finding repeats.
    let seed = data.iter().fold(0_u64, |seed, byte| seed.wrapping_mul(31) ^ u64::from(*byte));
    let mut rng = SeededRng::new(seed);
    for method in [Method::POST, Method::HEAD] {
        let mut decoder = ResponseDecoder::new(HEAD_BYTES_MAX);
        let mut rest = data;
        while let Some(accepted) = decode(&mut decoder, &method, split(rest, &mut rng)) {
            let (message, later) = rest.split_at(accepted.length);
            compare(&accepted, &method, message, &mut rng);
            if !decoder.is_reusable() {
                break;
            }
            rest = later;
        }
    }
}

/// hyper does not say where a message ends. It ends at the same place if hyper needs all of it,
/// including the last byte or the close, and nothing more.
fn compare(accepted: &AcceptedResponse, method: &Method, message: &[u8], rng: &mut SeededRng) {
    let afterwards = if accepted.ends_at_close { Afterwards::Close } else { Afterwards::Silence };
    let whole = reference::read(method, split(message, rng), afterwards);
    assert_eq!(whole.as_ref(), Some(&accepted.response), "hyper and the decoder, after {method}");

    let (all_but_the_end, _) =
        message.split_at(message.len() - usize::from(!accepted.ends_at_close));
    let early = reference::read(method, split(all_but_the_end, rng), Afterwards::Silence);
    assert_eq!(early, None, "hyper ends the response to {method} earlier");
}

fn split<'d>(mut data: &'d [u8], rng: &mut SeededRng) -> Vec<&'d [u8]> {
    let piece_bytes_max = 1 << rng.below(12);
    let mut pieces = Vec::new();
    while !data.is_empty() {
        let (piece, rest) = data.split_at(data.len().min(1 + rng.below(piece_bytes_max)));
        pieces.push(piece);
        data = rest;
    }
    pieces
}

/// Reads one response as a pooled connection does. `None` if it is malformed or incomplete.
fn decode(
    decoder: &mut ResponseDecoder,
    method: &Method,
    pieces: Vec<&[u8]>,
) -> Option<AcceptedResponse> {
    let mut pieces = pieces.into_iter();
    let mut received = 0;
    let mut receive = |input: &mut BytesMut| {
        let piece = pieces.next()?;
        received += piece.len();
        input.extend_from_slice(piece);
        Some(())
    };
    let mut input = BytesMut::new();
    let status = loop {
        match decoder.head(&mut input, method == Method::HEAD).ok()? {
            Some(head) => break head.status(),
            None => receive(&mut input)?,
        }
    };
    let mut body = Vec::new();
    let ends_at_close = loop {
        if let Some(data) = decoder.data(&mut input).ok()? {
            body.extend_from_slice(&data);
        } else if decoder.is_done() {
            break false;
        } else if receive(&mut input).is_none() {
            break true;
        }
    };
    if ends_at_close && !decoder.end_input() {
        return None;
    }
    let response = CompleteResponse { status, body };
    Some(AcceptedResponse { response, length: received - input.len(), ends_at_close })
}
