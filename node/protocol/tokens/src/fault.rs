//! Why a JWT is rejected.

/// Why a JWT is rejected. It holds nothing of the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum JwtFault {
    Algorithm,
    Audience,
    Claims,
    Critical,
    Expired,
    Grant,
    Issuer,
    KeyHeader,
    KeysUnavailable,
    Lifetime,
    Malformed,
    NoRule,
    NotYet,
    Signature,
    Type,
    UnknownKey,
}

impl JwtFault {
    /// The reason in the audit log.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Algorithm => "jwt_algorithm",
            Self::Audience => "jwt_audience",
            Self::Claims => "jwt_claims",
            Self::Critical => "jwt_critical",
            Self::Expired => "jwt_expired",
            Self::Grant => "jwt_grant",
            Self::Issuer => "jwt_issuer",
            Self::KeyHeader => "jwt_key_header",
            Self::KeysUnavailable => "jwt_keys_unavailable",
            Self::Lifetime => "jwt_lifetime",
            Self::Malformed => "jwt_malformed",
            Self::NoRule => "jwt_no_rule",
            Self::NotYet => "jwt_not_yet",
            Self::Signature => "jwt_signature",
            Self::Type => "jwt_type",
            Self::UnknownKey => "jwt_unknown_key",
        }
    }

    /// What the client is told. It has no quotes, so that it fits into a header.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Algorithm => {
                "the JWT's `alg` is not accepted; sign it with an RSA, ECDSA or Ed25519 key"
            }
            Self::Audience => {
                "the JWT is for another audience; request it for the one that `tollbook issuer \
                 show` names"
            }
            Self::Claims => {
                "the JWT needs a string in `sub` and a number in `exp`; `nbf` and `iat` must be \
                 numbers too"
            }
            Self::Critical => "the JWT has the header `crit`, and no extension is supported",
            Self::Expired => "the JWT has expired; get a new one",
            Self::Grant => {
                "the grant that the issuer's rule names is revoked, or is not for this issuer; \
                 see `tollbook issuer show`"
            }
            Self::Issuer => {
                "the JWT's issuer is not trusted for this use, or it has no `iss`; see `tollbook \
                 issuer list`"
            }
            Self::KeyHeader => {
                "the JWT brings its own key in `jku`, `x5u` or `jwk`; only the issuer's \
                 registered keys are trusted"
            }
            Self::KeysUnavailable => {
                "the issuer's keys cannot be fetched; try again later, or see `tollbook issuer \
                 show`"
            }
            Self::Lifetime => {
                "the JWT is valid for longer than the issuer's `max_lifetime`; request a shorter \
                 one, or raise that limit"
            }
            Self::Malformed => "the token is not a signed JWT of at most 16 KiB",
            Self::NoRule => {
                "no rule of the issuer matches the JWT's subject and claims; see `tollbook issuer \
                 show`"
            }
            Self::NotYet => "the JWT's `nbf` or `iat` is in the future; compare the clocks",
            Self::Signature => "the JWT's signature is not valid",
            Self::Type => {
                "the JWT's `typ` or `cnf` shows that it is not meant for this use; send another \
                 kind of token"
            }
            Self::UnknownKey => "the JWT is signed with a key that the issuer does not publish",
        }
    }

    /// The `WWW-Authenticate` header.
    pub fn challenge(self) -> String {
        let advice = self.advice();
        format!(r#"Bearer error="invalid_token", error_description="{advice}""#)
    }
}
