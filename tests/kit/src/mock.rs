//! A scriptable mock server, for MCP servers and other HTTP peers of a node. Its script decides
//! every byte of a response, so it can also close halfway, garble a response or stay silent.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::block_in_place;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::http::{Message, serialized};

/// Runs the servers of tests that have no runtime.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

/// An empty tool result for the request ID 1.
pub const RESULT: &str = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[]}}"#;

/// What a server does with one request.
#[derive(Debug)]
pub enum MockAction {
    /// Closes the connection.
    Close,
    /// Sends what the test feeds it, and closes when the test drops the sender.
    Fed(mpsc::Receiver<Vec<u8>>),
    /// Never responds, and waits until the gateway disconnects.
    Mute,
    /// Responds and keeps the connection open.
    Say(Vec<u8>),
    /// Responds, possibly incompletely, and closes.
    SayAndClose(Vec<u8>),
}

/// A scripted server, which records its requests.
#[derive(Debug)]
pub struct MockUpstream {
    pub address: SocketAddr,
    shared: Arc<Shared>,
    /// Stops the server on drop. `None` if it runs until the tests end.
    stop_guard: Option<DropGuard>,
}

#[derive(Debug, Default)]
struct Shared {
    heard: Mutex<Vec<Message>>,
    hung_up: AtomicU64,
    connections: AtomicU64,
}

type Script = dyn Fn(&Message) -> MockAction + Send + Sync;

impl MockUpstream {
    /// Starts a server on the current runtime, which handles each request with `script`. The server
    /// stops when it is dropped.
    pub async fn start(script: impl Fn(&Message) -> MockAction + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let shared = Arc::new(Shared::default());
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let script: Arc<Script> = Arc::new(script);
        let of_task = Arc::clone(&shared);
        let stopped = stop.clone();
        let more = tasks.clone();
        tasks.spawn(async move {
            while let Some(Ok((stream, _))) = stopped.run_until_cancelled(listener.accept()).await {
                let script = Arc::clone(&script);
                let shared = Arc::clone(&of_task);
                shared.connections.fetch_add(1, Ordering::SeqCst);
                let stopped = stopped.clone();
                more.spawn(async move {
                    stopped.run_until_cancelled(serve_connection(stream, &*script, &shared)).await
                });
            }
        });
        Self { address, shared, stop_guard: Some(stop.drop_guard()) }
    }

    /// Starts a server for a test without a runtime. `script` may block. The server runs until the
    /// tests end.
    pub fn spawn(script: impl Fn(&Message) -> MockAction + Send + Sync + 'static) -> Self {
        let script = move |request: &Message| block_in_place(|| script(request));
        let mut server = RUNTIME.block_on(Self::start(script));
        drop(server.stop_guard.take().map(DropGuard::disarm));
        server
    }

    /// The server's URL, without a path.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// A server that responds to each request with the same bytes.
    pub async fn saying(answer: impl Into<Vec<u8>>) -> Self {
        let answer = answer.into();
        Self::start(move |_heard| MockAction::Say(answer.clone())).await
    }

