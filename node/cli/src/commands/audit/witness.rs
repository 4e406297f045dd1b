//! The C2SP `tlog-witness` protocol over HTTP: the server behind `tollbook audit witness`, and the
//! client that `audit attach` uses.

use std::path::{Path, PathBuf};

use clap::Args;
use http::StatusCode;
use thiserror::Error;
use url::Url;

use tollbook_audit::dir::{self, ProveError, WitnessError};
use tollbook_control::witness;
use tollbook_gate::listen::bind;

use super::proof::failure;
use crate::client::{ClientError, post as ask_once};
use crate::commands::{Exit, Failure, note, out};

/// A witness that others ask too may know more each time.
const TRIES: usize = 3;
#[derive(Args, Clone, Debug)]
pub(in crate::commands) struct WitnessArgs {
    /// Trust file with the signatures that a checkpoint must already have; list no other witness
    #[arg(long, value_name = "FILE")]
    trust: PathBuf,
    /// The witness's signing key, from `tollbook-verify witness --new`
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// File in which the witness stores the newest checkpoint that it signed
    #[arg(long, value_name = "CHECKPOINT")]
    kept: PathBuf,
    /// Listen address; put a TLS proxy in front of it for remote access
    #[arg(long, default_value = "127.0.0.1:7305", value_name = "HOST:PORT")]
    listen: String,
}

/// Why a witness that was asked did not sign.
#[derive(Debug, Error)]
pub(super) enum Unsigned {
    /// It knows more than the log has.
    #[error(
        "the witness has signed {known} records of this audit log, more than this copy has; the \
         copy is out of date, or records are missing"
    )]
    Ahead { known: u64 },
    /// It knows another history of the log.
    #[error(
        "this audit log has two histories: the {known} records that the witness has signed are not \
         the first {known} of this copy; preserve this copy and ask the witness for its \
         checkpoint, which together prove the fork"
    )]
    Forked { known: u64 },
    /// The request cannot be made.
    #[error("cannot prove that the audit log extends the witness's checkpoint")]
    Growth(#[from] ProveError),
    /// Others ask it all the time.
    #[error("the witness's checkpoint changed during each attempt; try again")]
    Moving,
    /// It says no.
    #[error("the witness refused to sign: {status} {text}")]
    Refused { status: StatusCode, text: String },
    /// No answer.
    #[error("the request to the witness at {url} failed")]
    Silent { url: Url, source: Box<ClientError> },
}

impl Unsigned {
    pub(super) fn exit(&self) -> Exit {
        match self {
            Self::Ahead { .. } => Exit::Inconclusive,
            Self::Forked { .. } => Exit::Negative,
            Self::Growth(_) | Self::Refused { .. } => Exit::Failed,
            Self::Moving | Self::Silent { .. } => Exit::Temporary,
        }
    }
}

pub(super) fn run(witness: WitnessArgs) -> Result<Exit, Failure> {
    let WitnessArgs {
        trust,
        key,
        kept,
        listen,
    } = witness;
    let signer = witness::Witness {
        trust,
        key,
        kept,
        tell: note,
    };
    // Nothing is asked, but files that are wrong are found now and not by others later.
    match witness::cosign(&signer, "") {
        Ok(_) | Err(WitnessError::Request(_)) => {}
        Err(error) => return Err(failure(Exit::Usage, error)),
    }
    let failed = |error| failure(Exit::Failed, error);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.map_err(failed)?.block_on(async {
        let listener = bind(&listen).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        out::line(&format!("http://{address}"))?;
        tokio::select! {
            () = witness::serve(listener, signer) => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        Ok(Exit::Done)
    })
}

/// Asks a witness to sign the newest checkpoint of the log in `dir`; the note with its line.
pub(super) fn ask(dir: &Path, witness: &Url) -> Result<String, Unsigned> {
    let mut url = witness.clone();
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop_if_empty().push("add-checkpoint");
    }
    let mut known = 0;
    for _ in 0..TRIES {
        let growth = match dir::prove_growth_from(dir, known) {
            Err(ProveError::Unknown) => return Err(Unsigned::Ahead { known }),
            growth => growth?,
        };
        let asked = ask_once(&url, growth.to_string());
        let (status, text) = asked.map_err(|source| Unsigned::Silent {
            url: url.clone(),
            source: Box::new(source),
        })?;
        let text = String::from_utf8_lossy(&text);
        match (status, text.trim_end().parse()) {
            (StatusCode::OK, _) if text.starts_with("\u{2014} ") => return Ok(growth.note + &text),
            // The proof is from the log's own first records, so they are not those that it signed.
            // Until 2026 the protocol had a conflict of one size for that.
            (StatusCode::UNPROCESSABLE_ENTITY, _) if known > 0 => {
                return Err(Unsigned::Forked { known });
            }
            (StatusCode::CONFLICT, Ok(size)) if size == known && known > 0 => {
                return Err(Unsigned::Forked { known });
            }
            (StatusCode::CONFLICT, Ok(size)) => known = size,
            (_, _) => {
                let text = text.chars().filter(|c| !c.is_control()).take(200).collect();
                return Err(Unsigned::Refused { status, text });
            }
        }
    }
    Err(Unsigned::Moving)
}
