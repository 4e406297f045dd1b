//! Where calls are searched: on a node, or in the files of a copy or a backup.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use sha2::{Digest as _, Sha256};

use tollbook_audit::dir::{is_partial, log_dir};
use tollbook_audit::{hex, layout};
use tollbook_control::payload_reader::DecryptingReader;
use tollbook_daemon::offline::backup::{STATE, read_state};
use tollbook_evidence::calls::{
    self, CallLine, CallLog, CallQuery, CallRow, CallsError, SearchEnd,
};

use crate::client::AdminClient;
use crate::commands::backup::{of_backup, opens};
use crate::commands::{Exit, Failure, NodeArgs, note};

/// The hint on how to read payloads offline.
pub(super) const KEY_HELP: &str =
    "payloads can be read offline only from a backup, with --seal-key or --recovery-key";

#[derive(Args, Debug)]
pub(in crate::commands) struct CallSourceArgs {
    /// The cluster's key-encryption key (`keys/seal.key`), to read the payloads of a backup
    #[arg(long, value_name = "FILE", conflicts_with = "recovery_key")]
    seal_key: Option<PathBuf>,
    /// The cluster's recovery key, as an alternative to --seal-key
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(in crate::commands) enum CallSource {
    Node(Box<AdminClient>),
    Files(CallLog, Option<Box<DecryptingReader>>),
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
        let key = opens(args.seal_key.as_deref(), args.recovery_key.as_deref())?;
        let Some(dir) = copy.or_else(|| named_copy(&args.node)) else {
            return match key {
                Some(_) => Err(usage(
                    "--seal-key and --recovery-key are for a backup; name its directory, or omit \
                     the key to ask a node",
                )),
                None => Ok(Self::Node(Box::new(args.node.client()?))),
            };
        };
        if !has_log(&dir) {
            return Err(usage(&format!(
                "`{}` has no audit log to search; name a backup, a data directory, its log/ \
                 folder or a whole export; an export of one grant or user lists its calls in its \
                 report",
                dir.display()
            )));
        }
        let log = CallLog::open(&dir, cache_of(&dir)).map_err(failure)?;
        let reader = match key {
            None => None,
            Some(_) if !dir.join(STATE).exists() => return Err(usage(KEY_HELP)),
            Some(key) => {
                let state = read_state(&dir).map_err(of_backup)?.state;
                let decryptor = key.decryptor(&state).map_err(|_| {
                    let text = "the key does not belong to this backup; use the `keys/seal.key` or \
                                the recovery key that the cluster had when the backup was made";
                    of_search(Exit::NotPermitted, text)
                })?;
                Some(Box::new(DecryptingReader::new(&dir, decryptor)))
            }
        };
        note(&format!(
            "a search does not check signatures; `tollbook audit verify {}` does",
            dir.display()
        ));
        Ok(Self::Files(log, reader))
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
            return Err(usage(KEY_HELP));
        }
        let (mut end, mut progress) = (None, ProgressLine::default());
        let mut take = |line| match line {
            CallLine::Progress(record) => {
                progress.show(record);
                Ok(())
            }
            CallLine::Call(call) => {
                progress.clear();
                row(call)
            }
            CallLine::End(last) => {
                end = Some(last);
                Ok(())
            }
            CallLine::Error(text) => Err(of_search(Exit::Inconclusive, &text)),
        };
        let searched = match self {
            Self::Node(client) => client.post_lines(&["audit", "calls"], query, |line| {
                take(serde_json::from_slice(line).map_err(|_| incomplete())?)
            }),
            Self::Files(log, reader) => {
                let mut failed = None;
                let source = reader.as_deref_mut().map(|reader| reader as _);
                let searched = calls::search(log, query, source, &mut |line| {
                    failed = take(line).err();
                    (failed.as_ref()).map_or(Ok(()), |_| Err(io::ErrorKind::Other.into()))
                });
                failed.map_or_else(|| searched.map_err(failure), Err)
            }
        };
        progress.clear();
        if let Some(text) = end.as_ref().and_then(|end| end.note.as_ref()) {
            note(text);
        }
        searched.and_then(|()| end.ok_or_else(incomplete))
    }
}

fn has_log(dir: &Path) -> bool {
    log_dir(dir).join(layout::SEGMENTS).is_dir()
}

/// The cache folder for a copy's summaries. It belongs to the user, so that the copy can be
/// read-only, and so that no file supplied with the copy can hide a call.
fn cache_of(dir: &Path) -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let absolute = |name| variable(name).filter(|path| path.is_absolute());
    let home = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")))?;
    let log = log_dir(dir).canonicalize().ok()?;
    let digest = Sha256::digest(log.as_os_str().as_encoded_bytes());
    Some(home.join("tollbook/calls").join(hex(digest.get(..16)?)))
}

/// A line on a terminal that is overwritten as the search goes on.
#[derive(Default)]
pub(in crate::commands) struct ProgressLine {
    is_shown: bool,
}

impl ProgressLine {
    pub(in crate::commands) fn show(&mut self, record: u64) {
        self.is_shown = io::stderr().is_terminal();
        if self.is_shown {
            drop(write!(io::stderr(), "\r\x1b[Ksearching: record {record}"));
        }
    }

    pub(in crate::commands) fn clear(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            drop(write!(io::stderr(), "\r\x1b[K"));
        }
    }
}

pub(super) fn failure(error: CallsError) -> Failure {
    match error {
        CallsError::Query(text) => usage(&text),
        CallsError::Output(error) => Failure::Stdout(error),
        CallsError::Damaged { .. } | CallsError::File { .. } => Failure::Node {
            code: "TB-AUDIT-SEARCH",
            exit: Exit::Inconclusive,
            source: Box::new(error),
        },
    }
}

fn incomplete() -> Failure {
    let text = "the node's response is incomplete or from another version; check its process log";
    of_search(Exit::Inconclusive, text)
}

pub(super) fn of_search(exit: Exit, text: &str) -> Failure {
    Failure::Node {
        code: "TB-AUDIT-SEARCH",
        exit,
        source: text.into(),
    }
}

fn usage(text: &str) -> Failure {
    Failure::Node {
        code: "TB-USAGE",
        exit: Exit::Usage,
        source: text.into(),
    }
}
