//! The encryption keys that a change needs.

/// The keys that must exist before a change is committed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeysNeeded {
    /// The data key, which encrypts credentials and the arguments of approval requests.
    pub(crate) vault: bool,
    /// The secret that encrypts captured payloads.
    pub(crate) payloads: bool,
}

impl KeysNeeded {
    pub(crate) const VAULT: Self = Self { vault: true, payloads: false };

    pub(crate) const fn add(&mut self, other: Self) {
        self.vault |= other.vault;
        self.payloads |= other.payloads;
    }
}
