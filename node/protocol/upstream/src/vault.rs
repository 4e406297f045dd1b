//! Envelope encryption of credentials: a data key encrypts values, and the nodes' key-encryption
//! key encrypts data keys.
//!
//! Format: `format u8 ‖ cipher u8 ‖ number of the data key u32 ‖ nonce (24) ‖ XChaCha20-Poly1305 of
//! (length u32 ‖ bytes ‖ zeros up to a multiple of 64)`, little endian. The value's purpose is
//! authenticated as associated data, so it cannot be decrypted in another context.

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use zeroize::Zeroizing;

use tollbook_commands::command::{CredentialId, VaultId};
use tollbook_commands::limits::TOKENS_BYTES;

const FORMAT: u8 = 1;
/// XChaCha20-Poly1305.
const CIPHER: u8 = 1;
const HEADER_BYTES: usize = 6;
const NONCE_BYTES: usize = 24;
const LENGTH_BYTES: usize = 4;
/// Values are padded to a multiple of this, to hide their exact length.
const PADDED_TO: usize = 64;
/// The size limit for one credential.
pub const VALUE_BYTES_MAX: usize = 16 << 10;
const OF_VALUE: &[u8] = b"tollbook value 1";
const OF_DATA_KEY: &[u8] = b"tollbook data key 1";

/// A key that encrypts values.
#[derive(Clone)]
pub struct DataKey {
    /// Counts from 1.
    pub number: u32,
    key: Zeroizing<[u8; 32]>,
}

/// A key-encryption key, which wraps data keys.
#[derive(Clone)]
pub struct WrappingKey {
    /// Safe to show.
    id: [u8; 12],
    key: Zeroizing<[u8; 32]>,
}

/// The context to which an encrypted value is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealContext {
    pub vault: VaultId,
    pub credential: CredentialId,
    /// The version of the credential's value.
    pub version: u64,
}

/// Why a value cannot be encrypted or decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// The value was encrypted with another key or for another context, or was modified.
    #[error(
        "cannot decrypt the value: it is damaged, or was encrypted with another key or for \
         another purpose"
    )]
    Closed,
    /// The value is in the format of a newer version.
    #[error(
        "the value is encrypted in a format that this version does not support; use a newer version"
    )]
    Newer,
    /// The system's random source is unavailable.
    #[error("the system cannot provide random bytes")]
    Random,
    /// The value exceeds the size limit.
    #[error("a value to encrypt must not be larger than {TOKENS_BYTES} bytes")]
    TooLong,
}

impl std::fmt::Debug for DataKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DataKey({}, ..)", self.number)
    }
}

impl std::fmt::Debug for WrappingKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "WrappingKey({}, ..)", String::from_utf8_lossy(&self.id))
    }
}

impl DataKey {
    /// Generates a random key.
    pub fn generate(number: u32) -> Result<Self, VaultError> {
        let mut key = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *key).map_err(|_| VaultError::Random)?;
        Ok(Self { number, key })
    }

    /// Imports a key that was stored elsewhere. `None` if `bytes` has the wrong length.
    #[must_use]
    pub fn given(number: u32, bytes: &[u8]) -> Option<Self> {
        let key = Zeroizing::new(bytes.try_into().ok()?);
        Some(Self { number, key })
    }

    /// The raw key, for storing it elsewhere.
    #[must_use]
    pub fn bytes(&self) -> &[u8; 32] {
        &self.key
    }

    /// Encrypts a value for its context. Only OAuth tokens may be longer than `VALUE_BYTES_MAX`,
    /// which the state machine enforces.
    pub fn seal(&self, place: &SealContext, value: &[u8]) -> Result<Vec<u8>, VaultError> {
        if value.len() > TOKENS_BYTES {
            return Err(VaultError::TooLong);
        }
        self.seal_large(place, value)
    }

    /// The same without a limit, for the arguments of a call that waits for approval.
    pub fn seal_large(&self, place: &SealContext, value: &[u8]) -> Result<Vec<u8>, VaultError> {
        seal(self.number, &self.key, &place.named(), value)
    }

    /// Decrypts a value that was encrypted for this context.
    pub fn open(
        &self,
        place: &SealContext,
        sealed: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, VaultError> {
        open(&self.key, &place.named(), sealed).map(|(_, value)| value)
    }

    /// A keyed hash of `nonce`. It proves possession of the key to another holder, and reveals
    /// nothing.
    #[must_use]
    pub fn prove(&self, nonce: &[u8; 32]) -> [u8; 32] {
        *blake3::keyed_hash(&self.key, nonce).as_bytes()
    }
}

