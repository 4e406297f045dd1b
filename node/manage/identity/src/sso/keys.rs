//! The keys for client IDs, cookies and tokens, one for each, which every member derives from
//! `keys/session.key`. Clients keep IDs and tokens for months, so none of this may change.

use base64ct::{Base64UrlUnpadded, Encoding as _};
use chacha20poly1305::aead::{Aead as _, KeyInit as _};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use subtle::ConstantTimeEq as _;

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::SignInId;

/// This many of the 32 characters of a refresh token's secret are random (130 bits). The others are
/// a MAC, which distinguishes an old token from a forged one without storing either.
const SECRET_DIGITS: usize = 22;

pub(super) struct SignInKeys {
    clients: [u8; 32],
    cookies: XChaCha20Poly1305,
    tokens: [u8; 32],
}

/// The tokens that a client gets for a code or a refresh token.
pub(super) struct NextTokens {
    pub(super) access: Token,
    pub(super) refresh: Token,
}

impl SignInKeys {
    pub(super) fn new(session_key: &[u8; 32]) -> Self {
        let key = |purpose| blake3::derive_key(purpose, session_key);
        Self {
            clients: key("tollbook sign-in client ids 1"),
            cookies: XChaCha20Poly1305::new(&key("tollbook sign-in cookies 1").into()),
            tokens: key("tollbook sign-in tokens 1"),
        }
    }

    /// Encodes the bytes, prefixed with their MAC, as text.
    pub(super) fn sign(&self, bytes: &[u8]) -> String {
        let mac = blake3::keyed_hash(&self.clients, bytes);
        Base64UrlUnpadded::encode_string(&[mac.as_bytes(), bytes].concat())
    }

    pub(super) fn verify(&self, signed: &str) -> Option<Vec<u8>> {
        let signed = Base64UrlUnpadded::decode_vec(signed).ok()?;
        let (mac, bytes) = signed.split_first_chunk::<32>()?;
        // A `blake3::Hash` is compared in constant time.
        (blake3::keyed_hash(&self.clients, bytes) == *mac).then(|| bytes.to_vec())
    }

    pub(super) fn seal(&self, bytes: &[u8]) -> Option<String> {
        let mut nonce = [0; 24];
        getrandom::fill(&mut nonce).ok()?;
        let sealed = self.cookies.encrypt(&XNonce::from(nonce), bytes).ok()?;
        Some(Base64UrlUnpadded::encode_string(&[&nonce, &*sealed].concat()))
    }

    pub(super) fn open(&self, sealed: &str) -> Option<Vec<u8>> {
        let sealed = Base64UrlUnpadded::decode_vec(sealed).ok()?;
        let (nonce, body) = sealed.split_first_chunk::<24>()?;
        self.cookies.decrypt(&XNonce::from(*nonce), body).ok()
    }

    /// Derives the next tokens from a secret. The same refresh token yields the same tokens on
    /// every node, so a response can be repeated without being stored.
    pub(super) fn next(&self, id: SignInId, secret: &str) -> NextTokens {
        NextTokens {
            access: Token::derived(
                TokenClass::Access,
                id.0,
                self.digits(b'a', id, secret.as_bytes()),
            ),
            refresh: self.refresh_token(id, self.digits(b'r', id, secret.as_bytes())),
        }
    }

    /// Parses a refresh token, if this cluster has ever issued it.
    pub(super) fn issued(&self, text: &str) -> Option<Token> {
        let token = Token::parse_as(TokenClass::Refresh, text).ok()?;
        let genuine = self.refresh_token(SignInId(token.id()), token.secret());
        bool::from(genuine.expose().as_bytes().ct_eq(text.as_bytes())).then_some(token)
    }

    fn refresh_token(&self, id: SignInId, mut digits: [u32; 32]) -> Token {
        let (secret, rest) = digits.split_at_mut(SECRET_DIGITS);
        let secret: Vec<u8> = secret.iter().flat_map(|digit| digit.to_le_bytes()).collect();
        for (digit, mac) in rest.iter_mut().zip(self.digits(b'm', id, &secret)) {
            *digit = mac;
        }
        Token::derived(TokenClass::Refresh, id.0, digits)
    }

    /// Derives 32 base-62 digits.
    fn digits(&self, purpose: u8, id: SignInId, input: &[u8]) -> [u32; 32] {
        let mut words = [[0; 4]; 32];
        let mut hash = blake3::Hasher::new_keyed(&self.tokens);
        hash.update(&[purpose])
            .update(&id.0)
            .update(input)
            .finalize_xof()
            .fill(words.as_flattened_mut());
        words.map(|word| u32::from_le_bytes(word) % 62)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: SignInId = SignInId(*b"S1gn1n000001");

    #[test]
    fn token_and_client_id_derivation_is_stable() {
        let keys = SignInKeys::new(&[7; 32]);
        let NextTokens { access, refresh } = keys.next(ID, "before");
        assert_eq!(
            [access.expose(), refresh.expose(), &keys.sign(b"client")],
            [
                "tbo_S1gn1n000001_I3F4duej34PcRThgghEBTfDQ4ZRrSzZc4Vbqko",
                "tbf_S1gn1n000001_02bXn0NIDKMMMVsAFqImPAk2lYyD4bvQ3s7Nfp",
                "D-5EOqzr22IT0uvgdueBXHjI685Azv0Q1z2g_6r6AOJjbGllbnQ"
            ]
        );
    }

    #[test]
    fn a_modified_or_foreign_refresh_token_is_rejected() {
        let keys = SignInKeys::new(&[7; 32]);
        let token = keys.next(ID, "before").refresh;
        assert!(keys.issued(token.expose()).is_some());
        assert!(SignInKeys::new(&[8; 32]).issued(token.expose()).is_none());
        for at in 0..32 {
            let mut secret = token.secret();
            secret[at] += 1;
            assert!(
                keys.issued(Token::derived(TokenClass::Refresh, ID.0, secret).expose()).is_none()
            );
        }
        let moved = Token::derived(TokenClass::Refresh, *b"S1gn1n000002", token.secret());
        assert!(keys.issued(moved.expose()).is_none());
    }
}
