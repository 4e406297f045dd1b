//! Measures the costliest known input of each operator and filter, and searches for costlier ones.
//!
//! `bench/worst-inputs` has a policy with one tool for each, and the inputs as shapes that can fill
//! any size. With `--search`, a seeded search improves the shapes and saves them there.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::hint::black_box;
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use tollbook_bench::measure::thread_ns;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Pin, Policy, Schema, Verdict, parse_result};

const SMALL_BYTES: usize = 16_000;
const LARGE_BYTES: usize = 4_000_000;
/// The gateway tries to filter results of up to 64 KiB in place, within this time.
const INLINE_SIZES: [usize; 6] = [2_000, 4_000, 8_000, 16_000, 32_000, 65_000];
const INLINE_LIMIT: Duration = Duration::from_millis(2);
const ROUNDS: usize = 600;
const BAR_CHARS: u32 = 30;

/// A text of `start`, `open` repeated `depth` times, `unit` as often as fits, `last`, and `close`
/// repeated `depth` times. An input has `pieces` such texts in every 16 KB.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct InputShape {
    start: String,
    open: String,
    depth: usize,
    unit: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    last: String,
    close: String,
    pieces: usize,
    /// In place of `unit`, the text counts in binary with `a` and `b`. That never repeats, so a
    /// lazy DFA's cache does not help.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    counts: bool,
}

impl InputShape {
    fn repeating(unit: String) -> Self {
        Self { unit, pieces: 512, ..Self::default() }
    }

    fn texts(&self, bytes: usize, count: usize) -> Vec<String> {
        let head = format!("{}{}", self.start, self.open.repeat(self.depth));
        let tail = format!("{}{}", self.last, self.close.repeat(self.depth));
        let encoded = |text: &str| json!(text).to_string().len() - 2;
        let room = (bytes / count).saturating_sub(encoded(&head) + encoded(&tail) + 3);
        if room == 0 {
            return Vec::new();
        }
        let units: String = if self.counts {
            let numbers = (0_u32..).flat_map(|number| format!("{number:b}").into_bytes());
            numbers.take(room).map(|digit| if digit == b'0' { 'a' } else { 'b' }).collect()
        } else {
            self.unit.repeat(room / encoded(&self.unit).max(1))
        };
        vec![format!("{head}{units}{tail}"); count]
    }

    fn mutated(&self, fragments: &[String], random: &mut SearchRandom) -> Self {
        let mut next = self.clone();
        let pick = |random: &mut SearchRandom| {
            fragments.get(random.below(fragments.len())).cloned().unwrap_or_default()
        };
        for _ in 0..=random.below(2) {
            let part = match random.below(7) {
                0 => &mut next.start,
                1 => &mut next.open,
                2 => &mut next.close,
                3 | 4 => &mut next.unit,
                5 => {
                    next.depth = random.below(50);
                    continue;
                }
                _ => {
                    next.pieces = 1 << random.below(10);
                    continue;
                }
            };
            if random.below(3) == 0 {
                part.clear();
            }
            for _ in 0..=random.below(3) {
                part.push_str(&pick(random));
            }
        }
        next
    }
}

/// The generator xorshift64.
struct SearchRandom(u64);

impl SearchRandom {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 33).unwrap_or_default() % end
    }
}

struct MeasuredRules {
    policy: Policy,
    schema: Schema,
}

impl MeasuredRules {
    /// Nanoseconds of CPU for each byte: the least of `runs`, without parsing the arguments.
    fn cost(&self, tool: &str, shape: &InputShape, bytes: usize, runs: usize) -> u64 {
        let texts = shape.texts(bytes, shape.pieces * (bytes / SMALL_BYTES));
        self.cost_of(tool, &texts, bytes, runs)
    }

    fn cost_of(&self, tool: &str, texts: &[String], bytes: usize, runs: usize) -> u64 {
        let least = |work: &dyn Fn()| {
            let time = |_| {
                let start = thread_ns();
                work();
                thread_ns() - start
            };
            (0..runs).map(time).min().unwrap_or_default() / bytes as u64
        };
        if tool.starts_with("find_") {
            let result = result_of(tool, texts);
            let inspection = self.policy.inspection(Some(tool));
            return least(&|| drop(black_box(inspection.examine(result.as_bytes()))));
        }
        let Ok(arguments) = parse(data_of(tool, texts).to_string(), &ProfileLimits::CALL) else {
            return 0;
        };
        let arguments = Some(arguments.root());
        let pin = Pin::Free(Some(&self.schema));
        least(&|| {
            if let Verdict::Deny(cause) = self.policy.decide_pinned(tool, arguments, pin) {
                black_box(self.policy.explain_call(cause, tool, arguments, pin));
            }
        })
    }

