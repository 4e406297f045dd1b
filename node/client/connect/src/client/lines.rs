//! Responses in JSON Lines, which are read as they arrive.

use bytes::Bytes;
use http::Method;
use serde::Serialize;
use url::Url;

use tollbook_audit::limits::PAYLOAD_BYTES_MAX;

use super::{AdminClient, ClientError};

/// One record is at most 32 KiB.
const RECORD_LINE_BYTES_MAX: usize = 64 << 10;
/// Fits a call's arguments and its result, each of which at most doubles as a JSON string.
const PAYLOAD_LINE_BYTES_MAX: usize = 4 * PAYLOAD_BYTES_MAX + RECORD_LINE_BYTES_MAX;

impl AdminClient {
    /// Gives each line of the response to `line`, until there are no more or `line` fails.
    pub fn lines<E: From<ClientError>>(
        &self,
        path: &[&str],
        query: &[(&str, String)],
        line: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut url = self.url(path);
        url.query_pairs_mut().extend_pairs(query);
        let request = (Method::GET, Bytes::new());
        self.each_line(&url, request, RECORD_LINE_BYTES_MAX, line)
    }

    /// Like [`Self::lines`], but sends the query as a JSON body and allows lines that hold
    /// payloads.
    pub fn post_lines<E: From<ClientError>>(
        &self,
        path: &[&str],
        body: &impl Serialize,
        line: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let url = self.url(path);
        let body = serde_json::to_vec(body);
        let body = body.map_err(|_| ClientError::Answer { url: url.clone() })?;
        let request = (Method::POST, body.into());
        self.each_line(&url, request, PAYLOAD_LINE_BYTES_MAX, line)
    }

    fn each_line<E: From<ClientError>>(
        &self,
        url: &Url,
        request: (Method, Bytes),
        bytes_max: usize,
        mut line: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let unfinished = || ClientError::Answer { url: url.clone() };
        let mut pending: Vec<u8> = Vec::new();
        self.pieces::<E>(url, request, |data| {
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                pending.extend_from_slice(part);
                if let Some(whole) = pending.strip_suffix(b"\n") {
                    line(whole)?;
                    pending.clear();
                } else if pending.len() > bytes_max {
                    return Err(unfinished().into());
                }
            }
            Ok(())
        })?;
        // An unterminated line means that the response was cut off.
        if pending.is_empty() { Ok(()) } else { Err(unfinished().into()) }
    }
}
