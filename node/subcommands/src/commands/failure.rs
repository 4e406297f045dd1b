//! Command errors, with their stable error codes and exit codes.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use http::StatusCode;
use thiserror::Error;
use tracing::Level;

use tollbook_control::config::ConfigError;
use tollbook_control::dir::DirError;
use tollbook_tokens::files::SecretFileError;
use tollbook_verify::failure::{CommandFailure, Exit};

use super::out::message;
use crate::client::ClientError;
use crate::serve::log;

/// Why a command failed.
#[derive(Debug, Error)]
pub enum Failure {
    /// An invalid argument that clap's parser cannot detect.
    #[error("`{name}` cannot be `{found}`; expected {wanted}")]
    Argument {
        name: &'static str,
        found: String,
        /// A description of the valid values.
        wanted: &'static str,
    },
    /// A request to the node failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The reader of stdout closed the pipe. Nothing is reported.
    #[error("stdout was closed")]
    Closed,
    /// The data directory is invalid or unreadable.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// A file named by the user cannot be read.
    #[error("cannot read `{path}`{}", advice(source))]
    File { path: PathBuf, source: io::Error },
    /// Formatting would change a policy's meaning, which is a bug in the formatter.
    #[error(
        "formatting would change the meaning of `{path}`, so it was not changed; please report \
         this bug"
    )]
    Layout { path: PathBuf },
    /// An error with its own code and exit status, such as a node that could not start.
    #[error("{source}")]
    Node {
        /// The stable error code.
        code: &'static str,
        exit: Exit,
        /// What happened and what to do.
        source: Box<dyn Error + Send + Sync>,
    },
    /// A proof is invalid or cannot be produced.
    #[error("{source}")]
    Proof {
        exit: Exit,
        /// What happened and what to do.
        source: Box<dyn Error + Send + Sync>,
    },
    #[error("cannot write to stdout")]
    Stdout(#[source] io::Error),
    /// A file for `client import` whose name matches no client.
    #[error(
        "cannot tell which client `{file}` belongs to; the client is detected by file name, such \
         as `mcp.json` (Cursor), `.mcp.json` (Claude Code) or `config.toml` (Codex), or by a \
         prefix that names the client, such as `cursor-backup.json`"
    )]
    UnknownClient { file: String },
    #[error("cannot write `{path}`; it was not changed")]
    Write { path: PathBuf, source: io::Error },
}

impl From<CommandFailure> for Failure {
    fn from(failure: CommandFailure) -> Self {
        match failure {
            CommandFailure::Closed => Self::Closed,
            CommandFailure::Coded { code, exit, source } => Self::Node { code, exit, source },
            CommandFailure::Stdout(error) => Self::Stdout(error),
        }
    }
}

/// A hint for a read error. Empty if the file could be opened, because the cause then explains it.
fn advice(cause: &io::Error) -> &'static str {
    if matches!(cause.kind(), io::ErrorKind::Other | io::ErrorKind::UnexpectedEof) {
        ""
    } else {
        "; check that it exists and that this user may read it"
    }
}

impl Failure {
    /// Prints the error to stderr, and returns the exit code.
    pub fn report(&self) -> ExitCode {
        if matches!(self, Self::Closed) {
            return Exit::Done.into();
        }
        // A transparent error's own text is in the first line already.
        let causes = std::iter::successors(self.cause(), |error| (*error).source());
        let mut lines = vec![format!("error[{}]: {self}", self.code())];
        lines.extend(causes.map(|error| format!("  cause: {error}")));
        if log::is_json() {
            log::say(Level::ERROR, &lines.join(";"));
        } else {
            lines.iter().for_each(|line| message(line));
        }
        self.exit().into()
    }

    fn cause(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Node { source, .. } | Self::Proof { source, .. } => source.source(),
            Self::Argument { .. }
            | Self::Client(_)
            | Self::Closed
            | Self::Dir(_)
            | Self::File { .. }
            | Self::Layout { .. }
            | Self::Stdout(_)
            | Self::UnknownClient { .. }
            | Self::Write { .. } => self.source(),
        }
    }

    /// The stable error code.
    pub fn code(&self) -> &str {
        match self {
            Self::Argument { .. } | Self::UnknownClient { .. } => "TB-USAGE",
            Self::Client(error) => error.code(),
            Self::Closed | Self::Stdout(_) => "TB-STDOUT",
            Self::Dir(error) => error.code(),
            Self::File { .. } => "TB-FILE-READ",
            Self::Layout { .. } => "TB-FMT-MEANING",
            Self::Node { code, .. } => code,
            Self::Proof { .. } => "TB-PROOF",
            Self::Write { .. } => "TB-FILE-WRITE",
        }
    }

    /// The process exit status for this error.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Argument { .. } | Self::UnknownClient { .. } => Exit::Usage,
            Self::Client(error) => of_client(error),
            Self::Closed => Exit::Done,
            Self::Dir(error) => of_dir(error),
            Self::File { .. } | Self::Layout { .. } | Self::Stdout(_) | Self::Write { .. } => {
                Exit::Failed
            }
            Self::Node { exit, .. } | Self::Proof { exit, .. } => *exit,
        }
    }
}

fn of_client(error: &ClientError) -> Exit {
    match error {
        ClientError::Address { .. }
        | ClientError::NoNode
        | ClientError::NoToken
        | ClientError::TlsFile(_) => Exit::Usage,
        ClientError::Answer { .. } | ClientError::Broken { .. } | ClientError::Runtime(_) => {
            Exit::Failed
        }
        ClientError::Connect { .. }
        | ClientError::NotJoined { .. }
        | ClientError::NotRunning { .. }
        | ClientError::Timeout { .. }
        | ClientError::Tls { .. } => Exit::Failed,
        ClientError::Pending(_) => Exit::Temporary,
        ClientError::Problem(problem) => {
            of_status(StatusCode::from_u16(problem.status).unwrap_or_default())
        }
    }
}

fn of_status(status: StatusCode) -> Exit {
    match status {
        // An invalid policy is a negative result; other bad requests are usage errors.
        StatusCode::UNPROCESSABLE_ENTITY => Exit::Negative,
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Exit::NotPermitted,
        StatusCode::NOT_FOUND | StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED => {
            Exit::NotFound
        }
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Exit::Temporary,
        status if status.is_client_error() => Exit::Usage,
        _ => Exit::Failed,
    }
}

pub(super) fn of_dir(error: &DirError) -> Exit {
    match error {
        DirError::Config(
            ConfigError::AddressTwice { .. }
            | ConfigError::Missing { .. }
            | ConfigError::Read { .. }
            | ConfigError::Syntax { .. }
            | ConfigError::Unknown { .. }
            | ConfigError::Value { .. },
        )
        | DirError::Missing { .. }
        | DirError::Mode { .. }
        | DirError::NotEmpty { .. }
        | DirError::Origin { .. }
        | DirError::File(SecretFileError::Token { .. }) => Exit::Usage,
        DirError::File(SecretFileError::Damaged { .. })
        | DirError::Diverged { .. }
        | DirError::RolledBack { .. }
        | DirError::InUse { .. }
        | DirError::File(SecretFileError::Io { .. })
        | DirError::Random(_)
        | DirError::SignedOther { .. }
        | DirError::SignedSmaller { .. } => Exit::Failed,
    }
}
