//! A gateway in front of the built-in sample server, for `tollbook dev`, `tollbook demo` and tests.
//! It is a real node with a real data directory; servers, policies and grants are created as the
//! admin API creates them.

use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

pub use tollbook_gate::decide::policies::policy_put;

use tollbook_control::config::{Address, Config};
use tollbook_control::dir::{Dir, DirError};
use tollbook_daemon::node::{Node, NodeError, ServingNode, StartOptions};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_load::sample::Sample;
use tollbook_state::CommandResult;
use tollbook_state::command::{
    Command, GrantId, GrantPut, Micros, ServerId, ServerPut, TwoPersonMode, Upstream,
};

/// The actor that the audit log records for this module's changes.
const ACTOR: &str = "trial";

/// A running node and the sample server behind it.
#[derive(Debug)]
pub struct DevGateway {
    pub running: ServingNode,
    pub sample: Sample,
    /// The sample server's id in the node.
    pub server: ServerId,
    tasks: TaskTracker,
}

/// The ports of an earlier start, which are reused if they are still free; 0 means none.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct DevPorts {
    /// The listener for MCP clients.
    pub data: u16,
    /// The admin listener.
    pub admin: u16,
    /// The sample server's listener.
    pub sample: u16,
}

/// A grant with its token.
#[derive(Debug)]
pub struct DevGrant {
    pub id: GrantId,
    /// The token in plain text; the node stores only its hash.
    pub token: Token,
    /// The URL to which the grant's calls are sent.
    pub endpoint: String,
}

/// Why the development gateway could not be started or configured.
#[derive(Debug, thiserror::Error)]
pub enum DevGatewayError {
    /// The node rejected a change.
    #[error("the node rejected `{what}`: {answer}")]
    Change {
        /// The kind of object that was changed.
        what: &'static str,
        /// The node's result or error.
        answer: String,
    },
    /// The data directory cannot be created or opened.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The node failed to start.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// A policy with errors.
    #[error("the policy `{name}` has errors; see `tollbook policy check`")]
    Policy { name: String },
    #[error("cannot start the sample server")]
    Sample(#[source] std::io::Error),
}

impl DevGateway {
    /// Starts the node and the sample server. A missing or empty data directory is initialized.
    pub async fn start(
        dir: &Path,
        port: u16,
        start: StartOptions,
    ) -> Result<Self, DevGatewayError> {
        Self::start_with(dir, port, DevPorts::default(), start).await
    }

    /// Like [`Self::start`], with the ports of an earlier start.
    pub async fn start_with(
        dir: &Path,
        port: u16,
        former: DevPorts,
        start: StartOptions,
    ) -> Result<Self, DevGatewayError> {
        let tasks = TaskTracker::new();
        let listener = TcpListener::bind(("127.0.0.1", if_free(former.sample).await))
            .await
            .map_err(DevGatewayError::Sample)?;
        let sample = Sample::start(listener, &tasks).map_err(DevGatewayError::Sample)?;
        let running = start_node(dir, port, former, "", start).await?;
        let mut trial = Self { running, sample, server: ServerId([0; 16]), tasks };
        match trial.put_server("sample", trial.sample.url()).await {
            Ok(server) => trial.server = server,
            Err(error) => {
                trial.stop().await;
                return Err(error);
            }
        }
        Ok(trial)
    }

    /// Whether every change needs two-person approval.
    pub(crate) fn is_locked(&self) -> bool {
        self.running.node.cluster.read(|state| state.changes.two_person_mode())
            == TwoPersonMode::Everything
    }

    /// Adds a server, or moves it to `url`: the sample server may have another port than before.
    pub async fn put_server(&self, name: &str, url: String) -> Result<ServerId, DevGatewayError> {
        self.put_server_with(name, url, Command::ServerPut).await
    }

