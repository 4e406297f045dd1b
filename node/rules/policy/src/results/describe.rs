//! Filters a server's descriptions of itself: its handshake, its tool definitions, and its
//! responses to other requests that are not recorded.
//!
//! A client cannot start without these, so they are never blocked: both `redact` and `withhold`
//! rules redact their matches. URL and pattern rules apply only to prose, because `$schema` and the
//! protocol version must stay intact.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::Inspection;
use super::search::RuleSearch;
use crate::detect::fields::{FieldContext, for_each_child};
use crate::json::{Json, Kind, Value, parse_syntax, push_quoted};
use crate::limits::{REDACTION_GROWTH_BYTES, RESULT_PROFILE};
use crate::model::Find;

/// The fields whose strings are written for a model or a user.
const PROSE: [&str; 5] = ["data", "description", "instructions", "message", "title"];

/// The state of applying the rules of `*` to one document.
struct DescriptionFilter<'p> {
    searches: Vec<RuleSearch<'p>>,
    /// Ranges of the document, in order, each with its replacement JSON.
    edits: Vec<(Range<usize>, String)>,
    grown: usize,
}

impl Inspection<'_> {
    /// Applies the rules of `*` to the response to an unrecorded request. Returns `None` if nothing
    /// changes. A result's `tools` are left to [`Self::listed_tool`].
    ///
    /// If `*` has labels, the server's `instructions` are emptied: counting them would give every
    /// user the label merely for connecting. A message that cannot be parsed becomes an empty
    /// string.
    pub fn filter_unrecorded_response(self, message: &[u8]) -> Option<String> {
        let star = Some(self.star()).filter(|star| !star.is_empty())?;
        let Some(json) = str::from_utf8(message).ok().and_then(read) else {
            return Some(String::new());
        };
        let mut describing = DescriptionFilter::new(star);
        let bodies = json.root().entries();
        for (_, body) in bodies.filter(|(key, _)| !key.is_str("id") && !key.is_str("jsonrpc")) {
            for (key, value) in body.entries() {
                if key.is_str("tools") && value.kind() == Kind::Array {
                    continue;
                }
                if key.is_str("instructions") && !allows_instructions(star, value) {
                    describing.edits.push((value.span(), "\"\"".into()));
                } else {
                    describing.visit(value, is_prose(key), FieldContext::default());
                }
            }
        }
        describing.apply(&json)
    }

    /// Whether [`Self::listed_tool`] may change this tool's definition.
    pub fn changes_listed(self) -> bool {
        self.star().plans().any(|plan| !plan.results.is_empty()) || self.changes_structure()
    }

    /// A tool's definition as the client receives it, or `None` if it is unchanged.
    ///
    /// If the tool's results may be redacted or wrapped, `outputSchema` is reduced to its `type`.
    /// Clients discard a whole result that violates the schema, and `[redacted]` is not a valid
    /// e-mail address.
    pub fn listed_tool(self, definition: &str) -> Option<String> {
        let json = read(definition)?;
        let mut describing = DescriptionFilter::new(self.star());
        for (key, value) in json.root().entries() {
            if key.is_str("outputSchema") && self.changes_structure() {
                let kind = value.get("type").map(|kind| format!(r#""type":{}"#, kind.raw()));
                let schema = format!("{{{}}}", kind.unwrap_or_default());
                let is_schema = value.kind() == Kind::Object;
                describing.edits.extend(is_schema.then(|| (value.span(), schema)));
            } else if !key.is_str("name") {
                describing.visit(value, is_prose(key), FieldContext::default());
            }
        }
        describing.apply(&json)
    }

    fn changes_structure(self) -> bool {
        self.redacts() || self.wraps()
    }

    fn redacts(self) -> bool {
        let mut rules = self.plans().flat_map(|plan| &plan.results);
        rules.any(|rule| !rule.withholds)
    }
}

fn read(text: &str) -> Option<Json> {
    parse_syntax(text.into(), &RESULT_PROFILE).ok()
}

fn is_prose(key: Value<'_>) -> bool {
    PROSE.iter().any(|name| key.is_str(name))
}

fn allows_instructions(star: Inspection<'_>, instructions: Value<'_>) -> bool {
    let bytes = instructions.span().len() as u64;
    let mut rules = star.plans().flat_map(|plan| &plan.results);
    star.labels().next().is_none()
        && !rules.any(|rule| matches!(rule.find, Find::Size(most) if bytes > most))
}

impl<'p> DescriptionFilter<'p> {
    fn new(star: Inspection<'p>) -> Self {
        let mut searches = star.searches();
        searches.sort_by_key(RuleSearch::runs_last);
        Self { searches, edits: Vec::new(), grown: 0 }
    }

    /// The depth of a document bounds the recursion.
    fn visit(&mut self, value: Value<'_>, is_prose: bool, context: FieldContext<'_>) {
        if value.kind() == Kind::String {
            return self.redact(value, is_prose, context);
        }
        for_each_child(value, context, |child| {
            self.visit(child.value, child.key.map_or(is_prose, self::is_prose), child.context);
        });
    }

    fn redact(&mut self, value: Value<'_>, is_prose: bool, context: FieldContext<'_>) {
        let mut text = value.as_str().unwrap_or_default();
        let mut is_changed = false;
        for search in &mut self.searches {
            if (is_prose || matches!(search.rule.find, Find::Secrets(_) | Find::Hidden))
                && let Some(rest) = search.redact(context, &text)
            {
                self.grown += rest.len().saturating_sub(text.len());
                let fits = self.grown <= REDACTION_GROWTH_BYTES;
                (text, is_changed) = (if fits { rest.into() } else { "".into() }, true);
            }
        }
        if is_changed {
            let mut quoted = String::new();
            push_quoted(&mut quoted, &text);
            self.edits.push((value.span(), quoted));
        }
    }

    fn apply(self, json: &Json) -> Option<String> {
        self.edits.first()?;
        let mut edited = String::new();
        let mut copied = 0;
        for (span, text) in self.edits {
            edited.extend([json.text().get(copied..span.start)?, &text]);
            copied = span.end;
        }
        edited.extend(json.text().get(copied..));
        Some(edited)
    }
}
