//! Lists where a policy names tools and arguments, and what follows if such a name matches nothing.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use crate::json::{Kind, Value};
use crate::path::Path;
use crate::schema::JsonTypes;

/// Gemini CLI adds this argument to every tool, so `only` may list it.
const ADDED_BY_CLIENT: &str = "wait_for_previous";

/// What a rule does to the calls that it was meant for, if it matches nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissEffect {
    Passes,
    /// They are denied, or the rule restricts nothing anyway.
    Harmless,
}

/// A tool's name or an argument's path in a policy.
#[derive(Debug)]
pub(super) struct NameUse<'d> {
    /// The string in the policy.
    pub(super) place: Value<'d>,
    /// The field that has it, such as `hide`.
    pub(super) section: &'static str,
    /// The entry or condition. If that is edited, the use counts as new.
    pub(super) rule: Value<'d>,
    pub(super) tool: Cow<'d, str>,
    pub(super) effect: MissEffect,
    /// `None` for a tool's name.
    pub(super) argument: Option<ArgumentUse>,
}

#[derive(Debug)]
pub(super) struct ArgumentUse {
    pub(super) path: Path,
    /// The types that the rule can evaluate.
    pub(super) needs: JsonTypes,
}

/// `root` is that of a valid policy.
pub(super) fn all(root: Value<'_>) -> Vec<NameUse<'_>> {
    let allows_others = root.get("default").is_some_and(|action| action.is_str("allow"));
    let passes_if = |holds| if holds { MissEffect::Passes } else { MissEffect::Harmless };
    let mut uses = Vec::new();
    for (name, entry) in entries(root.get("tools")) {
        let restricts = entry.entries().any(|(field, value)| is_restriction(field, value));
        if !name.is_str("*") {
            uses.push(tool_use(name, "tools", entry, passes_if(allows_others && restricts)));
        }
        if entry.get("deny").is_none() {
            EntryUses { tool: name, uses: &mut uses }.add(entry);
        }
    }
    for name in elements(root, "hide") {
        uses.push(tool_use(name, "hide", name, passes_if(allows_others)));
    }
    // Even if the call itself is denied, the later ones pass without the lock.
    for name in elements(root, "auto_lock").flat_map(|rule| elements(rule, "tools")) {
        uses.push(tool_use(name, "auto_lock", name, MissEffect::Passes));
    }
    for (name, entry) in entries(root.pointed("/audit/tools")) {
        uses.push(tool_use(name, "audit", entry, MissEffect::Harmless));
        let mut omitted = EntryUses { tool: name, uses: &mut uses };
        for path in elements(entry, "omit") {
            omitted.path(path, "omit", path, MissEffect::Harmless, JsonTypes::ANY);
        }
    }
    uses
}

fn is_restriction(field: Value<'_>, value: Value<'_>) -> bool {
    let is_empty = value.kind() == Kind::Array && value.is_empty() && !field.is_str("only");
    !is_empty && !field.is_str("remember") && value.as_bool() != Some(false)
}

fn entries(object: Option<Value<'_>>) -> impl Iterator<Item = (Value<'_>, Value<'_>)> {
    object.into_iter().flat_map(Value::entries)
}

fn elements<'d>(object: Value<'d>, list: &str) -> impl Iterator<Item = Value<'d>> + use<'d> {
    object.get(list).into_iter().flat_map(Value::elements)
}

fn tool_use<'d>(
    place: Value<'d>,
    section: &'static str,
    rule: Value<'d>,
    effect: MissEffect,
) -> NameUse<'d> {
    let tool = place.as_str().unwrap_or_default();
    NameUse { place, section, rule, tool, effect, argument: None }
}

/// Collects the paths in one tool's entry.
struct EntryUses<'u, 'd> {
    tool: Value<'d>,
    uses: &'u mut Vec<NameUse<'d>>,
}

