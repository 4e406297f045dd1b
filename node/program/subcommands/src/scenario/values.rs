//! Known values in a scenario. Nothing is stored, so every holder has the same fixed key.

use tollbook_policy::Delivery;
use tollbook_policy::json::Value;
use tollbook_state::command::{CallId, GrantId, KnownCommand, SetHolder, ValueSource, ValueUse};

use super::{ACTOR, Effect, ScenarioGateway, id_of};
use tollbook_gate::decide::ruling::CallDecision;
use tollbook_gate::decide::values::learned_kinds;
use tollbook_gate::known::ValueKey;
use tollbook_gate::known::learn::TrustedResponse;
use tollbook_gate::known::lookup::SetLookup;
use tollbook_gate::payload::PayloadSecret;
use tollbook_policy::PolicyStack;

impl ScenarioGateway {
    pub(super) fn key(&mut self, holder: SetHolder) -> ValueKey {
        let secret = PayloadSecret { generation: 1, key: [0; 32].into() };
        let key = ValueKey::new(holder, secret, [0; 32]);
        if self.state.known.holder_key(holder).is_none() {
            self.change(KnownCommand::KeyPut(holder, key.stored));
        }
        key
    }

    pub(super) fn key_of(&mut self, grant: &GrantId) -> Option<ValueKey> {
        self.state.directory.holder_of(grant).map(|holder| self.key(holder))
    }

    /// An administrator adds a value to a set of a grant's policy. The error says what is wrong.
    pub fn add_value(&mut self, grant: &str, set: &str, value: &str) -> Result<Effect, String> {
        let grant = GrantId(id_of(grant));
        let policy =
            self.state.grants.get(&grant).and_then(|it| self.policies.get(it.policy.as_ref()?));
        let set = policy.and_then(|policy| policy.sets().iter().find(|it| it.name == set));
        let set = set.ok_or("the grant's policy has no set with this name")?.clone();
        let value =
            set.kind.normalize(value).ok_or_else(|| format!("expected {}", set.kind.expected()))?;
        let own = if set.is_shared { None } else { self.state.directory.holder_of(&grant) };
        let values = self.key(own.unwrap_or(SetHolder::Shared)).seal(
            &set.name,
            set.kind,
            None,
            u32::MAX,
            [&*value],
        );
        Ok(self.change(KnownCommand::Add {
            actor: ACTOR.into(),
            source: ValueSource::Administrator,
            values,
        }))
    }

    /// Looks a call's values up, and finds those that it supplies.
    pub(super) fn value_use(
        &mut self,
        grant: GrantId,
        ruled: &mut CallDecision,
        arguments: Option<Value<'_>>,
        digest: [u8; 32],
    ) -> ValueUse {
        let lookup =
            SetLookup { own: self.key_of(&grant), shared: Some(self.key(SetHolder::Shared)) };
        let mut used = ValueUse::default();
        ruled.look_up(&self.state, self.now, grant, &lookup, || Some(digest), &mut used);
        let kinds = learned_kinds(&self.state, &grant, |name, kinds| {
            kinds.extend(self.policies.get(name).into_iter().flat_map(|it| it.learned_kinds()));
        });
        used.supplied =
            lookup.own.map(|key| (key.stored.id, key.supplied(&kinds, arguments.as_slice())));
        used
    }

    pub(super) fn learn(
        &mut self,
        grant: GrantId,
        call: CallId,
        policy: &PolicyStack,
        tool: &str,
        response: String,
        delivery: &Delivery,
    ) -> Option<()> {
        let response = TrustedResponse::of(policy, tool, &response.into(), delivery)?;
        let key = self.key_of(&grant)?;
        for field in response.fields(&key, self.state.grants.get(&grant)?.owner.as_deref()) {
            if let Some(command) = field.command(&self.state, &key, grant, call) {
                self.commit(command);
            }
        }
        Some(())
    }
}
