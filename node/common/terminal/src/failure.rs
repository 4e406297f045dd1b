//! Exit codes, and the errors of the commands.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use thiserror::Error;

use tollbook_audit::verdict::{Conclusion, Verdict};

/// The process exit status. See [`Exit::code`] for the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success; the call is allowed, or the audit log is valid.
    Done,
    /// The command failed.
    Failed,
    /// The command line or the configuration is wrong.
    Usage,
    /// A negative result, such as a denied call, policy errors or tampering.
    Negative,
    /// No result, because the input is incomplete or unreadable.
    Inconclusive,
    /// Authentication failed, or the role lacks the permission.
    NotPermitted,
    /// The object does not exist, or the change conflicts with its state.
    NotFound,
    /// A temporary condition, such as no quorum or a draining node; try again.
    Temporary,
}

impl Exit {
    /// Scripts rely on these numbers, so none changes its meaning. `docs/reference/errors.md` lists
    /// them.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Negative => 3,
            Self::Inconclusive => 4,
            Self::NotPermitted => 5,
            Self::NotFound => 6,
            Self::Temporary => 75,
        }
    }
}

impl From<&Verdict> for Exit {
    fn from(verdict: &Verdict) -> Self {
        match verdict.conclusion() {
            Conclusion::Passed => Self::Done,
            Conclusion::Incomplete => Self::Inconclusive,
            Conclusion::Failed => Self::Negative,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// Why a command failed.
#[derive(Debug, Error)]
pub enum CommandFailure {
    /// The reader of stdout closed the pipe. Nothing is reported.
    #[error("stdout was closed")]
    Closed,
    /// An error with its own code and exit status.
    #[error("{source}")]
    Coded {
        /// The stable error code.
        code: &'static str,
        exit: Exit,
        /// What happened and what to do.
        source: Box<dyn Error + Send + Sync>,
    },
    #[error("cannot write to stdout")]
    Stdout(#[source] io::Error),
}

impl CommandFailure {
    pub fn new(
        code: &'static str,
        exit: Exit,
        source: impl Into<Box<dyn Error + Send + Sync>>,
    ) -> Self {
        let source = source.into();
        Self::Coded { code, exit, source }
    }

    /// The command line is wrong.
    pub fn usage(text: &str) -> Self {
        Self::new("TB-USAGE", Exit::Usage, text)
    }

    /// An argument is invalid, which clap's parser cannot detect.
    pub fn argument(name: &str, found: &str, wanted: &str) -> Self {
        Self::usage(&format!("`{name}` cannot be `{found}`; expected {wanted}"))
    }

    pub fn unreadable(path: &Path, source: io::Error) -> Self {
        Self::new("TB-FILE-READ", Exit::Failed, FileFailure::Read { path: path.into(), source })
    }

    pub fn unwritable(path: &Path, source: io::Error) -> Self {
        Self::new("TB-FILE-WRITE", Exit::Failed, FileFailure::Write { path: path.into(), source })
    }

    /// A search for calls failed.
    pub fn of_search(exit: Exit, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::new("TB-AUDIT-SEARCH", exit, source)
    }

    /// Any other use of the audit log failed.
    pub fn of_log(exit: Exit, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::new("TB-PROOF", exit, source)
    }
}

#[derive(Debug, Error)]
enum FileFailure {
    #[error("cannot read `{path}`; check that it exists and that this user may read it")]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write `{path}`; it was not changed")]
    Write { path: PathBuf, source: io::Error },
}

/// An error as it is printed: its code and text, and then each cause.
pub fn error_lines(code: &str, error: &dyn Error, cause: Option<&dyn Error>) -> Vec<String> {
    let causes = std::iter::successors(cause, |error| (*error).source());
    let mut lines = vec![format!("error[{code}]: {error}")];
    lines.extend(causes.map(|error| format!("  cause: {error}")));
    lines
}
