//! Each rule with state counts a call once, even if the call takes several requests.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollbook_kit::{assert_has, mock};

use super::{recheck, tools};
use crate::tools::fixture::{
    Agent, ClusterFixture, ScriptedUpstream, content, events, request_in, result, whole,
};

const PAID: &str = "the payment was made";
const ASKS: &str = "[APPROVAL NEEDED]";
const DENIED: &str = "[POLICY DENIED]";
const INPUT_REQUIRED: &str = "input_required";

/// How a call goes on after its first request.
#[derive(Clone, Copy, Debug)]
enum CallShape {
    InputRounds,
    InputRoundsWithoutState,
    Task,
    ResumedStream,
}

struct Bank {
    cluster: ClusterFixture,
    server: Arc<Mutex<ScriptedUpstream>>,
    approver: String,
}

/// A user's client, and the payment that it makes.
struct Payer {
    agent: Agent,
    params: Value,
}

impl Payer {
    fn begin(&self) -> String {
        self.agent.ask("tools/call", &self.params)
    }

    fn supply(&self, state: Option<&str>, input: &Value) -> String {
        let mut params = self.params.clone();
        params["inputResponses"] = input.clone();
        if let Some(state) = state {
            params["requestState"] = json!(state);
        }
        self.agent.ask("tools/call", &params)
    }
}

fn code() -> Value {
    json!({"code": {"action": "accept", "content": {"code": "123456"}}})
}

fn mark() -> Value {
    json!({"name": "paid", "values": ["args.to"]})
}

fn marked(by: &str) -> Value {
    json!({"name": "paid", "values": ["args.to"], "by": by})
}

impl Bank {
    fn new() -> Self {
        let cluster = ClusterFixture::of(1, "");
        for (name, decision) in [("allows", true), ("refuses", false)] {
            let body = json!({"decision": decision}).to_string();
            let url = mock::serve(move |_| mock::response(200, "", &body));
            cluster.run(&format!("check add {name} --url {url}"), 0);
        }
        Self {
            server: cluster.server("s", &tools()),
            approver: cluster.user("bob", "approver").1,
            cluster,
        }
    }

    /// The user, the grant, the policy and the payee all have this name.
    fn payer(&self, name: &str, rules: &Value) -> Payer {
        let policy = json!({
            "version": "1", "default": "allow",
            "methods": {"allow": ["elicitation/create"]},
            "sets": {"payees": {"kind": "id"}},
            "marks": {"paid": {"kinds": ["text"], "expires": "1d"}},
            "tools": {"pay": rules, "change": {"labels": ["web"]}},
        });
        let file = self.cluster.file("policy.json", &policy);
        self.cluster.run(&format!("policy apply {name} {file}"), 0);
        Payer {
            agent: self
                .cluster
                .granted(&format!("{name} --server s --policy {name} --user {name}")),
            params: json!({"name": "pay", "arguments": {"to": name, "amount": 5}}),
        }
    }

    fn approve(&self, response: &str) {
        let id = request_in(response);
        self.cluster.run(&format!("approval approve {id} {}", self.approver), 0);
    }

    fn will_return(&self, value: &Value) {
        self.server.lock().answer = whole(&result(value));
    }

    fn will_ask(&self, state: Option<&str>) {
        let form = json!({"method": "elicitation/create", "params": {"message": "Code?"}});
        let mut question = json!({"resultType": INPUT_REQUIRED, "inputRequests": {"code": form}});
        if let Some(state) = state {
            question["requestState"] = json!(state);
        }
        self.will_return(&question);
    }

    fn read_labelled_text(&self, payer: &Payer) {
        self.will_return(&content("text"));
        payer.agent.call("change", &json!({}));
    }

    /// Makes all requests of one payment, and returns the last response.
    fn pay(&self, payer: &Payer, shape: CallShape) -> String {
        match shape {
            CallShape::InputRounds => self.pay_in_rounds(payer, Some("first"), Some("second")),
            CallShape::InputRoundsWithoutState => self.pay_in_rounds(payer, None, None),
            CallShape::Task => {
                self.will_return(&json!({"task": {"taskId": "t1", "status": "working"}}));
                assert_has(&payer.begin(), "working");
                self.will_return(&content(PAID));
                payer.agent.ask("tasks/result", &json!({"taskId": "t1"}))
            }
            CallShape::ResumedStream => {
                let agent = payer.agent.in_session().with("Accept: text/event-stream");
                let progress = json!({"jsonrpc": "2.0", "method": "notifications/progress"});
                self.server.lock().answer = events(&[&progress]);
                assert_has(&agent.ask("tools/call", &payer.params), "id: 1");
                self.server.lock().answer = events(&[&progress, &result(&content(PAID))]);
                agent.with("Last-Event-ID: 1").send("GET", "")
            }
        }
    }

    fn pay_in_rounds(&self, payer: &Payer, first: Option<&str>, second: Option<&str>) -> String {
        self.will_ask(first);
        assert_has(&payer.begin(), INPUT_REQUIRED);
        self.will_ask(second);
        assert_has(&payer.supply(first, &code()), INPUT_REQUIRED);
        self.will_return(&content(PAID));
        let response = payer.supply(second, &code());
        assert!(!payer.supply(second, &code()).contains(PAID), "a round was continued twice");
        response
    }

    fn assert_rechecks(&self) {
        recheck(&self.cluster.nodes[0], &self.cluster.home.path().join("backup"));
    }
}

