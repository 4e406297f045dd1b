//! Validates an ID token (`OpenID` Connect Core, section 3.1.3.7).

use std::time::Duration;

use jsonwebtoken::jwk::Jwk;
use serde_json::Value;

pub(crate) use tollbook_tokens::jwt::Claims;
pub(crate) use tollbook_tokens::signature::key_set;

use tollbook_oauth::error::OAuthError;
use tollbook_state::Micros;
use tollbook_tokens::fault::JwtFault;
use tollbook_tokens::jwt::UnverifiedJwt;

/// Google's issuer.
pub(super) const GOOGLE: &str = "https://accounts.google.com";
/// The allowed clock skew between the provider and the node. An ID token comes directly from the
/// provider, in exchange for our code or refresh token, so its times add little security.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(5);

/// Verifies an ID token from this issuer for this client. `None` if none of these keys signed it.
pub(super) fn verify(
    token: &str,
    keys: &[Jwk],
    issuer: &str,
    client: &str,
    now: Micros,
) -> Result<Option<Claims>, OAuthError> {
    let rejected = |fault| OAuthError::IdToken { why: reason(fault) };
    let jwt = UnverifiedJwt::parse(token.as_bytes()).map_err(rejected)?;
    if jwt.check_signature(keys).is_err() {
        return Ok(None);
    }
    let bare = issuer.trim_end_matches('/');
    let with_slash = format!("{bare}/");
    let mut issuers = vec![issuer, bare, &with_slash];
    // Google documents both spellings.
    issuers.extend((bare == GOOGLE).then_some("accounts.google.com"));
    check_claims(&jwt, &issuers, &[client], now, CLOCK_SKEW_MAX).map_err(rejected)?;
    let claims = jwt.claims;
    let has_others = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
    if claims.get("azp").map_or(has_others, |party| party != client) {
        return Err(OAuthError::IdToken { why: "it was issued to another client" });
    }
    Ok(Some(claims))
}

/// Checks that a JWT has a subject, is valid now, and has one of these issuers and audiences.
pub(crate) fn check_claims(
    jwt: &UnverifiedJwt<'_>,
    issuers: &[&str],
    audiences: &[&str],
    now: Micros,
    leeway: Duration,
) -> Result<(), JwtFault> {
    jwt.text("sub").ok_or(JwtFault::Claims)?;
    jwt.check_period(now, leeway)?;
    if !issuers.contains(&jwt.text("iss").ok_or(JwtFault::Claims)?) {
        return Err(JwtFault::Issuer);
    }
    if audiences.iter().any(|audience| jwt.is_for(audience)) {
        Ok(())
    } else {
        Err(JwtFault::Audience)
    }
}

/// Why an ID token or a client's assertion is rejected.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other faults are of trusted issuers")]
pub(crate) const fn reason(fault: JwtFault) -> &'static str {
    match fault {
        JwtFault::Algorithm => "its signature algorithm is not supported",
        JwtFault::Audience => "it is for another audience",
        JwtFault::Critical => "it has the header `crit`, and no extension is supported",
        JwtFault::Expired => "it has expired; compare the clocks",
        JwtFault::Issuer => "it comes from a different issuer",
        JwtFault::Malformed => "it is not a signed JWT",
        JwtFault::NotYet => "it is not valid yet; compare the clocks",
        _ => "a required claim is missing or cannot be read",
    }
}
