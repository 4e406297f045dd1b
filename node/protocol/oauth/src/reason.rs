//! An issuer's own description of a rejection, made safe for the process log.
//!
//! Some issuers repeat parts of the request in it, so every secret of the request is removed.

use base64ct::{Base64, Encoding as _};
use http::HeaderMap;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use serde_json::Value;
use thiserror::Error;
use url::form_urlencoded::{byte_serialize, parse};

use tollbook_base::text::is_invisible;
use tollbook_upstream::Outgoing;
use tollbook_upstream::headers::challenge_parameter;

const REASON_CHARS_MAX: usize = 600;
/// Parts of a secret with at least this length are redacted too. Some issuers repeat only a prefix.
const PIECE_CHARS: usize = 8;
/// This many consecutive letters and digits are treated as a token, even if the request did not
/// contain them.
const TOKEN_CHARS_MIN: usize = 28;
const SECRET_PARAMETERS: [&str; 7] = [
    "assertion",
    "client_secret",
    "code",
    "code_verifier",
    "refresh_token",
    "subject_token",
    "token",
];
/// Where responses have the description: the standard field, then those of known issuers.
const FIELDS: [&str; 6] =
    ["/error_description", "/error/message", "/errorSummary", "/message", "/detail", "/error"];

/// An issuer's error description, with secrets redacted. It is only used as an error's source, so
/// users and their clients do not see it.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct IssuerReason(String);

impl IssuerReason {
    /// Redacts `secrets` in `text`. `None` if the text is empty.
    pub(super) fn new(text: &str, secrets: &[String]) -> Option<Self> {
        let printable = |c: char| if is_invisible(c) { ' ' } else { c };
        // The margin lets a secret be recognized even if the length limit cuts it.
        let text = text.chars().take(REASON_CHARS_MAX + TOKEN_CHARS_MIN);
        let text: String = text.map(printable).collect();
        let mut hidden = vec![false; text.len()];
        let mut hide = |length: usize, is_secret: &dyn Fn(&str) -> bool| {
            for range in (0..text.len()).map(|at| at..at + length) {
                if text.get(range.clone()).is_some_and(is_secret) {
                    hidden.get_mut(range).unwrap_or_default().fill(true);
                }
            }
        };
        for secret in secrets {
            hide(secret.len().min(PIECE_CHARS), &|part| secret.contains(part));
        }
        hide(TOKEN_CHARS_MIN, &|part| part.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        let mut shown = String::new();
        let mut was_hidden = false;
        for (at, c) in text.char_indices().take(REASON_CHARS_MAX) {
            let is_hidden = hidden.get(at) == Some(&true);
            if !is_hidden {
                shown.push(c);
            } else if !was_hidden {
                shown.push_str("[redacted]");
            }
            was_hidden = is_hidden;
        }
        let words: Vec<&str> = shown.split_whitespace().collect();
        (!words.is_empty()).then(|| Self(words.join(" ")))
    }

    /// The description in a response's body, or else in its `WWW-Authenticate`.
    pub(super) fn of_response(
        body: &Value,
        headers: &HeaderMap,
        secrets: &[String],
    ) -> Option<Self> {
        let in_body = FIELDS.into_iter().filter_map(|at| body.pointer(at)?.as_str());
        let in_header = ["error_description", "error"]
            .into_iter()
            .filter_map(|name| challenge_parameter(headers.get_all(WWW_AUTHENTICATE), name));
        let mut texts = in_body.map(str::to_owned).chain(in_header);
        texts.find_map(|text| Self::new(&text, secrets))
    }

    pub(super) fn mentions(&self, word: &str) -> bool {
        self.0.contains(word)
    }
}

/// The secrets that a request carries, both as they are sent and decoded.
pub fn secrets(request: &Outgoing) -> Vec<String> {
    let form = parse(&request.body).filter(|(name, _)| SECRET_PARAMETERS.contains(&&**name));
    let mut all: Vec<String> = form.map(|(_, value)| value.into_owned()).collect();
    let header = request.headers.get(AUTHORIZATION);
    if let Some((scheme, value)) = header.and_then(|value| value.to_str().ok()?.split_once(' ')) {
        all.push(value.to_owned());
        if scheme == "Basic"
            && let Ok(both) = Base64::decode_vec(value)
            && let Some(secret) = both.rsplit(|byte| *byte == b':').next()
        {
            all.extend(parse(secret).map(|(secret, _)| secret.into_owned()));
        }
    }
    let encoded = |secret: &String| byte_serialize(secret.as_bytes()).collect::<String>();
    let encoded: Vec<String> = all.iter().map(encoded).collect();
    all.extend(encoded);
    all
}
