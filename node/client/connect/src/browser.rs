//! Opens the user's browser at an OAuth issuer and receives the redirect on loopback (RFC 8252).

use std::convert::Infallible;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use tollbook_oauth::form::Parameters;

/// How long the user has to sign in.
const ANSWERED_WITHIN: Duration = Duration::from_mins(5);
/// The timeout for one connection. Browsers open some that they never use.
const REQUEST_WITHIN: Duration = Duration::from_secs(10);
const CONNECTIONS_MAX: usize = 32;

/// Why no redirect was received.
#[derive(Debug, thiserror::Error)]
pub enum BrowserError {
    #[error("the sign-in was not completed within 5 minutes; nothing was stored, so try again")]
    Late,
    #[error("cannot listen for the browser's redirect; check that the port is free")]
    Listen(#[from] io::Error),
}

/// The loopback listener to which the browser is redirected.
#[derive(Debug)]
pub struct Callback {
    listener: TcpListener,
    pub url: String,
}

impl Callback {
    /// Port 0 selects any free port.
    pub async fn listen(port: u16) -> Result<Self, BrowserError> {
        let listener = TcpListener::bind(("127.0.0.1", port)).await?;
        let url = format!("http://{}/callback", listener.local_addr()?);
        Ok(Self { listener, url })
    }

    /// Returns the query of the first request with this `state`. Any web page can send other
    /// requests, so those are rejected and do not end the wait.
    pub async fn answer(self, state: &str) -> Result<String, BrowserError> {
        let mut open = FuturesUnordered::new();
        let mut late = std::pin::pin!(tokio::time::sleep(ANSWERED_WITHIN));
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if open.len() < CONNECTIONS_MAX => {
                    open.push(serve(accepted?.0, state));
                }
                Some(served) = open.next() => if let Some(query) = served { return Ok(query) },
                () = &mut late => return Err(BrowserError::Late),
            }
        }
    }
}

async fn serve(stream: TcpStream, state: &str) -> Option<String> {
    let found = Mutex::new(None);
    let service = service_fn(|request: Request<Incoming>| {
        let query = request.uri().query().unwrap_or_default();
        let answer = Parameters::parse(query.as_bytes());
        let (status, text) = if answer.is_some_and(|answer| answer.get("state") == Some(state)) {
            *found.lock() = Some(query.to_owned());
            (StatusCode::OK, "Tollbook has received the response. You can close this page.")
        } else {
            (StatusCode::BAD_REQUEST, "This is not the response that Tollbook is waiting for.")
        };
        let mut response = Response::new(Full::new(Bytes::from(text)));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let served =
        http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service);
    drop(tokio::time::timeout(REQUEST_WITHIN, served).await);
    found.into_inner()
}

/// Runs the command in `BROWSER`, or else the system's. If that fails, the user copies the address,
/// which the caller has printed.
pub fn open(address: &str) {
    let mut command = match std::env::var_os("BROWSER") {
        Some(executable) => Command::new(executable),
        None if cfg!(windows) => {
            // `cmd /c start` would read the `&` of a query as the end of the command.
            let mut command = Command::new("rundll32");
            command.arg("url.dll,FileProtocolHandler");
            command
        }
        None => Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" }),
    };
    command.arg(address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    drop(command.spawn());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_times_out_without_a_redirect() {
        let callback = Callback::listen(0).await.unwrap();
        assert!(matches!(callback.answer("s").await, Err(BrowserError::Late)));
    }
}