    /// A server that responds to its first request with what the test feeds it, and to all others
    /// with 202.
    pub async fn fed() -> (Self, mpsc::Sender<Vec<u8>>) {
        let (feed, fed) = mpsc::channel(16);
        let fed = Mutex::new(Some(fed));
        let take = move || fed.lock().take();
        let script = move |_heard: &Message| match take() {
            Some(fed) => MockAction::Fed(fed),
            None => MockAction::Say(b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n".to_vec()),
        };
        (Self::start(script).await, feed)
    }

    /// The requests that the server has received.
    pub fn heard(&self) -> Vec<Message> {
        self.shared.heard.lock().clone()
    }

    /// The number of connections that the gateway has opened.
    pub fn connections(&self) -> u64 {
        self.shared.connections.load(Ordering::SeqCst)
    }

    /// How often the gateway closed a connection while a response was pending.
    pub fn hung_up(&self) -> u64 {
        self.shared.hung_up.load(Ordering::SeqCst)
    }
}

/// Starts a server that responds once on each connection, and runs until the tests end. Returns its
/// URL, without a path.
pub fn serve(respond: impl Fn(&Message) -> String + Send + Sync + 'static) -> String {
    let script = move |request: &Message| MockAction::SayAndClose(respond(request).into());
    MockUpstream::spawn(script).url()
}

/// A response with a JSON body, which announces that the connection closes.
pub fn response(status: u16, headers: &str, body: &str) -> String {
    let first =
        format!("HTTP/1.1 {status} -\r\nContent-Type: application/json\r\nConnection: close");
    serialized(&first, headers, body)
}

/// A response with a JSON body, on a connection that stays open. `status` is a code and a reason.
pub fn reply(status: &str, headers: &str, body: &str) -> MockAction {
    let first = format!("HTTP/1.1 {status}\r\nContent-Type: application/json");
    MockAction::Say(serialized(&first, headers, body).into())
}

/// A complete HTTP response with a JSON body.
pub fn json(body: &str) -> Vec<u8> {
    serialized("HTTP/1.1 200 OK\r\nContent-Type: application/json", "", body).into()
}

/// The headers of an SSE response.
pub fn stream_head() -> Vec<u8> {
    b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
        .to_vec()
}

/// Bytes as one chunk of a body.
pub fn chunk(text: &str) -> Vec<u8> {
    format!("{:x}\r\n{text}\r\n", text.len()).into_bytes()
}

/// The end of a chunked body.
pub const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// A stream that ends after these events.
pub fn events(events: &str) -> Vec<u8> {
    [stream_head(), chunk(events), LAST_CHUNK.to_vec()].concat()
}

async fn serve_connection(mut stream: TcpStream, script: &Script, shared: &Shared) {
    let mut buffer = Vec::new();
    while let Some(heard) = request(&mut stream, &mut buffer).await {
        shared.heard.lock().push(heard.clone());
        match script(&heard) {
            MockAction::Close => return,
            MockAction::Fed(fed) => return feed(stream, fed, shared).await,
            MockAction::Mute => {
                let mut byte = [0; 1];
                drop(stream.read(&mut byte).await);
                shared.hung_up.fetch_add(1, Ordering::SeqCst);
                return;
            }
            MockAction::Say(bytes) => drop(stream.write_all(&bytes).await),
            MockAction::SayAndClose(bytes) => {
                drop(stream.write_all(&bytes).await);
                drop(stream.shutdown().await);
                return;
            }
        }
    }
}

async fn feed(mut stream: TcpStream, mut fed: mpsc::Receiver<Vec<u8>>, shared: &Shared) {
    let mut byte = [0; 1];
    loop {
        tokio::select! {
            bytes = fed.recv() => match bytes {
                Some(bytes) => drop(stream.write_all(&bytes).await),
                None => return drop(stream.shutdown().await),
            },
            _end = stream.read(&mut byte) => {
                shared.hung_up.fetch_add(1, Ordering::SeqCst);
                return;
            }
        }
    }
}

/// Reads the next request. `buffer` keeps the bytes that follow it.
async fn request(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> Option<Message> {
    let end = loop {
        match buffer.windows(4).position(|bytes| bytes == b"\r\n\r\n") {
            Some(at) => break at + 4,
            None => fill(stream, buffer).await?,
        }
    };
    let mut request = Message::parse(&String::from_utf8_lossy(&buffer[..end]));
    let total = end + request.content_length();
    while buffer.len() < total {
        fill(stream, buffer).await?;
    }
    request.body = String::from_utf8_lossy(&buffer[end..total]).into_owned();
    buffer.drain(..total);
    Some(request)
}

/// Reads more bytes. Returns `None` if the connection has ended.
async fn fill(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> Option<()> {
    let read = stream.read_buf(buffer).await;
    read.is_ok_and(|count| count > 0).then_some(())
}
