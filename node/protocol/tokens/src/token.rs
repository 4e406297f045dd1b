//! Tokens: `tbg_<12 base62 id>_<32 base62 secret><6 base62 CRC32>`.
//!
//! The ID is public. The node stores only [`Token::hash`]; the token itself is shown once, when it
//! is created. A 190-bit secret does not need a slow hash.

use std::fmt;

use subtle::ConstantTimeEq;
use thiserror::Error;
use zeroize::Zeroizing;

use tollbook_audit::sha256;
use tollbook_commands::command::TokenHash;

const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const PREFIX_CHARS: usize = 4;
const ID_CHARS: usize = 12;
const SECRET_CHARS: usize = 32;
const CHECKSUM_CHARS: usize = 6;
/// Characters of a whole token.
pub const TOKEN_CHARS: usize = PREFIX_CHARS + ID_CHARS + 1 + SECRET_CHARS + CHECKSUM_CHARS;
/// Domain separation, so that a key never equals a token's hash.
const KEY_DOMAIN: &[u8] = b"tollbook key v1\n";
/// Domain separation, so that a token's hash is of no use anywhere else.
const HASH_DOMAIN: &[u8] = b"tollbook token v1\n";

/// The purpose of a token. A token of the wrong class is rejected before any lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenClass {
    /// `tbo_`: an OAuth access token for the SSO listener.
    Access,
    /// `tba_`: for the admin API.
    Admin,
    /// `tbg_`: for the MCP listener.
    Grant,
    /// `tbj_`: for joining a cluster.
    Join,
    /// `tbr_`: a key that decrypts the credentials of a cluster whose other keys are lost.
    Recovery,
    /// `tbf_`: an OAuth refresh token, which gets a sign-in its next tokens.
    Refresh,
    /// `tbp_`: for an identity provider that provisions users through SCIM.
    Scim,
    /// `tbs_`: the key-encryption key, with which nodes decrypt their credentials.
    Seal,
}

/// A well-formed token. Its text is wiped when it is dropped and never printed by `Debug`.
#[derive(Clone)]
pub struct Token {
    class: TokenClass,
    id: [u8; ID_CHARS],
    text: Zeroizing<String>,
}

/// Why a text is not the expected token. It never includes the text, which may be a secret.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum TokenError {
    /// A valid token of another class.
    #[error("this is {}, but {} is required", .found.article(), .wanted.article())]
    Class { found: TokenClass, wanted: TokenClass },
    /// Mistyped or truncated: the checksum does not match the rest.
    #[error("the token's checksum is wrong; copy the whole token again")]
    Checksum,
    /// Not a token at all.
    #[error(
        "this is not a token; expected a prefix such as `tba_` (admin token) or `tbg_` (grant \
         token), followed by 51 characters"
    )]
    Shape,
}

impl TokenClass {
    /// The first four characters of its tokens.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Access => "tbo_",
            Self::Admin => "tba_",
            Self::Grant => "tbg_",
            Self::Join => "tbj_",
            Self::Recovery => "tbr_",
            Self::Refresh => "tbf_",
            Self::Scim => "tbp_",
            Self::Seal => "tbs_",
        }
    }

    fn article(self) -> &'static str {
        match self {
            Self::Access => "an access token",
            Self::Admin => "an admin token",
            Self::Grant => "a grant token",
            Self::Join => "a join token",
            Self::Recovery => "a recovery key",
            Self::Refresh => "a refresh token",
            Self::Scim => "a SCIM token",
            Self::Seal => "a key-encryption key",
        }
    }

    fn of(text: &str) -> Option<Self> {
        let all = [
            Self::Admin,
            Self::Grant,
            Self::Join,
            Self::Recovery,
            Self::Seal,
            Self::Access,
            Self::Refresh,
            Self::Scim,
        ];
        all.into_iter().find(|class| text.starts_with(class.prefix()))
    }
}

impl Token {
    /// Generates a new token. Fails if the system's random source is unavailable.
    pub fn generate(class: TokenClass) -> Result<Self, getrandom::Error> {
        Self::generate_for(class, *random_digits::<ID_CHARS>()?)
    }

    /// Generates a token with an existing public ID and a new secret.
    pub fn generate_for(class: TokenClass, id: [u8; ID_CHARS]) -> Result<Self, getrandom::Error> {
        Ok(Self::of_digits(class, id, &*random_digits()?))
    }

    /// Builds a token from a derived secret. Each number gives one character of the secret.
    pub fn derived(class: TokenClass, id: [u8; ID_CHARS], secret: [u32; SECRET_CHARS]) -> Self {
        Self::of_digits(class, id, &secret.map(digit))
    }

