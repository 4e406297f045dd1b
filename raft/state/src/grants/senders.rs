//! Ties tokens to their senders: the bindings of grants, the keys of sign-ins, and the proofs of
//! possession that are used up.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::entry::Entry;
use crate::command::{GrantId, SenderBinding, SenderCommand, SignInAssertion, SignInId, UsedProof};
use crate::effects::{Bound, CommandResult};
use crate::errors::SystemLimit;
use crate::rows::{Row, SenderRow};
use crate::table::{KeyTable, StateTable};
use crate::{State, limits};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SenderTables {
    bindings: StateTable<GrantId, SenderBinding>,
    keys: StateTable<SignInId, String>,
    pub(crate) proofs: KeyTable<UsedProof>,
    assertions: StateTable<SignInId, SignInAssertion>,
}

/// A row's stored value. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredSender {
    Binding(GrantId, SenderBinding),
    Key(SignInId, String),
    Proof(UsedProof),
    Assertion(SignInId, SignInAssertion),
}

impl SenderTables {
    pub(crate) fn insert(&mut self, stored: StoredSender) -> Row {
        Row::Sender(match stored {
            StoredSender::Binding(grant, binding) => {
                self.bindings.insert(grant, binding);
                SenderRow::Binding(grant)
            }
            StoredSender::Key(id, key) => {
                self.keys.insert(id, key);
                SenderRow::Key(id)
            }
            StoredSender::Proof(proof) => {
                self.proofs.insert(proof);
                SenderRow::Proof(proof)
            }
            StoredSender::Assertion(id, assertion) => {
                self.assertions.insert(id, assertion);
                SenderRow::Assertion(id)
            }
        })
    }

    pub(crate) fn get(&self, row: SenderRow) -> Option<StoredSender> {
        Some(match row {
            SenderRow::Binding(id) => StoredSender::Binding(id, self.bindings.get(&id)?.clone()),
            SenderRow::Key(id) => StoredSender::Key(id, self.keys.get(&id)?.clone()),
            SenderRow::Proof(proof) => {
                self.proofs.contains(&proof).then_some(StoredSender::Proof(proof))?
            }
            SenderRow::Assertion(id) => {
                StoredSender::Assertion(id, self.assertions.get(&id)?.clone())
            }
        })
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, row: SenderRow) {
        let existed = match row {
            SenderRow::Binding(grant) => self.bindings.remove(&grant).is_some(),
            SenderRow::Key(id) => self.keys.remove(&id).is_some(),
            SenderRow::Proof(proof) => self.proofs.remove(&proof),
            SenderRow::Assertion(id) => self.assertions.remove(&id).is_some(),
        };
        if existed {
            entry.touch(Row::Sender(row));
        }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        let bindings = self.bindings.keys().copied().map(SenderRow::Binding);
        let keys = self.keys.keys().copied().map(SenderRow::Key);
        let proofs = self.proofs.iter().copied().map(SenderRow::Proof);
        let assertions = self.assertions.keys().copied().map(SenderRow::Assertion);
        bindings.chain(keys).chain(proofs).chain(assertions).map(Row::Sender)
    }

    /// Removes a few of the proofs that have expired.
    pub(crate) fn forget_proofs(&mut self, entry: &mut Entry) {
        for _ in 0..limits::FORGET_PROOFS {
            let first = self.proofs.first().copied();
            let Some(expired) = first.filter(|proof| proof.until <= entry.t) else {
                return;
            };
            self.remove(entry, SenderRow::Proof(expired));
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
        if proof.until <= entry.t || self.proofs.contains(&proof) {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        if self.proofs.len() >= limit.max {
            return Err(CommandResult::Full(limit));
        }
        let row = self.insert(StoredSender::Proof(proof));
        entry.touch(row);
        Ok(DONE)
    }
}

impl State {
    /// What the sender of this grant's own token must prove, if anything.
    #[must_use]
    pub fn binding(&self, grant: &GrantId) -> Option<&SenderBinding> {
        self.senders.bindings.get(grant)
    }

    /// The thumbprint of the key without which this sign-in's tokens do not work.
    #[must_use]
    pub fn sign_in_key(&self, id: &SignInId) -> Option<&str> {
        self.senders.keys.get(id).map(String::as_str)
    }

    /// What this sign-in depends on, if it began with an ID-JAG.
    #[must_use]
    pub fn sign_in_assertion(&self, id: &SignInId) -> Option<&SignInAssertion> {
        self.senders.assertions.get(id)
    }

    /// Whether this proof was used. It may have expired.
    #[must_use]
    pub fn has_used_proof(&self, proof: &UsedProof) -> bool {
        self.senders.proofs.contains(proof)
    }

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
                if self.sign_in(&id).is_some() {
                    entry.touch(self.senders.insert(StoredSender::Key(id, key)));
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
        let mut grant = self.grant(&id).ok_or(CommandResult::NotFound)?.clone();
        let revision = grant.revision;
        if grant.revoked_at.is_some() || !grant.has_token() {
            return Err(CommandResult::Conflict { revision });
        }
        if self.binding(&id).cloned().unwrap_or_default() == binding {
            let changed = false;
            return Ok(CommandResult::Put { revision, changed });
        }
        let old = self.grant_fields(&id);
        self.senders.remove(entry, SenderRow::Binding(id));
        if !binding.is_empty() {
            entry.touch(self.senders.insert(StoredSender::Binding(id, binding)));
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

    pub(crate) fn binding_fields(&self, grant: &GrantId) -> Vec<(&'static str, String)> {
        let binding = self.binding(grant).cloned().unwrap_or_default();
        Vec::from([
            ("certificate", binding.certificate.unwrap_or_default()),
            ("networks", binding.networks.join(", ")),
        ])
    }
}
