//! The C2SP `tlog-witness` protocol over HTTP: the server behind `tollbook audit witness`, and the
//! client that `audit attach` uses.

use std::path::{Path, PathBuf};

use clap::Args;
use thiserror::Error;
use url::Url;

use tollbook_audit::dir::WitnessError;
use tollbook_daemon::witness;
use tollbook_export::witness::{CosignatureError, WitnessExchange, submission_url};
use tollbook_gate::listen::bind;

use super::proof::failure;
use crate::client::{ClientError, post as ask_once};
use crate::commands::{Exit, Failure, note, out};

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
pub(super) enum WitnessRequestError {
    /// The witness did not accept the checkpoint.
    #[error(transparent)]
    Refused(#[from] CosignatureError),
    /// The request failed without a response.
    #[error("the request to the witness at {url} failed")]
    Silent { url: Url, source: Box<ClientError> },
}

impl WitnessRequestError {
    pub(super) fn exit(&self) -> Exit {
        match self {
            Self::Refused(CosignatureError::Ahead { .. }) => Exit::Inconclusive,
            Self::Refused(CosignatureError::Forked { .. }) => Exit::Negative,
            Self::Refused(CosignatureError::Growth(_) | CosignatureError::Refused { .. }) => {
                Exit::Failed
            }
            Self::Refused(CosignatureError::Moving) | Self::Silent { .. } => Exit::Temporary,
        }
    }
}

pub(super) fn run(witness: WitnessArgs) -> Result<Exit, Failure> {
    let WitnessArgs { trust, key, kept, listen } = witness;
    let signer = witness::Witness { trust, key, kept, tell: note };
    // An empty request checks the files now, and not when the first client connects.
    match witness::cosign(&signer, "") {
        Ok(_) | Err(WitnessError::Request(_)) => {}
        Err(error) => return Err(failure(Exit::Usage, error)),
    }
    let failed = |error| failure(Exit::Failed, error);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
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

/// Asks a witness to sign the newest checkpoint of the audit log in `dir`. Returns the checkpoint
/// with the witness's signature line.
pub(super) fn ask(dir: &Path, witness: &Url) -> Result<String, WitnessRequestError> {
    let url = submission_url(witness.clone());
    let mut exchange = WitnessExchange::default();
    loop {
        let asked = ask_once(&url, exchange.request(dir)?);
        let (status, body) = asked.map_err(|source| WitnessRequestError::Silent {
            url: url.clone(),
            source: Box::new(source),
        })?;
        if let Some(cosigned) = exchange.response(status, &body)? {
            return Ok(cosigned);
        }
    }
}
