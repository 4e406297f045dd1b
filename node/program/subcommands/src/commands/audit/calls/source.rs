//! Where calls are searched: on a node, or in the files of a copy or a backup.

use std::path::{Path, PathBuf};

use clap::Args;

use tollbook_audit::dir::is_partial;
use tollbook_control::payload_reader::DecryptingReader;
use tollbook_daemon::offline::backup::{STATE, io_error, read_state};
use tollbook_daemon::offline::restore::RestoreKey;
use tollbook_evidence::calls::{CallQuery, CallRow, SearchEnd};
use tollbook_verify::calls::{CallFiles, has_log, incomplete_response, receive};
use tollbook_verify::failure::CommandFailure;
use tollbook_verify::folder::LogChoiceArgs;

use crate::client::AdminClient;
use crate::commands::backup::{of_backup, opens};
use crate::commands::{Exit, Failure, NodeArgs};

/// The hint on how to read payloads offline.
pub(super) const KEY_HELP: &str =
    "offline, payloads need a backup or an archive, and --seal-key or --recovery-key";

#[derive(Args, Debug)]
pub(in crate::commands) struct BackupKeyArgs {
    /// The cluster's key-encryption key (`keys/seal.key`), to read the payloads of a backup or an
    /// archive
    #[arg(long, value_name = "FILE", conflicts_with = "recovery_key")]
    seal_key: Option<PathBuf>,
    /// The cluster's recovery key, as an alternative to --seal-key
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
}

impl BackupKeyArgs {
    pub(in crate::commands) const fn is_given(&self) -> bool {
        self.seal_key.is_some() || self.recovery_key.is_some()
    }

    pub(in crate::commands) fn key(&self) -> Result<Option<RestoreKey>, Failure> {
        opens(self.seal_key.as_deref(), self.recovery_key.as_deref())
    }

    /// A reader for the payloads of the backup in `dir`, if a key is given.
    pub(in crate::commands) fn reader(
        &self,
        dir: &Path,
    ) -> Result<Option<DecryptingReader>, Failure> {
        let Some(key) = self.key()? else {
            return Ok(None);
        };
        if !dir.join(STATE).exists() {
            return Err(CommandFailure::usage(KEY_HELP).into());
        }
        let state = read_state(dir).map_err(of_backup)?.state;
        let decryptor = key.decryptor(&state).map_err(|_| {
            let text = "the key does not belong to this backup; use the `keys/seal.key` or the \
                        recovery key that the cluster had when the backup was made";
            CommandFailure::of_search(Exit::NotPermitted, text)
        })?;
        Ok(Some(DecryptingReader::new(dir, decryptor)))
    }

    /// The same for a recheck or an export, which also need the keys of known values.
    pub(in crate::commands) fn evidence_reader(
        &self,
        dir: &Path,
    ) -> Result<Option<DecryptingReader>, Failure> {
        let reader = self.reader(dir)?.map(|reader| reader.with_recorded_value_keys(dir));
        reader.transpose().map_err(|error| of_backup(io_error(dir, error)))
    }
}

#[derive(Args, Debug)]
pub(in crate::commands) struct CallSourceArgs {
    #[command(flatten)]
    key: BackupKeyArgs,
    #[command(flatten)]
    log: LogChoiceArgs,
    #[command(flatten)]
    node: NodeArgs,
}

pub(in crate::commands) enum CallSource {
    Node(Box<AdminClient>),
    Files(Box<CallFiles>, Option<Box<DecryptingReader>>),
}

/// Returns `--dir` if it holds an audit log but no node, in which case its files are read directly.
pub(in crate::commands) fn named_copy(node: &NodeArgs) -> Option<PathBuf> {
    let named = node.local_dir().map(|dir| dir.root().to_owned());
    named.filter(|dir| (has_log(dir) || is_partial(dir)) && !dir.join("tollbook.toml").exists())
}

impl CallSource {
    pub(in crate::commands) fn open(
        copy: Option<PathBuf>,
        args: CallSourceArgs,
    ) -> Result<Self, Failure> {
        let Some(dir) = copy.or_else(|| named_copy(&args.node)) else {
            if args.key.is_given() {
                let text = "--seal-key and --recovery-key are for a backup; name its directory, or \
                            omit the key to ask a node";
                return Err(CommandFailure::usage(text).into());
            }
            return Ok(Self::Node(Box::new(args.node.client()?)));
        };
        let files = CallFiles::open(args.log.open(&dir)?)?;
        let reader = args.key.reader(files.folder().path())?;
        files.folder().note_unverified("tollbook audit verify");
        Ok(Self::Files(Box::new(files), reader.map(Box::new)))
    }

    /// Whether these are files without the keys for their payloads.
    pub(in crate::commands) const fn lacks_keys(&self) -> bool {
        matches!(self, Self::Files(_, None))
    }

    /// Gives each matching call to `row`.
    pub(in crate::commands) fn search(
        &mut self,
        query: &CallQuery,
        mut row: impl FnMut(Box<CallRow>) -> Result<(), Failure>,
    ) -> Result<SearchEnd, Failure> {
        if query.reads_payloads() && self.lacks_keys() {
            return Err(CommandFailure::usage(KEY_HELP).into());
        }
        match self {
            Self::Node(client) => receive(&mut row, |take| {
                client.post_lines(&["audit", "calls"], query, |line| {
                    take(serde_json::from_slice(line).map_err(|_| incomplete_response())?)
                })
            }),
            Self::Files(files, reader) => {
                let payloads = reader.as_deref_mut().map(|reader| reader as _);
                files.search(query, payloads, &mut row)
            }
        }
    }
}
