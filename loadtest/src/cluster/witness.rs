//! The witness: an upstream MCP server that only records which calls reached it.

use std::io::{BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{http, now_us};

/// A call that arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceivedCall {
    pub(crate) number: u64,
    /// The arrival time by the machine's clock, which the nodes also use.
    pub(crate) at_us: u64,
}

/// The `X-Key*` header values that came with a call.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) call: ReceivedCall,
    pub(crate) keys: Vec<String>,
}

/// The witness's observations.
#[derive(Debug, Default)]
struct WitnessLog {
    seen: Vec<ReceivedCall>,
    keys: Vec<Keys>,
    /// Each call's number and the exact text of its arguments. `None` until recording is enabled.
    arguments: Option<Vec<(u64, String)>>,
}

/// The parts of a request that are needed to respond.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Request<'a> {
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    method: &'a str,
    #[serde(borrow)]
    params: Params<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Params<'a> {
    #[serde(borrow)]
    arguments: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Arguments {
    number: u64,
}

/// The fields that all results share.
const REST: &str = concat!(
    r#""resultType":"complete","_meta":{"io.modelcontextprotocol/serverInfo":"#,
    r#"{"name":"witness","version":"1"}}"#,
);

/// The witness server, which runs until the process exits.
pub(crate) struct Witness {
    pub(crate) url: String,
    noted: Arc<Mutex<WitnessLog>>,
}

impl Witness {
    pub(crate) fn start() -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}/mcp", listener.local_addr()?);
        let all = Arc::new(Mutex::new(WitnessLog::default()));
        let noted = Arc::clone(&all);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let noted = Arc::clone(&noted);
                // Ignore errors: killing a gateway breaks its connections.
                std::thread::spawn(move || drop(serve(stream, &noted)));
            }
        });
        Ok(Self { url, noted: all })
    }

    /// All calls so far, in the order of their arrival.
    pub(crate) fn seen(&self) -> Vec<ReceivedCall> {
        self.noted.lock().seen.clone()
    }

    /// Starts recording the arguments of each call.
    pub(crate) fn note_arguments(&self) {
        self.noted.lock().arguments.get_or_insert_default();
    }

    /// Each recorded call's number and the exact text of its arguments.
    pub(crate) fn arguments(&self) -> Vec<(u64, String)> {
        self.noted.lock().arguments.clone().unwrap_or_default()
    }

    /// Returns and clears the keys of the calls that had any.
    pub(crate) fn take_keys(&self) -> Vec<Keys> {
        std::mem::take(&mut self.noted.lock().keys)
    }
}

fn serve(stream: TcpStream, noted: &Mutex<WitnessLog>) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let message = http::read(&mut reader)?;
        let request: Request<'_> = serde_json::from_slice(&message.body).unwrap_or_default();
        let id = request.id.map_or("null", RawValue::get);
        let mut text = String::new();
        if request.method == "tools/call" {
            let arguments = request.params.arguments.map_or("", RawValue::get);
            let Arguments { number } = serde_json::from_str(arguments).unwrap_or_default();
            let mut noted = noted.lock();
            if let Some(all) = &mut noted.arguments {
                all.push((number, arguments.to_owned()));
            }
            let at_us = now_us();
            let call = ReceivedCall { number, at_us };
            noted.seen.push(call);
            if !message.keys.is_empty() {
                let keys = message.keys;
                noted.keys.push(Keys { call, keys });
            }
            drop(noted);
            text = number.to_string();
        }
        let reply = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{"content":["#)
            + &format!(r#"{{"type":"text","text":"{text}"}}],"isError":false,{REST}}}}}"#);
        let head = format!(
            "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            reply.len()
        );
        let stream = reader.get_mut();
        stream.write_all(format!("{head}{reply}").as_bytes())?;
    }
}
