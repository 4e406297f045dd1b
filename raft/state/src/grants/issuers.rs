//! Trusted issuers, and the grants that are used with their JWTs in place of a token.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::hex;

use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminChange;
use crate::audit::describe::{DescribedFields, redact};
use crate::audit::entry::Entry;
use crate::codec::{decode, encode};
use crate::command::GrantPut;
use crate::command::{
    Command, GrantId, IssuerCommand, IssuerKeys, IssuerProof, IssuerSettings, Micros,
};
use crate::effects::{Bound, CommandResult, Unauthorised};
use crate::rows::encoding::raw_key;
use crate::rows::{Grant, InlineRows, row, table};
use crate::topics::Topic;
use crate::{State, limits};

/// An issuer whose JWTs are accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustedIssuer {
    pub name: String,
    /// The index of the audit record of the last change. It never repeats, even if the issuer is
    /// removed and added again.
    pub revision: u64,
    pub settings: IssuerSettings,
    /// For each subject with a rule, the oldest revision whose proofs still hold. So a change for
    /// one subject does not interrupt the others.
    subjects: BTreeMap<String, u64>,
}

impl TrustedIssuer {
    /// The oldest revision whose proofs for `subject` would hold under the settings `new`.
    fn keeps(&self, subject: &str, new: &IssuerSettings) -> Option<u64> {
        let old = &self.settings;
        let keeps_keys = match (&old.keys, &new.keys) {
            (IssuerKeys::Inline(old), IssuerKeys::Inline(new)) => {
                old.iter().all(|key| new.contains(key))
            }
            (old_keys, new_keys) => old_keys == new_keys && old.ca == new.ca,
        };
        // The first rule that matches decides, so only rules at the end change no decision.
        let mut new_rules = new.rules_of(subject);
        let is_kept = keeps_keys
            && (&old.issuer, old.usage, &old.audience) == (&new.issuer, new.usage, &new.audience)
            && old.max_lifetime_seconds <= new.max_lifetime_seconds
            && old.rules_of(subject).all(|rule| new_rules.next() == Some(rule));
        if is_kept { self.subjects.get(subject).copied() } else { None }
    }

    /// The settings as JSON, without the parts of a URL that may be secret, and their digest.
    pub(crate) fn text(&self) -> (String, [u8; 32]) {
        let mut settings = self.settings.clone();
        if let IssuerKeys::Url(url) = &mut settings.keys {
            *url = redact::url(url);
        }
        let text = serde_json::to_string(&settings).unwrap_or_default();
        let digest = Sha256::digest(&text).into();
        (text, digest)
    }
}

impl Grant {
    /// The name of the issuer that this grant was created for. Such a grant has no token. For a
    /// part, ask [`State::token_holder`].
    #[must_use]
    pub fn issuer(&self) -> Option<&str> {
        GrantPut::issuer_in(&self.token, &self.options)
    }
}

/// The trusted issuers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IssuerTable {
    rows: InlineRows<row::Issuer>,
}

table! {
    Issuer: String => Arc<TrustedIssuer>, in issuers.rows;
    key: b"%" + raw_key;
    codec: custom(|_, issuer| encode(&**issuer), |row| {
        decode(row).map(|issuer: TrustedIssuer| (issuer.name.clone(), Arc::new(issuer)))
    });
    kind: Issuer;
    archive: Private(|_| None);
    topics: |_, _, changed| changed.insert(Topic::All);
}

impl IssuerTable {
    /// A trusted issuer by name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<TrustedIssuer>> {
        self.rows.get(name)
    }

    /// All trusted issuers, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TrustedIssuer>> {
        self.rows.values()
    }

    /// The commands that restore all trusted issuers.
    #[must_use]
    pub fn restore_commands(&self, actor: &str) -> Vec<Command> {
        let puts = self.iter().map(|issuer| IssuerCommand::Put {
            actor: actor.into(),
            name: issuer.name.clone(),
            settings: issuer.settings.clone(),
            expected: 0,
        });
        puts.map(Command::from).collect()
    }

    /// Whether the command only takes access away: it removes an issuer, or all rules of subjects.
    #[must_use]
    pub fn is_narrowed_by(&self, command: &IssuerCommand) -> bool {
        let IssuerCommand::Put { name, settings, .. } = command else {
            return true;
        };
        self.get(name).is_some_and(|old| {
            let mut narrowed = old.settings.clone();
            let is_kept = |subject: &str| settings.rules_of(subject).next().is_some();
            narrowed.rules.retain(|rule| is_kept(&rule.subject));
            narrowed == *settings
        })
    }

    pub(crate) fn fields(&self, name: &str) -> DescribedFields {
        let Some(issuer) = self.get(name) else {
            return DescribedFields::new();
        };
        let settings = &issuer.settings;
        let keys = match &settings.keys {
            IssuerKeys::Discovery => "discovery".into(),
            IssuerKeys::Url(url) => redact::url(url),
            IssuerKeys::Inline(_) => "inline".into(),
        };
        let ca = settings.ca.as_ref().map(|pem| hex(&Sha256::digest(pem)));
        let lifetime = settings.max_lifetime_seconds.to_string();
        Vec::from([
            ("issuer", settings.issuer.clone()),
            ("use", settings.usage.name().into()),
            ("audience", settings.audience.clone()),
            ("keys", keys),
            ("ca_sha256", ca.unwrap_or_default()),
            ("networks", settings.networks.join(", ")),
            ("max_lifetime_seconds", lifetime),
            ("rules", settings.rules.len().to_string()),
            ("digest", hex(&issuer.text().1)),
        ])
    }
}

