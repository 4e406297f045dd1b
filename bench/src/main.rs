//! Measures a decision, starting from the raw body. Compares Tollbook (strict, unambiguous parsing
//! and a compiled policy) with a baseline (`serde_json::Value`, `regex::Regex` and hand-written
//! checks, with no strict parsing). Compare the ratios, not the absolute times.

#![expect(clippy::print_stdout, reason = "the table is this program's product")]

use std::ffi::OsString;
use std::hint::black_box;
use std::process::ExitCode;

use tollbook_bench::body::{ALLOWED, call};
use tollbook_bench::contenders::{SerdeBaseline, Tollbook};
use tollbook_bench::{Contender, large, table};

/// The mode that the command line selects.
enum Mode {
    /// Print the tables.
    Tables,
    /// Print the tables and write a chart to this file.
    Picture(OsString),
    /// Only run `times` decisions on a body of `bytes` bytes, for counting instructions.
    Once { bytes: usize, times: u32 },
}

fn asked(arguments: &[OsString]) -> Option<Mode> {
    match arguments {
        [] => Some(Mode::Tables),
        [flag, file] if flag == "--svg" => Some(Mode::Picture(file.clone())),
        [flag, bytes, times] if flag == "--once" => Some(Mode::Once {
            bytes: bytes.to_str()?.parse().ok()?,
            times: times.to_str()?.parse().ok()?,
        }),
        _ => None,
    }
}

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let file = match asked(&arguments) {
        None => {
            println!("usage: decision [--svg FILE | --once BYTES TIMES]");
            return ExitCode::from(2);
        }
        Some(Mode::Once { bytes, times }) => {
            let body = call(&ALLOWED, bytes);
            let mut ours = Tollbook::default();
            for _ in 0..times {
                assert!(ours.allows(black_box(&body)), "the call is allowed");
            }
            return ExitCode::SUCCESS;
        }
        Some(Mode::Tables) => None,
        Some(Mode::Picture(file)) => Some(file),
    };
    let mut ours = Tollbook::default();
    let plain = SerdeBaseline::default();
    let mut ways = [
        Contender::new("tollbook", |body| ours.allows(body)),
        Contender::new("serde_json + regex", |body| plain.allows(body)),
    ];
    let rows = table::print(&mut ways);
    println!();
    large::print();
    let Some(file) = file else {
        return ExitCode::SUCCESS;
    };
    #[expect(clippy::disallowed_methods, reason = "a picture needs no durability")]
    let written = std::fs::write(&file, table::picture(&ways, &rows));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("decision: cannot write {}: {error}", file.display());
            ExitCode::FAILURE
        }
    }
}
