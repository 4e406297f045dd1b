//! The offline verifier: checks an audit log without a cluster, a network or a database. See
//! `FORMAT.md`.

mod arguments;
mod commands;

use std::error::Error;
use std::fmt::Display;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use lexopt::Parser;

use tollbook_audit::dir::{self, CheckError, CheckedProof, ProveError, VerifyOptions};
use tollbook_audit::report::Strictness;
use tollbook_audit::verdict::Verdict;
use tollbook_evidence::recheck::RecheckSurvey;
use tollbook_report::{Evidence, EvidenceQuery, ExportError, stage_export};
use tollbook_verify::failure::{CommandFailure, Exit};
use tollbook_verify::{out, progress, report};

use self::arguments::{DisclosedValue, ProofTask, Task, parse};

const USAGE: u8 = 2;

const HELP: &str = "\
Verify a Tollbook audit log offline.

Usage: tollbook-verify DIR [--trust FILE] [--known CHECKPOINT] [--chain] [--strict] [--json]
                       [--jobs N] [--from INDEX] [--to INDEX] [--seen LOG:INDEX:FRAME]
       tollbook-verify calls DIR [--user U] [--tool T] [--since T] [--format F] ...
       tollbook-verify access DIR [--at T] [--format F]
       tollbook-verify recheck DIR [--identity FILE] [--trust FILE] [--against POLICY] ...
       tollbook-verify reconcile DIR FILE --tool T --match COLUMN=PATH [--identity FILE] ...
       tollbook-verify report DIR [--grant G] [--user U] [--since T] [--until T] [--format F]
                       [--execution E] [--identity FILE] [--trust FILE] [--known CHECKPOINT]
       tollbook-verify export DIR OUT [--grant G] [--user U] [--since T] [--until T]
                       [--trust FILE] [--known CHECKPOINT]
       tollbook-verify prove DIR --call ID | --index N
       tollbook-verify consistency DIR [CHECKPOINT]
       tollbook-verify check-proof FILE --trust FILE [--known CHECKPOINT]
       tollbook-verify check-disclosure FILE --trust FILE --value JSON | --value-file FILE
       tollbook-verify witness REQUEST --trust FILE --key FILE --kept CHECKPOINT
       tollbook-verify witness --new NAME --key FILE
       tollbook-verify attach DIR CHECKPOINT [--trust FILE]

  DIR           a node's data directory or its log/, a backup, an export, or a downloaded
                archive; only `attach` writes to it
  --log-id ID   the audit log to read, if DIR is an archive that has several
  --trust FILE  your own copy of the trusted keys (C2SP tlog-policy); only a node's data
                directory verifies without it
  --trust-included
                accept DIR/trust.policy, although it does not prove who signed the records
  --known CHECKPOINT
                a signed checkpoint that you saved earlier; the log must extend it
  --archive DIR the archive of pruned segments, to verify together with the log
  --chain       check only the hash chain: fast, but does not tie the records to a signature
  --strict      also exit with 4 if the result is `exceptions` (valid, with warnings)
  --json        print one JSON object instead of text
  --jobs N      number of threads; default: one per core
  --from INDEX  start at the segment that contains this record
  --to INDEX    stop after the segment with the first trusted checkpoint that covers this record
  --seen LOG:INDEX:FRAME
                a record position from a response to a client; the log must have the record there
  -h, --help    print this help
  -V, --version print the version

calls: list the calls that match all filters.
access: show who could call which server and tools at one time.
recheck: check that every allowed call complied with its policy, or with your own.
reconcile: compare the calls with a file from the system of record.
These four list their options with --help, as in `tollbook-verify calls --help`.

report: print the results of the verification and the recheck, and who did what. To verify a
directory named `report`, write `./report`.
export: create the directory OUT with the log, the report and instructions to verify them. With
--grant or --user, OUT has only those grants' records in the period, and a proof for them.
Otherwise it has the whole log, and the period applies to the report.
  --grant G     only this grant, by name or ID
  --user U      only the grants of this user, by ID or by a present or former name
  --since T     start of the period: a duration such as 30d, a date, or 2026-04-01T12:00:00+02:00
  --until T     end of the period, in the same forms; a date includes the whole day
  --execution E in a report, list only these calls: ran, did_not_run or may_have_run
  --format F    text, csv, json or html; default: text
  --identity FILE
                the age key that decrypts an export's payloads, for the report's recheck
  --no-recheck  leave the recheck out of the report, and out of its exit code

