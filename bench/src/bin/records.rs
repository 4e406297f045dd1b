//! Compares simd-json with `serde_json` on the records of one call, for each way to read them.
//! simd-json works on a copy, which is counted.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

use std::collections::BTreeMap;
use std::error::Error;
use std::hint::black_box;
use std::path::Path;

use serde::Deserialize;
use serde_json::value::RawValue;
use simd_json::serde::from_slice_with_buffers;
use simd_json::{BorrowedValue, Buffers};

use tollbook_audit::dir::Records;
use tollbook_audit::read::RecordKind;
use tollbook_bench::measure::interleaved;
use tollbook_evidence::fields::RecordFields;

type SimdReader = fn(&mut [u8], &mut Buffers) -> bool;

fn compare(title: &str, records: &[Vec<u8>], serde: fn(&str) -> bool, simd: SimdReader) {
    let mut buffers = Buffers::default();
    let figures = interleaved(&mut [
        &mut || {
            for record in records {
                assert!(str::from_utf8(black_box(record)).is_ok_and(serde));
            }
        },
        &mut || {
            for record in records {
                assert!(simd(&mut black_box(record).clone(), &mut buffers));
            }
        },
    ]);
    let per_record = figures.iter().map(|ns| ns / records.len() as u64);
    let cells: Vec<String> = per_record.map(|ns| format!("{ns:>12}")).collect();
    println!("{title:44}{}", cells.concat());
}

#[derive(Deserialize)]
struct RecordTime {
    t: u64,
}

fn main() -> Result<(), Box<dyn Error>> {
    let log = std::env::args().nth(1).ok_or("usage: records LOG")?;
    let records: Result<Vec<_>, _> = Records::open(Path::new(&log), 0)?.take(2000).collect();
    let mut records: Vec<_> = records?.into_iter().map(|(_, record)| record).collect();
    records.retain(|it| RecordKind::Intent.is_of(it) || RecordKind::Outcome.is_of(it));
    if records.is_empty() {
        return Err("the log's first 2,000 records have no call".into());
    }
    println!("{:44}{:>12}{:>12}", "ns of CPU time for one record", "serde_json", "simd-json");
    compare(
        "the fields for searches and filters",
        &records,
        |text| serde_json::from_str::<RecordFields<'_>>(text).is_ok(),
        |bytes, buffers| from_slice_with_buffers::<RecordFields<'_>>(bytes, buffers).is_ok(),
    );
    compare(
        "every field, as for a SIEM event",
        &records,
        |text| serde_json::from_str::<BTreeMap<&str, &RawValue>>(text).is_ok(),
        |bytes, buffers| {
            from_slice_with_buffers::<BTreeMap<&str, BorrowedValue<'_>>>(bytes, buffers).is_ok()
        },
    );
    compare(
        "one field",
        &records,
        |text| serde_json::from_str::<RecordTime>(text).is_ok_and(|it| it.t > 0),
        |bytes, buffers| from_slice_with_buffers::<RecordTime>(bytes, buffers).is_ok(),
    );
    Ok(())
}