    /// The most microseconds that a filter keeps its thread for, with any of the shapes at any size
    /// that a gateway tries there. The shapes of the other rules are near matches for this one.
    fn longest_inline_us<'s>(
        &self,
        tool: &str,
        shapes: impl Iterator<Item = &'s InputShape>,
    ) -> u64 {
        let inspection = self.policy.inspection(Some(tool));
        let mut longest = 0;
        for (shape, bytes) in shapes.flat_map(|shape| INLINE_SIZES.map(|bytes| (shape, bytes))) {
            for count in [1, shape.pieces] {
                let result = result_of(tool, &shape.texts(bytes, count));
                let parsed = parse_result(result.as_bytes());
                let time = |_| {
                    let start = thread_ns();
                    black_box(inspection.examine_within(
                        result.as_bytes(),
                        parsed.as_ref(),
                        INLINE_LIMIT,
                    ));
                    thread_ns() - start
                };
                longest = longest.max((0..3).map(time).min().unwrap_or_default());
            }
        }
        longest / 1000
    }

    /// What the gateway assumes, to choose the thread that does the work.
    fn estimate(&self, tool: &str) -> u128 {
        let of_result = self.policy.inspection(Some(tool)).cost(1);
        (self.policy.call_cost(tool, 1) + of_result).as_nanos()
    }

    fn search(&self, tool: &str, shape: &mut InputShape, fragments: &[String]) {
        let mut random = SearchRandom(0x9E37_79B9_7F4A_7C15);
        let mut highest = self.cost(tool, shape, SMALL_BYTES, 3);
        for _ in 0..ROUNDS {
            let next = shape.mutated(fragments, &mut random);
            // One run is noisy, so a better shape is measured again.
            if self.cost(tool, &next, SMALL_BYTES, 1) > highest {
                let cost = self.cost(tool, &next, SMALL_BYTES, 3);
                if cost > highest {
                    (*shape, highest) = (next, cost);
                }
            }
        }
    }
}

/// The tools for the walk over fields get the texts that are JSON as data, and not as strings.
fn data_of(tool: &str, texts: &[String]) -> Value {
    let value = |text: &String| match text.parse() {
        Ok(data) if tool.ends_with("_fields") => data,
        Ok(_) | Err(_) => Value::from(text.as_str()),
    };
    json!({"v": Vec::from_iter(texts.iter().map(value))})
}

fn result_of(tool: &str, texts: &[String]) -> String {
    json!({"id": 1, "result": {"structuredContent": data_of(tool, texts)}}).to_string()
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Box<dyn Error>> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

fn main() -> Result<(), Box<dyn Error>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("worst-inputs");
    let policy = tollbook_policy::check(&fs::read_to_string(folder.join("policy.json"))?);
    let rules = MeasuredRules {
        policy: policy.map_err(|findings| format!("the policy does not load: {findings:?}"))?,
        schema: Schema::compile(&fs::read_to_string(folder.join("schema.json"))?, &mut 0)?,
    };
    let fragments: BTreeMap<String, Vec<String>> = read(&folder.join("fragments.json"))?;
    let mut shapes: BTreeMap<String, InputShape> = read(&folder.join("shapes.json"))?;
    let searches = std::env::args().any(|argument| argument == "--search");
    println!("ns of CPU for each byte; the bar is logarithmic");
    println!("{:20}{:>10}{:>10}{:>10}", "", "estimate", "4 MB", "16 KB");
    for (tool, shape) in &mut shapes {
        if let Some(fragments) = fragments.get(tool)
            && searches
        {
            rules.search(tool, shape, fragments);
        }
        let small = rules.cost(tool, shape, SMALL_BYTES, 5);
        let in_one_text = rules.cost_of(tool, &shape.texts(LARGE_BYTES, 1), LARGE_BYTES, 1);
        let large = rules.cost(tool, shape, LARGE_BYTES, 1).max(in_one_text);
        let bar = "#".repeat((2 * (small + 1).ilog2()).min(BAR_CHARS) as usize);
        println!("{tool:20}{:>10}{large:>10}{small:>10}  {bar}", rules.estimate(tool));
    }
    println!("\nthe longest work without a change of thread, in µs; the limit is {INLINE_LIMIT:?}");
    let near_matches: Vec<String> = read(&folder.join("near-matches.json"))?;
    let near_matches = Vec::from_iter(near_matches.into_iter().map(InputShape::repeating));
    for tool in shapes.keys().filter(|tool| tool.starts_with("find_")) {
        let longest = rules.longest_inline_us(tool, shapes.values().chain(&near_matches));
        println!("{tool:20}{longest:>10}  {}", "#".repeat(usize::try_from(longest / 100)?));
    }
    if searches {
        let lines =
            shapes.iter().map(|(tool, shape)| format!("  {}: {}", json!(tool), json!(shape)));
        let text = format!("{{\n{}\n}}\n", Vec::from_iter(lines).join(",\n"));
        #[expect(clippy::disallowed_methods, reason = "the file is under version control")]
        fs::write(folder.join("shapes.json"), text)?;
    }
    Ok(())
}
