//! The offline verifier: checks an audit log without a cluster, a network or a database. See
//! `FORMAT.md`.

use std::error::Error;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use lexopt::{Arg::Long, Arg::Short, Arg::Value, Parser, ValueExt as _};

use tollbook_audit::dir::{
    self, CheckError, CheckedProof, ProveError, VerifyOptions, terminal_progress_bar,
};
use tollbook_audit::evidence::{self, EvidenceQuery, ExportError, Format};
use tollbook_audit::payload::verify_with_payloads;
use tollbook_audit::report::Strictness;
use tollbook_audit::verify::Depth;

const USAGE: u8 = 2;

const HELP: &str = "\
Verify a Tollbook audit log offline.

Usage: tollbook-verify DIR [--trust FILE] [--known CHECKPOINT] [--chain] [--strict] [--json]
                       [--jobs N] [--from INDEX] [--to INDEX] [--seen LOG:INDEX:FRAME]
       tollbook-verify report DIR [--grant G] [--user U] [--since T] [--until T] [--format F]
                       [--trust FILE] [--known CHECKPOINT]
       tollbook-verify export DIR OUT [--grant G] [--user U] [--since T] [--until T]
                       [--trust FILE] [--known CHECKPOINT]
       tollbook-verify prove DIR --call ID | --index N
       tollbook-verify consistency DIR [CHECKPOINT]
       tollbook-verify check-proof FILE --trust FILE [--known CHECKPOINT]
       tollbook-verify check-disclosure FILE --trust FILE --value JSON | --value-file FILE
       tollbook-verify witness REQUEST --trust FILE --key FILE --kept CHECKPOINT
       tollbook-verify witness --new NAME --key FILE
       tollbook-verify attach DIR CHECKPOINT [--trust FILE]

  DIR           a node's data directory or its log/, a copy, or an export; only `attach` writes
  --trust FILE  the trusted keys (C2SP tlog-policy); default: DIR/trust.policy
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

report: print the verification result and who did what. To verify a directory named `report`,
write `./report`.
export: create the directory OUT with the log, the report and instructions to verify them. With
--grant or --user, OUT has only those grants' records in the period, and a proof for them.
Otherwise it has the whole log, and the period applies to the report.
  --grant G     only this grant, by name or ID
  --user U      only the grants of this user, by ID or by a present or former name
  --since T     start of the period: a duration such as 30d, a date, or 2026-04-01T12:00:00+02:00
  --until T     end of the period, in the same forms; a date includes the whole day
  --format F    text, csv, json or html; default: text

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

Exit codes: 0 valid or exceptions, 2 usage, 3 tampered or diverged, 4 incomplete or unreadable.
";

/// A parsed command line.
enum Task {
    Export {
        dir: PathBuf,
        out: PathBuf,
        wanted: EvidenceQuery,
        options: VerifyOptions,
    },
    Help,
    Proof(ProofTask),
    Report {
        dir: PathBuf,
        wanted: EvidenceQuery,
        format: Format,
        options: VerifyOptions,
    },
    Verify {
        dir: PathBuf,
        options: VerifyOptions,
        strictness: Strictness,
        json: bool,
    },
    Version,
}

/// A command about one proof, disclosure or cosignature.
enum ProofTask {
    Attach {
        dir: PathBuf,
        note: PathBuf,
        trust: PathBuf,
    },
    Check {
        proof: PathBuf,
        trust: PathBuf,
        known: Option<PathBuf>,
    },
    Consistency {
        dir: PathBuf,
        known: Option<PathBuf>,
    },
    Disclosure {
        file: PathBuf,
        trust: PathBuf,
        value: DisclosedValue,
    },
    NewWitness {
        name: String,
        key: PathBuf,
    },
    Prove {
        dir: PathBuf,
        wanted: dir::RecordToProve,
    },
    Witness {
        request: PathBuf,
        trust: PathBuf,
        kept: PathBuf,
        key: PathBuf,
    },
}

/// The disclosed value: in a file, or given on the command line.
enum DisclosedValue {
    File(PathBuf),
    Text(String),
}

fn main() -> ExitCode {
    match parse(Parser::from_env()) {
        Ok(asked) => answer(asked),
        Err(fault) => {
            let text = format!("{fault}; see `tollbook-verify --help`\n");
            finish(&mut io::stderr(), &text, USAGE)
        }
    }
}

