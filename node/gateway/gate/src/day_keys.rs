//! Creates, encrypts (seals) and decrypts (opens) day keys.
//!
//! A day key is sealed by XOR with a keystream that BLAKE3 derives from the payload secret, the
//! grant and the day. Only one key of a grant and day is ever used, so no keystream protects two.
//! It needs no tag: a changed key opens no commitment in the signed audit log.

use tollbook_audit::commitment::commit as keyed_hash;
use tollbook_raft::Replica;
use tollbook_state::command::{Command, DayKey, GrantId, SealedDayKey};
use tollbook_state::{Bound, CommandResult, State, StoredDayKey};

use crate::answer::refusal::Refusal;
use crate::payload::PayloadSecret;

/// Domain separation: with the grant and day, the input has a different length than for a call's
/// key.
const PURPOSE: [u8; 16] = *b"tollbook day key";

fn apply_keystream(secret: &PayloadSecret, grant: GrantId, day: u32, bytes: &[u8; 32]) -> [u8; 32] {
    let mut input = [0; 32];
    input[..16].copy_from_slice(&PURPOSE);
    input[16..28].copy_from_slice(&grant.0);
    input[28..].copy_from_slice(&day.to_be_bytes());
    let mut output = keyed_hash(&secret.key, &input);
    for (output, byte) in output.iter_mut().zip(bytes) {
        *output ^= byte;
    }
    output
}

/// Seals the key of this grant and day.
pub fn seal(secret: &PayloadSecret, grant: GrantId, day: u32, key: &DayKey) -> SealedDayKey {
    SealedDayKey {
        generation: secret.generation,
        bytes: apply_keystream(secret, grant, day, &key.0),
    }
}

/// Decrypts a day key. `None` if it has yet to be read from disk, or `secret` lacks its generation.
pub fn open(
    stored: StoredDayKey,
    key_id: (GrantId, u32),
    secret: impl FnOnce(u32) -> Option<PayloadSecret>,
) -> Option<DayKey> {
    let (grant, day) = key_id;
    match stored {
        StoredDayKey::Plain(key) => Some(key),
        StoredDayKey::Sealed(SealedDayKey { generation, bytes }) => {
            secret(generation).map(|secret| DayKey(apply_keystream(&secret, grant, day, &bytes)))
        }
        StoredDayKey::OnDisk => None,
    }
}

/// Gets a day key that is not in memory: creates it, or reads it from disk if this node's clock is
/// far off. `None` if it was erased. The first key that any node creates is used by all.
pub(crate) async fn obtain(
    replica: &Replica,
    grant: GrantId,
    day: u32,
) -> Result<Option<StoredDayKey>, Refusal> {
    if !replica.read(|state| state.day_keys.has_had(&grant, day)) {
        create(replica, grant, day).await?;
    }
    let stored = replica.read(|state| state.day_keys.get(&grant, day));
    if stored != Some(StoredDayKey::OnDisk) {
        return Ok(stored);
    }
    let disk = replica.stored().clone();
    let read = tokio::task::spawn_blocking(move || disk.day_key(grant, day)).await;
    match read.unwrap_or_else(|panicked| Err(panicked.into())) {
        Ok(sealed) => Ok(Some(StoredDayKey::Sealed(sealed))),
        Err(error) => {
            tracing::error!(%error, "cannot read a grant's day key; its calls are rejected");
            Err(Refusal::NoPayloadKey)
        }
    }
}

async fn create(replica: &Replica, grant: GrantId, day: u32) -> Result<(), Refusal> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| {
        tracing::error!(%error, "cannot generate a grant's day key: no random bytes are available");
        Refusal::NoQuorum
    })?;
    let Some(put) = replica.read(|state| new_key(state, grant, day, bytes)) else {
        return Ok(());
    };
    match replica.commit(&put).await {
        Ok(CommandResult::Put { .. } | CommandResult::Full(_)) => Ok(()),
        Ok(result) => {
            tracing::error!(%result, "cannot create a grant's day key; its calls are rejected");
            Err(Refusal::NoQuorum)
        }
        Err(error) => {
            tracing::warn!(%error, "a grant's day key was not committed");
            Err(Refusal::NoQuorum)
        }
    }
}

/// Random bytes are the sealed form of a random key, so this needs no secret. None if the key would
/// be plaintext and there is no room for it.
fn new_key(state: &State, grant: GrantId, day: u32, bytes: [u8; 32]) -> Option<Command> {
    match state.credentials.payload_generation() {
        Some(generation) => Some(Command::SealedKeysPut {
            grant,
            keys: vec![(day, SealedDayKey { generation, bytes })],
            replaces: false,
        }),
        None => {
            let key = DayKey(bytes);
            let has_room = !state.is_full(Bound::DayKeys);
            has_room.then_some(Command::DayKeyPut { grant, day, key })
        }
    }
}

#[cfg(test)]
mod tests {
    use tollbook_audit::hex;

    use super::*;

    #[test]
    fn a_sealed_key_opens_only_with_its_secret_grant_and_day() {
        let secret = |byte| PayloadSecret { generation: 7, key: [byte; 32].into() };
        let grant = GrantId(*b"grant0000001");
        let key = DayKey([2; 32]);
        let sealed = seal(&secret(1), grant, 20_000, &key);
        // Computed from FORMAT.md with Python's `blake3`.
        let expected = "3fc4b1374b9ed235a5f59410869ef9d8c4772704e58634a7d7dc2b43f990953d";
        assert_eq!(hex(&sealed.bytes), expected);
        let with = |byte, of| open(StoredDayKey::Sealed(sealed), of, |_| Some(secret(byte)));
        assert_eq!(with(1, (grant, 20_000)), Some(key));
        assert_ne!(with(9, (grant, 20_000)), Some(key));
        assert_ne!(with(1, (grant, 20_001)), Some(key));
        assert_ne!(with(1, (GrantId([0; 12]), 20_000)), Some(key));
    }
}
