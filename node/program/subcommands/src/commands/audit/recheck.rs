//! `audit recheck` and `audit reconcile`: as in the verifier, but they can also decrypt a backup.

use clap::Args;

use tollbook_verify::evidence::EvidenceLog;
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
    Ok(recheck::run(&args.recheck, &mut decrypted(args.recheck.open()?, &args.key)?, output)?)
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
    Ok(reconcile::run(&args.reconcile, &mut decrypted(args.reconcile.open()?, &args.key)?, output)?)
}

fn decrypted(mut logs: Vec<EvidenceLog>, key: &BackupKeyArgs) -> Result<Vec<EvidenceLog>, Failure> {
    for log in &mut logs {
        log.decrypted = key.evidence_reader(log.folder.path())?.map(|reader| Box::new(reader) as _);
    }
    Ok(logs)
}
