//! `tollbook cluster`: membership, leadership transfer, draining and CA rotation.

use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use tollbook_api::{
    AuditLogReach, AuthorityRenewed, ClusterNode, ClusterRole, ClusterStatus, Drained,
    JoinTokenMade, MemberChanged, TransferTo, Transferred,
};

use super::{Exit, Failure, NodeArgs, Output, note, out, warn};

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Create a single-use join token that is valid for 15 minutes
    #[command(after_help = "Example:\n  tollbook cluster token > join.token")]
    Token(Plain),
    /// Show each node's role, replication lag and health
    ///
    /// LAG counts Raft log entries. CLOCK is the offset from the node that you asked, including
    /// network delay. SYNC gives upper bounds of the disk sync time since the node started.
    /// CERTIFICATE is the expiry of the peer certificate, which renews automatically.
    #[command(after_help = "Example:\n  tollbook cluster status")]
    Status(Plain),
    /// Promote a learner to voter
    ///
    /// Fails if the learner has not caught up.
    #[command(after_help = "Example:\n  tollbook cluster promote node-2")]
    Promote(MemberNameArgs),
    /// Remove a node permanently
    ///
    /// Its ID is never reused. Fails if it is the only voter, or if the remaining reachable voters
    /// would have no quorum.
    #[command(after_help = "Example:\n  tollbook cluster remove node-2")]
    Remove(MemberNameArgs),
    /// Transfer leadership to another voter
    #[command(after_help = "Example:\n  tollbook cluster transfer --to node-2")]
    Transfer(TransferArgs),
    /// Rotate the cluster CA and all peer certificates, without a restart
    ///
    /// Use this if a removed node may be compromised, because it could sign certificates. All nodes
    /// must be up. Existing join tokens become invalid. It is safe to repeat.
    #[command(after_help = "Example:\n  tollbook cluster rotate-ca")]
    RotateCa(Plain),
    /// Drain a node before you stop it
    ///
    /// Until it is restarted, the node rejects new calls with 503. It hands over leadership if
    /// another voter is reachable, and still votes. Stop it when its in-flight calls have finished.
    #[command(after_help = "Example:\n  tollbook cluster drain")]
    Drain(Plain),
}

