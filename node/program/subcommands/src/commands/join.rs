//! `tollbook join`: creates the data directory of a node that joins an existing cluster.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use tollbook_control::cluster::join_token::Invitation;
use tollbook_control::cluster::joining::{self, Joiner, JoiningError};
use tollbook_control::config::{Address, Config};
use tollbook_control::dir::{DataDirBuilder, Dir, read_value};
use tollbook_raft::CertError;

use super::init::{address, listen};
use super::run::{failure, runtime};
use super::{Exit, Failure, Output, note, out};

/// Create the data directory for a node that joins an existing cluster
///
/// Start the node with `serve`, then make it a voter with `cluster promote`. `tollbook.toml` is not
/// copied from the other nodes. After an interruption, repeat the same command.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  \
    tollbook join 10.0.0.1:7302 --dir /var/lib/tollbook --token-file join.token \
    --peer 10.0.0.2:7302")]
pub(super) struct JoinCluster {
    /// Peer address of any node in the cluster
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    cluster: Address,
    /// Data directory to create; it must be missing or empty
    #[arg(long, value_name = "DIR", env = "TOLLBOOK_DIR")]
    dir: PathBuf,
    /// File with a join token from `cluster token`
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// Name of the new node [default: `node-` and a random suffix]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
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
}

/// The output of `tollbook join`.
#[derive(Serialize)]
struct NewMember {
    dir: String,
    node: u32,
    name: String,
    origin: String,
    admin_token_file: String,
    trust_policy: String,
}

pub(super) fn run(join: JoinCluster, output: Output) -> Result<Exit, Failure> {
    let text = read_value(&join.token_file)?;
    let invitation =
        Invitation::parse(&text).map_err(|error| failure("TB-JOIN-TOKEN", Exit::Usage, error))?;
    let mut config = Config::default();
    let interrupted = Dir::at(&join.dir);
    let is_repeated = interrupted.is_joining();
    config.node.name = match join.name.or_else(|| name_in(&interrupted)) {
        Some(name) => name,
        None => random_name()?,
    };
    config.listen = listen(join.listen, join.admin, join.peer, join.advertise_peer)?;
    let (making, key, _lock) = DataDirBuilder::resume(&join.dir, &config.node.name)?;
    let listens = &config.listen;
    let peer = listens.advertise_peer.as_ref().unwrap_or(&listens.peer);
    let joiner = Joiner {
        name: &config.node.name,
        data: listens.data.to_string(),
        peer: peer.to_string(),
        verifier_key: making.dir().node_key()?.verifier().to_string(),
        key: &key,
    };
    let at = join.cluster.to_string();
    let welcome = match runtime()?.block_on(joining::ask(&at, &invitation, &joiner)) {
        Ok(welcome) => welcome,
        Err(error) if error.is_outcome_unknown() => {
            note("the outcome is unknown; repeat the same command, which uses the same keys");
            return Err(failure("TB-JOIN-UNREACHABLE", Exit::Temporary, error));
        }
        Err(error) => {
            // The cluster may know the keys of an earlier attempt.
            if !is_repeated {
                making.discard();
            }
            return Err(refused(error));
        }
    };
    let identity = welcome.identity(key).map_err(unusable)?;
    let dir = welcome.store(making, &mut config, &identity)?;
    let shown = join.dir.display();
    let made = NewMember {
        dir: shown.to_string(),
        node: config.node.id,
        name: config.node.name,
        origin: config.cluster.origin,
        admin_token_file: dir.admin_token_file().display().to_string(),
        trust_policy: dir.trust_policy().display().to_string(),
    };
    let rows = [
        ("directory", made.dir.clone()),
        ("node", made.node.to_string()),
        ("name", made.name.clone()),
        ("log", made.origin.clone()),
        ("admin token", made.admin_token_file.clone()),
        ("trust file", made.trust_policy.clone()),
    ];
    out::object(output, &made, &rows)?;
    note(&format!(
        "start the node with `tollbook serve --dir {shown}`; when it has caught up, make it a \
         voter with `tollbook cluster promote {}`",
        made.name
    ));
    Ok(Exit::Done)
}

/// The name of the node in a directory, which its key's name begins with.
fn name_in(dir: &Dir) -> Option<String> {
    let key = dir.node_key().ok()?.verifier();
    key.name().rsplit_once('.').map(|(name, _)| name.to_owned())
}

fn random_name() -> Result<String, Failure> {
    let mut tail = [0; 4];
    getrandom::fill(&mut tail)
        .map_err(tollbook_control::dir::DirError::Random)
        .map_err(Failure::Dir)?;
    Ok(format!("node-{}", tollbook_audit::hex(&tail)))
}

fn unusable(error: CertError) -> Failure {
    failure("TB-JOIN-KEYS", Exit::Failed, error)
}

fn refused(error: JoiningError) -> Failure {
    let (code, exit) = match &error {
        JoiningError::Asking(_) => ("TB-JOIN-UNREACHABLE", Exit::Temporary),
        JoiningError::Answer { .. } => ("TB-JOIN-ANSWER", Exit::Failed),
        JoiningError::Key(_) => ("TB-JOIN-KEYS", Exit::Failed),
        JoiningError::Refused { .. } => ("TB-JOIN-REFUSED", Exit::NotPermitted),
    };
    failure(code, exit, error)
}