impl State {
    /// The unrevoked grant with this name, if it was created for this issuer.
    #[must_use]
    pub fn issuer_grant(&self, issuer: &str, name: &str) -> Option<&Grant> {
        self.grants.by_label(name).filter(|grant| grant.issuer() == Some(issuer))
    }

    /// The user whose personal credentials a grant's calls may use. The owner of a grant for an
    /// issuer is only responsible for it: the caller never acts as that user.
    #[must_use]
    pub fn acting_user<'s>(&'s self, grant: &'s Grant) -> Option<&'s str> {
        let is_personal = self.token_holder(grant).issuer().is_none();
        if is_personal { grant.owner.as_deref() } else { None }
    }

    /// Checks that a proof still holds, for a grant or one of its parts.
    pub fn check_proof(
        &self,
        proof: &IssuerProof,
        grant: &Grant,
        now: Micros,
    ) -> Result<(), Unauthorised> {
        let issuer = self.issuers.get(&proof.issuer);
        let since = issuer.and_then(|issuer| issuer.subjects.get(&proof.subject));
        if self.token_holder(grant).issuer() != Some(&proof.issuer) {
            Err(Unauthorised::Unknown)
        } else if since.is_none_or(|since| proof.revision < *since) {
            Err(Unauthorised::Revoked)
        } else if now >= proof.until {
            Err(Unauthorised::Expired)
        } else {
            Ok(())
        }
    }

    /// As [`Self::check_proof`], at admission. A grant for an issuer needs a proof.
    pub(crate) fn check_caller(
        &self,
        proof: Option<&IssuerProof>,
        grant: &GrantId,
        now: Micros,
    ) -> Result<(), Unauthorised> {
        if proof.is_none() && self.issuers.rows.is_empty() {
            return Ok(());
        }
        let grant = self.grants.get(grant).ok_or(Unauthorised::Unknown)?;
        match proof {
            Some(proof) => self.check_proof(proof, grant, now),
            None if self.token_holder(grant).issuer().is_some() => Err(Unauthorised::Unknown),
            None => Ok(()),
        }
    }

    pub(crate) fn issuer_command(
        &mut self,
        entry: &mut Entry,
        command: IssuerCommand,
    ) -> CommandStepResult {
        match command {
            IssuerCommand::Put { actor, name, settings, expected } => {
                self.issuer_put(entry, &actor, &name, settings, expected)
            }
            IssuerCommand::Remove { actor, name } => {
                within("actor", actor.len(), limits::NAME_BYTES)?;
                let before = self.issuers.fields(&name);
                self.issuers.rows.remove(entry, &name).ok_or(CommandResult::NotFound)?;
                self.record_issuer(entry, &actor, AdminAction::IssuerRemove, &name, before);
                Ok(DONE)
            }
            IssuerCommand::List(list, proof) => Ok(self.record_list(entry, &list, Some(&proof))),
        }
    }

    fn issuer_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        settings: IssuerSettings,
        expected: u64,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        within("name", name.len(), limits::ISSUER_NAME_BYTES)?;
        within("rules", settings.rules.len(), limits::ISSUER_RULES)?;
        let bytes = serde_json::to_vec(&settings).map_or(usize::MAX, |json| json.len());
        within("issuer", bytes, limits::ISSUER_BYTES)?;
        let old = self.issuers.get(name);
        let revision = old.map_or(0, |old| old.revision);
        if old.is_some_and(|old| old.settings == settings) {
            let changed = false;
            return Ok(CommandResult::Put { revision, changed });
        }
        if expected != revision {
            return Err(CommandResult::Conflict { revision });
        }
        if old.is_none() && self.is_full(Bound::Issuers) {
            return Err(self.full(Bound::Issuers));
        }
        let revision = self.next_index(entry);
        let subjects = settings.rules.iter().map(|rule| {
            let kept = old.and_then(|old| old.keeps(&rule.subject, &settings));
            (rule.subject.clone(), kept.unwrap_or(revision))
        });
        let issuer =
            TrustedIssuer { name: name.into(), revision, subjects: subjects.collect(), settings };
        let before = self.issuers.fields(name);
        let (text, digest) = issuer.text();
        self.issuers.rows.insert(entry, name.into(), Arc::new(issuer));
        self.record_issuer(entry, actor, AdminAction::IssuerPut, name, before);
        self.record_text(entry, "issuer", &digest, &text);
        let changed = true;
        Ok(CommandResult::Put { revision, changed })
    }

    fn record_issuer(
        &self,
        entry: &mut Entry,
        actor: &str,
        action: AdminAction,
        name: &str,
        before: DescribedFields,
    ) {
        let change = AdminChange {
            actor,
            action,
            target: name,
            name,
            revision: self.issuers.get(name).map_or(0, |issuer| issuer.revision),
            before: None,
            after: None,
        };
        self.described_change(entry, &(before, self.issuers.fields(name)), &change);
    }
}
