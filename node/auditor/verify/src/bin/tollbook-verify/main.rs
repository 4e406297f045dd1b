//! The offline verifier: checks an audit log without a cluster, a network or a database. See
//! `FORMAT.md`.

mod arguments;

use std::error::Error;
use std::fmt::Display;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::Parser as _;

use tollbook_audit::dir::{
    self, CheckError, CheckedProof, ProveError, RecordToProve, VerifyOptions,
};
use tollbook_audit::report::Strictness;
use tollbook_audit::verdict::Verdict;
use tollbook_evidence::recheck::RecheckSurvey;
use tollbook_report::{Evidence, EvidenceQuery, ExportError, stage_export};
use tollbook_verify::calls::{self, CallFiles, search_failure};
use tollbook_verify::failure::{CommandFailure, Exit};
use tollbook_verify::history::history_of;
use tollbook_verify::out::Output;
use tollbook_verify::{access, out, progress, recheck, reconcile, report, verification};

use self::arguments::{EXECUTABLE, ProofCommand, VerifierCommand, VerifierCommandLine};

fn main() -> ExitCode {
    let VerifierCommandLine { command, dir, proof, verification, output } =
        VerifierCommandLine::parse();
    let ran = match (command, proof.zip(verification.trust.trust.clone())) {
        (Some(command), _) => run(command, output),
        (None, Some((proof, trust))) => {
            run_proof(ProofCommand::CheckProof { proof, trust, known: verification.known })
        }
        // clap requires a directory unless there is a command or a proof.
        (None, None) => {
            verification::run(&dir.unwrap_or_default(), &verification, output).map(ExitCode::from)
        }
    };
    ran.unwrap_or_else(|failure| report_failure(&failure))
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

fn run(command: VerifierCommand, output: Output) -> Result<ExitCode, CommandFailure> {
    let exit = match command {
        VerifierCommand::Report(_) | VerifierCommand::Export { .. } | VerifierCommand::Proof(_)
            if output != Output::Table =>
        {
            Err(CommandFailure::usage("this command has no `--output`; a report has `--format`"))
        }
        VerifierCommand::Access { of, time, format } => {
            let at = time.read()?;
            let folder = of.open()?;
            let history = history_of(&folder)?;
            folder.note_unverified(EXECUTABLE);
            let format = format.unwrap_or_else(|| output.into());
            access::print(&history, at.unwrap_or_else(|| history.end()), format)
        }
        VerifierCommand::Calls { of, list } => {
            let (query, format) = list.read(output)?;
            query.check().map_err(search_failure)?;
            let mut files = CallFiles::open(of.open()?)?;
            files.folder().note_unverified(EXECUTABLE);
            calls::list(&query, format, |row| files.search(&query, None, row))
        }
        VerifierCommand::Recheck(args) => recheck::run(&args, &mut args.open()?, output),
        VerifierCommand::Reconcile(args) => reconcile::run(&args, &mut args.open()?, output),

        VerifierCommand::Report(args) => report::run(&args),
        VerifierCommand::Export { dir, out, of, whole_log } => {
            let (wanted, options) = of.read()?;
            report::check_export_period(&wanted, whole_log)?;
            match export(of.log.open(&dir)?.path(), &out, &wanted, &options) {
                Ok((evidence, verdict)) => {
                    evidence.note().inspect(|note| out::note(&format!("note: {note}")));
                    out::verdict(&verdict, report::print_export(&evidence, &verdict))
                }
                Err(ref error @ ExportError::NotVerified(ref report)) => {
                    return Ok(failed(error, report.exit_code(Strictness::Lenient)));
                }
                Err(error) => return Ok(failed(&error, 4)),
            }
        }
        VerifierCommand::Proof(command) => return run_proof(command),
    };
    exit.map(ExitCode::from)
}

fn run_proof(command: ProofCommand) -> Result<ExitCode, CommandFailure> {
    Ok(match command {
        ProofCommand::Attach { dir, note, trust } => {
            let trust = trust.unwrap_or_else(|| dir::default_trust_path(&dir));
            match dir::read_cosigned(&note).and_then(|note| dir::attach(&dir, &note, &trust)) {
                Ok(size) => said(&format!(
                    "attached the witness's signature to the checkpoint of size {size}"
                )),
                Err(error) => failed(&error, 4),
            }
        }
        ProofCommand::CheckProof { proof, trust, known } => {
            shown(dir::check_proof(&proof, &trust, known.as_deref()))
        }
        ProofCommand::Consistency { of, known } => {
            proved(dir::prove_consistency(of.open()?.path(), known.as_deref()))
        }
        ProofCommand::CheckDisclosure { file, trust, value, value_file } => {
            let value = match value_file {
                Some(path) => fs::read(path),
                None => Ok(value.unwrap_or_default().into_bytes()),
            };
            match value {
                Ok(value) => shown(dir::check_disclosure(&file, &trust, &value)),
                Err(error) => failed(&error, 4),
            }
        }
        ProofCommand::Prove { of, call, index } => {
            let wanted = match call {
                Some(call) => RecordToProve::Call(call),
                None => RecordToProve::Index(index.unwrap_or_default()),
            };
            proved(dir::prove(of.open()?.path(), &wanted))
        }
        ProofCommand::Witness {
            request: Some(request),
            trust: Some(trust),
            kept: Some(kept),
            key,
            ..
        } => {
            let request = dir::read_request(&request);
            match request.and_then(|request| dir::cosign(&request, &trust, &kept, &key)) {
                Ok(note) => print(&note, 0),
                Err(error) => failed(&error, if error.is_decision() { 3 } else { 4 }),
            }
        }
        // clap requires `--new` if one of the others is missing.
        ProofCommand::Witness { new, key, .. } => {
            let name = new.unwrap_or_default();
            match dir::create_witness_key(&key, &name) {
                Ok(verifier) => print(&format!("witness {name} {verifier}\n"), 0),
                Err(error) => failed(&error, 4),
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
