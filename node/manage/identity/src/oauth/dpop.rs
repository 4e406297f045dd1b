//! Verifies proofs of possession (RFC 9449).

use http::{HeaderMap, Method};
use jsonwebtoken::jwk::Jwk;
use serde::Deserialize as _;
use sha2::{Digest as _, Sha256};

use tollbook_gate::sender::{SenderFault, VerifiedProof};
use tollbook_oauth::dpop::{PROOF_TYPE, ProofClaims, without_query};
use tollbook_state::Micros;
use tollbook_state::command::UsedProof;
use tollbook_tokens::jwt::UnverifiedJwt;
use tollbook_upstream::headers::DPOP;
use tollbook_upstream::jws::{sha256_base64, thumbprint};

/// The signature algorithms that a client can use.
pub(crate) const ALGORITHMS: [&str; 9] =
    ["ES256", "ES384", "EdDSA", "PS256", "PS384", "PS512", "RS256", "RS384", "RS512"];
/// How far a proof's time may be from the node's, in either direction.
const WINDOW_SECONDS: u64 = 60;
/// Enough for an RSA key of 8192 bits.
const PROOF_BYTES_MAX: usize = 8 << 10;

/// Checks everything about a request's proof except whether it was used before (section 4.3).
pub fn verify(
    headers: &HeaderMap,
    method: &Method,
    url: &str,
    token: Option<&str>,
    now: Micros,
) -> Result<VerifiedProof, SenderFault> {
    let mut all = headers.get_all(DPOP).iter();
    let value = all.next().ok_or(SenderFault::ProofMissing)?;
    let text =
        value.to_str().ok().filter(|text| text.len() <= PROOF_BYTES_MAX && all.next().is_none());
    let (key, claims) = text.and_then(signed_claims).ok_or(SenderFault::ProofInvalid)?;
    let is_for_url = without_query(&claims.htu).is_some_and(|it| Some(it) == without_query(url));
    let is_for_token = token.is_none_or(|it| claims.ath == Some(sha256_base64(it.as_bytes())));
    if claims.htm != method.as_str() || !is_for_url || !is_for_token {
        return Err(SenderFault::ProofTarget);
    }
    // `iat` may have a fraction.
    let made = claims.iat.to_string().split('.').next().and_then(|whole| whole.parse::<u64>().ok());
    let made = made.filter(|made| made.abs_diff(now.0 / 1_000_000) < WINDOW_SECONDS);
    let until = made.ok_or(SenderFault::ProofExpired)?.saturating_add(WINDOW_SECONDS);
    let digest = Sha256::new().chain_update(&key).chain_update(&claims.jti).finalize();
    let used = UsedProof {
        until: Micros(until.saturating_mul(1_000_000)),
        hash: *digest.first_chunk().ok_or(SenderFault::ProofInvalid)?,
    };
    Ok(VerifiedProof { key, used })
}

/// The thumbprint of the key in a proof's header, and the claims that this key has signed.
fn signed_claims(proof: &str) -> Option<(String, ProofClaims)> {
    let jwt = UnverifiedJwt::parse(proof.as_bytes()).ok()?;
    let jwk = jwt.header("jwk")?;
    if !jwt.header("typ").is_some_and(|it| it == PROOF_TYPE) {
        return None;
    }
    let thumbprint = thumbprint(jwk)?;
    let mut key = Jwk::deserialize(jwk).ok()?;
    // The proof has only this key, whatever ID it gives it.
    key.common.key_id = None;
    jwt.check_signature(&[key]).ok()?;
    let claims: ProofClaims = serde_json::from_value(jwt.claims.into()).ok()?;
    (!claims.jti.is_empty()).then_some((thumbprint, claims))
}

#[cfg(test)]
mod tests {
    use tollbook_oauth::dpop::prove;
    use tollbook_upstream::jws::JwsKey;

    use super::*;

    const URL: &str = "https://gate.example/mcp/shop";
    const NOW: Micros = Micros(1_800_000_000_000_000);

    #[test]
    fn a_proof_is_valid_for_one_method_url_token_and_minute() {
        let key = JwsKey::parse(&JwsKey::generate().unwrap()).unwrap();
        let proof = prove(&key, &Method::POST, URL, Some("t"), NOW).unwrap();
        let mut headers = HeaderMap::from_iter([(DPOP, proof.clone())]);
        let target = Err(SenderFault::ProofTarget);
        let expired = Err(SenderFault::ProofExpired);
        for (method, url, token, seconds, wanted) in [
            (Method::POST, "https://GATE.example:443/mcp/shop?a", "t", 59, Ok(key.id())),
            (Method::GET, URL, "t", 0, target),
            (Method::POST, "https://gate.example/mcp/other", "t", 0, target),
            (Method::POST, "http://gate.example/mcp/shop", "t", 0, target),
            (Method::POST, URL, "other", 0, target),
            (Method::POST, URL, "t", 60, expired),
            (Method::POST, URL, "t", -60, expired),
        ] {
            let now = Micros(NOW.0.strict_add_signed(seconds * 1_000_000));
            let found = verify(&headers, &method, url, Some(token), now).map(|it| it.key);
            assert_eq!(found, wanted.map(str::to_owned), "{method} {url} {token} {seconds}");
        }
        let check = |headers: &HeaderMap| verify(headers, &Method::POST, URL, None, NOW).err();
        headers.append(DPOP, proof.clone());
        assert_eq!(check(&headers), Some(SenderFault::ProofInvalid));
        let text = proof.to_str().unwrap();
        for (at, letter) in text.char_indices() {
            let mut changed = text.to_owned();
            changed.replace_range(at..=at, if letter == 'A' { "B" } else { "A" });
            headers.insert(DPOP, changed.parse().unwrap());
            assert_eq!(check(&headers), Some(SenderFault::ProofInvalid), "{at}");
        }
    }
}
