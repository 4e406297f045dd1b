//! Runs etcd and sends it puts, over gRPC (hand-written on `h2`) or through its JSON gateway.

use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use ::http::{Method, Request};
use base64ct::{Base64, Encoding as _};
use bytes::Bytes;
use h2::client::SendRequest;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::load::since;
use crate::cluster::{CHECK_EVERY, http};
use crate::processes::{HarnessError, measured, unpacked};

/// The size of a put's value, which is about that of a decision's record.
pub(super) const VALUE_BYTES: usize = 500;
/// Connections to each member. Clients share them, as in etcd's own benchmark.
const CONNECTIONS: usize = 16;
const READY_WITHIN: Duration = Duration::from_secs(30);

/// The members of one cluster.
pub(super) struct Etcd {
    children: Vec<Child>,
    /// The members' client addresses.
    pub(super) addresses: Vec<String>,
}

impl Etcd {
    /// Starts `count` members with their data under `home`.
    pub(super) fn start(home: &Path, count: usize) -> Result<Self, HarnessError> {
        let held: Vec<_> =
            (0..count * 2).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
        let at = |listener: &TcpListener| Ok::<_, HarnessError>(listener.local_addr()?.to_string());
        let ports: Vec<String> = held.iter().map(at).collect::<Result<_, _>>()?;
        // Held until all are chosen, so that none is chosen twice.
        drop(held);
        let (clients, peers) = ports.split_at(count);
        let named = |(member, at): (usize, &String)| format!("etcd-{member}=http://{at}");
        let all: Vec<_> = peers.iter().enumerate().map(named).collect();
        let mut etcd = Self { children: Vec::new(), addresses: clients.to_vec() };
        let missing = || HarnessError::new("etcd is missing; run `make speed`".into());
        let executable = unpacked("etcd").ok_or_else(missing)?;
        for (member, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let name = format!("etcd-{member}");
            let client = format!("http://{client}");
            let peer = format!("http://{peer}");
            let child = measured(&executable)
                .args(["--name", &name, "--data-dir"])
                .arg(home.join(&name))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &all.join(","), "--log-level", "error"])
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?;
            etcd.children.push(child);
        }
        etcd.ready()?;
        Ok(etcd)
    }

    fn ready(&self) -> Result<(), HarnessError> {
        let end = Instant::now() + READY_WITHIN;
        for address in &self.addresses {
            while !is_healthy(address) {
                if Instant::now() > end {
                    return Err(HarnessError::new("etcd was not ready in time".into()));
                }
                std::thread::sleep(CHECK_EVERY);
            }
        }
        Ok(())
    }

    /// Sends puts over gRPC in a closed loop, from `clients` clients spread over the members.
    /// Returns each put's latency in microseconds.
    pub(super) fn puts(&self, clients: usize, time: Duration) -> Result<Vec<u64>, HarnessError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.put_all(clients, time))
    }

    /// Puts through the JSON gateway of the first member, from `callers` threads with a connection
    /// each. Gives how long each took, in microseconds.
    pub(super) fn json_puts(
        &self,
        callers: usize,
        time: Duration,
    ) -> Result<Vec<u64>, HarnessError> {
        let address = self.addresses.first().map_or("", String::as_str);
        std::thread::scope(|scope| {
            let callers: Vec<_> = (0..callers)
                .map(|caller| scope.spawn(move || json_caller(address, caller, time)))
                .collect();
            let mut times = Vec::new();
            for caller in callers {
                let ended = caller.join();
                times.extend(ended.map_err(|_| HarnessError::new("a caller failed".into()))??);
            }
            Ok(times)
        })
    }

    async fn put_all(&self, clients: usize, time: Duration) -> Result<Vec<u64>, HarnessError> {
        let mut connections = JoinSet::new();
        let mut senders = Vec::new();
        for address in self.addresses.iter().cycle().take(CONNECTIONS * self.addresses.len()) {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let (sender, connection) =
                h2::client::handshake(stream).await.map_err(HarnessError::of)?;
            connections.spawn(connection);
            senders.push((sender, format!("http://{address}/etcdserverpb.KV/Put")));
        }
        let begin = Instant::now();
        let mut under_way = JoinSet::new();
        for (client, (sender, url)) in (0..clients).zip(senders.iter().cycle()) {
            let mut sender = sender.clone();
            let url = url.clone();
            let message = message(client);
            under_way.spawn(async move {
                let mut times = Vec::new();
                while begin.elapsed() < time {
                    let sent = Instant::now();
                    put(&mut sender, &url, message.clone()).await?;
                    times.push(since(sent));
                }
                Ok::<_, HarnessError>(times)
            });
        }
        let mut times = Vec::new();
        while let Some(client) = under_way.join_next().await {
            let client = client.map_err(HarnessError::of)?;
            times.extend(client?);
        }
        Ok(times)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for child in &mut self.children {
            // Its data is discarded after the run.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

fn is_healthy(address: &str) -> bool {
    let look = || {
        let mut stream = std::net::TcpStream::connect(address)?;
        write!(stream, "GET /health HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
        std::io::read_to_string(stream)
    };
    look().is_ok_and(|answer| answer.contains(r#""health":"true""#))
}

fn json_caller(address: &str, caller: usize, time: Duration) -> Result<Vec<u64>, HarnessError> {
    let mut line = std::io::BufReader::new(std::net::TcpStream::connect(address)?);
    line.get_ref().set_nodelay(true)?;
    let key = Base64::encode_string(format!("decision-{caller:06}").as_bytes());
    let value = Base64::encode_string(&[b'v'; VALUE_BYTES]);
    let body = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
    let length = body.len();
    let request = format!(
        "POST /v3/kv/put HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    );
    let begin = Instant::now();
    let mut times = Vec::new();
    while begin.elapsed() < time {
        let sent = Instant::now();
        line.get_mut().write_all(request.as_bytes())?;
        let status = http::read(&mut line)?.first;
        if !status.contains(" 200 ") {
            return Err(HarnessError::new(format!("etcd refused a put: {status}")));
        }
        times.push(since(sent));
    }
    Ok(times)
}

/// A gRPC frame that holds a `PutRequest`: field 1 is the key, field 2 the value.
fn message(client: usize) -> Bytes {
    let mut put = Vec::new();
    let key = format!("decision-{client:06}");
    for (field, value) in [(1_u8, key.as_bytes()), (2, &[b'v'; VALUE_BYTES])] {
        put.push(field << 3 | 2);
        let mut length = value.len();
        while length >= 0x80 {
            put.push(u8::try_from(length & 0x7f).unwrap_or_default() | 0x80);
            length >>= 7;
        }
        put.push(u8::try_from(length).unwrap_or_default());
        put.extend(value);
    }
    // The gRPC prefix: a zero for "not compressed", then the length.
    let mut framed = vec![0];
    framed.extend(u32::try_from(put.len()).unwrap_or_default().to_be_bytes());
    framed.extend(put);
    framed.into()
}

async fn put(sender: &mut SendRequest<Bytes>, url: &str, body: Bytes) -> Result<(), HarnessError> {
    let request = Request::builder()
        .method(Method::POST)
        .uri(url)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .map_err(HarnessError::of)?;
    let mut ready = sender.clone().ready().await.map_err(HarnessError::of)?;
    let (response, mut stream) = ready.send_request(request, false).map_err(HarnessError::of)?;
    stream.send_data(body, true).map_err(HarnessError::of)?;
    let mut body = response.await.map_err(HarnessError::of)?.into_body();
    while let Some(data) = body.data().await {
        let length = data.map_err(HarnessError::of)?.len();
        body.flow_control().release_capacity(length).map_err(HarnessError::of)?;
    }
    let trailers = body.trailers().await.map_err(HarnessError::of)?.unwrap_or_default();
    if trailers.get("grpc-status").is_some_and(|status| status == "0") {
        Ok(())
    } else {
        Err(HarnessError::new(format!("etcd refused a put: {trailers:?}")))
    }
}
