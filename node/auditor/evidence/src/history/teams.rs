//! The teams of objects, and the guardrails on a server, at any point of the audit log.

use std::collections::BTreeSet;

use tollbook_policy::FormerMark;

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
        if self.is_partial {
            None
        } else {
            self.setting(ObjectKind::TeamObject, &[kind, key], index)
        }
    }

    /// The namespace of a team's counters and marks. `None` means unknown.
    pub(crate) fn namespace_of<'s>(&'s self, team: &'s str, index: u64) -> Option<&'s str> {
        let known = self.state(ObjectKind::Team, team, index).0.fields()?;
        Some(known.get("namespace").unwrap_or(team))
    }

    /// The marks that a policy still found at the time `t` in the namespaces from before its moves.
    pub(crate) fn former_marks(&self, policy: &str, index: u64, t: u64) -> Vec<FormerMark> {
        let prefix = format!("marks/{policy}/");
        let objects = self.objects.get(&ObjectKind::TeamObject).into_iter();
        let keys = objects.flat_map(|all| all.range(prefix.clone()..)).map(|(key, _)| key);
        let mut marks = Vec::new();
        for (key, name) in keys.map_while(|key| Some((key, key.strip_prefix(&prefix)?))) {
            let fields = self.state(ObjectKind::TeamObject, key, index).0.fields();
            let texts = fields.and_then(|it| it.get("namespaces")).unwrap_or_default().split(' ');
            for (namespace, until) in texts.filter_map(|text| text.split_once(':')) {
                let namespace = Some(namespace.to_owned()).filter(|it| !it.is_empty());
                let is_active = until.parse::<u64>().is_ok_and(|until| t < until);
                marks.extend(is_active.then(|| FormerMark { name: name.to_owned(), namespace }));
            }
        }
        marks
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
