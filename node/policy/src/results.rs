//! What a policy says of a server's message: what is removed from it, or that it is withheld.

mod labels;
mod search;
mod texts;

use alloc::string::String;
use alloc::vec::Vec;

pub use self::labels::{LABELS_KEY, LabelsPlace, write_labels};
use self::search::RuleSearch;
use self::texts::Texts;
use crate::compile::{Plan, Policy};
use crate::json::{self, Json, ProfileLimits, Spare, push_quoted};
use crate::limits::{REDACTION_GROWTH_BYTES, RESULT_DEPTH, RESULT_NODES};
use crate::model::ResultRule;

const LIMITS: ProfileLimits = ProfileLimits {
    document_bytes: usize::MAX,
    depth: RESULT_DEPTH,
    nodes: RESULT_NODES,
    object_keys: RESULT_NODES,
    ..ProfileLimits::CALL
};
const UNREADABLE: &str = "The answer can be read in two ways, or has too many parts to inspect.";

/// The rules and labels that one call's messages meet.
#[derive(Clone, Copy, Debug)]
pub struct Inspection<'p> {
    plans: [Option<&'p Plan>; 2],
}

/// Memory of the message that was examined last, for the next one. It grows to the longest.
#[derive(Default)]
pub struct SpareResult {
    text: String,
    tape: Spare,
}

impl core::fmt::Debug for SpareResult {
    /// Sizes only: what a result says is not for logs.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "SpareResult({} bytes)", self.text.capacity())
    }
}

/// What became of one message.
#[derive(Debug, PartialEq, Eq)]
pub struct Examined {
    /// What the client gets.
    pub delivery: Delivery,
    /// Each rule that found something, and how often.
    pub finds: Vec<(String, u64)>,
    /// Bytes of text that the client gets.
    pub text_bytes: u64,
    /// Where labels can be added to an unchanged message without reading it again.
    pub labels_place: Option<LabelsPlace>,
}

/// What the client gets of a message.
#[derive(Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The message, byte for byte.
    Unchanged,
    /// This message.
    Redacted(String),
    /// Nothing but this reason.
    Withheld(String),
}

impl Policy {
    /// What the answers of a tool meet; without a tool, what stands under `*`.
    pub fn inspection(&self, tool: Option<&str>) -> Inspection<'_> {
        Inspection {
            plans: [tool.and_then(|tool| self.plan(tool)), Some(&self.star)],
        }
    }
}

impl<'p> Inspection<'p> {
    /// Whether it has neither rules nor labels.
    pub fn is_empty(self) -> bool {
        !self.plans().any(Plan::inspects)
    }

    /// The labels, each once: the tool's own, then those of `*`.
    pub fn labels(self) -> impl Iterator<Item = &'p str> {
        let all = move || self.plans().flat_map(|plan| &plan.labels);
        let is_first =
            move |(at, label): &(usize, &String)| !all().take(*at).any(|one| one == *label);
        all()
            .enumerate()
            .filter(is_first)
            .map(|(_, label)| &**label)
    }

    fn plans(self) -> impl Iterator<Item = &'p Plan> {
        self.plans.into_iter().flatten()
    }

    /// Judges the `result`, `error` or `params` of one JSON-RPC message.
    pub fn examine(self, message: &[u8]) -> Examined {
        self.examine_in(message, &mut SpareResult::default())
    }

    /// The same, in memory that is there already.
    pub fn examine_in(self, message: &[u8], spare: &mut SpareResult) -> Examined {
        let rules = self.plans().flat_map(|plan| &plan.results);
        let mut searches: Vec<RuleSearch<'p>> = rules.map(RuleSearch::new).collect();
        let json = read(message, spare);
        let (delivery, text_bytes) = match &json {
            Some(json) if searches.is_empty() => {
                (Delivery::Unchanged, Texts::bytes_of(json.root()))
            }
            Some(json) => judge(json, &mut searches).unwrap_or_else(|rule| {
                let reason = rule
                    .on_deny
                    .as_deref()
                    .filter(|text| !text.trim().is_empty());
                (Delivery::Withheld(reason.unwrap_or(&rule.name).into()), 0)
            }),
            // No reading of it has more text than it has bytes.
            None if searches.is_empty() => (Delivery::Unchanged, message.len()),
            None => (Delivery::Withheld(UNREADABLE.into()), 0),
        };
        let finds = searches.iter().filter(|search| search.count > 0);
        let unchanged = json.as_ref().filter(|_| delivery == Delivery::Unchanged);
        let labels_place = unchanged.and_then(|json| LabelsPlace::of(json.root()));
        if let Some(json) = json {
            spare.text = spare.tape.recycle(json);
        }
        Examined {
            labels_place,
            delivery,
            finds: finds
                .map(|search| (search.rule.name.clone(), search.count))
                .collect(),
            text_bytes: text_bytes as u64,
        }
    }
}

/// Numbers decide nothing here, so any may stand.
fn read(message: &[u8], spare: &mut SpareResult) -> Option<Json> {
    let mut text = core::mem::take(&mut spare.text);
    text.clear();
    text.push_str(simdutf8::basic::from_utf8(message).ok()?);
    let read = json::read(text, &LIMITS, &mut spare.tape);
    read.or_else(|text| json::parse_any_numbers(text, &LIMITS))
        .ok()
}

/// What is delivered and its bytes of text, or the rule that withholds it.
fn judge<'p>(
    json: &Json,
    searches: &mut [RuleSearch<'p>],
) -> Result<(Delivery, usize), &'p ResultRule> {
    let texts = Texts::of(json.root());
    for search in &mut *searches {
        search.count_reasons_to_withhold(&texts);
    }
    let found = searches.iter().filter(|search| search.count > 0);
    if let Some(first) = found.min_by_key(|search| !search.rule.withholds) {
        return Err(first.rule);
    }
    let (mut redacted, mut copied, mut bytes, mut grown) = (String::new(), 0, 0, 0);
    for (span, mut text) in texts.strings {
        let mut is_changed = false;
        for search in searches.iter_mut().filter(|search| !search.rule.withholds) {
            let Some(rest) = search.redact(&text) else {
                continue;
            };
            grown += rest.len().saturating_sub(text.len());
            if grown > REDACTION_GROWTH_BYTES {
                return Err(search.rule);
            }
            (text, is_changed) = (rest.into(), true);
        }
        bytes += text.len();
        if is_changed {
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
