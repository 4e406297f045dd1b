//! The objects that a plan depends on. A change of any other does not make it stale.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::Configuration;
use tollbook_audit::actions::ObjectKind;
use tollbook_state::command::Command;
use tollbook_state::{NamedObject, State, limits};

/// The objects that the commands read or would change, and then those of the files, as `KIND/NAME`.
pub(super) fn objects(
    whole: &State,
    team: Option<&str>,
    files: &Configuration,
    commands: &[Command],
) -> Vec<String> {
    let behind = whole.objects_behind(commands, team);
    let unchanged = in_files(whole, team, files).into_iter().filter(|it| !behind.contains(it));
    // Past the limit, a change of an object that the plan leaves alone goes unnoticed.
    let room = limits::PLAN_OBJECTS.saturating_sub(behind.len());
    behind.iter().cloned().chain(unchanged.take(room)).map(|object| object.key()).collect()
}

fn in_files(whole: &State, team: Option<&str>, files: &Configuration) -> BTreeSet<NamedObject> {
    fn named<'a, T: 'a>(
        kind: ObjectKind,
        sections: impl IntoIterator<Item = &'a BTreeMap<String, T>>,
    ) -> impl Iterator<Item = NamedObject> {
        sections.into_iter().flat_map(BTreeMap::keys).map(move |name| NamedObject::new(kind, name))
    }
    let mut objects = BTreeSet::new();
    objects.extend(named(ObjectKind::Server, [&files.servers]));
    objects.extend(named(ObjectKind::Tool, [&files.servers]));
    objects.extend(named(ObjectKind::Policy, [&files.policies]));
    objects.extend(named(ObjectKind::Shadow, &files.shadows));
    objects.extend(named(ObjectKind::Role, [&files.roles]));
    objects.extend(named(ObjectKind::Check, [&files.checks]));
    objects.extend(named(ObjectKind::Issuer, [&files.issuers]));
    objects.extend(named(ObjectKind::Destination, [&files.destinations]));
    objects.extend(named(ObjectKind::Team, &files.teams));
    objects.extend(named(ObjectKind::Guardrails, &files.guardrails));
    for name in files.grants.keys() {
        objects.insert(NamedObject::new(ObjectKind::Grant, name));
        let parts = whole.grants.by_label(name).into_iter().flat_map(|grant| whole.parts_of(grant));
        objects.extend(parts.map(|(_, part)| NamedObject::new(ObjectKind::Grant, &part.label)));
    }
    for name in files.sets.iter().flat_map(BTreeMap::keys) {
        let stored = team.map_or_else(|| name.clone(), |it| tollbook_policy::team_set(it, name));
        objects.insert(NamedObject::new(ObjectKind::Set, stored));
    }
    let settings = [
        (ObjectKind::Scim, files.scim.is_some()),
        (ObjectKind::Capture, files.settings.is_some()),
        (ObjectKind::Retention, files.settings.is_some()),
        (ObjectKind::TwoPerson, files.settings.is_some()),
    ];
    objects.extend(settings.into_iter().filter(|it| it.1).map(|it| NamedObject::new(it.0, "")));
    let rules = NamedObject::new(ObjectKind::SsoRules, team.unwrap_or_default());
    objects.extend(files.sso.is_some().then_some(rules));
    objects
}
