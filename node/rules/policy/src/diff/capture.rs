//! Compares what two policies capture. Capturing less loosens a policy, because evidence is lost.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use super::{Changes, Direction};
use crate::audit::{AuditFields, AuditLevel, Capture, CaptureRule};
use crate::constant::number;
use crate::finding::push_token;
use crate::json::Value;
use crate::limits::{DENIED_BYTES_PER_DAY, LARGE_BYTES_PER_DAY};

impl Changes {
    pub(super) fn capture(&mut self, old: Value<'_>, new: Value<'_>) {
        let sections = [old.get("audit"), new.get("audit")];
        let [before, after] = sections.map(|section| {
            let bytes = section.and_then(|it| number(it.get("denied_bytes_per_day")?)?.as_whole());
            bytes.unwrap_or(DENIED_BYTES_PER_DAY)
        });
        if after < before {
            let text =
                format!("the budget for denied calls falls from {before} to {after} bytes a day");
            self.add(Direction::Loosens, None, (None, Some("/audit".into())), text);
        }
        self.large_budget(sections);
        let named = sections.iter().flatten().filter_map(|it| it.get("tools"));
        let named = named.flat_map(Value::entries);
        let named: BTreeSet<Cow<'_, str>> = named.filter_map(|(name, _)| name.as_str()).collect();
        for tool in [None].into_iter().chain(named.iter().map(|it| Some(&**it))) {
            let [(before, old), (after, new)] = sections.map(|section| rule_of(section, tool));
            if before.capture != after.capture {
                let [from, to] = [before, after].map(|rule| described(rule.capture));
                let text = format!("capture changes from {from} to {to}");
                let places = (old.clone(), new.clone());
                self.add(direction(before.capture, after.capture), tool, places, text);
            }
            let [was, is] = sections.map(|section| omitted(section, tool));
            for (paths, direction, verb) in [
                (is.difference(&was), Direction::Loosens, "no longer"),
                (was.difference(&is), Direction::Changes, "now"),
            ] {
                for path in paths {
                    let text = format!("payloads {verb} have `{}`", path.escape_debug());
                    self.add(direction, tool, (old.clone(), new.clone()), text);
                }
            }
            let (direction, text) = match (before.required, after.required) {
                (false, true) => (Direction::Tightens, "capture becomes required"),
                (true, false) => (Direction::Loosens, "capture is no longer required"),
                (false, false) | (true, true) => continue,
            };
            self.add(direction, tool, (old, new), text.into());
        }
    }

    fn large_budget(&mut self, sections: [Option<Value<'_>>; 2]) {
        let [before, after] =
            sections.map(|section| number(section?.get("large_bytes_per_day")?)?.as_whole());
        if before == after {
            return;
        }
        let [from, to] = [before, after].map(|bytes| bytes.unwrap_or(LARGE_BYTES_PER_DAY));
        // A guardrail that states no budget has no limit of its own, not even the default.
        let is_tighter = after.is_some() && to <= from;
        let direction = if is_tighter { Direction::Tightens } else { Direction::Loosens };
        let text =
            format!("the budget for large arguments changes from {from} to {to} bytes a day");
        self.add(direction, None, (None, Some("/audit".into())), text);
    }
}

/// The rule for a tool, or for all others, and the pointer to where it is written.
fn rule_of(section: Option<Value<'_>>, tool: Option<&str>) -> (CaptureRule, Option<String>) {
    let own = section.and_then(|section| section.get("tools")?.get(tool?));
    let mut pointer = section.map(|_| String::from("/audit"));
    if let (Some(pointer), Some(tool), Some(_)) = (&mut pointer, tool, own) {
        push_token(pointer, "tools");
        push_token(pointer, tool);
    }
    (fields(own).rule_under(fields(section)), pointer)
}

fn omitted<'d>(section: Option<Value<'d>>, tool: Option<&str>) -> BTreeSet<Cow<'d, str>> {
    let list = section.and_then(|section| section.get("tools")?.get(tool?)?.get("omit"));
    list.into_iter().flat_map(Value::elements).filter_map(Value::as_str).collect()
}

fn fields(object: Option<Value<'_>>) -> AuditFields {
    let field = |name| object.and_then(|object| object.get(name));
    let is = |name, word| field(name).is_some_and(|value| value.is_str(word));
    AuditFields {
        level: AuditLevel::ALL.into_iter().find(|it| is("level", it.name())),
        capture: Capture::ALL.into_iter().find(|it| is("capture", it.name())),
        required: field("required").and_then(Value::as_bool),
    }
}

/// The direction of a change between two different values. `None` stands for the cluster's setting,
/// which can be anything.
fn direction(before: Option<Capture>, after: Option<Capture>) -> Direction {
    match (before, after) {
        (Some(Capture::None), _) | (_, Some(Capture::All)) => Direction::Neutral,
        (Some(Capture::All), _) | (_, Some(Capture::None)) => Direction::Loosens,
        (Some(Capture::Arguments) | None, Some(Capture::Arguments) | None) => Direction::Changes,
    }
}

fn described(capture: Option<Capture>) -> String {
    let named = capture.map(|capture| format!("`{}`", capture.name()));
    named.unwrap_or_else(|| "the cluster's setting".into())
}
