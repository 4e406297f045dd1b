//! Ties tokens to their senders: the bindings of grants, the keys of sign-ins, and the proofs of
//! possession that are used up.

use alloc::string::String;
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{GrantId, SenderBinding, SenderCommand, SignInAssertion, SignInId, UsedProof};
use crate::effects::{Bound, CommandResult};
use crate::errors::SystemLimit;
use crate::rows::encoding::raw_key;
use crate::rows::{InlineRows, Rows, row, table};
use crate::topics::Topic;
use crate::{State, limits};

/// What the senders of tokens must prove.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SenderTables {
    bindings: Rows<row::Binding>,
    keys: Rows<row::SignInKey>,
    proofs: InlineRows<row::Proof>,
    assertions: Rows<row::Assertion>,
}

table! {
    Binding: GrantId => SenderBinding, in senders.bindings;
    key: b"1b" + raw_key;
    codec: tagged_pair(0);
    kind: Grant;
    archive: WriteOnce;
    topics: |state, id, changed| state.add_grant_topics(*id, changed);
}

table! {
    SignInKey: SignInId => String, in senders.keys;
    key: b"1k" + raw_key;
    codec: tagged_pair(1);
    kind: Session;
    archive: Elsewhere;
    topics: |_, id, changed| changed.insert(Topic::SignIn(*id));
}

table! {
    Proof: UsedProof => (), in senders.proofs;
    key: b"1p" + |proof, bytes| [&bytes[..], &proof.until.0.to_be_bytes(), &proof.hash].concat();
    codec: tagged_pair(2);
    kind: Session;
    archive: Elsewhere;
}

table! {
    Assertion: SignInId => SignInAssertion, in senders.assertions;
    key: b"1a" + raw_key;
    codec: tagged_pair(3);
    kind: Session;
    archive: Elsewhere;
    topics: |_, id, changed| changed.insert(Topic::SignIn(*id));
}

impl SenderTables {
    pub(crate) fn remove_binding(&mut self, entry: &mut Entry, grant: GrantId) {
        self.bindings.remove(entry, &grant);
    }

    pub(crate) fn share_binding(&mut self, from: &Self, grant: GrantId) {
        self.bindings.share(&from.bindings, &grant);
    }

    /// Stores what a sign-in that began with an assertion depends on.
    pub(crate) fn insert_asserted(
        &mut self,
        entry: &mut Entry,
        id: SignInId,
        key: Option<String>,
        assertion: SignInAssertion,
    ) {
        if let Some(key) = key {
            self.keys.insert(entry, id, key);
        }
        self.assertions.insert(entry, id, assertion);
    }

    pub(crate) fn remove_sign_in(&mut self, entry: &mut Entry, id: SignInId) {
        self.keys.remove(entry, &id);
        self.assertions.remove(entry, &id);
    }

    /// Removes a few of the proofs that have expired.
    pub(crate) fn forget_proofs(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_PROOFS {
            let first = self.proofs.first_key_value().map(|(proof, ())| *proof);
            let Some(expired) = first.filter(|proof| proof.until <= entry.t) else {
                return;
            };
            self.proofs.remove(entry, &expired);
        }
    }

    fn use_proof(
        &mut self,
        entry: &mut Entry,
        proof: UsedProof,
        limit: SystemLimit,
    ) -> CommandStepResult {
        self.forget_proofs(entry);
        // Reject expired proofs by the replicated time, because they may have been removed from the
        // set.
        if proof.until <= entry.t || self.proofs.contains_key(&proof) {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        if self.proofs.len() >= limit.max {
            return Err(CommandResult::Full(limit));
        }
        self.proofs.insert(entry, proof, ());
        Ok(DONE)
    }

    /// What the sender of this grant's own token must prove, if anything.
    #[must_use]
    pub fn binding(&self, grant: &GrantId) -> Option<&SenderBinding> {
        self.bindings.get(grant)
    }

    /// The thumbprint of the key without which this sign-in's tokens do not work.
    #[must_use]
    pub fn sign_in_key(&self, id: &SignInId) -> Option<&str> {
        self.keys.get(id).map(String::as_str)
    }

    /// What this sign-in depends on, if it began with an ID-JAG.
    #[must_use]
    pub fn sign_in_assertion(&self, id: &SignInId) -> Option<&SignInAssertion> {
        self.assertions.get(id)
    }

    /// Whether this proof was used. It may have expired.
    #[must_use]
    pub fn has_used_proof(&self, proof: &UsedProof) -> bool {
        self.proofs.contains_key(proof)
    }

    pub(crate) fn binding_fields(&self, grant: &GrantId) -> Vec<(&'static str, String)> {
        let binding = self.binding(grant).cloned().unwrap_or_default();
        Vec::from([
            ("certificate", binding.certificate.unwrap_or_default()),
            ("networks", binding.networks.join(", ")),
        ])
    }
}

impl State {
    pub(crate) fn sender_command(
        &mut self,
        entry: &mut Entry,
        command: SenderCommand,
    ) -> CommandStepResult {
        match command {
            SenderCommand::Bind { actor, grant, binding } => {
                self.bind(entry, &actor, grant, binding)
            }
            SenderCommand::Redeem { key, id, proof, grant, terms } => {
                within("key", key.len(), limits::NAME_BYTES)?;
                let result = self.redeem(entry, id, proof, grant, terms)?;
                if self.sign_ins.get(&id).is_some() {
                    self.senders.keys.insert(entry, id, key);
                }
                Ok(result)
            }
            SenderCommand::UseProof(proof) => {
                self.senders.use_proof(entry, proof, self.limit(Bound::UsedProofs))
            }
        }
    }

    fn bind(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: GrantId,
        binding: SenderBinding,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let certificate = binding.certificate.as_ref().map_or(0, String::len);
        within("certificate", certificate, limits::SUBJECT_BYTES)?;
        within("networks", binding.networks.len(), limits::NETWORKS)?;
        for network in &binding.networks {
            within("network", network.len(), limits::NAME_BYTES)?;
        }
        let mut grant = self.grants.get(&id).ok_or(CommandResult::NotFound)?.clone();
        let revision = grant.revision;
        if grant.revoked_at.is_some() || !grant.has_token() {
            return Err(CommandResult::Conflict { revision });
        }
        if self.senders.binding(&id).cloned().unwrap_or_default() == binding {
            let changed = false;
            return Ok(CommandResult::Put { revision, changed });
        }
        let old = self.grant_fields(&id);
        self.senders.remove_binding(entry, id);
        if !binding.is_empty() {
            self.senders.bindings.insert(entry, id, binding);
        }
        grant.revision = revision.saturating_add(1);
        let parts = self.parts_of(&grant).map(|(_, part)| part);
        let parts = Vec::from_iter(parts.filter(|part| part.is_part()).cloned());
        let result = self.grant_change_from(entry, actor, AdminAction::GrantPut, old, grant);
        // New revisions make calls stale if they were checked against the old binding.
        for mut part in parts {
            part.revision = part.revision.saturating_add(1);
            self.grant_change(entry, actor, AdminAction::GrantPut, part);
        }
        Ok(result)
    }
}
