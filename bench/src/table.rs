//! Formats the comparison as a table and as a chart.

use crate::body::{ALLOWED, BYTES_MIN, CheckedArguments, DENIED, call, dense_call};
use crate::chart::{Bar, LONG_LABELS, svg};
use crate::measure::{Contender, ROUNDS, decisions};

/// The sizes of the request bodies, in bytes.
pub const SIZES: [usize; 3] = [BYTES_MIN, 4 << 10, 64 << 10];

/// Builds a body of the given size.
type Make = fn(&CheckedArguments, usize) -> Vec<u8>;

/// The request bodies to measure: label, builder and size.
const BODIES: [(&str, Make, usize); 4] = {
    let [small, medium, large] = SIZES;
    [
        ("414 B", call, small),
        ("4 KB", call, medium),
        ("64 KB", call, large),
        ("64 KB, dense", dense_call, large),
    ]
};

/// Each implementation's time for one body.
#[derive(Debug)]
pub struct Row {
    body: &'static str,
    bytes: usize,
    /// In the same order as the implementations.
    ns: Vec<u64>,
}

/// Checks that all implementations agree, then measures them and prints the table. Ratios are
/// relative to the first implementation.
pub fn print(ways: &mut [Contender<'_>]) -> Vec<Row> {
    agree(ways);
    println!(
        "one decision from the raw body on: thread CPU time, median of {ROUNDS} interleaved rounds"
    );
    print!("{:<12}", "body");
    for way in ways.iter() {
        print!("  {:>23}", way.name);
    }
    println!();
    BODIES
        .iter()
        .map(|(body, make, bytes)| {
            let ns = decisions(ways, &make(&ALLOWED, *bytes));
            let ours = ns.first().copied().unwrap_or_default();
            print!("{body:<12}");
            for other in &ns {
                let shown = format!("{other} ns ({})", ratio(*other, ours));
                print!("  {shown:>23}");
            }
            println!();
            Row { body, bytes: *bytes, ns }
        })
        .collect()
}

/// Asserts that every implementation makes the expected decision on every call.
fn agree(ways: &mut [Contender<'_>]) {
    for way in ways {
        let name = way.name;
        for (body, make, bytes) in BODIES {
            let allowed = (way.allows)(&make(&ALLOWED, bytes));
            assert!(allowed, "{name} denies what is allowed, {body}");
            for said in &DENIED {
                let allowed = (way.allows)(&make(said, bytes));
                assert!(!allowed, "{name} allows {said:?}, {body}");
            }
        }
    }
}

/// Formats `many / one` with one decimal place.
pub fn ratio(many: u64, one: u64) -> String {
    let tenths = (many * 10 + one / 2) / one.max(1);
    format!("{}.{}x", tenths / 10, tenths % 10)
}

/// Charts the time per byte, so that small and large calls share one scale.
pub fn picture(ways: &[Contender<'_>], rows: &[Row]) -> String {
    let bars = rows.iter().flat_map(|row| {
        ways.iter().zip(&row.ns).enumerate().map(|(index, (way, ns))| {
            let bytes = u64::try_from(row.bytes).unwrap_or(u64::MAX);
            let tenths = ns * 10 / bytes;
            Bar {
                label: format!("{}, {}", way.name, row.body),
                value: tenths,
                shown: format!("{}.{} ns a byte ({ns} ns)", tenths / 10, tenths % 10),
                ours: index == 0,
            }
        })
    });
    let bars: Vec<Bar> = bars.collect();
    svg("Cost of a decision from the raw body on (shorter is better)", LONG_LABELS, &bars)
}