fn print_note(evidence: &evidence::Evidence) {
    if let Some(note) = evidence.note() {
        drop(writeln!(io::stderr(), "note: {note}"));
    }
}

fn answer(asked: Task) -> ExitCode {
    match asked {
        Task::Export {
            dir,
            out,
            wanted,
            options,
        } => match evidence::export(&dir, &out, &wanted, &options) {
            Ok(evidence) => {
                print_note(&evidence);
                let report = evidence.verification();
                print(&report.to_string(), report.exit_code(Strictness::Lenient))
            }
            Err(ref error @ ExportError::NotVerified(ref report)) => {
                failed(error, report.exit_code(Strictness::Lenient))
            }
            Err(error) => failed(&error, 4),
        },
        Task::Help => print(HELP, 0),
        Task::Proof(asked) => answer_proof(asked),
        Task::Report {
            dir,
            wanted,
            format,
            options,
        } => {
            let evidence = evidence::report(&dir, &wanted, &options);
            if let Some(error) = evidence.ambiguity() {
                return failed(error, 4);
            }
            print_note(&evidence);
            let code = evidence.verification().exit_code(Strictness::Lenient);
            code_of(evidence.write(format, &mut io::stdout().lock()), code)
        }
        Task::Verify {
            dir,
            options,
            strictness,
            json,
        } => {
            let report = verify_with_payloads(&dir, &options);
            let text = if json {
                report.to_json() + "\n"
            } else {
                report.to_string()
            };
            print(&text, report.exit_code(strictness))
        }
        Task::Version => print(
            concat!("tollbook-verify ", env!("CARGO_PKG_VERSION"), "\n"),
            0,
        ),
    }
}