prove: print an inclusion proof for one record: the intent of a call, or the record at an index.
consistency: print a proof that the log extends CHECKPOINT; without one, the first request for a
new witness.
check-proof: verify either kind of proof without the log, and print the record. With --known,
verify that the log extends that checkpoint. `--proof FILE` does the same.
check-disclosure: verify that a call had this value, using the output of `tollbook audit disclose`.

witness: cosign the checkpoint in REQUEST (from `consistency`) if it extends the one in the --kept
file, save the new checkpoint there, and print it with your signature.
  --new NAME    create your key in a new file, and print its line for trust files
attach: add a witness's signature to the log's checkpoint.

Example:
  tollbook-verify evidence --trust my-trust.policy --known my-earlier-checkpoint

Exit codes: 0 valid or exceptions, 2 usage, 3 tampered, diverged, damaged or violated,
4 incomplete or unreadable.
";

fn main() -> ExitCode {
    let asked = parse(Parser::from_env());
    let ran = match asked {
        _ if is_shared_command(asked.as_ref().ok()) => commands::run().map(ExitCode::from),
        Ok(asked) => answer(asked),
        Err(fault) => {
            let text = format!("{fault}; see `tollbook-verify --help`\n");
            Ok(finish(&mut io::stderr(), &text, USAGE))
        }
    };
    ran.unwrap_or_else(|failure| report_failure(&failure))
}

/// Whether the first argument names one of [`commands::NAMES`]. Those commands need a directory
/// after their name, so a line without one verifies a folder of that name, if it exists.
fn is_shared_command(asked: Option<&Task>) -> bool {
    let first = std::env::args_os().nth(1).unwrap_or_default();
    let is_folder = matches!(asked, Some(Task::Verify { .. })) && Path::new(&first).exists();
    !is_folder && commands::NAMES.iter().any(|name| first == *name)
}

/// Prints an error with its causes. This program has only the exit codes 0, 2, 3 and 4.
fn report_failure(failure: &CommandFailure) -> ExitCode {
    let (error, exit): (&dyn Error, _) = match failure {
        CommandFailure::Closed => return Exit::Done.into(),
        CommandFailure::Coded { exit, source, .. } => (&**source, *exit),
        CommandFailure::Stdout(_) => (failure, Exit::Inconclusive),
    };
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    let causes: String = causes.map(|cause| format!(": {cause}")).collect();
    out::message(&format!("{error}{causes}"));
    if matches!(exit, Exit::Usage | Exit::Negative) {
        exit.into()
    } else {
        Exit::Inconclusive.into()
    }
}

fn export(
    dir: &Path,
    out: &Path,
    wanted: &EvidenceQuery,
    options: &VerifyOptions,
) -> Result<(Evidence, Verdict), ExportError> {
    let mut survey = RecheckSurvey::default();
    progress::step("copying the records");
    let mut staged = stage_export(dir, out, wanted, options, &mut |_| (), &mut survey)?;
    let verdict = report::add_recheck(&mut staged, survey, options);
    Ok((staged.finish()?, verdict))
}

fn answer(asked: Task) -> Result<ExitCode, CommandFailure> {
    Ok(match asked {
        Task::Export { dir, out, wanted, options } => {
            match export(dir.open()?.path(), &out, &wanted, &options) {
                Ok((evidence, verdict)) => {
                    evidence.note().inspect(|note| out::note(&format!("note: {note}")));
                    out::verdict(&verdict, report::print_export(&evidence, &verdict))?.into()
                }
                Err(ref error @ ExportError::NotVerified(ref report)) => {
                    failed(error, report.exit_code(Strictness::Lenient))
                }
                Err(error) => failed(&error, 4),
            }
        }
        Task::Help => print(HELP, 0),
        Task::Proof(asked) => answer_proof(asked)?,
        Task::Report { dir, choices } => report::run(&dir.open()?, &choices)?.into(),
        Task::Verify { dir, options, strictness, json } => {
            let report = dir.log.verify(&dir.dir, &options)?;
            let text = if json { report.to_json() + "\n" } else { report.to_string() };
            out::verdict(&report.assess(strictness), out::text(&text))?.into()
        }
        Task::Version => print(concat!("tollbook-verify ", env!("CARGO_PKG_VERSION"), "\n"), 0),
    })
}