impl<'d> EntryUses<'_, 'd> {
    fn add(&mut self, entry: Value<'d>) {
        use MissEffect::{Harmless, Passes};
        for name in elements(entry, "only").filter(|name| !name.is_str(ADDED_BY_CLIENT)) {
            let path = name.as_str().map(|key| Path::of_argument(&key));
            let argument = path.map(|path| ArgumentUse { path, needs: JsonTypes::ANY });
            self.push(name, "only", name, Harmless, argument);
        }
        for rule in elements(entry, "require") {
            self.conditions(rule, "require", |on_absent| on_absent == Some(true));
        }
        for rule in elements(entry, "deny_if") {
            self.conditions(rule, "deny_if", |on_absent| on_absent != Some(true));
            let marked = rule.get("marked").into_iter().flat_map(|it| elements(it, "values"));
            let sent = rule.get("refused_by").into_iter().flat_map(|it| elements(it, "send"));
            for path in marked.chain(sent) {
                self.path(path, "deny_if", path, Passes, JsonTypes::ANY);
            }
        }
        for limit in elements(entry, "limits") {
            // Any other condition denies a call without its argument.
            self.conditions(limit, "limits", |on_absent| on_absent == Some(false));
            if let Some(path) = limit.get("increment_from") {
                self.path(path, "limits", limit, Harmless, amount_type(limit));
            }
            if let Some(path) = limit.get("increment_bytes") {
                self.path(path, "limits", limit, Passes, JsonTypes::ANY);
            }
        }
        for path in elements(entry, "mark").flat_map(|mark| elements(mark, "values")) {
            self.path(path, "mark", path, Passes, JsonTypes::ANY);
        }
        for rule in elements(entry, "results") {
            let names = elements(rule, "keep_links_of");
            self.uses.extend(names.map(|name| tool_use(name, "results", name, Harmless)));
        }
    }

    /// `passes` gets the result of an `exists` for a missing argument, and `None` for other tests.
    fn conditions(
        &mut self,
        rule: Value<'d>,
        section: &'static str,
        passes: fn(Option<bool>) -> bool,
    ) {
        for condition in elements(rule, "conditions") {
            let Some((path, operator)) = condition.get("path").zip(condition.get("op")) else {
                continue;
            };
            let wants_absent = condition.get("value").and_then(Value::as_bool) == Some(false);
            let on_absent = operator.is_str("exists").then_some(wants_absent);
            let effect = if passes(on_absent) { MissEffect::Passes } else { MissEffect::Harmless };
            self.path(path, section, condition, effect, needed_type(condition, operator));
        }
    }

    /// Skips a path that does not begin with `args`.
    fn path(
        &mut self,
        place: Value<'d>,
        section: &'static str,
        rule: Value<'d>,
        effect: MissEffect,
        needs: JsonTypes,
    ) {
        let path = place.as_str().and_then(|text| Path::parse(&text).ok());
        self.push(place, section, rule, effect, path.map(|path| ArgumentUse { path, needs }));
    }

    fn push(
        &mut self,
        place: Value<'d>,
        section: &'static str,
        rule: Value<'d>,
        effect: MissEffect,
        argument: Option<ArgumentUse>,
    ) {
        if argument.as_ref().is_some_and(|it| !it.path.steps.is_empty()) {
            let tool = self.tool.as_str().unwrap_or_default();
            self.uses.push(NameUse { place, section, rule, tool, effect, argument });
        }
    }
}

fn amount_type(rule: Value<'_>) -> JsonTypes {
    JsonTypes::of([if rule.get("as").is_some() { Kind::String } else { Kind::Number }])
}

fn needed_type(condition: Value<'_>, operator: Value<'_>) -> JsonTypes {
    let value = condition.get("value");
    let kind = value.map_or(Kind::String, Value::kind);
    match &*operator.as_str().unwrap_or_default() {
        "lt" | "lte" | "gt" | "gte" | "integer" => amount_type(condition),
        "eq" | "neq" if kind == Kind::Number => amount_type(condition),
        "eq" | "neq" => JsonTypes::of([kind]),
        "in" | "not_in" if let Some(list) = value => {
            JsonTypes::of(list.elements().map(Value::kind))
        }
        "contains" | "not_contains" if kind == Kind::String => {
            JsonTypes::of([Kind::String, Kind::Array])
        }
        "contains" | "not_contains" => JsonTypes::of([Kind::Array]),
        "shell" | "not_shell" => JsonTypes::of([Kind::String, Kind::Object]),
        "exists" | "has" | "not_known" => JsonTypes::ANY,
        _ => JsonTypes::of([Kind::String]),
    }
}
