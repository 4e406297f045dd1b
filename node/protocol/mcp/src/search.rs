//! Ranks tools for a query. It is BM25F over a tool's name, server, description and arguments, with
//! word stems, synonyms and the kind of action. The same input always gives the same order.

mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde_json::Value;

use self::words::{ToolAction, is_stop_word, stem, synonyms, words};

/// How many words of a query, and of a description, are used.
const QUERY_WORDS_MAX: usize = 32;
const DESCRIPTION_WORDS_MAX: usize = 400;

/// The weight of one occurrence in each field.
const IN_NAME: f32 = 4.0;
const IN_SERVER: f32 = 3.0;
const IN_SUMMARY: f32 = 2.0;
const IN_REST: f32 = 0.5;
const IN_ARGUMENT: f32 = 0.3;
/// BM25's `k1`: how quickly further occurrences stop counting.
const SATURATION: f32 = 1.2;
/// The weights of a synonym, and of a word that only starts with the query word.
const SYNONYM: f32 = 0.75;
const BEGINNING: f32 = 0.4;
/// The weight of a verb, reduced because the kind of action is scored separately.
const VERB: f32 = 0.6;
/// The weight of a word that occurs in another tool of the same server.
const IN_SIBLING: f32 = 0.25;
/// Score multipliers for a tool whose server the query names, and for one whose action matches the
/// query's. If the actions conflict, such as write and read, the score is divided instead.
const NAMED_SERVER: f32 = 1.3;
const SAME_ACTION: f32 = 1.2;

/// The words of one tool's definition.
#[derive(Clone, Debug, Default)]
pub struct ToolWords {
    weights: BTreeMap<String, f32>,
    name: BTreeSet<String>,
    action: Option<ToolAction>,
}

impl ToolWords {
    /// Indexes a tool's JSON definition.
    pub fn of(definition: &str) -> Self {
        let tool: Value = serde_json::from_str(definition).unwrap_or_default();
        let text = |pointer| tool.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let is_read_only = tool.pointer("/annotations/readOnlyHint") == Some(&Value::Bool(true));
        let verb = || words(text("/name")).iter().filter_map(|word| ToolAction::of(word)).min();
        let mut all = Self {
            name: stems(text("/name")).collect(),
            action: is_read_only.then_some(ToolAction::Read).or_else(verb),
            ..Self::default()
        };
        all.add(text("/name"), IN_NAME);
        all.add(
            [text("/title"), text("/annotations/title")].into_iter().max().unwrap_or_default(),
            IN_SUMMARY,
        );
        // The first sentence says what the tool does. The rest often names other tools.
        let description = text("/description").trim_start();
        let end = [". ", "\n"].into_iter().filter_map(|end| description.find(end)).min();
        let (summary, rest) = description.split_at(end.unwrap_or(description.len()));
        all.add(summary, IN_SUMMARY);
        all.add(rest, IN_REST);
        let arguments = tool.pointer("/inputSchema/properties").and_then(Value::as_object);
        let mut names = Vec::new();
        let mut texts = Vec::new();
        for (name, schema) in arguments.into_iter().flatten() {
            names.push(&**name);
            let values = schema.get("enum").and_then(Value::as_array).into_iter().flatten();
            texts.extend(values.chain(schema.get("description")).filter_map(Value::as_str));
        }
        all.add(&names.join(" "), IN_REST);
        all.add(&texts.join(" "), IN_ARGUMENT);
        all
    }

    fn add(&mut self, text: &str, weight: f32) {
        for word in stems(text).take(DESCRIPTION_WORDS_MAX).collect::<BTreeSet<_>>() {
            *self.weights.entry(word).or_default() += weight;
        }
    }
}

fn stems(text: &str) -> impl Iterator<Item = String> {
    let all = words(text).into_iter();
    all.filter(|word| !is_stop_word(word)).map(|word| stem(&word))
}

/// A candidate tool in a search.
#[derive(Clone, Copy, Debug)]
pub struct SearchedTool<'t> {
    /// The name shown to the client.
    pub name: &'t str,
    /// The server's prefix.
    pub prefix: &'t str,
    pub words: &'t ToolWords,
}

