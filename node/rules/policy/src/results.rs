//! Response filtering: decides what to redact from a server's message, or whether to block it.

mod describe;
mod labels;
pub(crate) mod reader;
mod search;
mod size;
mod texts;

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

pub use self::labels::{LABELS_KEY, LabelsInsertionPoint, write_labels};
use self::reader::parse_for_inspection;
pub use self::reader::parse_result;
use self::search::RuleSearch;
use self::texts::{FieldFormat, Texts};
use crate::compile::{Plan, Policy};
use crate::cost;
use crate::detect::REDACTED_URI;
use crate::guardrail::Guardrail;
use crate::json::{Json, push_quoted};
use crate::limits::REDACTION_GROWTH_BYTES;
use crate::model::{Find, ResultRule};

const UNREADABLE: &str = "The answer can be read in two ways, or has too many parts to inspect.";

/// The `results` rules and labels that apply to one call's messages.
#[derive(Clone, Copy, Debug)]
pub struct Inspection<'p> {
    plans: [Option<&'p Plan>; 2],
    guardrails: &'p [Guardrail],
    /// The called tool, if the message belongs to one.
    tool: Option<&'p str>,
    /// Whether `plans` are those of a team's policy.
    is_of_team: bool,
}

/// The result of filtering one message.
#[derive(Debug, PartialEq, Eq)]
pub struct FilterOutcome {
    pub delivery: Delivery,
    /// Each rule that matched, with its number of matches.
    pub finds: Vec<(String, u64)>,
    /// The size of what the client gets, as a `size` rule counts it.
    pub text_bytes: u64,
    /// Where labels can be added to an unchanged message without reading it again.
    pub labels_place: Option<LabelsInsertionPoint>,
}

/// A rule of `results` that blocks a message unless an external check allows it.
#[derive(Debug)]
pub struct ResultCheck<'p> {
    pub check: &'p str,
    pub rule: String,
    /// The rule's `on_deny`.
    pub message: Option<&'p str>,
    pub is_of_guardrail: bool,
}

/// The decoded texts of a message that `results` rules search, as a JSON array. `None` if the
/// message cannot be read.
pub fn result_texts(message: &[u8]) -> Option<String> {
    let json = parse_for_inspection(message)?;
    let texts = Texts::of(json.root());
    let mut list = String::from("[");
    for text in texts.values.iter().map(|it| &*it.text).chain(texts.keys(false)) {
        list.extend((list.len() > 1).then_some(','));
        push_quoted(&mut list, text);
    }
    Some(list + "]")
}

/// What the client receives in place of a server's message.
#[derive(Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The message, byte for byte.
    Unchanged,
    /// The redacted message.
    Redacted(String),
    /// The message is blocked; the client gets only this reason.
    Withheld(String),
}

impl Policy {
    /// The rules and labels for a tool's responses; without a tool, only those under `*`.
    #[inline]
    pub fn inspection<'p>(&'p self, tool: Option<&'p str>) -> Inspection<'p> {
        let plans = [tool.and_then(|tool| self.plan(tool)), Some(&self.star)];
        Inspection { plans, guardrails: &[], tool, is_of_team: false }
    }
}

impl<'p> Inspection<'p> {
    pub(crate) fn with_guardrails(self, guardrails: &'p [Guardrail], is_of_team: bool) -> Self {
        Self { guardrails, is_of_team, ..self }
    }

    /// The rules whose result the guardrails' checks get, if that can differ from what the client
    /// gets. A team's redaction must not hide anything from them.
    pub fn before_team(self) -> Option<Self> {
        let mut own = self.own_plans().flat_map(|plan| &plan.results);
        let differs = self.is_of_team
            && own.any(|rule| !rule.withholds)
            && self.of_guardrails().any(Self::has_checks);
        differs.then_some(Self { plans: [None, None], is_of_team: false, ..self })
    }

    /// Only the rules and labels of `*`.
    fn star(self) -> Self {
        Self { plans: [None, self.plans[1]], tool: None, ..self }
    }

    /// What each guardrail applies by itself.
    fn of_guardrails(self) -> impl Iterator<Item = Self> {
        self.guardrails.iter().map(move |it| it.policy.inspection(self.tool))
    }

    /// Whether it has no rules, labels or trusted fields.
    pub fn is_empty(self) -> bool {
        let has_own = |it: Self| it.own_plans().any(Plan::inspects);
        !has_own(self) && !self.of_guardrails().any(has_own) && !self.remembers()
    }

