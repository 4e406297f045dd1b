//! The teams of objects, and the guardrails on a server, at any point of the audit log.

use std::collections::BTreeSet;

use super::{History, ObjectKind, ObjectState};

impl History {
    /// A field of an object that has records only while it is set. The outer `None` means unknown.
    #[expect(clippy::option_option, reason = "unknown is not the same as not set")]
    fn setting(&self, kind: ObjectKind, key: &[&str], index: u64) -> Option<Option<&str>> {
        if !self.objects.contains_key(&kind) {
            return self.is_complete().then_some(None);
        }
        match self.state(kind, &key.join("/"), index).0 {
            ObjectState::Exists(object) => {
                Some(object.get("team").or_else(|| object.get("policies")))
            }
            ObjectState::Absent => Some(None),
            ObjectState::Unknown => None,
        }
    }

    /// The team of a `server` or a `policy`. The outer `None` means unknown.
    #[expect(clippy::option_option, reason = "unknown is not the same as central")]
    pub(crate) fn team_of(&self, kind: &str, key: &str, index: u64) -> Option<Option<&str>> {
        self.setting(ObjectKind::TeamObject, &[kind, key], index).filter(|_| !self.is_partial)
    }

    /// The guardrails that the records show on a server. A partial export shows none, because it
    /// may lack the record that detached one.
    pub(crate) fn guardrails_on(&self, server: &str, index: u64) -> BTreeSet<&str> {
        if self.is_partial || !self.objects.contains_key(&ObjectKind::Guardrails) {
            return BTreeSet::new();
        }
        let team = self.team_of("server", server, index).flatten().map(|team| ["team", team]);
        let own = ["server", server];
        let scopes = [&["all"][..], &own].into_iter().chain(team.as_ref().map(|it| &it[..]));
        let lists =
            scopes.filter_map(|scope| self.setting(ObjectKind::Guardrails, scope, index)?);
        lists.flat_map(|names| names.split(", ")).collect()
    }
}