    /// The numbers below 62 from which [`Token::derived`] makes this token.
    pub fn secret(&self) -> [u32; SECRET_CHARS] {
        let mut secret = self.text.bytes().skip(PREFIX_CHARS + ID_CHARS + 1);
        std::array::from_fn(|_| {
            let character = secret.next();
            let found = (0..62).find(|number| Some(digit(*number)) == character);
            found.unwrap_or_default()
        })
    }

    fn of_digits(class: TokenClass, id: [u8; ID_CHARS], secret: &[u8; SECRET_CHARS]) -> Self {
        let mut text = Zeroizing::new(String::with_capacity(TOKEN_CHARS));
        text.push_str(class.prefix());
        push_digits(&mut text, &id);
        text.push('_');
        push_digits(&mut text, secret);
        let check = checksum(text.as_bytes());
        push_digits(&mut text, &check);
        Self { class, id, text }
    }

    /// Reads a token of any class.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let class = TokenClass::of(text).ok_or(TokenError::Shape)?;
        let bytes = text.as_bytes();
        if bytes.len() != TOKEN_CHARS {
            return Err(TokenError::Shape);
        }
        let (signed, check) =
            bytes.split_at_checked(TOKEN_CHARS - CHECKSUM_CHARS).ok_or(TokenError::Shape)?;
        let (_prefix, rest) = signed.split_at_checked(PREFIX_CHARS).ok_or(TokenError::Shape)?;
        let (id, secret) = rest.split_first_chunk::<ID_CHARS>().ok_or(TokenError::Shape)?;
        let secret = secret.strip_prefix(b"_").ok_or(TokenError::Shape)?;
        let digits = |part: &[u8]| part.iter().all(u8::is_ascii_alphanumeric);
        if !digits(id) || !digits(secret) || !digits(check) {
            return Err(TokenError::Shape);
        }
        if checksum(signed) != check {
            return Err(TokenError::Checksum);
        }
        Ok(Self { class, id: *id, text: Zeroizing::new(text.to_owned()) })
    }

    /// Reads a token of class `wanted`. Another class is rejected before its secret is looked at.
    pub fn parse_as(wanted: TokenClass, text: &str) -> Result<Self, TokenError> {
        let token = Self::parse(text)?;
        if token.class != wanted {
            return Err(TokenError::Class { found: token.class, wanted });
        }
        Ok(token)
    }

    /// The class that its prefix names.
    pub fn class(&self) -> TokenClass {
        self.class
    }

    /// The public ID, which is safe to log.
    pub fn id(&self) -> [u8; ID_CHARS] {
        self.id
    }

    /// The public ID as text, which is safe to log.
    pub fn id_text(&self) -> &str {
        self.text.get(PREFIX_CHARS..PREFIX_CHARS + ID_CHARS).unwrap_or_default()
    }

    /// The whole secret text. Use it only to hand the token out or to send it.
    pub fn expose(&self) -> &str {
        &self.text
    }

    /// The hash that the node stores instead of the token.
    pub fn hash(&self) -> TokenHash {
        TokenHash(sha256(&[HASH_DOMAIN, self.text.as_bytes()]))
    }

    /// The key that is derived from a token of a class that serves as a key.
    pub fn key(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(sha256(&[KEY_DOMAIN, self.text.as_bytes()]))
    }

    /// Whether `stored` is this token's hash, compared in constant time.
    pub fn matches(&self, stored: &TokenHash) -> bool {
        self.hash().0.ct_eq(&stored.0).into()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}{}_…)", self.class.prefix(), self.id_text())
    }
}

/// `N` base62 digits, each of the 62 as likely as any other.
fn random_digits<const N: usize>() -> Result<Zeroizing<[u8; N]>, getrandom::Error> {
    // Bytes of 248 and more are thrown away: 256 is no multiple of 62, and `% 62` alone would
    // favour the first eight digits.
    const FAIR: u8 = 248;
    let mut digits = Zeroizing::new([0u8; N]);
    let mut filled = 0;
    while filled < N {
        let mut bytes = Zeroizing::new([0u8; 64]);
        getrandom::fill(&mut *bytes)?;
        let fair = bytes.iter().filter(|byte| **byte < FAIR);
        for (slot, byte) in digits.iter_mut().skip(filled).zip(fair) {
            *slot = digit(u32::from(*byte));
            filled += 1;
        }
    }
    Ok(digits)
}

fn digit(value: u32) -> u8 {
    let index = usize::try_from(value % 62).unwrap_or(0);
    DIGITS.get(index).copied().unwrap_or(b'0')
}

/// CRC32 (IEEE) of `signed` as six base62 digits, most significant first.
fn checksum(signed: &[u8]) -> [u8; CHECKSUM_CHARS] {
    let mut rest = crc32fast::hash(signed);
    let mut digits = [b'0'; CHECKSUM_CHARS];
    for slot in digits.iter_mut().rev() {
        *slot = digit(rest);
        rest /= 62;
    }
    digits
}