fn answer_proof(asked: ProofTask) -> ExitCode {
    match asked {
        ProofTask::Attach { dir, note, trust } => {
            let note = dir::read_cosigned(&note);
            match note.and_then(|note| dir::attach(&dir, &note, &trust)) {
                Ok(size) => said(&format!(
                    "attached the witness's signature to the checkpoint of size {size}"
                )),
                Err(error) => failed(&error, 4),
            }
        }
        ProofTask::Check {
            proof,
            trust,
            known,
        } => shown(dir::check_proof(&proof, &trust, known.as_deref())),
        ProofTask::Consistency { dir, known } => {
            proved(dir::prove_consistency(&dir, known.as_deref()))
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
        ProofTask::Prove { dir, wanted } => proved(dir::prove(&dir, &wanted)),
        ProofTask::Witness {
            request,
            trust,
            kept,
            key,
        } => {
            let request = dir::read_request(&request);
            match request.and_then(|request| dir::cosign(&request, &trust, &kept, &key)) {
                Ok(note) => print(&note, 0),
                Err(error) => failed(&error, if error.is_decision() { 3 } else { 4 }),
            }
        }
    }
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
    let written = to.write_all(text.as_bytes()).and_then(|()| to.flush());
    code_of(written, code)
}

fn code_of(written: io::Result<()>, code: u8) -> ExitCode {
    match written {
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

fn parse(mut args: Parser) -> Result<Task, lexopt::Error> {
    let commands = [
        "attach",
        "check-disclosure",
        "check-proof",
        "consistency",
        "export",
        "prove",
        "report",
        "witness",
    ];
    let is_command = |arg: &OsStr| commands.iter().any(|command| arg == *command);
    let command = args
        .try_raw_args()
        .and_then(|mut raw| raw.next_if(is_command));
    match command.as_ref().and_then(|command| command.to_str()) {
        None => parse_verify(args),
        Some("witness") => parse_witness(args),
        Some("export") => parse_evidence(false, args),
        Some("report") => parse_evidence(true, args),
        Some(command) => parse_proof(command, args),
    }
}

/// The options of the commands about one proof, disclosure or cosignature.
#[derive(Default)]
struct ProofOptions {
    paths: Vec<PathBuf>,
    trust: Option<PathBuf>,
    known: Option<PathBuf>,
    call: Option<String>,
    index: Option<u64>,
    value: Option<String>,
    value_file: Option<PathBuf>,
}

fn parse_proof(command: &str, mut args: Parser) -> Result<Task, lexopt::Error> {
    let mut given = ProofOptions::default();
    while let Some(arg) = args.next()? {
        match (command, arg) {
            (_, Short('h') | Long("help")) => return Ok(Task::Help),
            ("prove", Long("call")) => once(&mut given.call, args.value()?.string()?)?,
            ("prove", Long("index")) => once(&mut given.index, args.value()?.parse::<u64>()?)?,
            ("check-proof", Long("known")) => once(&mut given.known, args.value()?)?,
            ("check-disclosure", Long("value")) => {
                once(&mut given.value, args.value()?.string()?)?;
            }
            ("check-disclosure", Long("value-file")) => {
                once(&mut given.value_file, args.value()?)?;
            }
            ("attach" | "check-disclosure" | "check-proof", Long("trust")) => {
                once(&mut given.trust, args.value()?)?;
            }
            (_, Value(path)) => given.paths.push(path.into()),
            (_, arg) => return Err(arg.unexpected()),
        }
    }
    given.ask(command).map(Task::Proof)
}

impl ProofOptions {
    fn ask(self, command: &str) -> Result<ProofTask, lexopt::Error> {
        let mut paths = self.paths.into_iter();
        let (first, second) = (paths.next(), paths.next());
        let takes_two = matches!(command, "attach" | "consistency");
        if paths.next().is_some() || (second.is_some() && !takes_two) {
            return Err(format!("too many arguments for `{command}`").into());
        }
        let first = first.ok_or_else(|| format!("`{command}` needs a directory or a file"))?;
        let trust = self.trust;
        let given =
            || format!("`{command}` needs `--trust FILE`, the file that lists the trusted keys");
        Ok(match command {
            "attach" => ProofTask::Attach {
                note: second.ok_or("`attach` needs the checkpoint that the witness signed")?,
                trust: trust.unwrap_or_else(|| dir::default_trust_path(&first)),
                dir: first,
            },
            "check-disclosure" => ProofTask::Disclosure {
                file: first,
                trust: trust.ok_or_else(given)?,
                value: match (self.value, self.value_file) {
                    (Some(text), None) => DisclosedValue::Text(text),
                    (None, Some(path)) => DisclosedValue::File(path),
                    (_, _) => {
                        return Err("`check-disclosure` needs `--value` or `--value-file`".into());
                    }
                },
            },
            "check-proof" => ProofTask::Check {
                proof: first,
                trust: trust.ok_or_else(given)?,
                known: self.known,
            },
            "consistency" => ProofTask::Consistency {
                dir: first,
                known: second,
            },
            _ => ProofTask::Prove {
                dir: first,
                wanted: match (self.call, self.index) {
                    (Some(call), None) => dir::RecordToProve::Call(call),
                    (None, Some(index)) => dir::RecordToProve::Index(index),
                    (_, _) => return Err("`prove` needs `--call ID` or `--index N`".into()),
                },
            },
        })
    }
}

fn parse_verify(mut args: Parser) -> Result<Task, lexopt::Error> {
    let mut dir: Option<PathBuf> = None;
    let mut options = VerifyOptions {
        progress: terminal_progress_bar(),
        ..VerifyOptions::default()
    };
    let mut strictness = Strictness::Lenient;
    let mut json = false;
    let mut proof: Option<PathBuf> = None;
    while let Some(arg) = args.next()? {
        match arg {
            Short('h') | Long("help") => return Ok(Task::Help),
            Short('V') | Long("version") => return Ok(Task::Version),
            Long("archive") => once(&mut options.archive, args.value()?)?,
            Long("chain") => options.depth = Depth::Chain,
            Long("from") => options.from = Some(args.value()?.parse()?),
            Long("jobs") => options.jobs = Some(args.value()?.parse()?),
            Long("json") => json = true,
            Long("known") => once(&mut options.known, args.value()?)?,
            Long("proof") => once(&mut proof, args.value()?)?,
            Long("seen") => options.seen = Some(args.value()?.parse()?),
            Long("strict") => strictness = Strictness::Strict,
            Long("to") => options.to = Some(args.value()?.parse()?),
            Long("trust") => once(&mut options.trust, args.value()?)?,
            Value(value) => once(&mut dir, value)?,
            Short(_) | Long(_) => return Err(arg.unexpected()),
        }
    }
    match (dir, proof, options.trust.take()) {
        (Some(dir), None, trust) => Ok(Task::Verify {
            dir,
            options: VerifyOptions { trust, ..options },
            strictness,
            json,
        }),
        (None, Some(proof), Some(trust)) => Ok(Task::Proof(ProofTask::Check {
            proof,
            trust,
            known: options.known,
        })),
        (None, Some(_), None) => Err(
            "checking a proof needs `--trust FILE`, the file that lists the trusted keys".into(),
        ),
        (Some(_), Some(_), _) => Err("give a directory or a proof, not both".into()),
        (None, None, _) => Err("give the directory to verify".into()),
    }
}

fn parse_evidence(is_report: bool, mut args: Parser) -> Result<Task, lexopt::Error> {
    let mut options = VerifyOptions::default();
    let (mut dir, mut out) = (None::<PathBuf>, None::<PathBuf>);
    let [mut grant, mut user, mut from, mut to, mut format] = [const { None::<String> }; 5];
    while let Some(arg) = args.next()? {
        match arg {
            Short('h') | Long("help") => return Ok(Task::Help),
            Long("format") if is_report => once(&mut format, args.value()?.string()?)?,
            Long("since" | "from") => once(&mut from, args.value()?.string()?)?,
            Long("grant") => once(&mut grant, args.value()?.string()?)?,
            Long("known") => once(&mut options.known, args.value()?)?,
            Long("until" | "to") => once(&mut to, args.value()?.string()?)?,
            Long("trust") => once(&mut options.trust, args.value()?)?,
            Long("user") => once(&mut user, args.value()?.string()?)?,
            Value(value) if dir.is_none() => once(&mut dir, value)?,
            Value(value) if !is_report => once(&mut out, value)?,
            Short(_) | Long(_) | Value(_) => return Err(arg.unexpected()),
        }
    }
    let wanted = EvidenceQuery::new(grant.as_deref(), from.as_deref(), to.as_deref());
    let wanted = wanted.map_err(|error| error.to_string())?;
    let wanted = wanted.of_user(user.as_deref());
    let format = Format::parse(format.as_deref().unwrap_or("text"));
    let format = format.ok_or("`--format` must be text, csv, json or html")?;
    match (dir, out) {
        (Some(dir), None) if is_report => Ok(Task::Report {
            dir,
            wanted,
            format,
            options,
        }),
        (Some(dir), Some(out)) => Ok(Task::Export {
            dir,
            out,
            wanted,
            options,
        }),
        (_, _) if is_report => Err("`report` needs exactly one directory".into()),
        (_, _) => Err("`export` needs the audit log's directory and a new output directory".into()),
    }
}

fn parse_witness(mut args: Parser) -> Result<Task, lexopt::Error> {
    let [mut request, mut trust, mut kept, mut key] = [const { None::<PathBuf> }; 4];
    let mut name: Option<String> = None;
    while let Some(arg) = args.next()? {
        match arg {
            Short('h') | Long("help") => return Ok(Task::Help),
            Long("kept") => once(&mut kept, args.value()?)?,
            Long("key") => once(&mut key, args.value()?)?,
            Long("new") => once(&mut name, args.value()?.string()?)?,
            Long("trust") => once(&mut trust, args.value()?)?,
            Value(value) => once(&mut request, value)?,
            Short(_) | Long(_) => return Err(arg.unexpected()),
        }
    }
    match (name, request, trust, kept, key) {
        (Some(name), None, None, None, Some(key)) => {
            Ok(Task::Proof(ProofTask::NewWitness { name, key }))
        }
        (None, Some(request), Some(trust), Some(kept), Some(key)) => {
            Ok(Task::Proof(ProofTask::Witness {
                request,
                trust,
                kept,
                key,
            }))
        }
        _ => Err("`witness` needs a request, `--trust`, `--key` and `--kept`; or `--new`".into()),
    }
}

/// Sets an option, and fails if it is already set.
fn once<T: From<V>, V>(place: &mut Option<T>, value: V) -> Result<(), lexopt::Error> {
    match place.replace(value.into()) {
        Some(_) => Err("an option is repeated, or there are too many directories".into()),
        None => Ok(()),
    }
}
