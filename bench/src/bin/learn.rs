//! Measures the learner of `policy learn`: a million calls of 40 tools, each parsed from JSON.
//!
//! It then evaluates the learned policy on all of them, and on 10,000 calls that each differ in one
//! learned respect. It fails if one of the former is denied or one of the latter is allowed.
#![expect(clippy::print_stdout, reason = "a benchmark prints its result")]

use std::error::Error;
use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use tollbook_authoring::learn::{KnownArguments, Learner, ObservedCall};
use tollbook_bench::measure::wall_ns;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{CallInputs, Pin, Policy, check};

const CALLS: u64 = 1_000_000;
const CHANGED: u64 = 10_000;
const MARGIN_PERCENT: u32 = 20;
/// The calls are spread over a week.
const STEP_MICROS: u64 = 600_000;

fn call(at: u64) -> (String, Value) {
    let mixed = at.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
    let arguments = json!({
        "amount": 10 + mixed % 991,
        "currency": if mixed.is_multiple_of(3) { "eur" } else { "usd" },
        "url": format!("https://shop{}.example/orders/{at}", mixed % 4),
        "note": format!("Refund of order {mixed}, as the customer asked"),
        "items": [{"sku": format!("A{}", mixed % 7), "count": 1 + mixed % 50}],
    });
    (format!("tool_{}", at % 40), arguments)
}

fn changed(at: u64) -> (String, Value) {
    let (tool, mut arguments) = call(at);
    let (key, value) = match at % 7 {
        0 => return (format!("{tool}_new"), arguments),
        1 => ("amount", json!(1201 + at)),
        2 => ("amount", json!(at % 8)),
        3 => ("currency", json!(format!("c{at}"))),
        4 => ("url", json!(format!("https://shop1.example.{at}.example/"))),
        5 => ("items", json!([{"sku": format!("B{at}"), "count": 1}])),
        _ => ("force", json!(true)),
    };
    if let Some(all) = arguments.as_object_mut() {
        all.insert(key.to_owned(), value);
    }
    (tool, arguments)
}

/// The peak of this process's memory, as Linux reports it.
fn peak_memory() -> String {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.unwrap_or("unknown").trim().to_owned()
}

/// How many of the calls the policy allows, each as the first of its rate limit.
fn allowed(
    policy: &Policy,
    calls: impl Iterator<Item = (String, Value)>,
) -> Result<u64, Box<dyn Error>> {
    let mut count = 0;
    for (tool, arguments) in calls {
        let json = parse(arguments.to_string(), &ProfileLimits::CALL)?;
        let decided = policy
            .denial(&tool, Some(json.root()), Pin::Free(None), &CallInputs::default())
            .map_or(Ok(()), Err);
        count += u64::from(decided.is_ok());
    }
    Ok(count)
}

fn main() -> Result<(), Box<dyn Error>> {
    let started = wall_ns();
    let mut learner = Learner::default();
    for at in 0..CALLS {
        let (tool, arguments) = call(at);
        let json = parse(arguments.to_string(), &ProfileLimits::CALL)?;
        learner.call(ObservedCall {
            tool: &tool,
            made: Some((&format!("grant {}", at % 101), at * STEP_MICROS)),
            arguments: KnownArguments::Values(Some(json.root())),
        });
    }
    let learned = learner.finish(MARGIN_PERCENT)?;
    let seconds = Duration::from_nanos(wall_ns() - started).as_secs_f64();
    let memory = peak_memory();
    println!("learned from {CALLS} calls in {seconds:.1} s, with at most {memory}");
    let policy = check(&learned.policy).map_err(|_| "the learned policy is invalid")?;
    let same = allowed(&policy, (0..CALLS).map(call))?;
    let different = allowed(&policy, (0..CHANGED).map(changed))?;
    println!("allowed {same} of them, and {different} of {CHANGED} changed calls");
    if same != CALLS || different != 0 {
        return Err("the learned policy is wrong".into());
    }
    Ok(())
}
