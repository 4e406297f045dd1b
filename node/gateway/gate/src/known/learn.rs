//! Adds the values in a result's trusted fields to the user's sets.

use bytes::Bytes;
use smol_str::SmolStr;

use tollbook_policy::{Delivery, PolicyStack, SetDefinition};
use tollbook_state::State;
use tollbook_state::command::{
    CallId, Command, GrantId, KnownCommand, PolicyDigest, ValueFingerprint, ValueHash, ValueSource,
};

use super::keys::{ValueKey, ValueKeys, expiry};

/// The most values that one trusted field of one result adds.
const LEARNED_MAX: usize = 250;

/// A response of a tool that has `remember`.
#[derive(Debug)]
pub struct TrustedResponse {
    policy: PolicyStack,
    tool: SmolStr,
    received: Bytes,
    redacted: Option<String>,
}

/// The values of one trusted field.
#[expect(missing_debug_implementations, reason = "its values must not reach a log")]
pub struct FieldValues {
    policy: PolicyDigest,
    set: SetDefinition,
    values: Vec<(String, ValueHash, ValueFingerprint)>,
}

impl TrustedResponse {
    /// `None` if the response was blocked.
    pub fn of(
        policy: &PolicyStack,
        tool: &str,
        received: &Bytes,
        delivery: &Delivery,
    ) -> Option<Self> {
        let redacted = match delivery {
            Delivery::Unchanged => None,
            Delivery::Redacted(rest) => Some(rest.clone()),
            Delivery::Withheld(_) => return None,
        };
        Some(Self {
            policy: policy.clone(),
            tool: tool.into(),
            received: received.clone(),
            redacted,
        })
    }

    pub fn fields(&self, key: &ValueKey, owner: Option<&str>) -> Vec<FieldValues> {
        let read = |message: &[u8]| self.policy.trusted_values(&self.tool, message, owner);
        let mut fields = read(&self.received);
        // A value must be in both: a redaction can remove it, or make a forged row pass the filter.
        if let Some(redacted) = &self.redacted {
            let left = read(redacted.as_bytes());
            for (at, (_, values)) in fields.iter_mut().enumerate() {
                values.retain(|value| left.get(at).is_some_and(|(_, left)| left.contains(value)));
            }
        }
        let fields = fields.into_iter().map(|(set, values)| {
            let values = values.into_iter().map(|value| {
                let hash = key.hash(set.kind, &value);
                let fingerprint = key.fingerprint(set.kind, &value);
                (value, hash, fingerprint)
            });
            FieldValues {
                policy: PolicyDigest(self.policy.own().digest()),
                values: values.collect(),
                set,
            }
        });
        fields.collect()
    }
}

impl FieldValues {
    /// `None` if the set would not change, so that reading the same data again costs no commit.
    pub fn command(
        &self,
        state: &State,
        key: &ValueKey,
        grant: GrantId,
        call: CallId,
    ) -> Option<Command> {
        let set = &self.set;
        let now = state.now();
        let room = state.room_in_set(key.holder, &set.name, set.max, ValueSource::Result(call));
        let new = self.values.iter().filter(|(_, hash, fingerprint)| {
            !state.known.contains(key.holder, &set.name, hash, now)
                && !state.known.is_supplied(key.holder, *fingerprint)
        });
        let (values, fingerprints): (Vec<_>, Vec<_>) =
            new.take(room.min(LEARNED_MAX)).map(|(value, _, it)| (&**value, *it)).unzip();
        values.first()?;
        let values =
            key.seal(&set.name, set.kind, Some(expiry(now, set.expires_seconds)), set.max, values);
        Some(KnownCommand::Learn { grant, call, policy: self.policy, values, fingerprints }.into())
    }
}

impl ValueKeys {
    /// A failure only leaves values unknown, so it does not fail the call.
    pub(crate) async fn learn(
        &self,
        grant: GrantId,
        call: CallId,
        response: TrustedResponse,
    ) -> Option<()> {
        let (holder, owner) = self.replica.read(|state| {
            Some((state.directory.holder_of(&grant)?, state.grants.get(&grant)?.owner.clone()))
        })?;
        let key = self.open(holder).ok()??;
        let read = move || (response.fields(&key, owner.as_deref()), key);
        let (fields, key) = tokio::task::spawn_blocking(read).await.ok()?;
        for field in fields {
            if let Some(command) =
                self.replica.read(|state| field.command(state, &key, grant, call))
                && let Err(error) = self.replica.commit(&command).await
            {
                tracing::warn!(%error, "the values of a trusted field were not committed");
            }
        }
        Some(())
    }
}
