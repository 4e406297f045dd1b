//! Selects the records that a report covers.

use std::collections::{BTreeMap, BTreeSet};

use super::EvidenceQuery;
use super::events::NotableEvent;
use super::passes::each;
use super::subject::EvidenceSubject;
use tollbook_audit::dir::{LogFolder, LogRecord};
use tollbook_audit::read::fields::Fields;
use tollbook_audit::read::{RecordKind, RecordText, RecordView};
use tollbook_audit::record::Micros;
use tollbook_audit::users::{AmbiguousUser, UserDirectory};

/// The filter of a report. Texts are escaped as in records, so they can be compared as bytes.
#[derive(Clone, Debug)]
pub(super) struct EvidenceScope {
    /// The IDs of the selected grants; `None` selects all.
    grants: Option<BTreeSet<String>>,
    /// The policies and servers that those grants' calls used.
    policies: BTreeSet<String>,
    servers: BTreeSet<String>,
    /// Set if the user's own roles and sign-ins are shown too.
    account: Option<EvidenceSubject>,
    pub(super) note: Option<String>,
    pub(super) ambiguity: Option<AmbiguousUser>,
    /// The grants are known up to this record. A running node may have written more since.
    known_to: u64,
    from: Micros,
    pub(super) until: Micros,
}

impl EvidenceScope {
    /// Looks through the whole log for the wanted grants, since a name may be used again and most
    /// records have only the ID.
    pub(super) fn find(dir: &LogFolder, wanted: &EvidenceQuery) -> Self {
        let mut scope = Self {
            grants: None,
            policies: BTreeSet::new(),
            servers: BTreeSet::new(),
            account: None,
            note: None,
            ambiguity: None,
            known_to: u64::MAX,
            from: wanted.from.unwrap_or(Micros(0)),
            until: wanted.until.unwrap_or(Micros(u64::MAX)),
        };
        if !wanted.is_filtered() {
            return scope;
        }
        let mut directory = UserDirectory::default();
        // By grant: the policies and the servers of its calls.
        let mut used = BTreeMap::<String, [BTreeSet<String>; 2]>::new();
        // A grant has one name, but a log that is under investigation may give it several.
        let name = if wanted.user.is_none() { wanted.grant.as_deref() } else { None };
        let mut named = BTreeSet::<String>::new();
        scope.known_to = 0;
        let read = each(dir, 0..u64::MAX, |LogRecord { index, bytes, .. }| {
            scope.known_to = index + 1;
            directory.add(index, bytes);
            if RecordKind::Intent.is_of(bytes)
                && let fields = Fields::of(str::from_utf8(bytes).unwrap_or_default())
                && let Some(grant) = fields.text("grant")
            {
                if let Some((label, name)) = fields.text("label").zip(name)
                    && tollbook_audit::is_of_grant(&label.decode(), name)
                {
                    named.insert(grant.raw().into());
                }
                let [policies, servers] = used.entry(grant.raw().into()).or_default();
                let policy = fields.object("policy").and_then(|of| of.text("name"));
                policies.extend(policy.map(|text| text.raw().into()));
                policies.extend(
                    fields.rows("guardrails").filter_map(|row| Some(row.first()?.raw().into())),
                );
                servers.extend(fields.text("server").map(|text| text.raw().into()));
            }
            Ok(())
        });
        // Ignore a read error: the pass that computes the totals reports it.
        read.unwrap_or_default();
        let subject = EvidenceSubject::of(directory, wanted);
        scope.ambiguity = subject.as_ref().err().cloned();
        let mut subject = subject.unwrap_or_default();
        subject.grants.extend(named);
        for [policies, servers] in subject.grants.iter().filter_map(|id| used.remove(id)) {
            scope.policies.extend(policies);
            scope.servers.extend(servers);
        }
        (scope.grants, scope.note) = (Some(subject.grants.clone()), subject.note());
        scope.account = wanted.grant.is_none().then_some(subject);
        scope
    }

    /// Whether a grant was asked for that no record names.
    pub(super) fn is_unnamed(&self) -> bool {
        self.grants.as_ref().is_some_and(BTreeSet::is_empty)
    }

    pub(super) fn is_in_time(&self, t: Micros) -> bool {
        self.from <= t && t < self.until
    }

    /// Whether a record belongs to the wanted grants, changes what they may do, or is an event
    /// that concerns all grants.
    pub(super) fn touches(&self, index: u64, view: &RecordView<'_>, record: &str) -> bool {
        if index >= self.known_to {
            return false;
        }
        if NotableEvent::of(view, record).is_some_and(|event| event.kind.concerns_all()) {
            return true;
        }
        match view.kind {
            RecordKind::Approval
            | RecordKind::Connection
            | RecordKind::DenyAuth
            | RecordKind::Erase
            | RecordKind::Intent
            | RecordKind::List
            | RecordKind::Newer
            | RecordKind::Outcome
            | RecordKind::Refused => {
                let of = |grants: &BTreeSet<String>| {
                    view.grant.is_some_and(|id| grants.contains(id.raw()))
                };
                self.grants.as_ref().is_none_or(of)
            }
            RecordKind::Admin => self.grants.as_ref().is_none_or(|grants| {
                let fields = Fields::of(record);
                let target = fields.text("target").map_or("", RecordText::raw);
                let changed =
                    [("grant_", grants), ("policy_", &self.policies), ("server_", &self.servers)];
                let mut changed = changed.into_iter();
                let is_users =
                    |it: &EvidenceSubject| it.is_own_account(index, view, &fields) == Some(true);
                changed.any(|(action, ids)| acts_on(&fields, action) && ids.contains(target))
                    || acts_on(&fields, "guardrails_")
                    || self.account.as_ref().is_some_and(is_users)
            }),
            RecordKind::Access
            | RecordKind::Baseline
            | RecordKind::Census
            | RecordKind::Clock
            | RecordKind::Config
            | RecordKind::Genesis
            | RecordKind::Key
            | RecordKind::Manifest
            | RecordKind::Node
            | RecordKind::Prune
            | RecordKind::Seal
            | RecordKind::Software
            | RecordKind::State
            | RecordKind::Text => false,
        }
    }
}

fn acts_on(fields: &Fields<'_>, what: &str) -> bool {
    let action = fields.text("action");
    action.is_some_and(|action| action.raw().starts_with(what))
}
