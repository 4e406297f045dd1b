//! Counts the allocations of a decision after warm-up. An allowed call must allocate nothing. This
//! is a separate binary so that the counting allocator does not slow other benchmarks.

#![expect(clippy::print_stdout, reason = "the count is this program's product")]

use std::alloc::System;
use std::process::ExitCode;

use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

use tollbook_bench::body::{ALLOWED, BYTES_MIN, SCHEMA, call};
use tollbook_bench::contenders::{SerdeBaseline, Tollbook};
use tollbook_bench::table::SIZES;
use tollbook_mcp::{MessageLimits, Reader};
use tollbook_policy::Schema;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The number of decisions counted, after the same number for warm-up.
const TIMES: usize = 100;

fn count(mut allows: impl FnMut() -> bool) -> usize {
    let mut all = true;
    for _ in 0..TIMES {
        all &= allows();
    }
    let region = Region::new(ALLOCATOR);
    for _ in 0..TIMES {
        all &= allows();
    }
    let change = region.change();
    assert!(all, "the call is allowed");
    change.allocations + change.reallocations
}

fn of_schema() -> usize {
    let schema = Schema::compile(SCHEMA, &mut 0).expect("the schema can be used");
    let message = Reader::new(MessageLimits::DEFAULT)
        .read(call(&ALLOWED, BYTES_MIN))
        .expect("the call can be read");
    let arguments = message.tool_call().and_then(|call| call.arguments);
    count(|| arguments.is_some_and(|all| schema.validate_closed(all).is_ok()))
}

fn main() -> ExitCode {
    println!("allocations of {TIMES} decisions once warm");
    println!("{:>7}  {:>8}  {:>18}", "bytes", "tollbook", "serde_json + regex");
    let mut none = true;
    for bytes in SIZES {
        let body = call(&ALLOWED, bytes);
        let mut ours = Tollbook::default();
        let plain = SerdeBaseline::default();
        let own = count(|| ours.allows(&body));
        let others = count(|| plain.allows(&body));
        println!("{bytes:>7}  {own:>8}  {others:>18}");
        none &= own == 0;
    }
    let of_schema = of_schema();
    println!("of as many checks by a schema: {of_schema}");
    if none && of_schema == 0 {
        ExitCode::SUCCESS
    } else {
        println!("allocations: a decision is meant to allocate nothing");
        ExitCode::FAILURE
    }
}
