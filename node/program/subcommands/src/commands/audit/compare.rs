//! `tollbook audit compare`: finds the records that a SIEM's copy lacks or has changed.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::Args;
use flate2::bufread::MultiGzDecoder;

use tollbook_audit::dir::log_dir;
use tollbook_audit::layout::CHECKPOINT;
use tollbook_audit::verdict::Verdict;
use tollbook_export::compare::{CopyComparison, CopyReport, RecordSet};
use tollbook_verify::folder::LogChoiceArgs;
use tollbook_verify::progress;

use crate::commands::{Exit, Failure, Output, out, warn};

/// The most record ranges that the table lists.
const RANGES_SHOWN: usize = 20;

#[derive(Args, Debug)]
pub(in crate::commands) struct CompareCopyArgs {
    /// Data directory, backup or copy of the audit log
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Files with the SIEM's events as text, JSON or CSV, plain or gzip; `-` for standard input
    #[arg(value_name = "FILE", required = true)]
    copies: Vec<PathBuf>,
    /// Index of the first record that the copy must have [default: the audit log's first]
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Index of the last record that the copy must have [default: the last signed one]
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
    #[command(flatten)]
    log: LogChoiceArgs,
}

pub(super) fn run(args: &CompareCopyArgs, output: Output) -> Result<Exit, Failure> {
    if let Some(to) = args.to.filter(|to| Some(*to) < args.from) {
        return Err(Failure::Argument {
            name: "--to",
            found: to.to_string(),
            wanted: "an index that is not below `--from`",
        });
    }
    let unreadable = |path: &Path| {
        let path = path.to_owned();
        move |source| Failure::File { path, source }
    };
    let progress = |path: &Path| progress::step(&format!("reading {}", path.display()));
    let folder = args.log.open(&args.dir)?;
    let checkpoint = log_dir(folder.path()).join(CHECKPOINT);
    let text = fs::read_to_string(&checkpoint).map_err(unreadable(&checkpoint))?;
    let log = text.lines().next().unwrap_or_default().to_owned();
    let signed = text.lines().nth(1).and_then(|size| size.parse().ok()).unwrap_or(u64::MAX);
    progress(&args.dir);
    let comparison = CopyComparison::new(folder.path(), log, (args.from, args.to));
    let mut comparison = comparison.map_err(unreadable(&args.dir))?;
    let mut is_understood = true;
    for path in &args.copies {
        progress(path);
        let read = open(path).and_then(|copy| comparison.read(copy));
        if !read.map_err(unreadable(path))? {
            is_understood = false;
            warn(&format!(
                "found no event with `log`, `index` and `record` in `{}`; export whole events as \
                 text, JSON or CSV, and check that the destination has `--format raw`",
                path.display()
            ));
        }
    }
    let records = comparison.records();
    let report = comparison.finish();
    let mut verdict = assess(args, &records, &report, signed);
    if !is_understood && [args.from, args.to].contains(&None) {
        let advice = "leave that file out, or give both `--from` and `--to`";
        verdict.unchecked("a file that was not understood", advice);
    }
    out::checked(output, &verdict, &report, &rows(&report))
}

/// `signed` is the number of records under the newest checkpoint.
fn assess(
    args: &CompareCopyArgs,
    records: &Range<u64>,
    report: &CopyReport,
    signed: u64,
) -> Verdict {
    let if_none = if report.foreign > 0 {
        "the copy has only events of another audit log; check the directory"
    } else {
        "no event of these records was found in the copy; check the SIEM's export"
    };
    let mut verdict = Verdict::after(report.compared.iter().len(), if_none);
    let advice = "find out who changed the copy or dropped its events, and send the records again";
    verdict.failed_times(report.missing.count, "missing records", advice);
    verdict.failed_times(report.changed.count, "changed records", advice);
    verdict.unchecked_times(
        report.unknown,
        "events beyond the end of this audit log",
        "this audit log is out of date or cut; compare with a current one",
    );
    if [args.from, args.to].iter().flatten().any(|it| !records.contains(it)) {
        let what = "the records from `--from` to `--to` that the audit log lacks";
        verdict.unchecked(what, "compare with a backup that has them, or narrow the range");
    }
    let Some((first, last)) = report.compared else { return verdict };
    if args.from.is_none() {
        let advice =
            format!("add the older files, or pass `--from {first}` if the copy begins there");
        verdict.unchecked_times(report.older, "records before the copy's first", &advice);
    }
    if args.to.is_none() {
        let newer = report.newer.min(signed.saturating_sub(last + 1));
        let advice = format!("add the newer files, or pass `--to {last}` if the copy ends there");
        verdict.unchecked_times(newer, "signed records after the copy's last", &advice);
    }
    verdict
}

fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut copy: Box<dyn BufRead> = if path == Path::new("-") {
        Box::new(io::stdin().lock())
    } else {
        Box::new(BufReader::new(File::open(path)?))
    };
    match copy.fill_buf()? {
        [0x1f, 0x8b, ..] => Ok(Box::new(BufReader::new(MultiGzDecoder::new(copy)))),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] => {
            Err(io::Error::other("it is in UTF-16 or UTF-32; save it as UTF-8"))
        }
        _ => Ok(copy),
    }
}

fn rows(report: &CopyReport) -> Vec<(&'static str, String)> {
    let compared = report.compared.map(|(first, last)| format!("records {first} to {last}"));
    let mut rows = vec![
        ("compared", compared.unwrap_or_else(|| "nothing".to_owned())),
        ("same", report.same.to_string()),
        ("missing", listed(&report.missing)),
        ("changed", listed(&report.changed)),
    ];
    let others = [
        ("older records, not compared", report.older),
        ("newer records, not compared", report.newer),
        ("duplicate events", report.duplicates),
        ("events of pruned records", report.pruned),
        ("events beyond the log's end", report.unknown),
        ("events of other logs", report.foreign),
        ("other lines", report.other_lines),
    ];
    let others = others.into_iter().filter(|(_, count)| *count > 0);
    rows.extend(others.map(|(name, count)| (name, count.to_string())));
    rows
}

fn listed(records: &RecordSet) -> String {
    let ranges = records.ranges.iter().take(RANGES_SHOWN);
    let mut ranges: Vec<String> = ranges
        .map(
            |(first, last)| {
                if first == last { first.to_string() } else { format!("{first}-{last}") }
            },
        )
        .collect();
    if records.ranges.len() > RANGES_SHOWN {
        ranges.push("…".to_owned());
    }
    match records.count {
        0 => "0".to_owned(),
        count => format!("{count} ({})", ranges.join(", ")),
    }
}
