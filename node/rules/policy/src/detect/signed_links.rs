//! Finds signed links, whose query grants access to one object for a short time.

use alloc::vec::Vec;
use core::ops::Range;

use super::Detector;
use super::escapes::{Decoded, Encodings};

/// The parameters that carry the signature at the common object stores and file services.
const SIGNATURES: [&str; 7] =
    ["x-amz-signature", "x-goog-signature", "sig", "signature", "token", "jwt", "tempauth"];

/// The queries of a text's signed links, from left to right.
pub(crate) fn signed_queries(text: &str) -> Vec<Range<usize>> {
    let mut queries = Vec::new();
    Detector::Urls.each(text, &mut |url| {
        let link = text.get(url.clone()).unwrap_or_default();
        if let Some((_, query)) = link.split_once('?')
            && is_signed(query)
        {
            queries.push(url.end - query.len()..url.end);
        }
    });
    queries
}

fn is_signed(query: &str) -> bool {
    let query = Decoded::of(query, Encodings::Markup).text;
    let mut names = query.split('&').filter_map(|parameter| Some(parameter.split_once('=')?.0));
    names.any(|name| SIGNATURES.iter().any(|known| name.eq_ignore_ascii_case(known)))
}
