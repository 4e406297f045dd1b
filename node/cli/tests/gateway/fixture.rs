//! The test fixture: a gateway on a fresh data directory, in front of the built-in sample server.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::time::timeout;

use tollbook::dev_gateway::{DevGateway, DevGrant};
use tollbook_audit::dir::{Records, VerifyOptions, verify};
use tollbook_base::clock::Clock;
use tollbook_control::config::{Address, Config};
use tollbook_control::dir::{Dir, read_token};
use tollbook_daemon::node::StartOptions;
use tollbook_gate::token::TokenClass;
use tollbook_state::command::ServerId;

use crate::client::{Client, PATIENCE, RawRequest, ask};

/// A policy that allows everything.
pub(crate) const ALLOW: &str = r#"{"version":"1","default":"allow"}"#;
/// A policy that allows `echo` once a day.
pub(crate) const ONCE: &str = r#"{"version":"1","tools":{"echo":{"limits":[
    {"counter":"n","window":"day","scope":"grant","max":1,"on_deny":"Spent."}]}}}"#;
/// The polling interval.
const LOOK: Duration = Duration::from_millis(5);

/// A running gateway and its directory.
#[derive(Debug)]
pub(crate) struct Gateway {
    pub(crate) trial: DevGateway,
    home: Home,
    names: AtomicU64,
}

/// The temporary directory that holds all of a gateway's files.
#[derive(Debug)]
struct Home(TempDir);

impl Home {
    fn node(&self) -> PathBuf {
        self.0.path().join("node")
    }
}

impl Drop for Home {
    /// Keeps the files if the test failed. Its node is still running, and losing its files would
    /// end the process and every other test with it. The files also help debugging.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.disable_cleanup(true);
        }
    }
}

impl Gateway {
    /// Starts a gateway with the default configuration.
    pub(crate) async fn start() -> Self {
        Self::with(|_config| {}).await
    }

    /// Starts a gateway that serves clients separately from the consensus thread, as one with peers
    /// does. It still responds after consensus has stopped.
    pub(crate) async fn apart() -> Self {
        Self::open(|_config| {}, Barrier::default().start()).await
    }

    /// Starts a gateway with an edited configuration.
    pub(crate) async fn with(edit: impl FnOnce(&mut Config)) -> Self {
        let clock = Clock::away_from_the_hour();
        Self::open(edit, StartOptions { clock, ..StartOptions::default() }).await
    }

    /// Starts a gateway with an edited configuration and these start options.
    pub(crate) async fn open(edit: impl FnOnce(&mut Config), start: StartOptions) -> Self {
        let home = Home(TempDir::with_prefix("tollbook-gate-").expect("a directory"));
        let mut config = Config::default();
        let any_port = || Address::parse("127.0.0.1:0").expect("an address");
        config.node.id = 1;
        config.node.name = "gate".to_owned();
        config.listen.data = any_port();
        config.listen.admin = any_port();
        config.listen.peer = any_port();
        config.cluster.origin = format!("gate/tollbook/{}", uuid::Uuid::new_v4());
        // A call that hangs at the end of a test should not delay the shutdown.
        config.deadlines.drain = Duration::from_secs(1);
        edit(&mut config);
        let root = home.node();
        drop(Dir::init(&root, &config).expect("a fresh directory"));
        let trial = DevGateway::start(&root, 0, start).await.expect("a gate that starts");
        Self { trial, home, names: AtomicU64::new(0) }
    }

    /// Where clients connect.
    pub(crate) fn address(&self) -> SocketAddr {
        self.trial.running.data
    }

    /// A grant for the sample server under a policy of its own.
    pub(crate) async fn grant(&self, policy: &str) -> DevGrant {
        self.grant_for(self.trial.server, policy).await
    }

    /// A grant for `server` under a policy of its own.
    pub(crate) async fn grant_for(&self, server: ServerId, policy: &str) -> DevGrant {
        let name = format!("policy-{}", self.names.fetch_add(1, Ordering::Relaxed));
        self.trial.apply(&name, policy).await.expect("a policy without errors");
        self.trial.grant(&name, server, Some(&name)).await.expect("a grant")
    }

    /// Adds a server at this address.
    pub(crate) async fn server(&self, at: SocketAddr) -> ServerId {
        let name = format!("server-{}", self.names.fetch_add(1, Ordering::Relaxed));
        self.trial.put_server(&name, format!("http://{at}/mcp")).await.expect("a server")
    }

    /// Sends one request on a connection of its own.
    pub(crate) async fn ask(&self, request: &RawRequest) -> crate::client::Response {
        ask(self.address(), request).await
    }