fn push_digits(text: &mut String, digits: &[u8]) {
    text.extend(digits.iter().copied().map(char::from));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_token_round_trips() {
        for class in [TokenClass::Admin, TokenClass::Grant, TokenClass::Join] {
            let token = Token::generate(class).unwrap();
            let again = Token::parse_as(class, token.expose()).unwrap();
            assert_eq!(again.expose(), token.expose());
            assert_eq!(again.id(), token.id());
            assert_eq!(again.id_text().as_bytes(), token.id());
            assert!(again.matches(&token.hash()));
        }
    }

    #[test]
    fn a_token_generated_for_an_id_shares_only_the_id() {
        let one = Token::generate(TokenClass::Grant).unwrap();
        let two = Token::generate_for(TokenClass::Grant, one.id()).unwrap();
        assert_eq!(one.id(), two.id());
        assert_ne!(one.expose().get(17..49), two.expose().get(17..49));
        assert!(!one.matches(&two.hash()));
        assert_eq!(Token::parse(two.expose()).unwrap().id(), one.id());
    }

    #[test]
    fn no_two_tokens_share_id_secret_or_hash() {
        let one = Token::generate(TokenClass::Grant).unwrap();
        let two = Token::generate(TokenClass::Grant).unwrap();
        assert_ne!(one.id(), two.id());
        assert_ne!(one.expose().get(17..49), two.expose().get(17..49));
        assert!(!one.matches(&two.hash()));
    }

    #[test]
    fn every_changed_or_missing_character_is_refused() {
        let token = Token::generate(TokenClass::Grant).unwrap();
        let text = token.expose();
        for at in 0..text.len() {
            let mut cut = text.to_owned();
            cut.remove(at);
            assert_eq!(Token::parse(&cut).unwrap_err(), TokenError::Shape, "cut at {at}");
            let mut changed = text.to_owned().into_bytes();
            changed[at] = if changed[at] == b'x' { b'y' } else { b'x' };
            let changed = String::from_utf8(changed).unwrap();
            assert!(Token::parse(&changed).is_err(), "changed at {at}");
        }
        assert_eq!(Token::parse(&format!("{text}\n")).unwrap_err(), TokenError::Shape);
        assert_eq!(Token::parse(&format!(" {text}")).unwrap_err(), TokenError::Shape);
        assert_eq!(Token::parse("").unwrap_err(), TokenError::Shape);
        assert_eq!(Token::parse("tbg_").unwrap_err(), TokenError::Shape);
        assert_eq!(Token::parse(&text.replace("tbg_", "tbx_")).unwrap_err(), TokenError::Shape);
        // As many bytes as a token has, but not as many characters.
        let wide = format!("tbg_{}", "é".repeat(25)) + "x";
        assert_eq!(Token::parse(&wide).unwrap_err(), TokenError::Shape);
    }

    #[test]
    fn a_class_is_never_taken_for_another() {
        let grant = Token::generate(TokenClass::Grant).unwrap();
        assert_eq!(
            Token::parse_as(TokenClass::Admin, grant.expose()).unwrap_err(),
            TokenError::Class { found: TokenClass::Grant, wanted: TokenClass::Admin }
        );
        // Changing the prefix does not change the class, because the checksum covers it.
        let renamed = grant.expose().replace("tbg_", "tba_");
        assert_eq!(Token::parse(&renamed).unwrap_err(), TokenError::Checksum);
    }

    #[test]
    fn debug_shows_the_public_id_and_no_secret() {
        let token = Token::generate(TokenClass::Grant).unwrap();
        let shown = format!("{token:?}");
        assert!(shown.contains(token.id_text()));
        let secret = token.expose().get(17..).unwrap();
        assert!(!shown.contains(secret));
        assert!(!shown.contains(secret.get(..8).unwrap()));
    }

    #[test]
    fn the_checksum_and_the_hash_never_change() {
        let text = "tbg_0123456789AB_0123456789abcdefghijklmnopqrstuv";
        let check = checksum(text.as_bytes());
        let token = Token::parse(&format!("{text}{}", str::from_utf8(&check).unwrap())).unwrap();
        // Both computed once with Python's zlib and hashlib.
        assert_eq!(str::from_utf8(&check).unwrap(), "3asTPF");
        let hex: String = token.hash().0.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "2a0c00ebbe297501678fa450e119631bc90946e59b9cf10e713ca30f5bbd1983");
    }

    #[test]
    fn digits_are_drawn_evenly() {
        let mut seen = [0u32; 128];
        for _ in 0..200 {
            for digit in random_digits::<62>().unwrap().iter() {
                seen[usize::from(*digit)] += 1;
            }
        }
        for digit in DIGITS {
            // 200 on average; one in 10^12 runs strays as far as this.
            let count = seen[usize::from(*digit)];
            assert!((90..=330).contains(&count), "{} {count}", char::from(*digit));
        }
    }
}
