//! Validates an ID token (`OpenID` Connect Core, section 3.1.3.7). Signatures are verified with
//! ring, which is already a dependency for TLS.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Header, Validation};
use ring::signature::{
    self as by, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Deserialize as _;
use serde_json::{Map, Value};

use super::error::OAuthError;

/// The claims of a JWT.
pub(crate) type Claims = Map<String, Value>;

/// Google's issuer.
pub(super) const GOOGLE: &str = "https://accounts.google.com";
/// The allowed clock skew between the provider and the node, in seconds. An ID token comes directly
/// from the provider, in exchange for our code or refresh token, so its times add little security.
const CLOCKS_DIFFER_S_MAX: u64 = 300;

static RSA: [(Algorithm, &RsaParameters); 6] = [
    (Algorithm::RS256, &by::RSA_PKCS1_2048_8192_SHA256),
    (Algorithm::RS384, &by::RSA_PKCS1_2048_8192_SHA384),
    (Algorithm::RS512, &by::RSA_PKCS1_2048_8192_SHA512),
    (Algorithm::PS256, &by::RSA_PSS_2048_8192_SHA256),
    (Algorithm::PS384, &by::RSA_PSS_2048_8192_SHA384),
    (Algorithm::PS512, &by::RSA_PSS_2048_8192_SHA512),
];
/// Algorithms with a shared secret are not accepted.
static CURVES: [(Algorithm, &dyn VerificationAlgorithm); 3] = [
    (Algorithm::ES256, &by::ECDSA_P256_SHA256_FIXED),
    (Algorithm::ES384, &by::ECDSA_P384_SHA384_FIXED),
    (Algorithm::EdDSA, &by::ED25519),
];
static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingJwtVerifier(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingJwtVerifier(Algorithm, DecodingKey);

impl JwtVerifier for RingJwtVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for RingJwtVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        let holds = match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => RSA.iter().any(|(name, way)| {
                // Some providers prefix the modulus with a sign byte.
                let key = RsaPublicKeyComponents {
                    n: n.strip_prefix(&[0]).unwrap_or(n),
                    e,
                };
                *name == self.0 && key.verify(way, message, signed).is_ok()
            }),
            DecodingKeyKind::SecretOrDer(key) => CURVES.iter().any(|(name, way)| {
                *name == self.0
                    && UnparsedPublicKey::new(*way, key)
                        .verify(message, signed)
                        .is_ok()
            }),
        };
        holds.then_some(()).ok_or_else(signature::Error::new)
    }
}

/// Lets the JWT library verify signatures with ring.
pub(super) fn install_verifiers() {
    let _installed_before = RING.install_default();
}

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
    let has_others = claims
        .get("aud")
        .and_then(Value::as_array)
        .is_some_and(|all| all.len() > 1);
    if claims
        .get("azp")
        .map_or(has_others, |party| party != client)
    {
        return Err(OAuthError::IdToken {
            why: "it was issued to another client",
        });
    }
    Ok(Some(claims))
}

/// The keys of a JWKS. Keys of an unknown kind are skipped.
pub(crate) fn key_set(set: &Value) -> Option<Vec<Jwk>> {
    let keys = set.get("keys")?.as_array()?.iter();
    Some(keys.filter_map(|key| Jwk::deserialize(key).ok()).collect())
}

/// The claims of a JWT, or why it fails `checks`. `None` if none of these keys signed it.
pub(crate) fn signed_claims(
    token: &str,
    header: &Header,
    keys: &[Jwk],
    checks: &Validation,
) -> Result<Option<Claims>, &'static str> {
    install_verifiers();
    let named = keys
        .iter()
        .filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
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
