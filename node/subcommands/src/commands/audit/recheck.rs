//! `tollbook audit recheck`: the verifier's recheck, which here can also decrypt a backup.

use clap::Args;

use tollbook_verify::recheck::{self, RecheckArgs};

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
    let folder = args.recheck.open()?;
    let mut reader = args.key.evidence_reader(folder.path())?;
    let decrypted = reader.as_mut().map(|reader| reader as _);
    Ok(recheck::run(&args.recheck, &folder, decrypted, output)?)
}
