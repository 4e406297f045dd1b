//! Fuzzes the decoder of servers' HTTP/1.1 responses. The input is all that a connection receives.

use bytes::BytesMut;

use tollbook_upstream::http1::ResponseDecoder;

/// Small, so that the fuzzer reaches it.
const HEAD_BYTES_MAX: usize = 256;

/// The responses of a connection must not depend on how the network splits its bytes. Otherwise the
/// end of one response could be taken for the next, which belongs to another call.
///
/// # Panics
/// If that does not hold.
pub fn response(data: &[u8]) {
    let at_once = complete_responses(data, data.len().max(1));
    for piece_bytes in [1, 7] {
        assert_eq!(complete_responses(data, piece_bytes), at_once, "in pieces of {piece_bytes}");
    }
    assert!(at_once.iter().map(|(_, body)| body.len()).sum::<usize>() <= data.len());
}

/// The status and body of each response that has ended.
fn complete_responses(data: &[u8], piece_bytes: usize) -> Vec<(u16, Vec<u8>)> {
    let mut decoder = ResponseDecoder::new(HEAD_BYTES_MAX);
    let mut input = BytesMut::new();
    let mut pieces = data.chunks(piece_bytes);
    let mut complete = Vec::new();
    let mut open = None::<(u16, Vec<u8>)>;
    loop {
        let progress = match &mut open {
            None => decoder.head(&mut input, false).map(|head| {
                open = head.map(|head| (head.status().as_u16(), Vec::new()));
                open.is_some()
            }),
            Some((_, body)) => {
                let data = decoder.data(&mut input);
                data.map(|data| data.inspect(|data| body.extend_from_slice(data)).is_some())
            }
        };
        let Ok(has_progressed) = progress else {
            return complete;
        };
        if open.is_some() && decoder.is_done() {
            complete.extend(open.take());
            if !decoder.is_reusable() {
                return complete;
            }
        } else if !has_progressed {
            let Some(piece) = pieces.next() else {
                if open.is_some() && decoder.end_input() {
                    complete.extend(open);
                }
                return complete;
            };
            input.extend_from_slice(piece);
        }
    }
}
