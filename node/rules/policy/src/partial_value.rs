//! Builds a JSON object from the values at some paths.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::json::push_quoted;
use crate::path::PathStep;

/// A partly known value: either its full JSON, or some of its fields.
#[derive(Default)]
pub(crate) struct PartialValue<'a> {
    pub(crate) json: Option<&'a str>,
    pub(crate) members: BTreeMap<String, Self>,
}

impl<'a> PartialValue<'a> {
    /// Sets the JSON at a path, unless that has other steps than keys.
    pub(crate) fn set(&mut self, steps: &[PathStep], json: &'a str) {
        let place = steps.iter().try_fold(self, |at, step| match step {
            PathStep::Key { exact, .. } => {
                Some(at.members.entry(String::from(&**exact)).or_default())
            }
            PathStep::Index(_) | PathStep::Every => None,
        });
        if let Some(place) = place {
            place.json = Some(json);
        }
    }

    pub(crate) fn answers(&self, steps: &[PathStep]) -> bool {
        self.json.is_some()
            || matches!(steps, [PathStep::Key { exact, .. }, rest @ ..]
                if self.members.get(&**exact).is_some_and(|member| member.answers(rest)))
    }

    pub(crate) fn write(&self, out: &mut String) {
        if let Some(json) = self.json {
            return out.push_str(json);
        }
        out.push('{');
        for (at, (key, member)) in self.members.iter().enumerate() {
            out.extend((at > 0).then_some(','));
            push_quoted(out, key);
            out.push(':');
            member.write(out);
        }
        out.push('}');
    }
}
