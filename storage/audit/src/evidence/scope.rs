//! Selects the records that a report covers.

use std::collections::BTreeSet;
use std::path::Path;
use std::string::String;

use super::{EvidenceQuery, each, parse};
use crate::read::{RecordKind, RecordText, RecordView};
use crate::record::Micros;

use crate::dir::partial::links::{GrantNames, names_user};
use crate::read::fields::Fields;

/// Texts are as records spell them, so that equal ones are equal bytes.
#[derive(Clone, Debug)]
pub(super) struct EvidenceScope {
    /// Ids of the wanted grants; `None`: of all.
    grants: Option<BTreeSet<String>>,
    /// Policies that decided for them, and servers that they called.
    policies: BTreeSet<String>,
    servers: BTreeSet<String>,
    /// The user whose own roles and sign-ins are shown too.
    user: Option<String>,
    from: Micros,
    until: Micros,
}

impl EvidenceScope {
    /// Looks through the whole log for the wanted grants, since a name may be used again and most
    /// records have only the ID.
    pub(super) fn find(dir: &Path, wanted: &EvidenceQuery, end: u64) -> Self {
        let mut scope = Self {
            grants: None,
            policies: BTreeSet::new(),
            servers: BTreeSet::new(),
            user: wanted.user.clone().filter(|_| wanted.grant.is_none()),
            from: wanted.from.unwrap_or(Micros(0)),
            until: wanted.until.unwrap_or(Micros(u64::MAX)),
        };
        if !wanted.is_filtered() {
            return scope;
        }
        let mut grants = BTreeSet::new();
        let read = each(dir, 0..end, |_, record| {
            if let Some((text, view)) = parse(record) {
                scope.look(wanted, &mut grants, &view, &Fields::of(text));
            }
            Ok(())
        });
        // Where reading ends early, counting does too, and says so.
        read.unwrap_or_default();
        scope.grants = Some(grants);
        scope
    }

    fn look(
        &mut self,
        wanted: &EvidenceQuery,
        grants: &mut BTreeSet<String>,
        view: &RecordView<'_>,
        fields: &Fields<'_>,
    ) {
        let Some(names) = GrantNames::of(view, fields) else {
            return;
        };
        let id = view.grant.or_else(|| fields.text("target"));
        let id = id.map_or("", RecordText::raw);
        if names.matches(wanted.grant.as_deref(), wanted.user.as_deref()) {
            grants.insert(id.into());
        }
        if view.kind == RecordKind::Intent && grants.contains(id) {
            let policy = fields.object("policy").and_then(|of| of.text("name"));
            self.policies.extend(policy.map(|text| text.raw().into()));
            let server = fields.text("server");
            self.servers.extend(server.map(|text| text.raw().into()));
        }
    }

    /// Whether a grant was asked for that no record names.
    pub(super) fn is_nobody(&self) -> bool {
        self.grants.as_ref().is_some_and(BTreeSet::is_empty)
    }

    pub(super) fn is_in_time(&self, t: Micros) -> bool {
        self.from <= t && t < self.until
    }

    /// Whether a record belongs to the wanted grants, or changes what they may do.
    pub(super) fn touches(&self, view: &RecordView<'_>, record: &str) -> bool {
        match view.kind {
            RecordKind::Approval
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
                let changed = [
                    ("grant_", grants),
                    ("policy_", &self.policies),
                    ("server_", &self.servers),
                ];
                let mut changed = changed.into_iter();
                let is_users = |user: &String| names_user(user, view, &fields);
                changed.any(|(action, ids)| acts_on(&fields, action) && ids.contains(target))
                    || self.user.as_ref().is_some_and(is_users)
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
            | RecordKind::State
            | RecordKind::Text => false,
        }
    }
}

fn acts_on(fields: &Fields<'_>, what: &str) -> bool {
    let action = fields.text("action");
    action.is_some_and(|action| action.raw().starts_with(what))
}
