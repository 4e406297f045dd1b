//! Explains why a bucket has refused a request, with the store's own message and what to do.

use http::StatusCode;

use super::listing::text_of;

const CODE_CHARS_MAX: usize = 64;
const MESSAGE_CHARS_MAX: usize = 500;

/// The codes of the status 400 that AWS documents as temporary. A request is signed again for each
/// attempt, so an expired token is replaced by then.
const TEMPORARY_CODES: [&str; 12] = [
    "BandwidthLimitExceeded",
    "ExpiredToken",
    "IncompleteBody",
    "KMS.KMSInternalException",
    "KMS.ThrottlingException",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestTimeout",
    "Throttling",
    "ThrottlingException",
    "TokenRefreshRequired",
];

/// Whether the same request may succeed later.
pub(super) fn is_temporary(status: StatusCode, body: &[u8]) -> bool {
    match status.as_u16() {
        400 => text_of(body, "Code").is_some_and(|code| TEMPORARY_CODES.contains(&&*code)),
        status => matches!(status, 408 | 409 | 429 | 500 | 502..=504),
    }
}

/// The rest of a sentence that begins with the bucket's name.
pub(super) fn explain(status: u16, body: &[u8], operation: &str) -> String {
    let mut code = text_of(body, "Code").unwrap_or_default();
    code.retain(|c| c.is_ascii_alphanumeric() || c == '.');
    code.truncate(CODE_CHARS_MAX);
    let message = printable(&text_of(body, "Message").unwrap_or_default());
    let advice = advice(status, &code, &message);
    let code = if code.is_empty() { code } else { format!(" `{code}`") };
    let message = if message.is_empty() { message } else { format!(" ({message})") };
    format!("refused {operation} with {status}{code}{message}; {advice}")
}

fn advice(status: u16, code: &str, message: &str) -> &'static str {
    let is_about_kms = [code, message].iter().any(|it| it.to_ascii_lowercase().contains("kms"));
    match (code, status) {
        ("NoSuchBucket", _) => "create it, or correct its URL",
        ("InvalidAccessKeyId" | "SignatureDoesNotMatch", _) => "check `archive.credentials`",
        ("ExpiredToken" | "InvalidToken" | "InvalidTokenId", _) => {
            "renew the session token in `archive.credentials`, or use `archive.role`"
        }
        ("RequestTimeTooSkewed", _) => "synchronise this machine's clock",
        ("InvalidObjectState", _) => {
            "the object is in a storage class such as Glacier Deep Archive; make it readable with \
             `aws s3api restore-object`, and keep objects in classes with instant access"
        }
        ("AuthorizationHeaderMalformed", _) | (_, 300..=399) => {
            "check `archive.region`, and use that region's endpoint"
        }
        _ if TEMPORARY_CODES.contains(&code) => "it is overloaded or unavailable; try again later",
        _ if is_about_kms => {
            "check `archive.kms_key`, and allow `kms:GenerateDataKey` and `kms:Decrypt` on that key"
        }
        (_, 401 | 403) => {
            "check the permissions of the gateway's access key or role, and the bucket's policy"
        }
        ("EntityTooLarge", _) | (_, 413) => {
            "the request is too large for it or its proxy; allow bodies of 9 MiB, and of the \
             state's size"
        }
        (_, 429 | 503) => "it is overloaded or unavailable; try again later",
        (_, 501) => "it must support Object Lock, `ListObjectVersions` and `If-None-Match`",
        (_, 507) => "it is full",
        _ => "see its log",
    }
}

/// Another system's text, shortened and without the characters that a terminal would act on.
pub(super) fn printable(text: &str) -> String {
    let shown = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
    text.trim().chars().take(MESSAGE_CHARS_MAX).map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_some_codes_of_the_status_400_are_temporary() {
        let xml = |code: &str| format!("<Error><Code>{code}</Code></Error>").into_bytes();
        for code in ["RequestTimeout", "ExpiredToken", "KMS.ThrottlingException"] {
            assert!(is_temporary(StatusCode::BAD_REQUEST, &xml(code)), "{code}");
        }
        assert!(!is_temporary(StatusCode::BAD_REQUEST, &xml("KMS.DisabledException")));
        assert!(!is_temporary(StatusCode::OK, &xml("RequestTimeout")));
        assert!(explain(400, &xml("KMS.ThrottlingException"), "PutObject").ends_with("later"));
    }

    #[test]
    fn a_refusal_has_the_stores_message_and_advice_for_its_cause() {
        let xml = |code: &str, message: &str| {
            format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>")
        };
        for (status, body, wanted) in [
            (403, xml("AccessDenied", "no kms:Decrypt"), "(no kms:Decrypt); check `archive.kms_"),
            (403, xml("AccessDenied", "a&#10;b\u{202e}c"), "(a b c); check the permissions"),
            (403, xml("InvalidObjectState", ""), "`InvalidObjectState`; the object is in a stor"),
            (404, xml("kmsKeyNotFound", "no such key"), "(no such key); check `archive.kms_key`"),
            (413, "<html>413</html>".to_owned(), "with 413; the request is too large"),
            (501, String::new(), "with 501; it must support"),
        ] {
            let text = explain(status, body.as_bytes(), "PutObject");
            assert!(text.contains(wanted), "{text}");
        }
    }
}
