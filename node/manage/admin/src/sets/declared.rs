//! The sets that policies declare. A value in any other set, or of another kind, has no effect.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_base::suggest::nearest;
use tollbook_policy::{SetDefinition, ValueKind};
use tollbook_state::State;

/// Each declaration, with the name of its policy.
pub(super) struct DeclaredSets {
    pub(super) all: Vec<(String, SetDefinition)>,
    /// For each set's name, the arguments that are looked up in it.
    pub(super) uses: BTreeMap<String, BTreeSet<String>>,
}

/// A policy that may declare sets.
pub(super) struct DeclaringPolicy {
    pub(super) name: String,
    pub(super) team: Option<String>,
    pub(super) text: String,
}

/// The active and shadow policies that may declare sets.
pub(super) fn policy_texts(state: &State) -> Vec<DeclaringPolicy> {
    let active = state.policies.iter().map(|it| (&it.name, &it.text));
    let shadows = state.shadows.iter().map(|it| (&it.name, &it.text));
    let all = active.chain(shadows).filter(|(_, text)| text.contains("\"sets\""));
    let team = |name| state.teams.team_of_policy(name).map(str::to_owned);
    all.map(|(name, text)| DeclaringPolicy {
        name: name.clone(),
        team: team(name),
        text: text.clone(),
    })
    .collect()
}

impl DeclaredSets {
    /// Compiles the policies, so it must not run on the runtime's threads.
    pub(super) fn compile(texts: &[DeclaringPolicy]) -> Self {
        let mut all = Vec::new();
        let mut uses = BTreeMap::<_, BTreeSet<_>>::new();
        for DeclaringPolicy { name, team, text } in texts {
            let Ok(policy) = tollbook_policy::load(text) else { continue };
            for set in policy.sets() {
                let tests = policy.tests_of_set(&set.name).into_iter().map(|(tool, path)| {
                    format!(
                        "{} of {tool}",
                        path.trim_start_matches("args.").trim_end_matches("[*]")
                    )
                });
                let set = set.of_team(team.as_deref());
                uses.entry(set.name.clone()).or_default().extend(tests);
                all.push((name.clone(), set));
            }
        }
        Self { all, uses }
    }

    pub(super) fn named(&self, name: &str) -> impl Iterator<Item = &(String, SetDefinition)> {
        self.all.iter().filter(move |(_, set)| set.name == name)
    }

    pub(super) fn kinds(&self, name: &str, is_shared: bool) -> BTreeSet<ValueKind> {
        let fitting = self.named(name).filter(|(_, set)| set.is_shared == is_shared);
        fitting.map(|(_, set)| set.kind).collect()
    }

    /// A message if no policy declares a set of this name.
    pub(super) fn missing(&self, name: &str) -> Option<String> {
        self.named(name).next().is_none().then(|| {
            let near = nearest(name, self.all.iter().map(|(_, set)| &*set.name));
            let near = near.map(|near| format!(" (did you mean `{near}`?)"));
            format!("no policy declares the set `{name}`{}", near.unwrap_or_default())
        })
    }

    /// A message if policies declare the set, but all of them differently.
    pub(super) fn conflict(
        &self,
        name: &str,
        is_shared: bool,
        kind: Option<ValueKind>,
    ) -> Option<String> {
        let differences = |set: &SetDefinition| {
            (set.is_shared != is_shared, kind.is_some_and(|kind| kind != set.kind))
        };
        let (policy, set) = self.named(name).min_by_key(|(_, set)| differences(set))?;
        let how = match differences(set) {
            (false, false) => return None,
            (false, true) => format!("with the kind `{}`", set.kind.name()),
            (true, _) if set.is_shared => "as shared".to_owned(),
            (true, _) => "for each user".to_owned(),
        };
        Some(format!("policy `{policy}` declares the set `{name}` {how}"))
    }
}