    /// The labels, each once: the tool's own, then those of `*`, then those of the guardrails.
    pub fn labels(self) -> impl Iterator<Item = &'p str> {
        let mut more: Vec<&str> = Vec::new();
        for guardrail in self.of_guardrails() {
            for label in guardrail.own_labels() {
                if !more.contains(&label) && self.own_labels().all(|own| own != label) {
                    more.push(label);
                }
            }
        }
        self.own_labels().chain(more)
    }

    fn own_labels(self) -> impl Iterator<Item = &'p str> {
        let [own, star] = self.plans.map(|plan| plan.map_or(&[][..], |plan| &plan.labels));
        let others = star.iter().filter(|label| !own.contains(label));
        own.iter().chain(others).map(String::as_str)
    }

    /// Whether labelled results are wrapped in markers. A tool's `wrap` overrides that of `*`.
    pub fn wraps(self) -> bool {
        let wraps = |it: Self| it.own_plans().find_map(|plan| plan.wrap) == Some(true);
        (wraps(self) || self.of_guardrails().any(wraps)) && self.labels().next().is_some()
    }

    /// Whether the tool's results have trusted fields.
    pub fn remembers(self) -> bool {
        self.own_plans().any(|plan| !plan.remember.is_empty())
    }

    /// The rules that name an external check. The gateway applies them to what [`Self::examine`]
    /// would deliver, and those of guardrails to the result of [`Self::before_team`].
    pub fn checks(self) -> impl Iterator<Item = ResultCheck<'p>> {
        self.plans().flat_map(|plan| &plan.results).filter_map(move |rule| {
            let check = rule.check()?;
            let message = rule.on_deny.as_deref();
            let is_of_guardrail = self.guardrail_with(rule).is_some();
            Some(ResultCheck { check, rule: self.name_of(rule), message, is_of_guardrail })
        })
    }

    pub fn has_checks(self) -> bool {
        let has_own = |it: Self| {
            it.own_plans().flat_map(|plan| &plan.results).any(|rule| rule.check().is_some())
        };
        has_own(self) || self.of_guardrails().any(has_own)
    }

    /// The smallest limit of the `size` rules.
    pub fn size_limit(self) -> Option<u64> {
        let rules = self.plans().flat_map(|plan| &plan.results);
        let size = |rule: &ResultRule| {
            if let Find::Size(most) = rule.find { Some(most) } else { None }
        };
        rules.filter_map(size).min()
    }

    /// Like [`Policy::call_cost`], for filtering a message of this size.
    pub fn cost(self, bytes: usize) -> Duration {
        self.plans().map(|plan| plan.cost.of_result(bytes)).sum()
    }

    /// The guardrails come first, so that no other redaction can hide a match from them.
    fn plans(self) -> impl Iterator<Item = &'p Plan> {
        self.of_guardrails().flat_map(Self::own_plans).chain(self.own_plans())
    }

    fn own_plans(self) -> impl Iterator<Item = &'p Plan> {
        self.plans.into_iter().flatten()
    }

    /// Filters the `result`, `error` or `params` of one JSON-RPC message.
    pub fn examine(self, message: &[u8]) -> FilterOutcome {
        self.examine_parsed(message, parse_for_inspection(message).as_ref())
    }

    /// `json` is `None` if the message cannot be parsed.
    fn examine_parsed(self, message: &[u8], json: Option<&Json>) -> FilterOutcome {
        if self.plans().any(|plan| !plan.results.is_empty()) {
            return self.by_rules(json.map(DecodedMessage::of));
        }
        let root = json.map(Json::root);
        FilterOutcome {
            delivery: Delivery::Unchanged,
            finds: Vec::new(),
            // If the message does not parse, its length is an upper bound.
            text_bytes: root.map_or(message.len(), |root| size::of_message(root, &[])) as u64,
            labels_place: root.and_then(LabelsInsertionPoint::of),
        }
    }

    /// Like [`Self::examine`], or `None` if that may take longer than `limit`. Finding that out
    /// takes no longer either, apart from parsing the message. A caller that has the result of
    /// [`parse_result`] for this message saves that by passing it.
    pub fn examine_within(
        self,
        message: &[u8],
        parsed: Option<&Json>,
        limit: Duration,
    ) -> Option<FilterOutcome> {
        let parsed_here = if parsed.is_none() { parse_for_inspection(message) } else { None };
        let json = parsed.or(parsed_here.as_ref());
        if self.cost(message.len()) <= limit {
            return Some(self.examine_parsed(message, json));
        }
        let rules = || self.plans().flat_map(|plan| &plan.results);
        let json = json?;
        let left = limit.checked_sub(cost::of_prefilters(rules(), json))?;
        let mut decoded = DecodedMessage::of(json);
        match rules().map(|rule| search::candidate_bytes(rule, &decoded.texts)).sum() {
            // Only the rules for the size are left.
            0 => decoded.texts = Texts::default(),
            bytes if cost::of_matching(rules(), message.len(), bytes) <= left => {}
            _ => return None,
        }
        Some(self.by_rules(Some(decoded)))
    }

    fn guardrail_with(self, rule: &ResultRule) -> Option<&'p Guardrail> {
        self.guardrails.iter().find(|guardrail| {
            let plans = guardrail.policy.inspection(self.tool).own_plans();
            plans.flat_map(|plan| &plan.results).any(|own| core::ptr::eq(own, rule))
        })
    }

    fn name_of(self, rule: &ResultRule) -> String {
        self.guardrail_with(rule).map_or_else(|| rule.name.clone(), |it| it.rule_name(&rule.name))
    }

    fn searches(self) -> Vec<RuleSearch<'p>> {
        let rules = self.plans().flat_map(|plan| &plan.results);
        rules.map(|rule| RuleSearch::new(rule, self.tool)).collect()
    }

    fn by_rules(self, message: Option<DecodedMessage<'_>>) -> FilterOutcome {
        let json = message.as_ref().map(|message| message.json);
        let mut searches = self.searches();
        let (delivery, text_bytes) = match message {
            Some(message) => evaluate(message, &mut searches).unwrap_or_else(|rule| {
                let reason = rule.on_deny.as_deref().filter(|text| !text.trim().is_empty());
                (Delivery::Withheld(reason.unwrap_or(&rule.name).into()), 0)
            }),
            None => (Delivery::Withheld(UNREADABLE.into()), 0),
        };
        let finds = searches.iter().filter(|search| search.count > 0);
        let unchanged = if delivery == Delivery::Unchanged { json } else { None };
        FilterOutcome {
            labels_place: unchanged.and_then(|json| LabelsInsertionPoint::of(json.root())),
            delivery,
            finds: finds.map(|search| (self.name_of(search.rule), search.count)).collect(),
            text_bytes: text_bytes as u64,
        }
    }
}