    /// Like [`Self::put_server`], but `wrap` turns the change into the command.
    pub(crate) async fn put_server_with(
        &self,
        name: &str,
        url: String,
        wrap: fn(ServerPut) -> Command,
    ) -> Result<ServerId, DevGatewayError> {
        let known = self.running.node.cluster.read(|state| {
            state
                .servers
                .by_name(name)
                .map(|server| (server.id, server.revision, Some(server.upstream.clone())))
        });
        let (server, expected, mut old) =
            known.unwrap_or_else(|| (ServerId(Uuid::now_v7().into_bytes()), 0, None));
        if self.is_locked() && old.as_ref().and_then(Upstream::url) == Some(&url) {
            return Ok(server);
        }
        // Preserve options that a user has set, such as signed requests.
        let upstream = match &mut old {
            Some(Upstream::Extended { url: own, .. }) => {
                own.clone_from(&url);
                old
            }
            Some(_) | None => None,
        };
        let put = ServerPut {
            actor: ACTOR.to_owned(),
            server,
            name: name.to_owned(),
            upstream: upstream.unwrap_or(Upstream::Http { url, headers: Vec::new() }),
            expected,
        };
        self.put("server", wrap(put)).await?;
        Ok(server)
    }

    /// Applies a policy.
    pub async fn apply(&self, name: &str, text: &str) -> Result<(), DevGatewayError> {
        let policy = tollbook_policy::check(text)
            .map_err(|_findings| DevGatewayError::Policy { name: name.to_owned() })?;
        self.put("policy", Command::PolicyPut(policy_put(ACTOR, name, text, &policy))).await
    }

    /// Creates a grant for a server, with or without a policy.
    pub async fn grant(
        &self,
        label: &str,
        server: ServerId,
        policy: Option<&str>,
    ) -> Result<DevGrant, DevGatewayError> {
        self.grant_to(None, label, server, policy).await
    }

    /// Like [`Self::grant`], with an optional owner and lifetime in days.
    pub async fn grant_to(
        &self,
        terms: Option<(&str, u64)>,
        label: &str,
        server: ServerId,
        policy: Option<&str>,
    ) -> Result<DevGrant, DevGatewayError> {
        let token = Token::generate(TokenClass::Grant).map_err(|error| {
            DevGatewayError::Change { what: "grant", answer: error.to_string() }
        })?;
        let id = GrantId(token.id());
        let put = GrantPut {
            actor: ACTOR.to_owned(),
            grant: id,
            label: label.to_owned(),
            owner: terms.map(|(owner, _)| owner.to_owned()),
            server,
            policy: policy.map(str::to_owned),
            token: token.hash(),
            not_before: None,
            expires: Some(self.after_days(terms.map_or(1, |(_, days)| days))),
            expected: 0,
        };
        self.put("grant", Command::GrantPut(put)).await?;
        Ok(DevGrant { id, token, endpoint: self.endpoint(server) })
    }

    /// The ports that are in use.
    pub fn ports(&self) -> DevPorts {
        DevPorts {
            data: self.running.data.port(),
            admin: self.running.admin.port(),
            sample: self.sample.address().port(),
        }
    }

    /// Revokes a grant.
    pub async fn revoke(&self, grant: GrantId) -> Result<(), DevGatewayError> {
        let revoke = Command::GrantRevoke { actor: ACTOR.to_owned(), grant, expected: None };
        self.put("revocation", revoke).await
    }

    /// The gateway's endpoint URL for a server.
    pub fn endpoint(&self, server: ServerId) -> String {
        let base = self.running.node.base_url();
        format!("{base}/mcp/{}/", Uuid::from_bytes(server.0))
    }

