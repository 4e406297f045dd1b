//! Runs every detector over files and prints each match for review.
//!
//! `find DIR -type f | detectors > matches.tsv` reads the paths from standard input. Each match is
//! a line with the detector, the file, the match and the text before it. The totals go to standard
//! error. Files that are not UTF-8 text, or are over 1 MiB, are left out.

#![expect(clippy::print_stderr, reason = "the totals are this program's product")]

use std::error::Error;
use std::fs;
use std::io::{self, BufWriter, Write as _};
use std::time::{Duration, Instant};

use tollbook_policy::Detector;

const FILE_BYTES_MAX: usize = 1 << 20;
const SHOWN_BYTES: usize = 100;

#[derive(Clone, Copy, Default)]
struct DetectorTotals {
    matches: usize,
    files: usize,
    time: Duration,
}

#[expect(clippy::disallowed_methods, reason = "it measures time")]
fn main() -> Result<(), Box<dyn Error>> {
    let mut out = BufWriter::new(io::stdout().lock());
    let mut totals = Detector::NAMED.map(|named| (named, DetectorTotals::default()));
    let mut files = 0;
    let mut bytes = 0;
    for path in io::stdin().lines() {
        let path = path?;
        let text = String::from_utf8(fs::read(&path)?).ok();
        let Some(text) = text.filter(|text| text.len() <= FILE_BYTES_MAX && !text.contains('\0'))
        else {
            continue;
        };
        (files, bytes) = (files + 1, bytes + text.len());
        for ((name, detector), total) in &mut totals {
            let mut matches = Vec::new();
            let began = Instant::now();
            detector.each(&text, &mut |found| matches.push(found));
            total.time += began.elapsed();
            total.matches += matches.len();
            total.files += usize::from(!matches.is_empty());
            for found in matches {
                let start = text.floor_char_boundary(found.start.saturating_sub(SHOWN_BYTES / 2));
                let end = text.floor_char_boundary(found.end.min(found.start + SHOWN_BYTES));
                let [found, before] = [found.start..end, start..found.start]
                    .map(|part| text.get(part).unwrap_or_default());
                writeln!(out, "{name}\t{path}\t{found:?}\t{before:?}")?;
            }
        }
    }
    out.flush()?;
    eprintln!("{files} files, {bytes} bytes");
    for ((name, _), total) in totals {
        let speed = bytes as u128 / total.time.as_micros().max(1);
        eprintln!("{name}: {} matches in {} files, {speed} MB/s", total.matches, total.files);
    }
    Ok(())
}
