//! A C2SP `tlog-witness` server over HTTP. It runs without a node, and cosigns the checkpoints of
//! another operator's log.

use std::error::Error as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Path as Segment, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use tollbook_audit::dir::{self, WitnessError};
use tollbook_audit::note::NoteError;
use tollbook_audit::proof::{PROOF_BYTES_MAX, ProofError};
use tollbook_base::accept::next_connection;

/// The maximum lifetime of a connection.
const CONNECTION_CLOSED_AFTER: Duration = Duration::from_secs(30);
/// Maximum concurrent connections.
const CONNECTIONS: usize = 64;
/// The content type of the response that tells a client the size that the witness last signed.
const SIZE: HeaderValue = HeaderValue::from_static("text/x.tlog.size");

/// The files and settings of a witness.
#[derive(Clone, Debug)]
pub struct Witness {
    /// The trust file, which says whose signatures a checkpoint must already have.
    pub trust: PathBuf,
    /// The witness's key.
    pub key: PathBuf,
    /// Where the newest signed checkpoint is stored.
    pub kept: PathBuf,
    /// Receives messages for the witness's operator.
    pub tell: fn(&str),
}

/// Answers requests for as long as it is polled.
pub async fn serve(listener: TcpListener, witness: Witness) {
    let router = Router::new()
        .route("/add-checkpoint", post(add))
        .route("/{origin}/checkpoint", get(newest))
        .layer(DefaultBodyLimit::max(PROOF_BYTES_MAX))
        .with_state(Arc::new(witness));
    let free = Arc::new(Semaphore::new(CONNECTIONS));
    let tasks = TaskTracker::new();
    // The semaphore is never closed, so this loop does not end.
    while let Ok(place) = Arc::clone(&free).acquire_owned().await {
        let (stream, _) = next_connection(&listener).await;
        let service = TowerToHyperService::new(router.clone());
        let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        tasks.spawn(async move {
            // Errors are ignored, because a client whose connection breaks will retry.
            drop(tokio::time::timeout(CONNECTION_CLOSED_AFTER, connection).await);
            drop(place);
        });
    }
}

async fn add(State(witness): State<Arc<Witness>>, request: String) -> Response {
    let tell = witness.tell;
    let signed = tokio::task::spawn_blocking(move || cosign(&witness, &request)).await;
    match signed {
        Ok(Ok(cosigned)) => {
            let own = cosigned.split_inclusive('\n').next_back();
            own.unwrap_or_default().to_owned().into_response()
        }
        Ok(Err(error)) => refuse(&error, tell),
        Err(_panicked) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// Returns the newest cosigned checkpoint, for monitors.
async fn newest(
    State(witness): State<Arc<Witness>>,
    Segment(origin_hash): Segment<String>,
) -> Response {
    let tell = witness.tell;
    let kept = tokio::task::spawn_blocking(move || {
        dir::read_saved_checkpoint(&witness.kept, &origin_hash)
    });
    match kept.await {
        Ok(Ok(Some(note))) => note.into_response(),
        Ok(Ok(None)) => StatusCode::NOT_FOUND.into_response(),
        Ok(Err(error)) => refuse(&error, tell),
        Err(_panicked) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// Cosigns the checkpoint of a request, if it is consistent with the previous one.
pub fn cosign(witness: &Witness, request: &str) -> Result<String, WitnessError> {
    let Witness { trust, key, kept, .. } = witness;
    dir::cosign(request, trust, kept, key)
}

/// Maps an error to the protocol's response. Unless it is the client's fault, the operator is told.
fn refuse(error: &WitnessError, tell: fn(&str)) -> Response {
    if error.is_decision() {
        tell(&error.to_string());
    }
    let status = match error {
        WitnessError::Behind { kept } => {
            let size = format!("{kept}\n");
            return (StatusCode::CONFLICT, [(CONTENT_TYPE, SIZE)], size).into_response();
        }
        WitnessError::Forked { .. } | WitnessError::Request(ProofError::Forked) => {
            StatusCode::UNPROCESSABLE_ENTITY
        }
        WitnessError::Note(NoteError::OtherLog) | WitnessError::Request(ProofError::Other) => {
            StatusCode::NOT_FOUND
        }
        WitnessError::Note(_) | WitnessError::Request(ProofError::Quorum) => StatusCode::FORBIDDEN,
        WitnessError::Request(_) => StatusCode::BAD_REQUEST,
        WitnessError::Io { .. } | WitnessError::Kept(_) | WitnessError::Trust(_) => {
            let cause = error.source().map(ToString::to_string);
            tell(&format!("{error}: {}", cause.unwrap_or_default()));
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        }
    };
    (status, format!("{error}\n")).into_response()
}
