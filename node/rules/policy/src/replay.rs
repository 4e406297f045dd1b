//! Evaluates a recorded call again when some or all of its argument values were not stored.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::compile::{Plan, Policy};

use crate::fold::folded;
use crate::json::Value;
use crate::model::Amount;
use crate::model::RuleSubject;
use crate::partial_value::PartialValue;
use crate::path::{Path, PathStep};
use crate::verdict::Charge;

/// The only key of the object that stands for an omitted argument in a payload.
const OMITTED: &str = "tollbook_omitted_bytes";

/// Whether a captured argument only stands for one that its policy has omitted.
pub fn is_omitted(argument: Value<'_>) -> bool {
    argument.get(OMITTED).is_some()
}

pub(crate) fn paths_of(plan: &Plan) -> impl Iterator<Item = &Path> {
    let conditions = plan.conditions().filter(|one| one.seen().is_none() && !one.is_on_input());
    let amounts = plan.limits.iter().filter_map(|limit| match &limit.amount {
        Amount::From(path) | Amount::Bytes(path) | Amount::Read(path, _) => Some(path),
        Amount::Fixed(_) => None,
    });
    let subjects = plan.deferred.iter().filter_map(|rule| rule.subject.as_deref());
    let marks = plan.marks.iter().flat_map(|(_, mark)| &mark.paths);
    conditions
        .map(|one| &one.path)
        .chain(amounts)
        .chain(subjects.flat_map(RuleSubject::paths))
        .chain(marks)
}

impl Policy {
    /// Builds substitute arguments that this policy evaluates exactly like the real ones. `keys`
    /// lists all top-level keys, if the record has them, and `clear` has paths with their JSON
    /// values. Returns `None` if that is not enough information.
    pub fn substitute_arguments(
        &self,
        tool: &str,
        keys: Option<&[String]>,
        clear: &[(String, String)],
    ) -> Option<String> {
        let own = self.plan(tool);
        if !self.shows(tool) || own.is_some_and(|plan| plan.deny.is_some()) {
            return Some("{}".into());
        }
        let mut known = PartialValue::default();
        known
            .members
            .extend(keys.into_iter().flatten().map(|key| (key.clone(), PartialValue::default())));
        for (path, json) in clear {
            known.set(&Path::parse(path).ok()?.steps, json);
        }
        let is_absent = |path: &Path| match (keys, path.steps.first()) {
            (Some(keys), Some(PathStep::Key { folded: wanted, .. })) => {
                keys.iter().all(|key| folded(key) != **wanted)
            }
            _ => false,
        };
        let needs_all = self.needs_schema(tool)
            || (keys.is_none() && own.is_some_and(|plan| plan.only.is_some()));
        let mut paths = own.into_iter().chain([&self.star]).flat_map(paths_of);
        let is_enough = (!needs_all || known.json.is_some())
            && paths.all(|path| known.answers(&path.steps) || is_absent(path));
        is_enough.then(|| {
            let mut text = String::new();
            known.write(&mut text);
            text
        })
    }

    /// The arguments as they are captured: of each that the tool's `omit` names, only the size.
    pub fn without_omitted(&self, tool: &str, arguments: Value<'_>) -> String {
        let keys = self.audit.omitted.get(tool);
        let members = arguments.entries().map(|(key, value)| {
            let name = key.as_str().map(|name| folded(&name));
            if name.zip(keys).is_some_and(|(name, keys)| keys.contains(&*name)) {
                format!("{}:{{\"{OMITTED}\":{}}}", key.raw(), value.raw().len())
            } else {
                format!("{}:{}", key.raw(), value.raw())
            }
        });
        format!("{{{}}}", Vec::from_iter(members).join(","))
    }

    /// Whether this policy's decision can depend on an argument that a payload has omitted.
    pub fn reads_omitted(&self, tool: &str, captured: Value<'_>) -> bool {
        let omitted = captured.entries().filter(|(_, value)| is_omitted(*value));
        omitted.filter_map(|(key, _)| key.as_str()).any(|key| {
            let mut paths = self.plan(tool).into_iter().chain([&self.star]).flat_map(paths_of);
            self.needs_schema(tool)
                || paths.any(|path| match path.steps.first() {
                    Some(PathStep::Key { folded: read, .. }) => **read == folded(&key),
                    Some(PathStep::Index(_) | PathStep::Every) | None => true,
                })
        })
    }

    /// The charges of a call of this tool if it passes. Those that depend on arguments are `None`.
    pub fn possible_charges(&self, tool: &str) -> Vec<Charge> {
        self.plan(tool)
            .into_iter()
            .chain([&self.star])
            .flat_map(|plan| &plan.limits)
            .map(|limit| Charge {
                limit: limit.row,
                amount: match limit.amount {
                    Amount::Fixed(amount) => limit.conditions.is_empty().then_some(amount),
                    Amount::From(_) | Amount::Bytes(_) | Amount::Read(..) => None,
                },
            })
            .collect()
    }
}
