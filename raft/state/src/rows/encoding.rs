//! The forms in which tables store their keys and values. A value is a version byte and postcard.
//! It always contains its key, so that the loader can check one against the other.

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{CodecError, decode, encode, encode_after};
use crate::command::{
    CallId, CredentialId, GrantId, Handle, JoinTokenId, LockId, PolicyDigest, ServerId, SignInId,
    UserId, ValueHash,
};

/// A key that is stored as its bytes, and with numbers in big-endian order.
pub(crate) trait RawKey {
    fn append_to(&self, bytes: &mut Vec<u8>);
}

macro_rules! raw_keys {
    ($($($type:ty),+ => |$key:ident| $bytes:expr;)*) => {
        $($(
            impl RawKey for $type {
                fn append_to(&self, bytes: &mut Vec<u8>) {
                    let $key = self;
                    bytes.extend_from_slice($bytes);
                }
            }
        )+)*
    };
}

raw_keys! {
    () => |_nothing| &[];
    [u8; 32] => |hash| hash;
    String => |name| name.as_bytes();
    u32, u64 => |number| &number.to_be_bytes();
    LockId, UserId => |id| &id.0.to_be_bytes();
    CallId, CredentialId, GrantId, JoinTokenId, ServerId, SignInId => |id| &id.0;
    Handle, PolicyDigest, ValueHash => |hash| &hash.0;
}

impl<A: RawKey, B: RawKey> RawKey for (A, B) {
    fn append_to(&self, bytes: &mut Vec<u8>) {
        self.0.append_to(bytes);
        self.1.append_to(bytes);
    }
}

pub(crate) fn raw_key<K: RawKey>(key: &K, mut bytes: Vec<u8>) -> Vec<u8> {
    key.append_to(&mut bytes);
    bytes
}

/// The prefix of most such tables has the version byte, `\x01`, and after it the table's tag.
pub(crate) fn postcard_key<K: Serialize>(key: &K, bytes: Vec<u8>) -> Vec<u8> {
    encode_after(bytes, key)
}

pub(crate) trait RowCodec<K, V> {
    fn encode(&self, key: &K, value: &V) -> Vec<u8>;
    fn decode(&self, bytes: &[u8]) -> Result<(K, V), CodecError>;
}

/// A value that contains its key.
pub(crate) fn value<K, V>(key_of: fn(&V) -> K) -> impl RowCodec<K, V>
where
    V: Serialize + DeserializeOwned,
{
    ValueCodec { tag: (), key_of }
}

/// The key, and then the value.
pub(crate) fn pair<K, V>() -> impl RowCodec<K, V>
where
    K: Serialize + DeserializeOwned,
    V: Serialize + DeserializeOwned,
{
    PairCodec { tag: () }
}

/// [`value`] after a tag, for tables that share the first byte of their keys.
pub(crate) fn tagged_value<K, V>(tag: u8, key_of: fn(&V) -> K) -> impl RowCodec<K, V>
where
    V: Serialize + DeserializeOwned,
{
    ValueCodec { tag, key_of }
}

/// [`pair`] after a tag.
pub(crate) fn tagged_pair<K, V>(tag: u8) -> impl RowCodec<K, V>
where
    K: Serialize + DeserializeOwned,
    V: Serialize + DeserializeOwned,
{
    PairCodec { tag }
}

/// For a value that has gained fields, or that memory holds in another form.
pub(crate) fn custom<K, V>(
    encode: fn(&K, &V) -> Vec<u8>,
    decode: DecodeRow<K, V>,
) -> impl RowCodec<K, V> {
    CustomCodec { encode, decode }
}

type DecodeRow<K, V> = fn(&[u8]) -> Result<(K, V), CodecError>;

struct ValueCodec<T, K, V> {
    tag: T,
    key_of: fn(&V) -> K,
}

impl<T, K, V> RowCodec<K, V> for ValueCodec<T, K, V>
where
    T: PartialEq + Serialize + DeserializeOwned,
    V: Serialize + DeserializeOwned,
{
    fn encode(&self, _: &K, value: &V) -> Vec<u8> {
        encode(&(&self.tag, value))
    }

    fn decode(&self, bytes: &[u8]) -> Result<(K, V), CodecError> {
        let value = decode_tagged(&self.tag, bytes)?;
        Ok(((self.key_of)(&value), value))
    }
}

struct PairCodec<T> {
    tag: T,
}

impl<T, K, V> RowCodec<K, V> for PairCodec<T>
where
    T: PartialEq + Serialize + DeserializeOwned,
    K: Serialize + DeserializeOwned,
    V: Serialize + DeserializeOwned,
{
    fn encode(&self, key: &K, value: &V) -> Vec<u8> {
        encode(&(&self.tag, key, value))
    }

    fn decode(&self, bytes: &[u8]) -> Result<(K, V), CodecError> {
        decode_tagged(&self.tag, bytes)
    }
}

struct CustomCodec<K, V> {
    encode: fn(&K, &V) -> Vec<u8>,
    decode: DecodeRow<K, V>,
}

impl<K, V> RowCodec<K, V> for CustomCodec<K, V> {
    fn encode(&self, key: &K, value: &V) -> Vec<u8> {
        (self.encode)(key, value)
    }

    fn decode(&self, bytes: &[u8]) -> Result<(K, V), CodecError> {
        (self.decode)(bytes)
    }
}

pub(crate) fn decode_tagged<T, V>(tag: &T, bytes: &[u8]) -> Result<V, CodecError>
where
    T: PartialEq + DeserializeOwned,
    V: DeserializeOwned,
{
    let (stored_tag, value): (T, V) = decode(bytes)?;
    if stored_tag == *tag { Ok(value) } else { Err(CodecError::Malformed) }
}
