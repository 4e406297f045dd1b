//! Decompresses responses. The gateway does not request compression, but some CDNs apply it anyway.
//!
//! Each step produces at most a few dozen kilobytes, so the caller can apply its size limit to the
//! decompressed data before more is produced.

use std::io::{self, Write as _};

use bytes::{Buf as _, Bytes};
use flate2::write::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http::Response;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};

use super::{BodyFilter, ReplyBody};

enum Decompressor {
    /// No byte has come yet. A response without a body may name an encoding too.
    Waiting {
        is_gzip: bool,
    },
    Gzip(MultiGzDecoder<Vec<u8>>),
    Zlib(ZlibDecoder<Vec<u8>>),
    /// Some servers leave out the zlib header that `deflate` calls for.
    Raw(DeflateDecoder<Vec<u8>>),
}

/// Decodes a `gzip` or `deflate` response. Any other encoding stays, with its header.
pub(super) fn decompressed(mut response: Response<ReplyBody>) -> Response<ReplyBody> {
    let mut named = response.headers().get_all(CONTENT_ENCODING).iter();
    let (Some(encoding), None) = (named.next(), named.next()) else {
        return response;
    };
    let named = encoding.to_str().unwrap_or_default().to_ascii_lowercase();
    let named = named.split(',').map(str::trim);
    let is_gzip = match *Vec::from_iter(named.filter(|name| *name != "identity")) {
        ["gzip" | "x-gzip"] => true,
        ["deflate"] => false,
        _ => return response,
    };
    response.headers_mut().remove(CONTENT_ENCODING);
    response.headers_mut().remove(CONTENT_LENGTH);
    response.map(|body| body.filtered(Decompressor::Waiting { is_gzip }))
}

impl BodyFilter for Decompressor {
    fn step(&mut self, input: &mut Bytes, is_last: bool) -> io::Result<Bytes> {
        if let (Self::Waiting { is_gzip }, Some(first)) = (&*self, input.first()) {
            *self = match (is_gzip, first & 0x0f) {
                (true, _) => Self::Gzip(MultiGzDecoder::new(Vec::new())),
                (false, 8) => Self::Zlib(ZlibDecoder::new(Vec::new())),
                (false, _) => Self::Raw(DeflateDecoder::new(Vec::new())),
            };
        }
        // The three decoders have the same methods, and no trait for them.
        macro_rules! step {
            ($decoder:ident) => {{
                if !input.is_empty() {
                    match $decoder.write(input)? {
                        0 => {
                            return Err(io::Error::other(
                                "unexpected data after the end of the compressed stream",
                            ));
                        }
                        taken => input.advance(taken),
                    }
                }
                match (input.is_empty(), is_last) {
                    (true, true) => $decoder.try_finish()?,
                    (true, false) => $decoder.flush()?,
                    (false, _) => {}
                }
                std::mem::take($decoder.get_mut()).into()
            }};
        }
        Ok(match self {
            Self::Waiting { .. } => Bytes::new(),
            Self::Gzip(decoder) => step!(decoder),
            Self::Zlib(decoder) => step!(decoder),
            Self::Raw(decoder) => step!(decoder),
        })
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;

    /// The output of each step, for input chunks of this size.
    fn steps(is_gzip: bool, packed: &[u8], size: usize) -> io::Result<Vec<Bytes>> {
        let mut filter = Decompressor::Waiting { is_gzip };
        let mut made = Vec::new();
        for chunk in packed.chunks(size) {
            let mut input = Bytes::copy_from_slice(chunk);
            while !input.is_empty() {
                made.push(filter.step(&mut input, false)?);
            }
        }
        made.push(filter.step(&mut Bytes::new(), true)?);
        Ok(made)
    }

    #[test]
    fn each_format_is_read_in_small_steps_from_chunks_of_any_size() {
        let text = "data: 0123456789\n".repeat(100_000).into_bytes();
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
        let mut raw = DeflateEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(&text).unwrap();
        zlib.write_all(&text).unwrap();
        raw.write_all(&text).unwrap();
        let all = [(true, gzip.finish()), (false, zlib.finish()), (false, raw.finish())];
        for (is_gzip, packed) in all.map(|(is_gzip, packed)| (is_gzip, packed.unwrap())) {
            for size in [1, 7, packed.len()] {
                let made = steps(is_gzip, &packed, size).unwrap();
                assert!(made.iter().all(|step| step.len() <= 256 << 10));
                assert!(made.concat() == text, "gzip: {is_gzip}, by {size}");
            }
            assert!(!is_gzip || steps(true, &packed[..packed.len() - 9], 100).is_err());
        }
    }

    #[test]
    fn an_event_is_passed_on_before_its_stream_ends() {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(b"data: 1\n\n").unwrap();
        gzip.flush().unwrap();
        let mut input = Bytes::copy_from_slice(gzip.get_ref());
        let mut filter = Decompressor::Waiting { is_gzip: true };
        let mut made = Vec::new();
        while !input.is_empty() {
            made.extend(filter.step(&mut input, false).unwrap());
        }
        assert_eq!(made, b"data: 1\n\n");
    }
}