fn asks_after_reading() -> Value {
    json!({"conditions": [{"path": "seen.web", "op": "gt", "value": 0}], "ask": "1h"})
}

fn assert_each_rule_allows_one_payment(shape: CallShape) {
    let bank = Bank::new();
    let quota = json!({"counter": "calls", "window": "month", "scope": "grant", "max": 1});
    let budget = json!({
        "counter": "sum", "window": "month", "scope": "grant", "max": 1,
        "increment_from": "args.amount", "ask": "1h",
    });
    let duplicate = json!({"marked": marked("anyone")});
    let allowed = json!({"refused_by": {"check": "allows", "send": []}});
    let refused = json!({"refused_by": {"check": "refuses", "send": []}, "ask": "1h"});
    let unknown = json!({"path": "args.to", "op": "not_known", "value": "payees"});
    for (name, rules, second_payment) in [
        ("quota", json!({"limits": [quota]}), DENIED),
        ("mark", json!({"mark": [mark()], "deny_if": [duplicate]}), DENIED),
        ("mark-and-check", json!({"mark": [mark()], "deny_if": [duplicate, allowed]}), DENIED),
        ("approval", json!({"deny_if": [{"ask": "1h"}]}), ASKS),
        ("budget", json!({"limits": [budget]}), ASKS),
        ("budget-and-approval", json!({"limits": [budget], "deny_if": [{"ask": "1h"}]}), ASKS),
        ("check", json!({"deny_if": [refused]}), ASKS),
        ("value", json!({"deny_if": [{"conditions": [unknown], "ask": "1h"}]}), ASKS),
        ("label", json!({"deny_if": [asks_after_reading()]}), ASKS),
    ] {
        let payer = bank.payer(name, &rules);
        bank.read_labelled_text(&payer);
        if second_payment == ASKS {
            bank.approve(&payer.begin());
        }
        let response = bank.pay(&payer, shape);
        assert!(response.contains(PAID), "{name}: {response}");
        assert_has(&payer.begin(), second_payment);
    }
    bank.assert_rechecks();
}

#[test]
fn input_rounds_are_one_call() {
    assert_each_rule_allows_one_payment(CallShape::InputRounds);
}

#[test]
fn input_rounds_without_a_request_state_are_one_call() {
    assert_each_rule_allows_one_payment(CallShape::InputRoundsWithoutState);
}

#[test]
fn a_task_is_one_call() {
    assert_each_rule_allows_one_payment(CallShape::Task);
}

#[test]
fn a_resumed_stream_is_one_call() {
    assert_each_rule_allows_one_payment(CallShape::ResumedStream);
}

#[test]
fn other_arguments_a_further_rule_or_a_lock_stop_an_approved_calls_next_round() {
    let bank = Bank::new();
    let payer = bank.payer("ann", &json!({"deny_if": [{"ask": "1h"}, asks_after_reading()]}));
    bank.approve(&payer.begin());
    bank.will_ask(Some("first"));
    assert_has(&payer.supply(None, &code()), ASKS);
    assert_has(&payer.begin(), INPUT_REQUIRED);
    let mut other = Payer { agent: payer.agent.clone(), params: payer.params.clone() };
    other.params["arguments"]["amount"] = json!(5000);
    assert_has(&other.supply(Some("first"), &code()), ASKS);

    // An approval that is given for a later round carries on from there.
    bank.read_labelled_text(&payer);
    bank.approve(&payer.supply(Some("first"), &code()));
    bank.will_ask(Some("second"));
    assert_has(&payer.supply(Some("first"), &code()), INPUT_REQUIRED);
    bank.will_ask(Some("third"));
    assert_has(&payer.supply(Some("second"), &code()), INPUT_REQUIRED);
    bank.cluster.run("lock add --user ann --reason test", 0);
    assert_has(&payer.supply(Some("third"), &code()), "[LOCKED]");
    bank.assert_rechecks();
}

#[test]
fn a_confirmation_in_the_client_outlasts_the_calls_own_mark_and_a_restart() {
    let mut bank = Bank::new();
    let rules = json!([{"marked": marked("user")}, {"ask": "1h", "approvers": "client"}]);
    let mut payer = bank.payer("ann", &json!({"mark": [mark()], "deny_if": rules}));
    payer.agent = payer
        .agent
        .with("MCP-Protocol-Version: 2026-07-28\r\nMcp-Method: tools/call\r\nMcp-Name: pay")
        .with("Accept: application/json, text/event-stream");
    payer.params["_meta"] = json!({
        "io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientCapabilities": {"elicitation": {}},
    });
    let response = payer.begin();
    let form = response.lines().find_map(|line| line.strip_prefix("data: ")).expect(&response);
    let form: Value = form.parse().unwrap();
    let choice = json!({"action": "accept", "content": {"decision": "Run this call"}});
    let input = json!({"tollbook-confirmation": choice});
    bank.will_ask(Some("first"));
    assert_has(&payer.supply(form["result"]["requestState"].as_str(), &input), "Code?");
    bank.will_ask(Some("second"));
    assert_has(&payer.supply(Some("first"), &code()), "Code?");

    let node = &mut bank.cluster.nodes[0];
    node.kill();
    node.restart();
    payer.agent = payer.agent.at(node);
    bank.will_return(&content(PAID));
    assert_has(&payer.supply(Some("second"), &code()), PAID);
    assert_has(&payer.begin(), DENIED);
    bank.assert_rechecks();
}