fn answer_proof(asked: ProofTask) -> Result<ExitCode, CommandFailure> {
    Ok(match asked {
        ProofTask::Attach { dir, note, trust } => {
            let note = dir::read_cosigned(&note);
            match note.and_then(|note| dir::attach(&dir, &note, &trust)) {
                Ok(size) => said(&format!(
                    "attached the witness's signature to the checkpoint of size {size}"
                )),
                Err(error) => failed(&error, 4),
            }
        }
        ProofTask::Check { proof, trust, known } => {
            shown(dir::check_proof(&proof, &trust, known.as_deref()))
        }
        ProofTask::Consistency { dir, known } => {
            proved(dir::prove_consistency(dir.open()?.path(), known.as_deref()))
        }
        ProofTask::Disclosure { file, trust, value } => {
            let value = match value {
                DisclosedValue::File(path) => fs::read(path),
                DisclosedValue::Text(text) => Ok(text.into_bytes()),
            };
            match value {
                Ok(value) => shown(dir::check_disclosure(&file, &trust, &value)),
                Err(error) => failed(&error, 4),
            }
        }
        ProofTask::NewWitness { name, key } => match dir::create_witness_key(&key, &name) {
            Ok(verifier) => print(&format!("witness {name} {verifier}\n"), 0),
            Err(error) => failed(&error, 4),
        },
        ProofTask::Prove { dir, wanted } => proved(dir::prove(dir.open()?.path(), &wanted)),
        ProofTask::Witness { request, trust, kept, key } => {
            let request = dir::read_request(&request);
            match request.and_then(|request| dir::cosign(&request, &trust, &kept, &key)) {
                Ok(note) => print(&note, 0),
                Err(error) => failed(&error, if error.is_decision() { 3 } else { 4 }),
            }
        }
    })
}

/// Prints a proof to stdout.
fn proved(proof: Result<impl Display, ProveError>) -> ExitCode {
    match proof {
        Ok(proof) => print(&proof.to_string(), 0),
        Err(error @ ProveError::Root) => failed(&error, 3),
        Err(error) => failed(&error, 4),
    }
}

/// Prints the result of the check to stderr, and the proven record to stdout.
fn shown(shown: Result<CheckedProof, CheckError>) -> ExitCode {
    match shown {
        Ok(shown) => {
            let code = said(&shown.to_string());
            match shown {
                CheckedProof::Growth { .. } => code,
                CheckedProof::Disclosed { record, .. } | CheckedProof::Record { record, .. } => {
                    print(&(record + "\n"), 0)
                }
            }
        }
        Err(error) => failed(&error, if error.is_decision() { 3 } else { 4 }),
    }
}

fn print(text: &str, code: u8) -> ExitCode {
    finish(&mut io::stdout(), text, code)
}

fn said(text: &str) -> ExitCode {
    finish(&mut io::stderr(), &format!("{text}\n"), 0)
}

fn failed(error: &dyn Error, code: u8) -> ExitCode {
    let cause = error.source().map(|cause| format!(": {cause}"));
    let text = format!("{error}{}\n", cause.unwrap_or_default());
    finish(&mut io::stderr(), &text, code)
}

fn finish(to: &mut impl Write, text: &str, code: u8) -> ExitCode {
    progress::clear();
    match to.write_all(text.as_bytes()).and_then(|()| to.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            let said = writeln!(io::stderr(), "cannot write the complete output: {error}");
            // If stderr fails too, the exit code alone reports the failure.
            said.unwrap_or_default();
            ExitCode::from(4)
        }
        // A broken pipe means that the reader has enough; still exit with the result's code.
        Ok(()) | Err(_) => ExitCode::from(code),
    }
}
