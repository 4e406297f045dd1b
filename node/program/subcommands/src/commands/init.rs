//! `tollbook init`: creates the data directory of a cluster's first node.

use std::net::UdpSocket;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use uuid::Uuid;

use tollbook_control::config::{Address, Config, Listen, is_log_origin};
use tollbook_control::dir::Dir;

use super::{Exit, Failure, Output, note, out};

/// Create the data directory for the first node of a cluster
///
/// Writes the configuration, keys, an admin token and the trust file for auditors.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  tollbook init --dir /var/lib/tollbook --origin acme.example")]
pub(super) struct Init {
    /// Data directory to create; it must be missing or empty
    #[arg(long, value_name = "DIR", env = "TOLLBOOK_DIR")]
    dir: PathBuf,
    /// Listen address for MCP clients; port 0 picks a free port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7300", value_parser = address)]
    listen: Address,
    /// Listen address for the admin API and the console
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7301", value_parser = address)]
    admin: Address,
    /// UDP listen address for other nodes [default: 127.0.0.1:7302, or a free port if --listen has
    /// port 0]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    peer: Option<Address>,
    /// Address at which other nodes reach this node, if it differs from --peer
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    advertise_peer: Option<Address>,
    /// Prefix of the log ID, `NAME/tollbook/<uuid>`; it cannot be changed later
    #[arg(long, value_name = "NAME", default_value = "local")]
    origin: String,
}

/// The output of `tollbook init`.
#[derive(Serialize)]
struct InitializedNode {
    dir: String,
    origin: String,
    log_key: String,
    admin_token_file: String,
    trust_policy: String,
}

pub(super) fn run(init: Init, output: Output) -> Result<Exit, Failure> {
    let mut config = Config::default();
    config.node.id = 1;
    config.node.name = "node-1".to_owned();
    config.listen = listen(init.listen, init.admin, init.peer, init.advertise_peer)?;
    config.cluster.origin = log_origin(&init.origin)?;
    let dir = Dir::init(&init.dir, &config)?;
    let shown = init.dir.display();
    let made = InitializedNode {
        dir: shown.to_string(),
        origin: config.cluster.origin,
        log_key: dir.log_key()?.verifier().to_string(),
        admin_token_file: dir.admin_token_file().display().to_string(),
        trust_policy: dir.trust_policy().display().to_string(),
    };
    let rows = [
        ("directory", made.dir.clone()),
        ("log", made.origin.clone()),
        ("log key", made.log_key.clone()),
        ("admin token", made.admin_token_file.clone()),
        ("trust file", made.trust_policy.clone()),
    ];
    out::object(output, &made, &rows)?;
    note(&format!(
        "give your auditor a copy of {}; start the node with `tollbook serve --dir {shown}`",
        made.trust_policy
    ));
    Ok(Exit::Done)
}

/// Builds the listen addresses. A data port of 0 indicates a trial node, so its peer port defaults
/// to a free one too. That port is chosen here, once, because other nodes store it.
pub(super) fn listen(
    data: Address,
    admin: Address,
    peer: Option<Address>,
    advertise_peer: Option<Address>,
) -> Result<Listen, Failure> {
    let default = if data.port() == 0 { "127.0.0.1:0" } else { "127.0.0.1:7302" };
    let wrong = |found: &str| Failure::Argument {
        name: "--peer",
        found: found.to_owned(),
        wanted: "a HOST:PORT on this machine",
    };
    let mut peer = peer.or_else(|| Address::parse(default)).ok_or_else(|| wrong(default))?;
    if peer.port() == 0 {
        let socket = UdpSocket::bind(peer.to_string());
        let free = socket.and_then(|socket| socket.local_addr());
        let free = free.map_err(|_| wrong(&peer.to_string()))?;
        let chosen = format!("{}:{}", peer.host(), free.port());
        peer = Address::parse(&chosen).ok_or_else(|| wrong(&chosen))?;
    }
    Ok(Listen { data, admin, peer, advertise_peer })
}

/// Builds the log ID: the given name, and a unique suffix.
pub(super) fn log_origin(name: &str) -> Result<String, Failure> {
    let origin = format!("{name}/tollbook/{}", Uuid::new_v4());
    if name.is_empty() || !is_log_origin(&origin) {
        return Err(Failure::Argument {
            name: "--origin",
            found: name.to_owned(),
            wanted: "a name without spaces or `+`, such as `acme.example`",
        });
    }
    Ok(origin)
}

pub(super) fn address(text: &str) -> Result<Address, &'static str> {
    Address::parse(text).ok_or("expected HOST:PORT, such as `127.0.0.1:7300`")
}
