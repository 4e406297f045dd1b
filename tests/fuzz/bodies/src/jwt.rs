//! Fuzzes the JWT parser and the choice of a key. The input is a token. It is also tried as a
//! header, claims and a key set, one on each line, which gets the fuzzer past the base64.

use std::time::Duration;

use base64ct::{Base64UrlUnpadded, Encoding as _};

use tollbook_audit::Micros;
use tollbook_state::command::IssuerUse;
use tollbook_tokens::jwt::UnverifiedJwt;
use tollbook_tokens::signature::key_set;

const NOW: Micros = Micros(1_800_000_000_000_000);

/// A token has exactly three parts and names a signature algorithm. No key accepts a token that was
/// not signed, and no token is valid without an expiry.
///
/// # Panics
/// If that does not hold.
pub fn jwt(data: &[u8]) {
    check(data, b"");
    let mut lines = data.splitn(3, |byte| *byte == b'\n');
    let mut encoded = || Base64UrlUnpadded::encode_string(lines.next().unwrap_or_default());
    let token =
        format!("{}.{}.{}", encoded(), encoded(), Base64UrlUnpadded::encode_string(&[7; 64]));
    check(token.as_bytes(), lines.next().unwrap_or_default());
}

fn check(token: &[u8], keys: &[u8]) {
    let Ok(jwt) = UnverifiedJwt::parse(token) else {
        assert!(UnverifiedJwt::of_issuer(token).is_err());
        return;
    };
    assert_eq!(token.split(|byte| *byte == b'.').count(), 3);
    let algorithm = jwt.header("alg").and_then(|name| name.as_str()).expect("it has an algorithm");
    assert!(["RS", "PS", "ES", "Ed"].iter().any(|family| algorithm.starts_with(family)));
    let keys = serde_json::from_slice(keys).ok().and_then(|set| key_set(&set));
    assert!(jwt.check_signature(&keys.unwrap_or_default()).is_err());
    if jwt.check_period(NOW, Duration::ZERO).is_ok() {
        let expires = jwt.claims.get("exp").and_then(serde_json::Value::as_f64);
        assert!(expires.is_some_and(|seconds| seconds >= 1_799_999_999.0));
    }
    if let Some(issuer) = jwt.issuer()
        && jwt.text("iss").is_none()
    {
        assert!(jwt.text("sub").is_some_and(|subject| subject.starts_with(issuer)));
    }
    let is_id_jag = jwt.check_type(IssuerUse::IdJag).is_ok();
    assert!(!is_id_jag || jwt.check_type(IssuerUse::Workload).is_err());
}
