//! Compares a policy with the tools of the servers that it governs: names, argument paths, and the
//! types of comparisons. A restriction that can match nothing is an error if calls pass because of
//! that, and otherwise a warning.

mod uses;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::LazyCell;

use self::uses::{MissEffect, NameUse};
use crate::check::parse_policy;
use crate::definition::ToolDefinition;
use crate::digest::{DocumentPart, digest_of};
use crate::finding::{Finding, Findings, Severity, code, nearest, shortened};
use crate::fold::folded;
use crate::json::Value;
use crate::limits::{SCHEMA_STEPS, STEPS_PER_BYTE};
use crate::path::PathStep;
use crate::schema::{PathFit, SchemaPaths};

/// A tool with more arguments does not have them listed in a finding.
const LISTED_ARGUMENTS_MAX: usize = 12;

/// What is known of the tools of one or several servers. A name needs a match on one of them.
#[derive(Clone, Debug, Default)]
pub struct KnownTools<'t> {
    /// The text of each definition. `None` if the tool's arguments are not known.
    tools: BTreeMap<&'t str, Vec<Option<&'t str>>>,
    /// Tools of other releases of these servers.
    expected_tools: BTreeSet<&'t str>,
    /// The same for top-level arguments, each with its tool.
    expected_arguments: BTreeSet<(&'t str, &'t str)>,
    has_unknown_server: bool,
}

impl<'t> KnownTools<'t> {
    pub fn add(&mut self, name: &'t str, definition: Option<&'t str>) {
        self.tools.entry(name).or_default().push(definition);
    }

    /// Adds a tool that a policy may name although no server lists it, with such arguments.
    pub fn expect(&mut self, tool: &'t str, arguments: impl Iterator<Item = &'t str>) {
        self.expected_tools.insert(tool);
        self.expected_arguments.extend(arguments.map(|argument| (tool, argument)));
    }

    /// Adds a server that may have any tool.
    pub const fn add_unknown_server(&mut self) {
        self.has_unknown_server = true;
    }
}

/// Which restrictions are only warnings, although they let calls pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct FitTolerance<'t> {
    /// Those that this revision of the policy has too.
    pub active: Option<&'t str>,
    /// All of them, because an administrator has accepted unlisted names.
    pub accepts_unlisted: bool,
}

/// Whether a finding of [`compare_with_tools`] is about a restriction that lets calls pass.
pub fn lets_calls_pass(finding_code: &str) -> bool {
    [code::UNMATCHED, code::WARN_UNMATCHED_PASSES].contains(&finding_code)
}

/// The findings for the valid policy with this text, in source order. The time is linear in the
/// sizes of the policy and of the definitions.
pub fn compare_with_tools(
    text: &str,
    known: &KnownTools<'_>,
    tolerance: FitTolerance<'_>,
) -> Vec<Finding> {
    let Some(json) = parse_policy(text) else {
        return Vec::new();
    };
    let uses = uses::all(json.root());
    let fits = argument_fits(&uses, known, SCHEMA_STEPS + STEPS_PER_BYTE * text.len());
    let active = LazyCell::new(|| {
        let json = tolerance.active.and_then(parse_policy);
        let uses = json.iter().flat_map(|json| uses::all(json.root()));
        BTreeSet::from_iter(uses.map(|one| identity(&one)))
    });
    let mut findings = Findings::new(json.text(), json.root());
    let mut candidates = Vec::from_iter(known.tools.keys().copied());
    for (one, fit) in uses.iter().zip(fits) {
        // Each suggestion compares all names, so only the findings that are shown get one.
        if findings.is_full(Severity::Error) || findings.is_full(Severity::Warning) {
            candidates.clear();
        }
        let miss = match &one.argument {
            None => missed_tool(one, known, &candidates, json.root()),
            Some(_) => missed_argument(one, fit, known),
        };
        let Some(NameMiss { code, message, help, effect, is_certain }) = miss else {
            continue;
        };
        if effect == MissEffect::Harmless {
            findings.warning(code, one.place, message, help);
            continue;
        }
        let message = format!("{message}, so this rule restricts no call");
        if !is_certain || tolerance.accepts_unlisted || active.contains(&identity(one)) {
            findings.warning(code::WARN_UNMATCHED_PASSES, one.place, message, help);
        } else {
            findings.error_with_help(code::UNMATCHED, one.place, message, help);
        }
    }
    findings.into_sorted()
}

