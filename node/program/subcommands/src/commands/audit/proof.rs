//! `tollbook audit prove`, `consistency` and `check-proof`: inclusion and consistency proofs, which
//! can be checked without the audit log.

use std::error::Error;
use std::path::PathBuf;

use clap::Args;

use tollbook_audit::dir::{self, CheckError, CheckedProof, ProveError, RecordToProve};
use tollbook_audit::verdict::Verdict;
use tollbook_verify::folder::LogChoiceArgs;
use tollbook_verify::progress;

use super::evicted;
use crate::commands::{Exit, Failure, note, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct Prove {
    /// Data directory, its log/ folder, or a copy of either
    #[arg(env = "TOLLBOOK_DIR", value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    wanted: ProofTargetArgs,
    #[command(flatten)]
    log: LogChoiceArgs,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct ProofTargetArgs {
    /// Prove the intent record of this call
    #[arg(long, value_name = "ID")]
    call: Option<String>,
    /// Prove the record at this index
    #[arg(long, value_name = "INDEX")]
    index: Option<u64>,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct Consistency {
    /// Data directory, its log/ folder, or a copy of either
    #[arg(env = "TOLLBOOK_DIR", value_name = "DIR")]
    dir: PathBuf,
    /// File with the earlier signed checkpoint; omit it to print the request for a new witness
    #[arg(value_name = "CHECKPOINT")]
    known: Option<PathBuf>,
    #[command(flatten)]
    log: LogChoiceArgs,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct CheckProof {
    /// Output of `audit prove` or `audit consistency`
    #[arg(value_name = "FILE")]
    proof: PathBuf,
    /// Trust file with the accepted signing keys
    #[arg(long, value_name = "FILE")]
    trust: PathBuf,
    /// The earlier signed checkpoint, for a consistency proof
    #[arg(long, value_name = "CHECKPOINT")]
    known: Option<PathBuf>,
}

pub(super) fn prove(Prove { dir, wanted, log }: Prove) -> Result<Exit, Failure> {
    let wanted = match (wanted.call, wanted.index) {
        (Some(call), _) => RecordToProve::Call(call),
        (None, index) => RecordToProve::Index(index.unwrap_or_default()),
    };
    progress::step("reading the audit log");
    let proved = dir::prove(log.open(&dir)?.path(), &wanted);
    let proof = match (proved, evicted::data_directory(&dir)) {
        (Err(ProveError::Unknown), Some(root)) => {
            evicted::prove(&evicted::client_of(root)?, &wanted)?
        }
        (proved, _) => proved,
    };
    let proof = proof.map_err(not_proved)?;
    out::bytes(proof.to_string().as_bytes())?;
    Ok(Exit::Done)
}

pub(super) fn consistency(Consistency { dir, known, log }: &Consistency) -> Result<Exit, Failure> {
    progress::step("reading the audit log");
    let growth =
        dir::prove_consistency(log.open(dir)?.path(), known.as_deref()).map_err(not_proved)?;
    out::bytes(growth.to_string().as_bytes())?;
    Ok(Exit::Done)
}

pub(super) fn check(CheckProof { proof, trust, known }: &CheckProof) -> Result<Exit, Failure> {
    shown(dir::check_proof(proof, trust, known.as_deref()))
}

/// Prints the proven record to stdout, and the result of the check to stderr.
pub(super) fn shown(shown: Result<CheckedProof, CheckError>) -> Result<Exit, Failure> {
    let shown = shown.map_err(|error| {
        let exit = if error.is_decision() { Exit::Negative } else { Exit::Inconclusive };
        failure(exit, error)
    })?;
    note(&shown.to_string());
    let printed = match shown {
        CheckedProof::Growth { .. } => Ok(()),
        CheckedProof::Disclosed { record, .. } | CheckedProof::Record { record, .. } => {
            out::bytes(format!("{record}\n").as_bytes())
        }
    };
    out::verdict(&Verdict::after(1, "name a proof"), printed)
}

pub(super) fn not_proved(error: ProveError) -> Failure {
    let exit = match error {
        ProveError::Unknown => Exit::NotFound,
        ProveError::Root => Exit::Negative,
        ProveError::Checkpoint | ProveError::Io(_) | ProveError::Records(_) => Exit::Inconclusive,
    };
    failure(exit, error)
}

pub(super) fn failure(exit: Exit, source: impl Error + Send + Sync + 'static) -> Failure {
    Failure::Proof { exit, source: Box::new(source) }
}
