//! Validates an ID token (`OpenID` Connect Core, section 3.1.3.7).

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Header, Validation};
use serde_json::Value;

pub(crate) use tollbook_tokens::jwt::Claims;
pub(crate) use tollbook_tokens::signature::{install_verifiers, key_set};

use tollbook_oauth::error::OAuthError;

/// Google's issuer.
pub(super) const GOOGLE: &str = "https://accounts.google.com";
/// The allowed clock skew between the provider and the node, in seconds. An ID token comes directly
/// from the provider, in exchange for our code or refresh token, so its times add little security.
const CLOCKS_DIFFER_S_MAX: u64 = 300;

/// Verifies an ID token from this issuer for this client. `None` if none of these keys signed it.
pub(super) fn verify(
    token: &str,
    keys: &[Jwk],
    issuer: &str,
    client: &str,
) -> Result<Option<Claims>, OAuthError> {
    let why = "its signature algorithm is not supported";
    let header = jsonwebtoken::decode_header(token).map_err(|_| OAuthError::IdToken { why })?;
    let mut checks = Validation::new(header.alg);
    checks.set_required_spec_claims(&["aud", "exp", "iss", "sub"]);
    let bare = issuer.trim_end_matches('/');
    let with_slash = format!("{bare}/");
    let mut names = vec![issuer, bare, &with_slash];
    // Google documents both spellings.
    names.extend((bare == GOOGLE).then_some("accounts.google.com"));
    checks.set_issuer(&names);
    checks.leeway = CLOCKS_DIFFER_S_MAX;
    checks.set_audience(&[client]);
    checks.validate_nbf = true;
    let signed = signed_claims(token, &header, keys, &checks);
    let Some(claims) = signed.map_err(|why| OAuthError::IdToken { why })? else {
        return Ok(None);
    };
    let has_others = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
    if claims.get("azp").map_or(has_others, |party| party != client) {
        return Err(OAuthError::IdToken { why: "it was issued to another client" });
    }
    Ok(Some(claims))
}

/// The claims of a JWT, or why it fails `checks`. `None` if none of these keys signed it.
pub(crate) fn signed_claims(
    token: &str,
    header: &Header,
    keys: &[Jwk],
    checks: &Validation,
) -> Result<Option<Claims>, &'static str> {
    install_verifiers();
    let named = keys.iter().filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    let signing = named.filter(|key| key.common.public_key_use != Some(PublicKeyUse::Encryption));
    for key in signing.filter_map(|key| DecodingKey::from_jwk(key).ok()) {
        match jsonwebtoken::decode(token, &key, checks) {
            Ok(token) => return Ok(Some(token.claims)),
            Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
            Err(error) => return Err(reason(&error)),
        }
    }
    Ok(None)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the library's list is open")]
fn reason(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::ExpiredSignature => "it has expired; compare the clocks",
        ErrorKind::ImmatureSignature => "it is not valid yet; compare the clocks",
        ErrorKind::InvalidAudience => "it is for another audience",
        ErrorKind::InvalidIssuer => "it comes from a different issuer",
        _ => "a required claim is missing or cannot be read",
    }
}
