//! `audit recheck` and `audit reconcile`: as in the verifier, but they can also decrypt a backup.

use clap::Args;

use tollbook_verify::recheck::{self, RecheckArgs};
use tollbook_verify::reconcile::{self, ReconcileArgs};

use super::calls::BackupKeyArgs;
use crate::commands::{Exit, Failure, Output};

#[derive(Args, Debug)]
#[command(mut_arg("identity", |arg| arg.conflicts_with_all(["seal_key", "recovery_key"])))]
pub(in crate::commands) struct AuditRecheckArgs {
    #[command(flatten)]
    recheck: RecheckArgs,
    #[command(flatten)]
    key: BackupKeyArgs,
}

pub(super) fn run(args: &AuditRecheckArgs, output: Output) -> Result<Exit, Failure> {
    let folder = args.recheck.evidence.open()?;
    let mut reader = args.key.evidence_reader(folder.path())?;
    let decrypted = reader.as_mut().map(|reader| reader as _);
    Ok(recheck::run(&args.recheck, &folder, decrypted, output)?)
}

#[derive(Args, Debug)]
#[command(mut_arg("identity", |arg| arg.conflicts_with_all(["seal_key", "recovery_key"])))]
pub(in crate::commands) struct AuditReconcileArgs {
    #[command(flatten)]
    reconcile: ReconcileArgs,
    #[command(flatten)]
    key: BackupKeyArgs,
}

pub(super) fn run_reconcile(args: &AuditReconcileArgs, output: Output) -> Result<Exit, Failure> {
    let folder = args.reconcile.evidence.open()?;
    let mut reader = args.key.evidence_reader(folder.path())?;
    let decrypted = reader.as_mut().map(|reader| reader as _);
    Ok(reconcile::run(&args.reconcile, &folder, decrypted, output)?)
}
