//! Runs the published calls under the published policies, through the gateway.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::value::RawValue;

use tollbook::dev_gateway::DevGrant;

use crate::client::{Client, RawRequest};
use crate::fixture::Gateway;

const CALLS: &str = include_str!("../../../rules/policy/tests/data/calls.jsonl");
/// Tools that the sample server does not have. It counts their calls only in its total.
const LACKING: [&str; 1] = ["List_Issues"];

/// One published call and its expected decision.
#[derive(Debug, Deserialize)]
struct Row<'a> {
    policy: String,
    tool: String,
    /// Raw text, because `1000.0` must not become `1000`.
    #[serde(borrow)]
    arguments: &'a RawValue,
    verdict: String,
    rule: Option<String>,
    message: Option<String>,
}

impl Row<'_> {
    /// The text that the agent reads if the call is denied.
    fn denial(&self) -> Option<String> {
        let rule = self.rule.as_deref()?;
        if rule.starts_with("/hide/") {
            return Some(format!("Unknown tool: {}", self.tool));
        }
        let message = self.message.as_deref().unwrap_or(rule);
        Some(format!("[POLICY DENIED] {message}"))
    }
}

async fn grant(gateway: &Gateway, policy: &str) -> DevGrant {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/policies");
    let text = std::fs::read_to_string(folder.join(policy)).expect("a published policy");
    gateway.grant(&text).await
}

/// Policy generators write every field, even when its text is empty.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_message_is_none() {
    let gateway = Gateway::start().await;
    for (rules, pointer) in [
        (r#"{"deny":""}"#, "/tools/echo/deny"),
        (
            r#"{"require":[{"conditions":[{"path":"args.x","op":"exists"}],"on_deny":" "}]}"#,
            "/tools/echo/require/args.x-exists",
        ),
    ] {
        let policy = format!(r#"{{"version":"1","hide":[],"tools":{{"echo":{rules}}}}}"#);
        let grant = gateway.grant(&policy).await;
        let denied = gateway.ask(&RawRequest::call(&grant, "echo", "{}")).await;
        assert_eq!(denied.seen(), format!("[POLICY DENIED] {pointer}"));
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_published_call_gets_its_decision_message_and_rule_through_the_gateway() {
    let gateway = Gateway::start().await;
    let mut agents: BTreeMap<String, (DevGrant, Client)> = BTreeMap::new();
    let (mut rows, mut allowed, mut wrong) = (0, 0, Vec::new());
    for line in CALLS.lines().filter(|line| !line.is_empty()) {
        let row: Row<'_> = serde_json::from_str(line).expect("a row");
        if !agents.contains_key(&row.policy) {
            let agent =
                (grant(&gateway, &row.policy).await, Client::connect(gateway.address()).await);
            agents.insert(row.policy.clone(), agent);
        }
        let (grant, client) = agents.get_mut(&row.policy).expect("just put there");
        let (from, sample) = (gateway.size(), &gateway.trial.sample);
        let (tool_before, total_before) = (sample.calls(&row.tool), sample.total());
        let response = client.ask(&RawRequest::call(grant, &row.tool, row.arguments.get())).await;
        let reached = sample.total() - total_before;
        let of_tool = sample.calls(&row.tool) - tool_before;
        let mut records = gateway.records_from(from);
        records
            .retain(|record| record["k"] == "intent" && record["grant"] == grant.token.id_text());
        let intent = records.first().cloned().unwrap_or_default();
        let verdict = intent["verdict"].as_str().unwrap_or_default();
        let rule = intent["rule"].as_str();
        let seen = response.seen();
        let as_seen = match row.denial() {
            Some(denial) => seen == denial,
            None => !seen.contains("POLICY DENIED"),
        };
        let as_recorded = verdict == row.verdict && rule == row.rule.as_deref();
        let is_allowed = row.verdict == "allow";
        let counted = if LACKING.contains(&row.tool.as_str()) { 0 } else { reached };
        let as_reached = reached == u64::from(is_allowed) && of_tool == counted;
        if records.len() != 1 || response.status != 200 || !(as_seen && as_recorded && as_reached) {
            wrong.push(format!("{line}\n  {seen}\n  {records:?}\n  reached {reached}"));
        }
        rows += 1;
        allowed += u64::from(is_allowed);
    }
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(rows, CALLS.lines().filter(|line| line.contains("\"verdict\"")).count());
    assert_eq!(gateway.trial.sample.total(), allowed);
    gateway.stop().await;
}