    /// Starts a legacy session and returns its ID as the client sees it.
    pub(crate) async fn initialize(&self, grant: &DevGrant) -> String {
        let params = concat!(
            r#"{"protocolVersion":"2025-11-25","capabilities":{},"#,
            r#""clientInfo":{"name":"test","version":"1"}}"#
        );
        let body = format!(r#"{{"jsonrpc":"2.0","id":0,"method":"initialize","params":{params}}}"#);
        let response = self.ask(&RawRequest::new(grant, body)).await;
        assert_eq!(response.status, 200, "{}", response.text());
        response.header("mcp-session-id").expect("a session").to_owned()
    }

    /// The node's data directory.
    pub(crate) fn node_dir(&self) -> PathBuf {
        self.home.node()
    }

    /// The text of `/metrics`.
    pub(crate) async fn metrics(&self) -> String {
        let file = Dir::at(self.node_dir()).admin_token_file();
        let token = read_token(&file, TokenClass::Admin).expect("an admin token");
        let head = "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer ";
        let request = format!("{head}{}\r\n\r\n", token.expose());
        let mut client = Client::connect(self.trial.running.admin).await;
        client.send(request.as_bytes()).await;
        let response = client.response().await.expect("metrics");
        assert_eq!(response.status, 200, "{}", response.text());
        response.text()
    }

    /// The number of records in the audit log.
    pub(crate) fn size(&self) -> u64 {
        let cluster = &self.trial.running.node.cluster;
        cluster.read(|state| state.head().map_or(0, tollbook_audit::Head::size))
    }

    /// The audit log's records from index `from` on.
    pub(crate) fn records_from(&self, from: u64) -> Vec<Value> {
        let records = Records::open(&self.home.node(), from).expect("a book");
        records
            .map(|record| record.expect("a record that can be read").1)
            .map(|bytes| serde_json::from_slice(&bytes).expect("a record is JSON"))
            .collect()
    }

    /// The audit log's records of one kind.
    pub(crate) fn records(&self, kind: &str) -> Vec<Value> {
        let mut records = self.records_from(0);
        records.retain(|record| record["k"] == kind);
        records
    }

    /// The status of each outcome in the audit log, in order.
    pub(crate) fn outcomes(&self) -> Vec<String> {
        let text = |record: &Value| record["status"].as_str().unwrap_or_default().to_owned();
        self.records("outcome").iter().map(text).collect()
    }

    /// Waits until the audit log has `count` outcomes, and returns their statuses.
    pub(crate) async fn await_outcomes(&self, count: usize) -> Vec<String> {
        until("the outcomes", || self.outcomes().len() >= count).await;
        self.outcomes()
    }

    /// Stops gracefully, and asserts that the whole audit log is valid.
    pub(crate) async fn stop(self) {
        self.stop_and(|_directory| ()).await;
    }

    /// Like `stop`, and then passes the data directory to `look`.
    pub(crate) async fn stop_and(self, look: impl FnOnce(&Path)) {
        let Self { trial, home, names: _ } = self;
        timeout(PATIENCE, trial.stop()).await.expect("a stop in time");
        let report = verify(&home.node(), &VerifyOptions::default());
        assert_eq!(report.verdict.name(), "valid", "{report}");
        look(&home.node());
    }
}

/// Waits until `condition` holds.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(LOOK).await;
        }
    };
    timeout(PATIENCE, wait).await.unwrap_or_else(|_late| panic!("{what} did not come"));
}

/// While shut, pauses each Raft entry after it is applied and before its waiters are notified.
#[derive(Debug, Default)]
pub(crate) struct Barrier(Arc<BarrierState>);

#[derive(Debug, Default)]
struct BarrierState {
    shut: std::sync::Mutex<bool>,
    opened: std::sync::Condvar,
    waiting: AtomicU64,
    only_intents: bool,
}

impl Barrier {
    /// A barrier that pauses only intents. Pausing the node's own entries would keep the intent
    /// from being proposed.
    pub(crate) fn for_intents() -> Self {
        Self(Arc::new(BarrierState { only_intents: true, ..BarrierState::default() }))
    }

    /// Start options that install this barrier.
    pub(crate) fn start(&self) -> StartOptions {
        let held = Arc::clone(&self.0);
        let on_frames = move |_index: u64, frames: &[tollbook_audit::Frame]| {
            let mut texts = frames.iter().map(|frame| String::from_utf8_lossy(&frame.bytes));
            if !held.only_intents || texts.any(|text| text.contains(r#""k":"intent""#)) {
                held.pass();
            }
        };
        StartOptions {
            clock: Clock::away_from_the_hour(),
            on_frames: Some(Arc::new(on_frames)),
            ..StartOptions::default()
        }
    }

    /// Pauses entries from now on.
    pub(crate) fn shut(&self) {
        *self.0.shut.lock().expect("no panic under the lock") = true;
    }

    /// Releases all paused entries.
    pub(crate) fn open(&self) {
        *self.0.shut.lock().expect("no panic under the lock") = false;
        self.0.opened.notify_all();
    }

    /// Waits until an entry is paused.
    pub(crate) async fn holds(&self) {
        until("an entry to wait", || self.0.waiting.load(Ordering::SeqCst) > 0).await;
    }
}

impl Drop for Barrier {
    /// A test that fails must not leave the node's thread waiting.
    fn drop(&mut self) {
        self.open();
    }
}

impl BarrierState {
    fn pass(&self) {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let mut shut = self.shut.lock().expect("no panic under the lock");
        while *shut {
            shut = self.opened.wait(shut).expect("no panic under the lock");
        }
        drop(shut);
        self.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}