    /// Stops the node and the sample server gracefully.
    pub async fn stop(self) {
        self.running.stop().await;
        self.sample.stop();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn after_days(&self, days: u64) -> Micros {
        const DAY_US: u64 = 86_400_000_000;
        Micros(self.running.node.gateway.clock.wall().0.saturating_add(days * DAY_US))
    }

    async fn put(&self, what: &'static str, command: Command) -> Result<(), DevGatewayError> {
        commit(&self.running.node, what, command).await
    }
}

async fn commit(node: &Node, what: &'static str, command: Command) -> Result<(), DevGatewayError> {
    if node.cluster.read(|state| state.needs_approval(&command)) {
        let answer = "the change needs two-person approval; pass another `--dir`, or start this \
            one with `tollbook serve` and run `tollbook two-person never`";
        return Err(DevGatewayError::Change { what, answer: answer.to_owned() });
    }
    match node.cluster.commit(&command).await {
        Ok(CommandResult::Put { .. }) => Ok(()),
        Ok(other) => Err(DevGatewayError::Change { what, answer: format!("{other:?}") }),
        Err(error) => Err(DevGatewayError::Change { what, answer: error.to_string() }),
    }
}

/// Takes the expiry from this token's grant, unless that needs approval. The admin API cannot do
/// so. Returns the grant's name, or `None` if it is revoked or deleted, or now has another token.
pub(crate) async fn remove_expiry(
    node: &Node,
    token: &str,
) -> Result<Option<String>, DevGatewayError> {
    let Ok(token) = Token::parse_as(TokenClass::Grant, token) else {
        return Ok(None);
    };
    let grant = node.cluster.read(|state| state.grants.get(&GrantId(token.id())).cloned());
    let grant = grant.filter(|grant| grant.revoked_at.is_none() && grant.token == token.hash());
    let Some(grant) = grant else {
        return Ok(None);
    };
    let put = Command::GrantPut(GrantPut {
        actor: ACTOR.to_owned(),
        grant: grant.id,
        label: grant.label.clone(),
        owner: grant.owner,
        server: grant.server,
        policy: grant.policy,
        token: grant.token,
        not_before: grant.not_before,
        expires: None,
        expected: grant.revision,
    });
    if grant.expires.is_some() && !node.cluster.read(|state| state.needs_approval(&put)) {
        commit(node, "grant", put).await?;
    }
    Ok(Some(grant.label))
}

/// Starts a loopback-only node with `settings` in TOML. A nonzero `port` overrides the directory's
/// setting, which in turn overrides the `former` port.
pub(crate) async fn start_node(
    dir: &Path,
    port: u16,
    former: DevPorts,
    settings: &str,
    start: StartOptions,
) -> Result<ServingNode, DevGatewayError> {
    // Initialize only a missing or empty directory, so that a damaged one reports its error.
    let is_new = !matches!(tollbook_audit::dir::entry_in_the_way(dir, |_| false), Ok(Some(_)));
    let dir = if is_new { Dir::init(dir, &config(port))? } else { Dir::open(dir)? };
    let mut listen = dir.config()?.listen;
    if port != 0 {
        listen.data = local(port);
    }
    for (address, former) in [(&mut listen.data, former.data), (&mut listen.admin, former.admin)] {
        if *address == local(0) {
            *address = local(if_free(former).await);
        }
    }
    let settings =
        format!("{settings}[listen]\ndata = \"{}\"\nadmin = \"{}\"\n", listen.data, listen.admin);
    let dir = dir.with_dev_settings(settings);
    let config = dir.config()?;
    Ok(ServingNode::start(dir, config, start).await?)
}

fn local(port: u16) -> Address {
    Address::parse(&format!("127.0.0.1:{port}")).expect("an IPv4 address and a port")
}

/// This port, or 0 if another process has it.
async fn if_free(port: u16) -> u16 {
    let is_free = port != 0 && TcpListener::bind(("127.0.0.1", port)).await.is_ok();
    if is_free { port } else { 0 }
}

/// The configuration of a loopback-only node. Ports other than `port` are any free ones.
fn config(port: u16) -> Config {
    let mut config = Config::default();
    config.node.id = 1;
    config.node.name = "trial".to_owned();
    config.listen.data = local(port);
    config.listen.admin = local(0);
    config.listen.peer = local(0);
    config.cluster.origin = format!("trial/tollbook/{}", Uuid::new_v4());
    config
}
