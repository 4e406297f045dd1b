//! A yardstick for `loadtest/gateways`: only the work that a call's guarantees require.
//!
//! It parses both messages, encrypts the request, hashes what the audit log hashes, and syncs a
//! record before and after it forwards. It has no consensus, policy, limits or timeouts, and writes
//! nothing that can be read again. So no gateway with those guarantees can be much faster.
#![expect(clippy::disallowed_methods, reason = "it is killed, so no shutdown waits for its tasks")]

mod journal;

use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use clap::Parser;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use mimalloc::MiMalloc;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use tokio::net::{TcpListener, TcpStream};

use self::journal::YardstickJournal;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

type YardstickError = Box<dyn Error + Send + Sync>;

/// Forwards calls with the least work that Tollbook's guarantees require
#[derive(Parser)]
struct YardstickArgs {
    #[arg(long)]
    listen: SocketAddr,
    #[arg(long)]
    upstream: SocketAddr,
    /// An existing folder for its two files
    #[arg(long)]
    dir: PathBuf,
}

struct Yardstick {
    upstream: SocketAddr,
    idle: Mutex<Vec<SendRequest<Full<Bytes>>>>,
    journal: Arc<YardstickJournal>,
}

impl Yardstick {
    async fn call(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, YardstickError> {
        let (head, body) = request.into_parts();
        let body = read_json(body).await?;
        let token = head.headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
        self.journal.intent(token.unwrap_or_default(), &body)?.await?;

        let mut connection = self.connection().await?;
        let response = connection.send_request(Request::from_parts(head, body.into())).await?;
        let (head, body) = response.into_parts();
        let body = read_json(body).await?;
        self.idle.lock().push(connection);

        self.journal.outcome(&body).await?;
        Ok(Response::from_parts(head, body.into()))
    }

    async fn connection(&self) -> Result<SendRequest<Full<Bytes>>, YardstickError> {
        let idle = self.idle.lock().pop();
        if let Some(mut connection) = idle
            && connection.ready().await.is_ok()
        {
            return Ok(connection);
        }
        let socket = TcpStream::connect(self.upstream).await?;
        socket.set_nodelay(true)?;
        let (connection, driver) = handshake(TokioIo::new(socket)).await?;
        tokio::spawn(driver);
        Ok(connection)
    }
}

/// Reads a body, and checks the JSON in it. That of a single event starts at its first brace.
async fn read_json(body: Incoming) -> Result<Bytes, YardstickError> {
    let body = body.collect().await?.to_bytes();
    let start = body.iter().position(|byte| *byte == b'{');
    let json = start.and_then(|start| body.get(start..)).ok_or("a body has no JSON object")?;
    serde_json::from_slice::<IgnoredAny>(json)?;
    Ok(body)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), YardstickError> {
    let YardstickArgs { listen, upstream, dir } = YardstickArgs::parse();
    let (journal, committing) = YardstickJournal::create(&dir)?;
    let yardstick = Arc::new(Yardstick { upstream, idle: Mutex::default(), journal });
    let listener = TcpListener::bind(listen).await?;
    let accepting = async move {
        while let Ok((socket, _peer)) = listener.accept().await {
            socket.set_nodelay(true)?;
            let yardstick = Arc::clone(&yardstick);
            let service = service_fn(move |request| Arc::clone(&yardstick).call(request));
            tokio::spawn(Builder::new().serve_connection(TokioIo::new(socket), service));
        }
        Err("cannot accept a connection".into())
    };
    tokio::select! {
        failed = tokio::spawn(committing) => failed?,
        failed = accepting => failed,
    }
}
