//! Stores what links the hook requests of an AI client, because each may reach another node.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{
    CallContext, CallId, GrantId, HookFact, HookFactKind, HookKey, Micros, SetHolder,
};
use crate::rows::encoding::postcard_key;
use crate::rows::{Rows, row, table};
use crate::table::{KeyTable, StateTable};
use crate::times::micros;
use crate::{State, limits};

/// A fact, and when it was stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredHookFact {
    key: HookKey,
    fact: HookFact,
    #[serde(with = "micros")]
    since: Micros,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct HookFacts {
    facts: Rows<row::Hook>,
    /// The facts of each kind, oldest first. No queue is empty.
    queues: BTreeMap<HookFactKind, KeyTable<(Micros, HookKey)>>,
    /// The same for each holder. These are short.
    of_holders: StateTable<(SetHolder, HookFactKind), BTreeSet<(Micros, HookKey)>>,
}

table! {
    Hook: HookKey => StoredHookFact, in hooks.facts;
    key: b">\x01" + postcard_key;
    codec: value(|stored| stored.key);
    kind: Call;
    archive: Elsewhere;
    insert: |state, entry, _, stored| state.hooks.insert(entry, stored);
}

impl HookFacts {
    pub(crate) fn get(&self, key: &HookKey) -> Option<&StoredHookFact> {
        self.facts.get(key)
    }

    /// The most facts that one kind has.
    pub(crate) fn highest_count(&self) -> usize {
        self.queues.values().map(KeyTable::len).max().unwrap_or(0)
    }

    fn insert(&mut self, entry: &mut Entry, stored: StoredHookFact) {
        let key = stored.key;
        let place = (stored.since, key);
        self.queues.entry(key.kind).or_default().insert(place);
        self.of_holders.get_or_default((key.holder, key.kind)).insert(place);
        self.facts.insert(entry, key, stored);
    }

    fn remove(&mut self, entry: &mut Entry, key: HookKey) {
        let Some(stored) = self.facts.remove(entry, &key) else {
            return;
        };
        let place = (stored.since, key);
        self.queues.entry(key.kind).or_default().remove(&place);
        self.queues.retain(|_, queue| !queue.is_empty());
        let own = self.of_holders.get_or_default((key.holder, key.kind));
        own.remove(&place);
        if own.is_empty() {
            self.of_holders.remove(&(key.holder, key.kind));
        }
    }

    /// Stores or removes a fact. A holder at its limit loses its own oldest fact, so that one
    /// client cannot displace the facts of the others.
    pub(crate) fn put(
        &mut self,
        entry: &mut Entry,
        key: HookKey,
        fact: Option<HookFact>,
        most: usize,
    ) -> CommandStepResult {
        match &fact {
            Some(HookFact::Workspace { .. }) if self.facts.contains_key(&key) => return Ok(DONE),
            Some(HookFact::Conversation(id)) => {
                within("conversation", id.len(), limits::NAME_BYTES)?;
            }
            Some(HookFact::Workspace { .. } | HookFact::Call(..)) | None => {}
        }
        self.remove(entry, key);
        let Some(fact) = fact else { return Ok(DONE) };
        let own = self.of_holders.get(&(key.holder, key.kind));
        let own = own.filter(|queue| queue.len() >= limits::HOOK_FACTS_PER_HOLDER);
        let all = self.queues.get(&key.kind).filter(|queue| queue.len() >= most);
        if let Some(&(_, oldest)) = own.and_then(BTreeSet::first).or_else(|| all?.first()) {
            self.remove(entry, oldest);
        }
        let since = entry.t;
        self.insert(entry, StoredHookFact { key, fact, since });
        Ok(DONE)
    }

    /// Removes one expired fact, if there is any.
    pub(crate) fn forget_expired(&mut self, entry: &mut Entry) {
        let expired = self.queues.values().filter_map(KeyTable::first).find(|(since, key)| {
            let lifetime = match key.kind {
                HookFactKind::Workspace => limits::HOOK_WORKSPACE_US,
                HookFactKind::Call | HookFactKind::Conversation => limits::HOOK_CALL_US,
            };
            entry.t.0.saturating_sub(since.0) >= lifetime
        });
        if let Some(&(_, key)) = expired {
            self.remove(entry, key);
        }
    }

    /// A fact from an earlier hook request.
    #[must_use]
    pub fn fact(&self, key: &HookKey) -> Option<&HookFact> {
        self.get(key).map(|stored| &stored.fact)
    }
}

impl State {
    /// The call under this key and when it was allowed, if it can still get a late outcome.
    #[must_use]
    pub fn unreported_call(&self, key: &HookKey) -> Option<(CallId, Micros)> {
        let stored = self.hooks.get(key)?;
        let HookFact::Call(call, _) = stored.fact else {
            return None;
        };
        self.calls.settled.contains_key(&call).then_some((call, stored.since))
    }

    /// The conversation that a hook of the same user has announced for this MCP call.
    pub(super) fn announced_conversation(
        &self,
        grant: &GrantId,
        context: &CallContext,
    ) -> Option<&str> {
        let id = context.tool_call.as_ref()?;
        if self.hooks.facts.is_empty() {
            return None;
        }
        let key = HookKey::new(
            HookFactKind::Conversation,
            self.directory.holder_of(grant)?,
            id.as_bytes(),
        );
        match self.hooks.fact(&key)? {
            HookFact::Conversation(conversation) => Some(conversation),
            HookFact::Workspace { .. } | HookFact::Call(..) => None,
        }
    }
}