/// A name that matches nothing.
struct NameMiss {
    /// The code of a harmless one.
    code: &'static str,
    message: String,
    help: String,
    effect: MissEffect,
    /// False if a server whose tools are unknown may have the name.
    is_certain: bool,
}

impl NameMiss {
    fn new(one: &NameUse<'_>, message: String, help: String, is_certain: bool) -> Self {
        Self { code: code::WARN_UNMATCHED, message, help, effect: one.effect, is_certain }
    }
}

/// Equal for the same rule in two revisions of a policy.
fn identity(one: &NameUse<'_>) -> (&'static str, String, [u8; 32]) {
    (one.section, String::from(&*one.tool), digest_of(DocumentPart::Document, one.rule))
}

fn missed_tool(
    one: &NameUse<'_>,
    known: &KnownTools<'_>,
    candidates: &[&str],
    root: Value<'_>,
) -> Option<NameMiss> {
    let name = &*one.tool;
    if known.tools.contains_key(name) || known.expected_tools.contains(name) {
        return None;
    }
    let shown = shortened(name);
    if name.contains(['*', '?']) {
        // `check` has warned of a harmless one.
        let message = format!("`{shown}` is compared literally, and is not a pattern");
        let help = "list each tool by its name".into();
        return (one.effect == MissEffect::Passes).then(|| NameMiss::new(one, message, help, true));
    }
    if known.tools.is_empty() {
        return None;
    }
    let near = suggestion(name, candidates);
    let help = near.map_or_else(
        || "`tollbook server tools` lists the names".into(),
        |near| format!("did you mean `{}`?", shortened(near)),
    );
    let mut miss =
        NameMiss::new(one, format!("no tool is named `{shown}`"), help, !known.has_unknown_server);
    // Even under `default: deny`, the tool that was meant runs if the policy lists it.
    let is_listed = |near| root.get("tools").is_some_and(|tools| tools.get(near).is_some());
    if one.section == "hide" && near.is_some_and(is_listed) {
        miss.effect = MissEffect::Passes;
    }
    Some(miss)
}

fn missed_argument(
    one: &NameUse<'_>,
    fit: Option<PathFit>,
    known: &KnownTools<'_>,
) -> Option<NameMiss> {
    let path = &one.argument.as_ref()?.path;
    let key_at = |at: usize| match path.steps.get(at) {
        Some(PathStep::Key { exact, .. }) => &**exact,
        Some(PathStep::Index(_) | PathStep::Every) | None => "",
    };
    let shown = shortened(&path.text);
    let tool = shortened(&one.tool);
    match fit {
        Some(PathFit::Undeclared { step, declared }) => {
            if known.expected_arguments.contains(&(&*one.tool, key_at(0))) {
                return None;
            }
            let names = Vec::from_iter(declared.iter().map(String::as_str));
            let help = match suggestion(key_at(step), &names) {
                Some(near) => format!("did you mean `{}`?", shortened(near)),
                None if tool == "*" || !(1..=LISTED_ARGUMENTS_MAX).contains(&names.len()) => {
                    "`tollbook server tools --output json` shows the schemas".into()
                }
                None => {
                    let shown = Vec::from_iter(names.iter().map(|name| shortened(name)));
                    format!("the schema has `{}`", shown.join("`, `"))
                }
            };
            let message = match &*tool {
                "*" => format!("no tool has the argument `{shown}`"),
                _ => format!("`{tool}` has no argument `{shown}`"),
            };
            Some(NameMiss::new(one, message, help, !known.has_unknown_server))
        }
        Some(PathFit::OtherType { declared, needed }) => {
            let message = format!(
                "the rule needs {} at `{shown}`, where the schema has {}, so it denies the calls",
                needed.text(),
                declared.text()
            );
            let help =
                "correct the condition; for an amount in a string, add `\"as\": \"decimal\"`";
            let miss = NameMiss::new(one, message, help.into(), true);
            Some(NameMiss { code: code::WARN_ARGUMENT_TYPE, effect: MissEffect::Harmless, ..miss })
        }
        Some(PathFit::Fits) | None => {
            let has_wildcard = (0..path.steps.len()).any(|at| key_at(at).contains('*'));
            let message = format!("`*` in `{shown}` is a literal key, and not a pattern");
            let help = "name the argument; write `[*]` for every element of an array".into();
            (has_wildcard && one.effect == MissEffect::Passes)
                .then(|| NameMiss::new(one, message, help, true))
        }
    }
}