impl WrappingKey {
    /// `id`: the public part of the token that the key was made from.
    #[must_use]
    pub const fn new(id: [u8; 12], key: Zeroizing<[u8; 32]>) -> Self {
        Self { id, key }
    }

    pub fn wrap(&self, vault: &VaultId, key: &DataKey) -> Result<Vec<u8>, VaultError> {
        seal(key.number, &self.key, &self.named(vault), &*key.key)
    }

    /// Decrypts a wrapped data key.
    pub fn unwrap(&self, vault: &VaultId, wrapped: &[u8]) -> Result<DataKey, VaultError> {
        let (number, bytes) = open(&self.key, &self.named(vault), wrapped)?;
        DataKey::given(number, &bytes).ok_or(VaultError::Closed)
    }

    fn named(&self, vault: &VaultId) -> AssociatedData {
        AssociatedData { before: [OF_DATA_KEY, &vault.0].concat(), after: self.id.to_vec() }
    }
}

/// The associated data of a ciphertext. The header goes between its two parts.
struct AssociatedData {
    before: Vec<u8>,
    after: Vec<u8>,
}

impl AssociatedData {
    fn with(&self, header: &[u8]) -> Vec<u8> {
        [&self.before, header, &self.after].concat()
    }
}

impl SealContext {
    fn named(&self) -> AssociatedData {
        let Self { vault, credential, version } = self;
        let version = version.to_le_bytes();
        AssociatedData {
            before: [OF_VALUE, &vault.0, &credential.0, &version].concat(),
            after: Vec::new(),
        }
    }
}

fn seal(
    number: u32,
    key: &[u8; 32],
    named: &AssociatedData,
    bytes: &[u8],
) -> Result<Vec<u8>, VaultError> {
    let length = u32::try_from(bytes.len()).map_err(|_| VaultError::TooLong)?;
    let padded = (LENGTH_BYTES + bytes.len()).next_multiple_of(PADDED_TO);
    let mut plain = Zeroizing::new(Vec::with_capacity(padded));
    plain.extend_from_slice(&length.to_le_bytes());
    plain.extend_from_slice(bytes);
    plain.resize(padded, 0);
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(|_| VaultError::Random)?;
    let mut sealed = vec![FORMAT, CIPHER];
    sealed.extend_from_slice(&number.to_le_bytes());
    let payload = Payload { msg: &plain, aad: &named.with(&sealed) };
    let cipher = XChaCha20Poly1305::new(key.into());
    let body = cipher.encrypt(&XNonce::from(nonce), payload);
    sealed.extend_from_slice(&nonce);
    sealed.extend_from_slice(&body.map_err(|_| VaultError::TooLong)?);
    Ok(sealed)
}

