//! Parses the command lines that only this program has.

use std::ffi::OsStr;
use std::path::PathBuf;

use lexopt::{Arg::Long, Arg::Short, Arg::Value, Parser, ValueExt as _};

use tollbook_audit::dir::{self, VerifyOptions};
use tollbook_audit::report::Strictness;
use tollbook_audit::verify::Depth;
use tollbook_report::{EvidenceQuery, Format};
use tollbook_verify::folder::LogChoiceArgs;
use tollbook_verify::report::ReportChoices;
use tollbook_verify::trust::TrustArgs;

use crate::commands::LogDirArgs;

/// A parsed command line.
pub(crate) enum Task {
    Export { dir: LogDirArgs, out: PathBuf, wanted: EvidenceQuery, options: VerifyOptions },
    Help,
    Proof(ProofTask),
    Report { dir: LogDirArgs, choices: ReportChoices },
    Verify { dir: LogDirArgs, options: VerifyOptions, strictness: Strictness, json: bool },
    Version,
}

/// A command about one proof, disclosure or cosignature.
pub(crate) enum ProofTask {
    Attach { dir: PathBuf, note: PathBuf, trust: PathBuf },
    Check { proof: PathBuf, trust: PathBuf, known: Option<PathBuf> },
    Consistency { dir: LogDirArgs, known: Option<PathBuf> },
    Disclosure { file: PathBuf, trust: PathBuf, value: DisclosedValue },
    NewWitness { name: String, key: PathBuf },
    Prove { dir: LogDirArgs, wanted: dir::RecordToProve },
    Witness { request: PathBuf, trust: PathBuf, kept: PathBuf, key: PathBuf },
}

/// The disclosed value: in a file, or given on the command line.
pub(crate) enum DisclosedValue {
    File(PathBuf),
    Text(String),
}

pub(crate) fn parse(mut args: Parser) -> Result<Task, lexopt::Error> {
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
    let command = args.try_raw_args().and_then(|mut raw| raw.next_if(is_command));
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
    log: LogChoiceArgs,
}

fn parse_proof(command: &str, mut args: Parser) -> Result<Task, lexopt::Error> {
    let mut given = ProofOptions::default();
    while let Some(arg) = args.next()? {
        match (command, arg) {
            (_, Short('h') | Long("help")) => return Ok(Task::Help),
            ("prove", Long("call")) => once(&mut given.call, args.value()?.string()?)?,
            ("prove", Long("index")) => once(&mut given.index, args.value()?.parse::<u64>()?)?,
            ("consistency" | "prove", Long("log-id")) => {
                once(&mut given.log.log_id, args.value()?.string()?)?;
            }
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
        let first = paths.next();
        let second = paths.next();
        let takes_two = matches!(command, "attach" | "consistency");
        if paths.next().is_some() || (second.is_some() && !takes_two) {
            return Err(format!("too many arguments for `{command}`").into());
        }
        let first = first.ok_or_else(|| format!("`{command}` needs a directory or a file"))?;
        let trust = self.trust;
        let log = self.log;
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
            "consistency" => {
                ProofTask::Consistency { dir: LogDirArgs { dir: first, log }, known: second }
            }
            _ => ProofTask::Prove {
                dir: LogDirArgs { dir: first, log },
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
    let mut options = TrustArgs::default().options();
    let mut strictness = Strictness::Lenient;
    let mut json = false;
    let mut log = LogChoiceArgs::default();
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
            Long("log-id") => once(&mut log.log_id, args.value()?.string()?)?,
            Long("proof") => once(&mut proof, args.value()?)?,
            Long("seen") => options.seen = Some(args.value()?.parse()?),
            Long("strict") => strictness = Strictness::Strict,
            Long("to") => options.to = Some(args.value()?.parse()?),
            Long("trust") => once(&mut options.trust, args.value()?)?,
            Long("trust-included") => options.needs_own_trust = false,
            Value(value) => once(&mut dir, value)?,
            Short(_) | Long(_) => return Err(arg.unexpected()),
        }
    }
    match (dir, proof, options.trust.take()) {
        (Some(dir), None, trust) => Ok(Task::Verify {
            dir: LogDirArgs { dir, log },
            options: VerifyOptions { trust, ..options },
            strictness,
            json,
        }),
        (None, Some(proof), Some(trust)) => {
            Ok(Task::Proof(ProofTask::Check { proof, trust, known: options.known }))
        }
        (None, Some(_), None) => {
            Err("checking a proof needs `--trust FILE`, the file that lists the trusted keys"
                .into())
        }
        (Some(_), Some(_), _) => Err("give a directory or a proof, not both".into()),
        (None, None, _) => Err("give the directory to verify".into()),
    }
}

fn parse_evidence(is_report: bool, mut args: Parser) -> Result<Task, lexopt::Error> {
    let mut options = TrustArgs::default().options();
    let mut skips_recheck = false;
    let mut dir = None::<PathBuf>;
    let mut out = None::<PathBuf>;
    let mut identity = None::<PathBuf>;
    let mut log = LogChoiceArgs::default();
    let [mut grant, mut user, mut from, mut to, mut format] = [const { None::<String> }; 5];
    let mut execution = None::<String>;
    while let Some(arg) = args.next()? {
        match arg {
            Short('h') | Long("help") => return Ok(Task::Help),
            Long("execution") if is_report => once(&mut execution, args.value()?.string()?)?,
            Long("format") if is_report => once(&mut format, args.value()?.string()?)?,
            Long("since") => once(&mut from, args.value()?.string()?)?,
            Long("grant") => once(&mut grant, args.value()?.string()?)?,
            Long("known") => once(&mut options.known, args.value()?)?,
            Long("identity") | Short('i') if is_report => once(&mut identity, args.value()?)?,
            Long("log-id") => once(&mut log.log_id, args.value()?.string()?)?,
            Long("no-recheck") if is_report => skips_recheck = true,
            Long("until") => once(&mut to, args.value()?.string()?)?,
            Long("trust") => once(&mut options.trust, args.value()?)?,
            Long("trust-included") => options.needs_own_trust = false,
            Long("user") => once(&mut user, args.value()?.string()?)?,
            Value(value) if dir.is_none() => once(&mut dir, value)?,
            Value(value) if !is_report => once(&mut out, value)?,
            Short(_) | Long(_) | Value(_) => return Err(arg.unexpected()),
        }
    }
    let wanted = EvidenceQuery::new(grant.as_deref(), from.as_deref(), to.as_deref());
    let wanted = wanted.and_then(|wanted| wanted.of_execution(execution.as_deref()));
    let wanted = wanted.map_err(|error| error.to_string())?;
    let wanted = wanted.of_user(user.as_deref());
    let format = Format::parse(format.as_deref().unwrap_or("text"));
    let format = format.ok_or("`--format` must be text, csv, json or html")?;
    match (dir.map(|dir| LogDirArgs { dir, log }), out) {
        (Some(dir), None) if is_report => {
            let choices = ReportChoices { wanted, options, format, identity, skips_recheck };
            Ok(Task::Report { dir, choices })
        }
        (Some(dir), Some(out)) => Ok(Task::Export { dir, out, wanted, options }),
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
            Ok(Task::Proof(ProofTask::Witness { request, trust, kept, key }))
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