/// A message whose strings have been unescaped once, for all rules.
struct DecodedMessage<'d> {
    json: &'d Json,
    texts: Texts<'d>,
    /// Its size, as a `size` rule counts it.
    bytes: usize,
}

impl<'d> DecodedMessage<'d> {
    fn of(json: &'d Json) -> Self {
        let texts = Texts::of(json.root());
        Self { json, bytes: size::of_message(json.root(), &texts.values), texts }
    }
}

/// Applies the rules. Returns the delivery and its size, or the rule that blocks the message.
fn evaluate<'p>(
    DecodedMessage { json, texts, mut bytes }: DecodedMessage<'_>,
    searches: &mut [RuleSearch<'p>],
) -> Result<(Delivery, usize), &'p ResultRule> {
    for search in &mut *searches {
        search.count_reasons_to_withhold(&texts, bytes);
    }
    let found = searches.iter().filter(|search| search.count > 0);
    if let Some(first) = found.min_by_key(|search| !search.rule.withholds) {
        return Err(first.rule);
    }
    let mut searches = Vec::from_iter(searches);
    searches.sort_by_key(|search| search.runs_last());
    let mut redacted = String::new();
    let mut copied = 0;
    let mut grown = 0;
    for value in texts.values {
        let span = value.span;
        let mut text = value.text;
        let mut is_changed = false;
        for search in &mut searches {
            if search.rule.withholds || (value.is_number && !search.reads_numbers()) {
                continue;
            }
            let Some(rest) = search.redact(value.context, &text) else {
                continue;
            };
            grown += rest.len().saturating_sub(text.len());
            if grown > REDACTION_GROWTH_BYTES || value.format == FieldFormat::Fixed {
                return Err(search.rule);
            }
            bytes = (bytes + rest.len()).saturating_sub(text.len());
            (text, is_changed) = (rest.into(), true);
        }
        if is_changed {
            if value.format == FieldFormat::Uri {
                text = REDACTED_URI.into();
            }
            redacted.reserve(json.text().len() - copied);
            redacted.extend(json.text().get(copied..span.start));
            push_quoted(&mut redacted, &text);
            copied = span.end;
        }
    }
    if copied == 0 {
        return Ok((Delivery::Unchanged, bytes));
    }
    redacted.extend(json.text().get(copied..));
    Ok((Delivery::Redacted(redacted), bytes))
}
