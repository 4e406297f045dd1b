//! Changes of the log's signing key. The keys sign a statement, which the `key` record holds and
//! every later checkpoint repeats as a signature line. So a checkpoint leads from an earlier key to
//! its own even where the record is pruned or was never sent, as in a proof.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base64ct::{Base64, Encoding};

use crate::limits::KEY_CHANGES_MAX;
use crate::note::{Checkpoint, Note, VerifierKey};

/// The key name of the signature lines that hold a change.
const LINE_NAME: &str = "tollbook/key-change";

/// A change of the log's key, whose signatures have been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedKeyChange {
    epoch: u32,
    former: VerifierKey,
    new: VerifierKey,
    is_planned: bool,
    bytes: Vec<u8>,
}

/// The text that both keys sign. An epoch occurs once in a log, so the signatures fit no other
/// place. It cannot be mistaken for a checkpoint, which has three lines.
#[must_use]
pub fn statement(epoch: u32, former: &VerifierKey, new: &VerifierKey) -> String {
    let origin = former.name();
    format!("tollbook key change v1\n{origin}\n{epoch}\n{former}\n{new}\n")
}

/// The signature line, with its line feed, for the text of [`SignedKeyChange::to_text`].
#[must_use]
pub fn line(text: &str) -> String {
    format!("— {LINE_NAME} {text}\n")
}

impl SignedKeyChange {
    /// Combines the signatures of a [`statement`]. `None` if one of them does not verify.
    #[must_use]
    pub fn new(
        epoch: u32,
        former: &VerifierKey,
        former_signature: Option<&[u8; 64]>,
        new: &VerifierKey,
        signature: &[u8; 64],
    ) -> Option<Self> {
        let parts: [&[u8]; 5] = [
            &epoch.to_be_bytes(),
            former.public_bytes(),
            new.public_bytes(),
            signature,
            former_signature.map_or(&[], |signature| signature.as_slice()),
        ];
        Self::from_bytes(former.name(), parts.concat())
    }

    /// Reads and verifies a change of the log `origin`.
    #[must_use]
    pub fn parse(origin: &str, text: &str) -> Option<Self> {
        Self::from_bytes(origin, Base64::decode_vec(text).ok()?)
    }

    fn from_bytes(origin: &str, bytes: Vec<u8>) -> Option<Self> {
        let (epoch, rest) = bytes.split_first_chunk()?;
        let (former, rest) = rest.split_first_chunk()?;
        let (new, rest) = rest.split_first_chunk()?;
        let (signature, former_signature) = rest.split_first_chunk::<64>()?;
        let epoch = u32::from_be_bytes(*epoch);
        let former = VerifierKey::of_log(origin, former).ok()?;
        let new = VerifierKey::of_log(origin, new).ok()?;
        let text = statement(epoch, &former, &new);
        let is_planned = !former_signature.is_empty();
        let is_valid = former != new
            && new.verify(&text, signature).is_ok()
            && (!is_planned || former.verify(&text, former_signature).is_ok());
        is_valid.then_some(Self { epoch, former, new, is_planned, bytes })
    }

    /// The text that [`SignedKeyChange::parse`] reads.
    #[must_use]
    pub fn to_text(&self) -> String {
        Base64::encode_string(&self.bytes)
    }

    /// The epoch that the change begins.
    #[must_use]
    pub const fn epoch(&self) -> u32 {
        self.epoch
    }

    /// The key that is retired.
    #[must_use]
    pub const fn former(&self) -> &VerifierKey {
        &self.former
    }

    /// The key that signs from now on.
    #[must_use]
    pub const fn new_key(&self) -> &VerifierKey {
        &self.new
    }

    /// Whether the former key has signed too.
    #[must_use]
    pub const fn is_planned(&self) -> bool {
        self.is_planned
    }
}

/// Whether a checkpoint has a line that claims to be a key change.
#[must_use]
pub fn is_claimed_in(note: &Note<'_>) -> bool {
    note.lines_named(LINE_NAME).next().is_some()
}

/// The changes that checkpoints have shown, and what follows from them for a trust file's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyHistory {
    /// Each change, with the smallest size of a checkpoint that has it.
    changes: Vec<(SignedKeyChange, u64)>,
    /// Keys that planned changes lead to from the trust file's keys.
    pub(crate) trusted: Vec<VerifierKey>,
    /// Other keys that changes connect to those. Their checkpoints do not count.
    pub(crate) connected: Vec<VerifierKey>,
}

impl KeyHistory {
    /// Adds the valid changes in a checkpoint. `logs` are the trust file's keys.
    pub(crate) fn learn(&mut self, logs: &[VerifierKey], note: &Note<'_>) {
        let Ok(Checkpoint { origin, size, .. }) = Checkpoint::parse(note.unverified_text()) else {
            return;
        };
        let before = self.changes.len();
        for bytes in note.lines_named(LINE_NAME) {
            let known = (self.changes.iter_mut())
                .find(|(known, _)| known.bytes == bytes && known.former.name() == origin);
            if let Some((_, since)) = known {
                *since = size.min(*since);
            } else if self.changes.len() < KEY_CHANGES_MAX {
                let change = SignedKeyChange::from_bytes(&origin, bytes);
                self.changes.extend(change.map(|change| (change, size)));
            }
        }
        if self.changes.len() > before {
            self.follow(logs);
        }
    }

    fn follow(&mut self, logs: &[VerifierKey]) {
        let all = || self.changes.iter().map(|(change, _)| change);
        // A key with two successors was misused, and nothing says which of them is genuine.
        let is_alone = |one: &SignedKeyChange| {
            all().all(|other| other.former != one.former || other.new == one.new)
        };
        let planned = all().filter(|one| one.is_planned && is_alone(one));
        let planned: Vec<_> = planned.map(|one| (&one.former, &one.new)).collect();
        let any = all().flat_map(|one| [(&one.former, &one.new), (&one.new, &one.former)]);
        let trusted = reachable(logs, &planned);
        let mut connected = reachable(logs, &Vec::from_iter(any));
        connected.retain(|key| !trusted.contains(key));
        (self.trusted, self.connected) = (trusted, connected);
    }

    /// Whether a checkpoint of at most this size says that the key was replaced.
    pub(crate) fn is_retired(&self, key: &VerifierKey, size: u64) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|(change, since)| change.former == *key && *since <= size)
    }

    /// Whether the log's newest key is one that no planned change leads to.
    pub(crate) fn ends_untrusted(&self) -> bool {
        let mut connected = self.connected.iter();
        connected.any(|key| !self.is_retired(key, u64::MAX))
    }

    /// The signature lines of the changes whose former key is one of `keys`.
    pub(crate) fn lines(&self, keys: &[&VerifierKey]) -> String {
        let all = self.changes.iter().map(|(change, _)| change);
        let own = all.filter(|change| keys.contains(&&change.former));
        own.map(|change| line(&change.to_text())).collect()
    }
}

/// The keys that `steps` lead to from `start`, without those.
fn reachable(start: &[VerifierKey], steps: &[(&VerifierKey, &VerifierKey)]) -> Vec<VerifierKey> {
    let mut keys = start.to_vec();
    let mut next = 0;
    while let Some(key) = keys.get(next).cloned() {
        for (_, to) in steps.iter().filter(|(from, _)| **from == key) {
            if !keys.contains(to) {
                keys.push((*to).clone());
            }
        }
        next += 1;
    }
    keys.split_off(start.len())
}
