//! Compares the sets of known values in two policies, and the ways into them.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use super::{Changes, Direction, in_full, member, pointer, value_or_none};
use crate::digest::digest;
use crate::json::Value;

impl Changes {
    /// A set that only one side declares matters through the rules that name it.
    pub(super) fn sets<'d>(&mut self, old: Value<'d>, new: Value<'d>) {
        let both = [old, new].map(|root| root.get("sets"));
        let entries = both.into_iter().flatten().flat_map(Value::entries);
        for name in BTreeSet::from_iter(entries.filter_map(|(name, _)| name.as_str())) {
            let sides = both.map(|sets| sets?.get(&name));
            let direction = match sides {
                [Some(one), Some(two)] if digest(one) == digest(two) => continue,
                [Some(_), Some(_)] => Direction::Changes,
                _ => Direction::Neutral,
            };
            let places = sides.map(|side| side.map(|_| format!("/sets/{name}")));
            let [before, after] = sides.map(value_or_none);
            self.add(
                direction,
                None,
                places.into(),
                format!("set `{name}`: {before} becomes {after}"),
            );
        }
    }

    /// A changed entry of `remember` counts as one that is dropped and one that is added.
    pub(super) fn trusted_fields<'d>(&mut self, tool: &str, old: Value<'d>, new: Value<'d>) {
        let entries =
            |root| member(root, tool, Some("remember")).into_iter().flat_map(Value::elements);
        let missing = |these, others| {
            let own = entries(these).enumerate();
            let own = own.filter(|(_, one)| entries(others).all(|two| digest(two) != digest(*one)));
            Vec::from_iter(
                own.map(|(at, it)| (Some(pointer(tool, &format!("/remember/{at}"))), in_full(it))),
            )
        };
        for (place, entry) in missing(old, new) {
            let text = format!("`remember` dropped: `{entry}`");
            self.add(Direction::Tightens, Some(tool), (place, None), text);
        }
        for (place, entry) in missing(new, old) {
            let text = format!("`remember` added, so results can make values known: `{entry}`");
            self.add(Direction::Loosens, Some(tool), (None, place), text);
        }
    }
}

/// The direction of a change to the calls that a rule matches. If approvers can remember values,
/// matching more calls opens a way into a set that other rules rely on.
pub(super) fn with_remembering(direction: Direction, rule: Value<'_>) -> Direction {
    let mut conditions = rule.get("conditions").into_iter().flat_map(Value::elements);
    let remembers = rule.get("ask").is_some()
        && conditions.any(|it| it.get("op").is_some_and(|op| op.is_str("not_known")));
    if remembers && direction == Direction::Tightens { Direction::Changes } else { direction }
}
