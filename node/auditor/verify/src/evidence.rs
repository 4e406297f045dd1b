//! The arguments that name the audit logs of a recheck or a reconciliation, and the keys that
//! verify and decrypt them.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;

use tollbook_audit::dir::VerifyOptions;
use tollbook_evidence::calls::PayloadSource;
use tollbook_evidence::package::{Identities, PackageError, read_identities};
use tollbook_evidence::recheck::RecheckError;
use tollbook_evidence::recheck::{LogToTest, PayloadAccess};

use crate::failure::{CommandFailure, Exit};
use crate::folder::{LogChoiceArgs, OpenedLog, first_line};
use crate::trust::TrustArgs;

/// An audit log, and how to verify and decrypt it.
#[derive(Args, Debug)]
pub struct EvidenceArgs {
    /// Export, backup, data directory or downloaded archive
    #[arg(value_name = "EXPORT")]
    export: PathBuf,
    /// File with the age key that decrypts the export's payloads
    #[arg(short, long, value_name = "AGE_KEY_FILE")]
    identity: Option<PathBuf>,
    /// Your own copy of the trust file, which lists the accepted signing keys. Only a node's data
    /// directory verifies without it. Repeat it for each log of a chain
    #[arg(long, value_name = "FILE")]
    trust: Vec<PathBuf>,
    /// Accept the trust file that came with the records, although it does not prove who signed them
    #[arg(long, conflicts_with = "trust")]
    trust_included: bool,
    /// Signed checkpoint that you saved earlier; the audit log must extend it
    #[arg(long, value_name = "CHECKPOINT")]
    known: Option<PathBuf>,
    /// The log before or after a restore, to test together with EXPORT; repeatable
    #[arg(long = "with-log", value_name = "EXPORT")]
    other_logs: Vec<PathBuf>,
    #[command(flatten)]
    log: LogChoiceArgs,
}

/// One log that a command reads.
pub struct EvidenceLog {
    pub folder: OpenedLog,
    /// Decrypts the payloads of a backup or an archive.
    pub decrypted: Option<Box<dyn PayloadSource + Send>>,
}

impl std::fmt::Debug for EvidenceLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EvidenceLog").field("folder", &self.folder).finish_non_exhaustive()
    }
}

/// Reads the file of `--identity`, if one is given.
pub fn identities(file: Option<&Path>) -> Result<Option<Identities>, CommandFailure> {
    let identities = file.map(read_identities).transpose();
    identities.map_err(|error| CommandFailure::of_log(Exit::Inconclusive, error))
}

impl EvidenceArgs {
    /// Opens the one log, or with `takes_chain` all logs, that the arguments name.
    pub(crate) fn open(&self, takes_chain: bool) -> Result<Vec<EvidenceLog>, CommandFailure> {
        let mut folders = if takes_chain {
            self.log.open_all(&self.export)?
        } else {
            vec![self.log.open(&self.export)?]
        };
        for other in &self.other_logs {
            folders.extend(LogChoiceArgs::default().open_all(other)?);
        }
        Ok(folders.into_iter().map(|folder| EvidenceLog { folder, decrypted: None }).collect())
    }

    pub(crate) fn identities(&self) -> Result<Option<Identities>, CommandFailure> {
        identities(self.identity.as_deref())
    }

    /// How to verify each log. A trust file or a checkpoint applies to the log that it names. One
    /// that names none of them is not ignored, but fails the verification.
    pub(crate) fn verify_options(&self, logs: &[EvidenceLog]) -> Vec<VerifyOptions> {
        let ids = Vec::from_iter(logs.iter().map(|log| log.folder.claimed_id()));
        let of_known = self
            .known
            .as_deref()
            .and_then(first_line)
            .filter(|id| ids.iter().flatten().any(|claimed| claimed == id));
        let options = |id: &Option<String>| {
            let names_log = |file: &&PathBuf| {
                let text = fs::read_to_string(file).unwrap_or_default();
                id.as_ref().is_some_and(|id| text.contains(&format!("{id}+")))
            };
            let trust = TrustArgs {
                trust: self.trust.iter().find(names_log).or_else(|| self.trust.first()).cloned(),
                trust_included: self.trust_included,
            };
            let known =
                if of_known.is_none() || of_known == *id { self.known.clone() } else { None };
            VerifyOptions { known, ..trust.options() }
        };
        ids.iter().map(options).collect()
    }
}

pub(crate) fn logs_to_test<'a>(
    logs: &'a mut [EvidenceLog],
    options: Vec<VerifyOptions>,
    identities: Option<&'a Identities>,
) -> Vec<LogToTest<'a>> {
    let to_test = |(log, options): (&'a mut EvidenceLog, _)| LogToTest {
        folder: log.folder.path(),
        options,
        access: match &mut log.decrypted {
            Some(source) => PayloadAccess::Backup(&mut **source),
            None => PayloadAccess::Export(identities),
        },
    };
    logs.iter_mut().zip(options).map(to_test).collect()
}

/// The exit code says whether the auditor's choice, damage or a missing input has stopped a check.
pub(crate) fn failure_of(error: RecheckError) -> CommandFailure {
    let exit = match error {
        RecheckError::Server { .. } | RecheckError::NoChain { .. } => Exit::Usage,
        RecheckError::Payloads(PackageError::Damaged | PackageError::Line { .. }) => Exit::Negative,
        RecheckError::History(_) | RecheckError::Payloads(_) | RecheckError::Records(_) => {
            Exit::Inconclusive
        }
    };
    CommandFailure::of_log(exit, error)
}
