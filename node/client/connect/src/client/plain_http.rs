//! Keeps the commands from sending a token to another machine without TLS.

use std::env;

use url::Url;

use tollbook_upstream::is_plain_remote;

use super::ClientError;

/// `is_allowed` is the command's `--allow-plain-http`, for which a variable can stand.
pub fn check_encrypted(url: &str, is_allowed: bool) -> Result<(), ClientError> {
    // The parser accepts more spellings of a URL than the rule, so the rule gets the normal one.
    let Ok(url) = Url::parse(url) else {
        return Ok(());
    };
    let by_variable =
        || env::var_os("TOLLBOOK_ALLOW_PLAIN_HTTP").is_some_and(|it| it == "true" || it == "1");
    if !is_plain_remote(url.as_str()) || is_allowed || by_variable() {
        return Ok(());
    }
    Err(ClientError::PlainHttp { host: url.host_str().unwrap_or_default().to_owned() })
}