/// The best fit of each use among the definitions of its tool, or of all tools for `*`. `None` for
/// a tool's name, and for a tool that is not known.
fn argument_fits(
    uses: &[NameUse<'_>],
    known: &KnownTools<'_>,
    mut budget: usize,
) -> Vec<Option<PathFit>> {
    let mut fits = Vec::from_iter(uses.iter().map(|_| None));
    let mut by_tool: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, one) in uses.iter().enumerate().filter(|(_, one)| one.argument.is_some()) {
        by_tool.entry(&one.tool).or_default().push(at);
    }
    let mut shared = by_tool.remove("*").unwrap_or_default();
    for (name, definitions) in &known.tools {
        let mut own = by_tool.remove(name).unwrap_or_default();
        for text in definitions {
            if own.is_empty() && shared.is_empty() {
                break;
            }
            budget += STEPS_PER_BYTE * text.map_or(0, str::len);
            let definition = text.and_then(|text| ToolDefinition::read(text.into()));
            let schema = definition.as_ref().and_then(ToolDefinition::input_schema);
            let schema = schema.and_then(SchemaPaths::of);
            // A use that fits is not tried again. Once the budget is used up, all of them fit.
            let mut is_open = |at: &usize| {
                let argument = uses.get(*at).and_then(|one| one.argument.as_ref());
                let fit = schema.as_ref().zip(argument).map_or(PathFit::Fits, |(schema, it)| {
                    schema.fit(&it.path.steps, it.needs, &mut budget)
                });
                let is_open = fit != PathFit::Fits;
                if let Some(best) = fits.get_mut(*at) {
                    *best = Some(better(best.take(), fit));
                }
                is_open
            };
            own.retain(&mut is_open);
            shared.retain(&mut is_open);
        }
    }
    fits
}

fn better(best: Option<PathFit>, new: PathFit) -> PathFit {
    match (best, new) {
        (
            Some(PathFit::Undeclared { step, declared: mut names }),
            PathFit::Undeclared { step: new_step, declared },
        ) if new_step <= step => {
            if new_step == step {
                names.extend(declared);
            }
            PathFit::Undeclared { step, declared: names }
        }
        (Some(best @ PathFit::OtherType { .. }), PathFit::Undeclared { .. }) => best,
        (_, new) => new,
    }
}

/// The name that was probably meant: one in another style, one with a typing mistake, or one
/// without the prefix that a client or `/mcp/` adds.
fn suggestion<'k>(given: &str, known: &[&'k str]) -> Option<&'k str> {
    let letters = |name: &str| folded(name).replace(|c: char| !c.is_alphanumeric(), "");
    let own = letters(given);
    let has_prefix = |name: &&str| {
        given.strip_suffix(name).is_some_and(|prefix| prefix.ends_with(['_', '.', '/', '-']))
    };
    let mut names = known.iter().copied();
    let restyled = names.clone().find(|name| name.len() <= 2 * given.len() && letters(name) == own);
    restyled.or_else(|| nearest(given, known)).or_else(|| names.find(has_prefix))
}
