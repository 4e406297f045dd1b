//! `tollbook demo`: sends scripted calls through a real gateway in a temporary directory, and shows
//! each decision, rule and response. Then it verifies the audit log, and detects a tampered copy.

pub mod agent;
mod cluster;
mod one_call;
mod script;

use std::fs;
use std::io;
use std::path::Path;

use tempfile::TempDir;

use tollbook_audit::dir::{Records, VerifyOptions, verify};
use tollbook_audit::report::Report;
use tollbook_base::clock::Clock;
use tollbook_daemon::node::StartOptions;

use self::agent::{Agent, AgentError};
use self::script::{ACTS, DemoScenario};
use crate::dev_gateway::{DevGateway, DevGatewayError, DevGrant};

/// Replaces the verifier's `not checked` lines, which mean little to a newcomer.
const SCOPE: &str = "`valid` means that the records match their hashes and signatures. The demo \
                     trusts the\ngateway's own key and does not re-evaluate the decisions. A real \
                     audit also uses the\nauditor's copy of the trust file (--trust) and an \
                     earlier checkpoint (--known), so that\neven the key's holder cannot rewrite \
                     earlier records unnoticed.\n";

/// Why the demo failed.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// A call got no response.
    #[error(transparent)]
    Agent(#[from] AgentError),
    /// A file in the demo's directory cannot be read or copied.
    #[error("cannot read or copy a file in the demo's directory")]
    File(#[from] io::Error),
    /// An unexpected result, such as an invalid audit log or a tampered copy that verifies.
    #[error("unexpected result in the demo: `{0}`; please report this bug")]
    Verdict(&'static str),
    /// The gateway failed.
    #[error(transparent)]
    Trial(#[from] DevGatewayError),
    #[error("the demo was stopped")]
    Stopped,
    /// An unsupported number of nodes.
    #[error("the demo runs with 1 or 3 nodes; pass `--nodes 3`, or omit the flag")]
    Nodes,
}

/// Runs the demo; `show` gets its lines.
pub async fn run(nodes: u32, show: &mut (dyn FnMut(&str) + Send)) -> Result<(), DemoError> {
    match nodes {
        1 => {}
        3 => return cluster::run(show).await,
        _ => return Err(DemoError::Nodes),
    }
    let home = TempDir::with_prefix("tollbook-demo-")?;
    let dir = home.path().join("node");
    // Hourly limits must not reset in the middle of the demo.
    let clock = Clock::away_from_the_hour();
    let trial =
        DevGateway::start(&dir, 0, StartOptions { clock, ..StartOptions::default() }).await?;
    show(
        "Started a temporary gateway in front of the built-in sample MCP server.\nEach call shows \
         the decision, the rule that denied it, and what the agent received.",
    );
    let mut played = 0;
    for act in ACTS {
        played += play(&trial, &dir, act, show).await?;
    }
    played += revoked(&trial, show).await?;
    let reached = trial.sample.total();
    let denied = one_call::first_denied(&trial, &dir);
    trial.stop().await;
    show(&format!(
        "\n{played} calls; {reached} reached the server. The audit log records the decision and \
         the outcome of each forwarded call.\n"
    ));
    show(&denied?);
    inspect(&dir, &home.path().join("copy"), show)
}

async fn play(
    trial: &DevGateway,
    dir: &Path,
    act: &DemoScenario,
    show: &mut dyn FnMut(&str),
) -> Result<u64, DemoError> {
    trial.apply(act.policy, act.text).await?;
    let grant = trial.grant(act.policy, trial.server, Some(act.policy)).await?;
    show(&format!("\n{}", act.title));
    let mut agent = Agent::new(&grant)?;
    let mut calls = 0;
    for (tool, arguments) in act.calls {
        let before = records(trial);
        let seen = agent.call(tool, arguments).await?;
        let (verdict, rule) = decided(dir, before)?;
        show(&format!("  {verdict:<5}  {tool} {arguments}"));
        if let Some(rule) = rule {
            show(&format!("         rule   {rule}"));
        }
        show(&format!("         agent  {seen}"));
        calls += 1;
    }
    Ok(calls)
}

/// Shows a grant that works until it is revoked.
async fn revoked(trial: &DevGateway, show: &mut dyn FnMut(&str)) -> Result<u64, DemoError> {
    show("\nA grant is revoked between two calls");
    let grant: DevGrant = trial.grant("leaver", trial.server, Some("github-issues")).await?;
    let mut agent = Agent::new(&grant)?;
    let tool = "list_issues";
    let arguments = r#"{"owner":"acme","repo":"site"}"#;
    let seen = agent.call(tool, arguments).await?;
    show(&format!("  allow  {tool} {arguments}\n         agent  {seen}"));
    trial.revoke(grant.id).await?;
    let seen = agent.call(tool, arguments).await?;
    show(&format!("  401    {tool} {arguments}\n         agent  {seen}"));
    Ok(2)
}

/// Verifies the audit log, then a copy with one bit flipped.
fn inspect(dir: &Path, copy: &Path, show: &mut dyn FnMut(&str)) -> Result<(), DemoError> {
    show("Verifying the audit log offline:\n");
    let report = verify(dir, &VerifyOptions::default());
    show(&indented(&report));
    if report.verdict.name() != "valid" {
        return Err(DemoError::Verdict(report.verdict.name()));
    }
    show(SCOPE);
    let (file, at) = flip_one_byte(&dir.join("log"), copy)?;
    show(&format!("Verifying a tampered copy, with one bit changed in byte {at} of {file}:\n"));
    let trust = Some(dir.join("trust.policy"));
    let report = verify(copy, &VerifyOptions { trust, ..VerifyOptions::default() });
    show(&indented(&report));
    match report.verdict.name() {
        "tampered" => Ok(()),
        other => Err(DemoError::Verdict(other)),
    }
}

fn indented(report: &Report) -> String {
    let not_checked = report.not_checked();
    report
        .to_string()
        .lines()
        .filter(|line| !not_checked.iter().any(|text| line.ends_with(text)))
        .map(|line| format!("  {line}\n"))
        .collect()
}

/// Copies a log and flips one bit in the middle of its first segment.
fn flip_one_byte(log: &Path, copy: &Path) -> io::Result<(String, usize)> {
    copy_tree(log, copy)?;
    let segments = copy.join("seg");
    let mut names: Vec<_> = fs::read_dir(&segments)?
        .map(|entry| entry.map(|e| e.file_name()))
        .collect::<Result<_, _>>()?;
    names.sort();
    let name = names.first().ok_or(io::ErrorKind::NotFound)?;
    let path = segments.join(name);
    let mut bytes = fs::read(&path)?;
    let at = bytes.len() / 2;
    if let Some(byte) = bytes.get_mut(at) {
        *byte ^= 1;
    }
    overwrite(&path, &bytes)?;
    Ok((format!("seg/{}", name.to_string_lossy()), at))
}

#[expect(clippy::disallowed_methods, reason = "a copy that is thrown away needs no durability")]
fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::write(path, bytes)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

fn records(trial: &DevGateway) -> u64 {
    let node = &trial.running.node;
    node.cluster.read(|state| state.head().map_or(0, tollbook_audit::Head::size))
}

/// The decision and rule of the newest intent in the audit log, at or after record `from`.
fn decided(dir: &Path, from: u64) -> Result<(String, Option<String>), DemoError> {
    let mut found = ("?".to_owned(), None);
    for record in Records::open(dir, from)? {
        let (_index, bytes) = record.map_err(io::Error::other)?;
        let record: serde_json::Value = serde_json::from_slice(&bytes).map_err(io::Error::other)?;
        let text = |key: &str| record.get(key)?.as_str().map(str::to_owned);
        if text("k").as_deref() == Some("intent") {
            found = (text("verdict").unwrap_or_default(), text("rule"));
        }
    }
    Ok(found)
}