/// Decrypts a value, and also returns the data key's number from its header.
fn open(
    key: &[u8; 32],
    named: &AssociatedData,
    sealed: &[u8],
) -> Result<(u32, Zeroizing<Vec<u8>>), VaultError> {
    let (header, rest) = sealed.split_first_chunk::<HEADER_BYTES>().ok_or(VaultError::Closed)?;
    let [format, cipher, a, b, c, d] = *header;
    if (format, cipher) != (FORMAT, CIPHER) {
        return Err(VaultError::Newer);
    }
    let (nonce, body) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(VaultError::Closed)?;
    let payload = Payload { msg: body, aad: &named.with(header) };
    let plain = XChaCha20Poly1305::new(key.into()).decrypt(&XNonce::from(*nonce), payload);
    let plain = Zeroizing::new(plain.map_err(|_| VaultError::Closed)?);
    let (length, bytes) = plain.split_first_chunk::<LENGTH_BYTES>().ok_or(VaultError::Closed)?;
    let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    let bytes = bytes.get(..length).ok_or(VaultError::Closed)?;
    Ok((u32::from_le_bytes([a, b, c, d]), Zeroizing::new(bytes.to_vec())))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PLACE: SealContext =
        SealContext { vault: VaultId([1; 16]), credential: CredentialId([2; 16]), version: 3 };

    fn wrapping(byte: u8) -> WrappingKey {
        WrappingKey::new([byte; 12], Zeroizing::new([byte; 32]))
    }

    proptest! {
        #[test]
        fn a_value_decrypts_only_unmodified_and_in_its_own_context(
            value in prop::collection::vec(any::<u8>(), 0..300),
            at: prop::sample::Index,
            flip in 1_u8..,
        ) {
            let key = DataKey::generate(7).unwrap();
            let sealed = key.seal(&PLACE, &value).unwrap();
            prop_assert_eq!((sealed.len() - 46) % 64, 0);
            prop_assert_eq!(tollbook_state::sealed_by(&sealed), Some(7));
            prop_assert_eq!(&**key.open(&PLACE, &sealed).unwrap(), &*value);
            let others = [
                SealContext { vault: VaultId([9; 16]), ..PLACE },
                SealContext { credential: CredentialId([9; 16]), ..PLACE },
                SealContext { version: 4, ..PLACE },
            ];
            for other in others {
                prop_assert_eq!(key.open(&other, &sealed).err(), Some(VaultError::Closed));
            }
            let mut changed = sealed.clone();
            changed[at.index(sealed.len())] ^= flip;
            prop_assert!(key.open(&PLACE, &changed).is_err());
            prop_assert!(key.open(&PLACE, &sealed[..at.index(sealed.len())]).is_err());
            prop_assert!(DataKey::generate(7).unwrap().open(&PLACE, &sealed).is_err());
        }
    }

    #[test]
    fn a_data_key_is_unwrapped_by_the_key_that_wrapped_it() {
        let vault = VaultId([1; 16]);
        let key = DataKey::generate(2).unwrap();
        let wrapped = wrapping(1).wrap(&vault, &key).unwrap();
        assert_eq!(wrapped.len(), 110);
        let unwrapped = wrapping(1).unwrap(&vault, &wrapped).unwrap();
        assert_eq!(unwrapped.number, 2);
        assert_eq!(unwrapped.prove(&[5; 32]), key.prove(&[5; 32]));
        assert!(wrapping(2).unwrap(&vault, &wrapped).is_err());
        assert!(wrapping(1).unwrap(&VaultId([2; 16]), &wrapped).is_err());
        let shown = format!("{key:?} {:?}", wrapping(65));
        assert_eq!(shown, "DataKey(2, ..) WrappingKey(AAAAAAAAAAAA, ..)");
    }

    #[test]
    fn a_value_has_a_limit() {
        let key = DataKey::generate(1).unwrap();
        let most = vec![7; VALUE_BYTES_MAX];
        let sealed = key.seal(&PLACE, &most).unwrap();
        assert!(sealed.len() <= tollbook_commands::limits::SEALED_BYTES);
        let sealed = key.seal(&PLACE, &vec![7; TOKENS_BYTES]).unwrap();
        assert!(sealed.len() <= tollbook_commands::limits::SEALED_TOKENS_BYTES);
        let more = vec![7; TOKENS_BYTES + 1];
        assert_eq!(key.seal(&PLACE, &more), Err(VaultError::TooLong));
    }
}