#[derive(Args, Debug)]
pub(super) struct Plain {
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct MemberNameArgs {
    /// Node ID or name
    #[arg(value_name = "NODE")]
    name: String,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct TransferArgs {
    /// ID or name of a voter [default: the most up-to-date reachable voter]
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(cluster: ClusterCommand, output: Output) -> Result<Exit, Failure> {
    match cluster {
        ClusterCommand::Token(Plain { node }) => token(node, output)?,
        ClusterCommand::Status(Plain { node }) => status(node, output)?,
        ClusterCommand::Promote(MemberNameArgs { name, node }) => {
            let path = ["cluster", "nodes", &name, "promote"];
            let client = node.client()?;
            let member: MemberChanged = client.send(Method::POST, &path, &json!({}))?;
            changed(&member, output)?;
        }
        ClusterCommand::Remove(MemberNameArgs { name, node }) => {
            let path = ["cluster", "nodes", &name];
            let member: MemberChanged = node.client()?.delete(&path)?;
            changed(&member, output)?;
        }
        ClusterCommand::Transfer(TransferArgs { to, node }) => {
            let path = ["cluster", "transfer"];
            let client = node.client()?;
            let done: Transferred = client.send(Method::POST, &path, &TransferTo { to })?;
            match output {
                Output::Table => out::line(&format!("node {} is the leader", done.leader))?,
                Output::Json | Output::Jsonl => out::json(&done)?,
            }
        }
        ClusterCommand::RotateCa(Plain { node }) => {
            let path = ["cluster", "authority"];
            let client = node.client()?;
            let done: AuthorityRenewed = client.send(Method::POST, &path, &json!({}))?;
            match output {
                Output::Table => out::line(&format!(
                    "{} nodes have certificates from the new cluster CA {}",
                    done.nodes, done.authority
                ))?,
                Output::Json | Output::Jsonl => out::json(&done)?,
            }
        }
        ClusterCommand::Drain(Plain { node }) => drain(node, output)?,
    }
    Ok(Exit::Done)
}

fn token(node: NodeArgs, output: Output) -> Result<(), Failure> {
    let path = ["cluster", "tokens"];
    let made: JoinTokenMade = node.client()?.send(Method::POST, &path, &json!({}))?;
    match output {
        // Print only the token, so that it can be redirected to a file.
        Output::Table => out::line(&made.token)?,
        Output::Json | Output::Jsonl => out::json(&made)?,
    }
    let peer = if made.peer.is_empty() { "HOST:PORT" } else { &made.peer };
    note(&format!("expires  {}; valid for one node", made.expires));
    note("save the token in a file, and run this on the new node's machine:");
    note(&format!("  tollbook join {peer} --dir DIR --token-file FILE"));
    Ok(())
}

fn status(node: NodeArgs, output: Output) -> Result<(), Failure> {
    let status: ClusterStatus = node.client()?.get(&["cluster"])?;
    match output {
        Output::Json | Output::Jsonl => return out::json(&status),
        Output::Table => {}
    }
    let heads = [
        "id",
        "name",
        "role",
        "up",
        "applied",
        "lag",
        "sync p50/p99",
        "clock",
        "audit log",
        "certificate",
        "version",
        "data",
        "peer",
        "not ready",
    ];
    out::list(output, &status.nodes, &heads, row)?;
    note(&format!("cluster  {}", status.cluster.as_deref().unwrap_or("not initialized")));
    note(&format!("term     {}", status.term));
    note(&format!("version  {}", status.version));
    if status.leader.is_none() {
        warn("the cluster has no leader, so nothing can be committed");
    }
    Ok(())
}

fn row(node: &ClusterNode) -> Vec<String> {
    let number = |number: Option<u64>| out::or_dash(number.map(|n| n.to_string()).as_deref());
    let sync = node.sync.map(|sync| {
        let p50 = millis(sync.p50_us);
        let p99 = millis(sync.p99_us);
        format!("<{p50}/<{p99} ms")
    });
    let clock = node.clock_ahead_us.map(|ahead| {
        let sign = if ahead < 0 { '-' } else { '+' };
        format!("{sign}{} ms", millis(ahead.unsigned_abs()))
    });
    let not_ready = (!node.not_ready.is_empty()).then(|| node.not_ready.join(" "));
    vec![
        node.id.to_string(),
        node.name.clone(),
        role(node.role).to_owned(),
        if node.up { "yes" } else { "no" }.to_owned(),
        number(node.applied),
        number(node.lag),
        out::or_dash(sync.as_deref()),
        out::or_dash(clock.as_deref()),
        out::or_dash(node.audit_log.map(audit_log).as_deref()),
        out::or_dash(node.certificate_expires.as_deref().map(day)),
        out::or_dash(node.version.as_deref()),
        node.data.clone(),
        out::or_dash(Some(node.peer.as_str()).filter(|peer| !peer.is_empty())),
        out::or_dash(not_ready.as_deref()),
    ]
}

/// Formats microseconds as milliseconds with one decimal, which is precise enough to compare.
fn millis(micros: u64) -> String {
    format!("{}.{}", micros / 1000, micros % 1000 / 100)
}

/// The date part of an RFC 3339 timestamp.
fn day(time: &str) -> &str {
    time.split('T').next().unwrap_or_default()
}

fn audit_log(audit_log: AuditLogReach) -> String {
    match (audit_log.whole, audit_log.bytes_missing) {
        (true, _) => "complete".to_owned(),
        (false, Some(bytes)) => format!("{bytes} bytes missing"),
        (false, None) => format!("from {}", audit_log.from),
    }
}

pub(super) fn role(role: ClusterRole) -> &'static str {
    match role {
        ClusterRole::Learner => "learner",
        ClusterRole::Leader => "leader",
        ClusterRole::Voter => "voter",
    }
}

fn changed(member: &MemberChanged, output: Output) -> Result<(), Failure> {
    let is = member.role.map_or("no longer a member", role);
    match output {
        Output::Table => out::line(&format!("node {} ({}) is {is}", member.id, member.name)),
        Output::Json | Output::Jsonl => out::json(member),
    }
}

fn drain(node: NodeArgs, output: Output) -> Result<(), Failure> {
    let path = ["cluster", "drain"];
    let drained: Drained = node.client()?.send(Method::POST, &path, &json!({}))?;
    match output {
        Output::Table => out::line(&format!(
            "node {} ({}) accepts no new calls; in-flight calls: {}",
            drained.id, drained.name, drained.calls
        ))?,
        Output::Json | Output::Jsonl => out::json(&drained)?,
    }
    if drained.leader == Some(drained.id) {
        warn("the node is still the leader, because no other voter is reachable");
    }
    Ok(())
}
