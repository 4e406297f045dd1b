//! Plans shared sets. Files without a `sets` section do not manage them.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::SetConfig;
use tollbook_gate::known::ValueKey;
use tollbook_gate::payload::PayloadSecret;
use tollbook_policy::ValueKind;
use tollbook_policy::team_of_set;
use tollbook_state::command::{HolderKey, SealedDayKey, SetHolder};
use tollbook_state::limits;

use super::declared::DeclaringPolicy;
use super::declared::{DeclaredSets, policy_texts};
use super::operations::{self, SetSnapshot};
use crate::change::checks::shortened;
use crate::declarative::expiry::WantedExpiry;
use crate::declarative::plan::Planner;
use crate::policies::operations::put_by;

/// Values in their normal form.
type WantedValues = BTreeMap<String, Option<WantedExpiry>>;

/// Lets `plan` run before the shared key exists, which only `apply` may create.
pub(crate) fn placeholder_key() -> ValueKey {
    let generation = 0;
    let bytes = [0; 32];
    let stored = HolderKey { id: [0; 16], sealed: SealedDayKey { generation, bytes } };
    ValueKey::derive(SetHolder::Shared, stored, PayloadSecret { generation, key: bytes.into() })
}

impl Planner<'_> {
    /// Call this after the policies are planned.
    pub(crate) fn sets(&mut self) {
        let (Some(wanted), Some(key)) = (&self.wanted.sets, &self.context.values.key) else {
            return;
        };
        let team = self.context.team.as_deref();
        let wanted = BTreeMap::from_iter(
            wanted.iter().map(|(name, it)| (operations::stored_name(team, name), it)),
        );
        for set in SetSnapshot::all(self.state, SetHolder::Shared, self.context.now) {
            if wanted.contains_key(&set.name) || team_of_set(&set.name).0 != team {
                continue;
            } else if self.request.prune {
                let all = Vec::from_iter(set.values.keys().copied());
                self.planned.commands.extend(set.remove(&self.context.actor, key, &all));
            } else {
                self.planned.plan.unmanaged.push(format!("set {}", set.name));
            }
        }
        let declared = self.declared_sets();
        for (name, config) in &wanted {
            let usable = operations::check_name(name);
            self.at(&["sets", name], usable);
            let Some(kind) = self.at(&["sets", name, "kind"], operations::kind_named(&config.kind))
            else {
                continue;
            };
            if let Some(why) =
                declared.missing(name).or_else(|| declared.conflict(name, true, Some(kind)))
            {
                self.warn(format!("{why}, so its values in the files have no effect"));
            }
            let texts = config.values.iter().chain(config.expiring.keys());
            if let Some(warning) = operations::path_warning(kind, texts) {
                self.warn(format!("set `{name}`: {warning}"));
            }
            let values = self.wanted_values(name, kind, config);
            self.make_set_equal(name, kind, values, key);
        }
    }

    /// The sets that policies declare once the plan is applied.
    fn declared_sets(&self) -> DeclaredSets {
        let puts = self.planned.commands.iter().filter_map(put_by);
        let new: BTreeMap<_, _> = puts.map(|put| (put.name.clone(), put.text.clone())).collect();
        let mut texts = policy_texts(self.state);
        texts.retain(|it| !new.contains_key(&it.name));
        let team = || self.context.team.clone();
        texts.extend(new.into_iter().map(|(name, text)| DeclaringPolicy {
            name,
            team: team(),
            text,
        }));
        DeclaredSets::compile(&texts)
    }

    fn wanted_values(&mut self, name: &str, kind: ValueKind, config: &SetConfig) -> WantedValues {
        let now = self.context.now;
        let mut values = WantedValues::new();
        if config.values.len() + config.expiring.len() > limits::SET_VALUES {
            let message = format!("a set has at most {} values; split it", limits::SET_VALUES);
            self.error(&["sets", name], message);
            return values;
        }
        let expiry = config
            .expires
            .as_ref()
            .and_then(|text| self.at(&["sets", name, "expires"], operations::expiry(text, now)));
        for (at, text) in config.values.iter().enumerate() {
            let normal = self.at(
                &["sets", name, "values", &at.to_string()],
                operations::normal_form(kind, text),
            );
            values.extend(normal.map(|normal| (normal, expiry)));
        }
        for (text, expires) in &config.expiring {
            let path = ["sets", name, "expiring", text];
            let expiry = self.at(&path, operations::expiry(expires, now));
            let normal = self.at(&path, operations::normal_form(kind, text));
            if normal.is_some_and(|normal| values.insert(normal, expiry).is_some()) {
                self.error(
                    &path,
                    format!("`{}` is listed twice; keep one expiry", shortened(text)),
                );
            }
        }
        let expired =
            values.extract_if(.., |_, expiry| expiry.is_some_and(|it| it.at <= now)).count();
        if expired > 0 {
            self.warn(format!("set `{name}`: values in the files have expired ({expired})"));
        }
        values
    }

    fn make_set_equal(
        &mut self,
        name: &str,
        kind: ValueKind,
        values: WantedValues,
        key: &ValueKey,
    ) {
        let set = SetSnapshot::of(self.state, SetHolder::Shared, name, self.context.now);
        let mut unwanted: BTreeSet<_> = set.values.keys().copied().collect();
        let mut by_expiry = BTreeMap::<_, Vec<String>>::new();
        for (value, expiry) in values {
            let hash = key.hash(kind, &value);
            let until = expiry.map(|it| it.at);
            unwanted.remove(&hash);
            // A duration never renews a stored value, but it does shorten its life.
            let is_kept = set.values.get(&hash).is_some_and(|stored| match expiry {
                Some(expiry) if !expiry.is_fixed => stored.until.is_some_and(|it| it <= expiry.at),
                Some(_) | None => stored.until == until,
            });
            if !is_kept {
                by_expiry.entry(until).or_default().push(value);
            }
        }
        // Removals come first, to make room.
        let actor = &self.context.actor;
        let commands = &mut self.planned.commands;
        commands.extend(set.remove(actor, key, &Vec::from_iter(unwanted)));
        for (until, values) in by_expiry {
            commands.extend(set.add(actor, key, kind, until, &values));
        }
    }
}
