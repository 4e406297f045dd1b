//! A cluster for benchmarks, its upstream server, and a grant whose limit is never reached.

use tempfile::TempDir;

use tollbook::client::AdminClient;
use tollbook::commands::NodeLocation;

use crate::cluster::client::GrantAccess;
use crate::cluster::nodes::{self, Node, Ports};
use crate::cluster::witness::Witness;
use crate::processes::{HarnessError, executable};

/// The policy of all grants. Like a real one, it has a rule to evaluate and a counter to charge.
const POLICY: &str = r#"{ "version": "1", "default": "deny", "tools": { "count": {
  "deny_if": [ { "conditions": [ { "path": "args.number", "op": "lt", "value": 0 } ] } ],
  "limits": [ { "counter": "calls", "window": "day", "scope": "grant", "max": 9000000000 } ]
} } }"#;

/// The name of the clients' grant.
const GRANT: &str = "caller";

/// A cluster that is ready for calls.
pub(super) struct Gateways {
    pub(super) nodes: Vec<Node>,
    pub(super) witness: Witness,
    pub(super) holder: GrantAccess,
    /// Declared last, so that it is deleted after the nodes are dropped.
    home: TempDir,
}

impl Gateways {
    /// Starts `count` nodes, from one to three.
    pub(super) fn start(count: usize) -> Result<Self, HarnessError> {
        let home = TempDir::with_prefix("tollbook-speed-")?;
        let ports = Ports::free()?;
        let ports = ports.get(..count).unwrap_or(&ports);
        let peers: Vec<_> = ports.iter().map(|ports| ports.peer).collect();
        let advertised = |node: usize| {
            let port = peers.get(node).ok_or(std::io::ErrorKind::NotFound)?;
            Ok(format!("127.0.0.1:{port}"))
        };
        let nodes = nodes::start(home.path(), ports, &executable()?, advertised)?;
        Self::of(home, nodes)
    }

    /// Adds the server, the policy and the grant to nodes that run in `home`.
    pub(super) fn of(home: TempDir, nodes: Vec<Node>) -> Result<Self, HarnessError> {
        let witness = Witness::start()?;
        let no_node = || HarnessError::new("no node".into());
        let first = nodes.first().ok_or_else(no_node)?;
        first.command(&["server", "add", "witness", "--url", &witness.url])?;
        let policy = home.path().join("limited.json");
        nodes::scratch(&policy, POLICY)?;
        first.command(&["policy", "apply", "limited", &policy.to_string_lossy()])?;
        let holder = first.grant(GRANT, "limited")?;
        Ok(Self { nodes, witness, holder, home })
    }

    /// Adds a member that has joined but is not running yet.
    pub(super) fn newcomer(&self) -> Result<Node, HarnessError> {
        let [ports, ..] = Ports::free()?;
        let advertised = format!("127.0.0.1:{}", ports.peer);
        let home = self.home.path();
        let executable = executable()?;
        let first = self.nodes.first();
        nodes::make(home, self.nodes.len(), first, &ports, &executable, &advertised)
    }

    /// A client of each node's admin API.
    pub(super) fn admin_clients(&self) -> Result<Vec<AdminClient>, HarnessError> {
        let client = |node: &Node| {
            let place = NodeLocation { dir: Some(node.dir.clone()), ..NodeLocation::default() };
            place.client(|_| None).map_err(HarnessError::of)
        };
        self.nodes.iter().map(client).collect()
    }

    /// Where clients reach the nodes.
    pub(super) fn addresses(&self) -> Vec<&str> {
        self.nodes.iter().map(|node| node.data.as_str()).collect()
    }

    /// The index of the leader. Waits for an election if necessary.
    pub(super) fn leader(&self) -> Result<usize, HarnessError> {
        let leader = (0..50).find_map(|_| {
            let leader = nodes::leader(&self.nodes);
            if leader.is_none() {
                std::thread::sleep(crate::cluster::CHECK_EVERY);
            }
            leader
        });
        leader.ok_or_else(|| HarnessError::new("nobody leads".into()))
    }
}