impl SearchedTool<'_> {
    fn is_of_server(&self, word: &str) -> bool {
        // `word` is a stem, so allow for a short ending.
        let ending_max = if word.len() >= 4 { 3 } else { 0 };
        let is_named =
            |part: &str| part.strip_prefix(word).is_some_and(|rest| rest.len() <= ending_max);
        self.prefix.split('-').any(is_named)
    }

    /// From 0 to 1: how much the tool is about a word of the query.
    fn relevance(&self, word: &str, related: &[&[String]]) -> f32 {
        let weights = &self.words.weights;
        let saturated = |weight: f32| weight / (weight + SATURATION);
        let of = |word: &str| weights.get(word).copied().unwrap_or_default();
        let exact = saturated(of(word) + if self.is_of_server(word) { IN_SERVER } else { 0.0 });
        let related = related.iter().map(|phrase| {
            SYNONYM * saturated(phrase.iter().map(|word| of(word)).fold(f32::MAX, f32::min))
        });
        let longer = weights.range::<str, _>((Bound::Included(word), Bound::Unbounded));
        let longer = longer.take_while(|(other, _)| word.len() >= 4 && other.starts_with(word));
        let longer = longer.map(|(_, weight)| BEGINNING * saturated(*weight));
        related.chain(longer).fold(exact, f32::max)
    }

    /// The multiplier for the tool's score. `asked` holds the query's stems, and `meant` holds
    /// those and their synonyms.
    fn fit(
        &self,
        action: Option<ToolAction>,
        asked: &BTreeSet<&String>,
        meant: &BTreeSet<&String>,
    ) -> f32 {
        let action = match action.zip(self.words.action) {
            Some((one, other)) if one == other => SAME_ACTION,
            Some(
                (ToolAction::Read | ToolAction::Delete, _)
                | (_, ToolAction::Read | ToolAction::Delete),
            ) => 1.0 / SAME_ACTION,
            Some(_) | None => 1.0,
        };
        let is_named = asked.iter().any(|word| self.is_of_server(word));
        // Of two equally good matches, prefer the tool whose name has fewer unrelated words.
        let name = self.words.name.iter().filter(|word| !self.is_of_server(word));
        let covered = name.clone().filter(|word| meant.contains(word)).count() as f32
            / name.count().max(1) as f32;
        action * if is_named { NAMED_SERVER } else { 1.0 } * (1.0 + 0.3 * covered)
    }
}

/// The result of a search.
#[derive(Debug)]
pub struct ToolRanking {
    /// Positions in the list of tools, the best first. Tools that match no word are left out.
    pub order: Vec<usize>,
    /// The query's words that no tool has.
    pub unmatched: Vec<String>,
}

/// Ranks the tools. A query that is a tool's shown name puts that tool first.
pub fn rank(tools: &[SearchedTool<'_>], query: &str) -> ToolRanking {
    let mut scores = vec![(0.0_f32, 0.0_f32); tools.len()];
    let mut unmatched = Vec::new();
    let mut asked = BTreeSet::new();
    let mut meant = BTreeSet::new();
    let mut words = words(query);
    words.truncate(QUERY_WORDS_MAX);
    let stems: Vec<String> = words.iter().map(|word| stem(word)).collect();
    for (at, (word, stem)) in words.iter().zip(&stems).enumerate() {
        let related = synonyms(stems.get(at..).unwrap_or_default());
        let is_stop = is_stop_word(word);
        if is_stop && related.is_empty() || !asked.insert(stem) {
            continue;
        }
        let relevance: Vec<f32> = tools.iter().map(|tool| tool.relevance(stem, &related)).collect();
        // A word that many tools mention in passing is still rare as a topic.
        let frequency: f32 = relevance.iter().sum();
        unmatched.extend((frequency == 0.0 && !is_stop).then(|| word.clone()));
        let rarity = (1.0 + tools.len() as f32 / (frequency + 1.0)).ln();
        let weight = rarity * if ToolAction::of(word).is_some() && !is_stop { VERB } else { 1.0 };
        let mut in_server = BTreeMap::<&str, f32>::new();
        for (tool, relevance) in tools.iter().zip(&relevance) {
            let most = in_server.entry(tool.prefix).or_default();
            *most = most.max(*relevance);
        }
        for (((own, of_server), tool), relevance) in scores.iter_mut().zip(tools).zip(relevance) {
            *own += weight * relevance;
            *of_server += weight * in_server.get(tool.prefix).copied().unwrap_or_default();
        }
        meant.extend(related.into_iter().flatten().chain([stem]));
    }
    let action = words.iter().take(2).find_map(|word| ToolAction::of(word));
    let scored = scores.into_iter().zip(tools).enumerate();
    let scored = scored.filter_map(|(at, ((own, of_server), tool))| {
        let score = match tool.name == query.trim() {
            true => f32::MAX,
            false if own > 0.0 => (own + IN_SIBLING * of_server) * tool.fit(action, &asked, &meant),
            false => return None,
        };
        Some((score, tool.name, at))
    });
    let mut scored: Vec<_> = scored.collect();
    scored.sort_by(|one, other| other.0.total_cmp(&one.0).then_with(|| one.1.cmp(other.1)));
    let order = scored.into_iter().map(|(.., at)| at).collect();
    ToolRanking { order, unmatched }
}
