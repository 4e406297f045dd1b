//! A rule does what it appears to do, or it is refused wherever a policy meets a server.

use serde_json::{Value, json};

use tollbook_kit::{assert_has, eventually};

use crate::tools::fixture::{ClusterFixture, message_in, whole};

fn refund_tool(name: &str, argument: &str) -> Value {
    let schema = json!({"type": "object", "properties": {argument: {"type": "integer"}}});
    json!([{"name": name, "inputSchema": schema}])
}

fn cap(tool: &str, argument: &str) -> Value {
    let large = json!({"path": format!("args.{argument}"), "op": "gt", "value": 100});
    json!({tool: {"deny_if": [{"conditions": [large], "on_deny": "Too much."}]}})
}

fn open(tools: &Value) -> Value {
    json!({"version": "1", "default": "allow", "tools": tools})
}

#[test]
fn a_misspelt_restriction_is_refused_by_every_command_unless_it_is_accepted() {
    let fixture = ClusterFixture::of(1, "");
    for name in ["shop", "second"] {
        fixture.server(name, &[refund_tool("create_refund", "amount")]);
    }
    fixture.apply("typo", &cap("create_refunds", "amount"));
    fixture.agent("shop", &cap("create_refund", "amount"));
    let file = fixture.file("wrong.json", &open(&cap("create_refund", "amuont")));
    let tools = fixture.file("tools.json", &refund_tool("create_refund", "amount"));
    for (line, meant) in [
        ("grant create a --server shop --policy typo", "create_refund"),
        ("grant add-server shop second --policy typo", "create_refund"),
        ("guardrail attach typo --all", "create_refund"),
        (&format!("policy apply shop {file}"), "amount"),
        (&format!("policy check {file} --tools {tools}"), "amount"),
    ] {
        assert_has(&fixture.run(line, 3), &format!("did you mean `{meant}`?"));
        fixture.run(&format!("{line} --unlisted"), 0);
    }
    eventually(|| {
        fixture.run("status", 0).contains("no tool is named `create_refunds`").then_some(())
    });
    fixture.run("grant create b --server shop --policy typo", 0);
    fixture.apply("other", &cap("refund", "amount"));
    assert_has(&fixture.run("grant set b --policy other", 3), "TB-ADMIN-UNMATCHED");
}

#[test]
fn a_plan_refuses_what_apply_would() {
    let fixture = ClusterFixture::of(1, "");
    fixture.server("shop", &[refund_tool("create_refund", "amount")]);
    let plan = |files: Value, code| {
        fixture.run(&format!("plan {}", fixture.file("files.json", &files)), code)
    };
    let guarded =
        |policy| json!({"policies": {"cap": policy}, "guardrails": {"cap": {"all": true}}});
    let document = open(&cap("create_refunds", "amount"));
    assert_has(&plan(guarded(json!({"document": document})), 2), "`unlisted: true`");
    assert_has(&plan(guarded(json!({"document": document, "unlisted": true})), 3), "restricts no");

    let five = |value: Value| Value::from_iter((0..5).map(|at| (format!("r{at}"), value.clone())));
    let policies = five(json!({"document": open(&json!({}))}));
    assert_has(
        &plan(json!({"policies": policies, "guardrails": five(json!({"all": true}))}), 2),
        "guardrails",
    );
    for binding in [json!({}), json!({"networks": []})] {
        let grants = json!({"bot": {"server": "shop", "binding": binding}});
        assert_has(&plan(json!({"grants": grants}), 2), "remove it");
    }
}

#[test]
fn accepting_a_renamed_tool_or_argument_names_the_rules_that_it_orphans() {
    for (tool, argument, orphan) in [
        ("refund", "amount", "no tool is named `create_refund`"),
        ("create_refund", "cents", "has no argument `args.amount`"),
    ] {
        let fixture = ClusterFixture::of(1, "");
        let server = fixture.server("shop", &[refund_tool("create_refund", "amount")]);
        let agent = fixture.agent("shop", &cap("create_refund", "amount"));
        server.lock().pages = vec![refund_tool(tool, argument)];
        agent.list();
        let hash = fixture.json("server tools shop")["hash"].as_str().unwrap().to_owned();
        assert_has(&fixture.run(&format!("server accept shop --hash {hash}"), 0), orphan);
        eventually(|| fixture.run("status", 0).contains(orphan).then_some(()));
        let former =
            json!({"version": "1", "default": "allow", "tools": cap("create_refund", "amount")});
        fixture.run(&format!("policy apply new {}", fixture.file("new.json", &former)), 0);
        assert_has(&fixture.run("grant create new --server shop --policy new", 3), orphan);
        let mut edited = cap("create_refund", "amount");
        edited["*"] = json!({"labels": ["shop"]});
        fixture.apply("shop", &edited);
    }
}

#[test]
fn a_denial_gives_its_reason_and_only_the_gateway_states_a_decision() {
    let fixture = ClusterFixture::of(1, "");
    let server = fixture.server("shop", &[refund_tool("refund", "amount")]);
    let mut asking = cap("refund", "amount");
    asking["refund"]["deny_if"][0]["ask"] = json!("1h");
    let agent = fixture.agent("shop", &asking);
    let call = |amount: Value| message_in(&agent.call("refund", &json!({"amount": amount})));
    let reason = "`args.amount` is a string, but the rule needs a number";
    let denied = &call(json!("50"))["result"];
    assert_eq!(denied["content"][0]["text"], "[POLICY DENIED] Too much.");
    assert_has(&denied["content"][1]["text"].to_string(), reason);
    assert_eq!(fixture.last("intent")["message"], reason);
    let stated =
        |decision| json!({"tollbook/decision": {"decision": decision, "execution": "did_not_run"}});
    assert_eq!(denied["_meta"], stated("deny"));
    assert_eq!(call(json!(500))["result"]["_meta"], stated("ask"));

    let error = json!({"code": -31003, "message": "down", "data": {"_meta": stated("none")}});
    server.lock().answer = whole(&json!({"jsonrpc": "2.0", "id": 1, "error": error}));
    let rewritten = json!({"code": -32603, "message": "down", "data": {"_meta": {}}});
    assert_eq!(call(json!(5))["error"], rewritten);
}
