//! `tollbook demo --nodes 3`: sets up three processes of this binary with the ordinary commands,
//! calls through each, kills the leader, revokes a grant and verifies all three audit logs.

use std::time::Duration;

use serde_json::Value;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use tollbook_audit::dir::{VerifyOptions, verify};
use tollbook_base::signals::StopSignal;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_load::sample::Sample;

use super::DemoError;
use super::agent::Agent;
use crate::dev_gateway::DevGrant;
use crate::local_nodes::{CommandPrinter, LocalNode, LocalNodes};

/// The timeout for any one step. A healthy cluster needs a fraction of it.
const STEP_DONE_WITHIN: Duration = Duration::from_secs(30);
const POLICY: &str = include_str!("../../../../../deploy/policies/github-issues-unsafe.json");
const CALL: (&str, &str) = ("list_issues", r#"{"owner":"policylayer","repo":"docs"}"#);

/// Runs the demo until it ends or a stop signal arrives; `show` gets its lines.
pub(super) async fn run(show: CommandPrinter<'_>) -> Result<(), DemoError> {
    let mut stop = StopSignal::in_terminal()?;
    let mut nodes = LocalNodes::new("demo", &[])?;
    let played = tokio::select! {
        played = Box::pin(play(&mut nodes, show)) => played,
        () = stop.wait() => Err(DemoError::Stopped),
    };
    nodes.remove().await;
    played
}

async fn play(nodes: &mut LocalNodes, show: CommandPrinter<'_>) -> Result<(), DemoError> {
    let sample = Sample::start(TcpListener::bind("127.0.0.1:0").await?, &TaskTracker::new())?;
    show("Starting a three-node cluster in front of the built-in sample MCP server.\n");
    nodes.start(3, "demo", show).await?;
    let granted = grant(nodes, &sample, show).await?;
    show("\nThe same grant works on every node:");
    for node in &nodes.running {
        call(node, &granted, show).await?;
    }
    let leader = leader(nodes).await?;
    show(&format!("\nThe leader, {leader}, is killed (SIGKILL):"));
    let begin = Instant::now();
    let at = nodes.running.iter().position(|node| node.name == leader);
    let mut killed = nodes.running.remove(at.ok_or(DemoError::Verdict("unknown leader"))?);
    killed.child.kill().await?;
    for node in &nodes.running {
        call(node, &granted, show).await?;
    }
    let took = begin.elapsed().as_millis();
    show(&format!("  both remaining nodes responded within {took} ms of the kill"));
    nodes.run_shown(&["grant", "revoke", "agent"], &nodes.first()?.dir, show).await?;
    show("The grant is revoked and the killed node restarts. Every node rejects the token:");
    nodes.serve(&killed.name).await?;
    for node in &nodes.running {
        call(node, &granted, show).await?;
    }
    same_audit_log(&mut nodes.running, show).await
}

/// Makes a call through one node, and shows what the agent sees.
async fn call(
    node: &LocalNode,
    granted: &Value,
    show: CommandPrinter<'_>,
) -> Result<(), DemoError> {
    let text = |key: &str| granted.get(key).and_then(Value::as_str).unwrap_or_default();
    let path = text("endpoint").split_once("/mcp/").map_or("", |(_, path)| path);
    let mut id = [0; 12];
    let token = Token::parse_as(TokenClass::Grant, text("token"))
        .map_err(|_| DemoError::Verdict("a grant without a token"))?;
    id.copy_from_slice(&token.id());
    let granted = DevGrant {
        id: tollbook_state::command::GrantId(id),
        token,
        endpoint: format!("{}/mcp/{path}", node.data),
    };
    // A call that found no quorum was not forwarded and may be made again.
    let end = Instant::now() + STEP_DONE_WITHIN;
    loop {
        let seen = Agent::new(&granted)?.call(CALL.0, CALL.1).await?;
        let again = seen.contains("could not be recorded");
        if !again || Instant::now() > end {
            show(&format!("  {:<8} {seen}", node.name));
            return Ok(());
        }
    }
}

async fn grant(
    nodes: &LocalNodes,
    sample: &Sample,
    show: CommandPrinter<'_>,
) -> Result<Value, DemoError> {
    let dir = &nodes.first()?.dir;
    nodes.run_shown(&["server", "add", "sample", "--url", &sample.url()], dir, show).await?;
    let policy = nodes.write("policy.json", POLICY)?;
    nodes.run_shown(&["policy", "apply", "issues", &policy], dir, show).await?;
    let create = ["grant", "create", "agent", "--server", "sample"];
    let create = [&create[..], &["--policy", "issues", "--output", "json"]].concat();
    let made = nodes.run_shown(&create, dir, show).await?;
    Ok(serde_json::from_str(&made).map_err(std::io::Error::other)?)
}

async fn leader(nodes: &LocalNodes) -> Result<String, DemoError> {
    let status = nodes.run(&["cluster", "status", "--output", "json"], &nodes.first()?.dir).await?;
    let status: Value = serde_json::from_str(&status).map_err(std::io::Error::other)?;
    let all = status.get("nodes").and_then(Value::as_array);
    let leads = |node: &&Value| node.get("role").and_then(Value::as_str) == Some("leader");
    let leader = all.and_then(|all| all.iter().find(leads));
    let name = leader.and_then(|leader| leader.get("name")?.as_str());
    name.map(str::to_owned).ok_or(DemoError::Verdict("no leader"))
}

/// Checks that all nodes have the same newest signed checkpoint, then stops them gracefully and
/// verifies their audit logs.
async fn same_audit_log(
    nodes: &mut [LocalNode],
    show: CommandPrinter<'_>,
) -> Result<(), DemoError> {
    let end = Instant::now() + STEP_DONE_WITHIN;
    let note = loop {
        let notes: Result<Vec<_>, _> = nodes.iter().map(newest_note).collect();
        match notes.as_deref() {
            Ok([note, rest @ ..]) if rest.iter().all(|other| other == note) => {
                break note.clone();
            }
            _ if Instant::now() > end => {
                return Err(DemoError::Verdict("checkpoints that differ"));
            }
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    };
    show("\nThe newest signed checkpoint is identical on all three nodes:");
    note.lines().for_each(|line| show(&format!("  {line}")));
    for node in nodes.iter_mut() {
        stop(node).await?;
    }
    show("\nVerifying each node's audit log offline:");
    for LocalNode { name, dir, .. } in nodes.iter() {
        let report = verify(dir, &VerifyOptions::default());
        let verdict = report.verdict.name();
        let records = report.records;
        show(&format!("  {name:<8} {verdict}, {records} records"));
        let exceptions = report.exceptions();
        exceptions.iter().for_each(|why| show(&format!("           {why}")));
        if !matches!(verdict, "valid" | "exceptions") {
            return Err(DemoError::Verdict(verdict));
        }
    }
    show("\n`exceptions` means valid, with warnings: the newest records are not yet signed.");
    Ok(())
}

fn newest_note(node: &LocalNode) -> std::io::Result<String> {
    std::fs::read_to_string(node.dir.join("log/checkpoint"))
}

async fn stop(node: &mut LocalNode) -> Result<(), DemoError> {
    let pid = node.child.id().and_then(|id| i32::try_from(id).ok());
    if let Some(pid) = pid.and_then(rustix::process::Pid::from_raw) {
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)
            .map_err(std::io::Error::from)?;
    }
    node.child.wait().await?;
    Ok(())
}
