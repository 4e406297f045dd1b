//! Policies are compared with the tools of their servers.

use serde_json::{Value, json};

use tollbook_policy::{Finding, FitTolerance, KnownTools, compare_with_tools};

const REFUSED: &str = "TB-POL-094";
const TOLERATED: &str = "TB-POL-128";
const HARMLESS: &str = "TB-POL-129";
const OTHER_TYPE: &str = "TB-POL-130";

fn refund() -> Value {
    let line = json!({"type": "object", "properties": {"sku": {"type": "string"}}});
    json!({"type": "object", "properties": {
        "amount": {"type": "integer"},
        "note": {"anyOf": [{"type": "string"}, {"type": "null"}]},
        "lines": {"type": "array", "items": {"$ref": "#/$defs/line"}},
        "metadata": {"type": "object"}
    }, "$defs": {"line": line}})
}

fn found(policy: &Value, schema: &Value, tolerance: FitTolerance<'_>) -> Vec<Finding> {
    let definition = json!({"name": "create_refund", "inputSchema": schema}).to_string();
    let mut known = KnownTools::default();
    known.add("create_refund", Some(&definition));
    compare_with_tools(&policy.to_string(), &known, tolerance)
}

fn codes(policy: &Value, schema: &Value) -> Vec<&'static str> {
    found(policy, schema, FitTolerance::default()).iter().map(|finding| finding.code).collect()
}

fn open(tools: &Value) -> Value {
    json!({"version": "1", "default": "allow", "tools": tools})
}

fn rule(section: &str, path: &str, op: &str, value: &Value) -> Value {
    let conditions = json!([{"path": path, "op": op, "value": value}]);
    open(&json!({"create_refund": {section: [{"conditions": conditions}]}}))
}

#[test]
fn a_wrong_tool_name_is_refused_only_if_calls_pass_because_of_it() {
    let denied = json!({"create_refunds": {"deny": "No."}});
    let lock = json!([{"tools": ["create_refunds"], "lock": "grant", "for": "1h"}]);
    for (policy, code) in [
        (open(&denied), REFUSED),
        (open(&json!({"create_refunds": {}})), HARMLESS),
        (json!({"tools": denied}), HARMLESS),
        (json!({"default": "allow", "hide": ["shop_create_refund"]}), REFUSED),
        (json!({"hide": ["createRefund"], "tools": {"create_refund": {}}}), REFUSED),
        (json!({"hide": ["create_refunds"]}), HARMLESS),
        (json!({"auto_lock": lock, "tools": {"create_refund": {}}}), REFUSED),
        (json!({"audit": {"tools": {"create_refunds": {"level": "keys"}}}}), HARMLESS),
    ] {
        let [finding] = &found(&policy, &refund(), FitTolerance::default())[..] else {
            panic!("{policy}");
        };
        assert_eq!(finding.code, code, "{policy}");
        assert_eq!(finding.help.as_deref(), Some("did you mean `create_refund`?"));
    }
}

#[test]
fn each_use_of_a_wrong_path_is_rated_by_its_effect() {
    let [one, yes, no] = [json!(1), json!(true), json!(false)];
    let entry = |rules: Value| open(&json!({"create_refund": rules}));
    for (policy, expected) in [
        (rule("deny_if", "args.amount", "gt", &one), None),
        (rule("deny_if", "args.metadata.any", "gt", &one), None),
        (rule("deny_if", "args.lines[*].sku", "eq", &json!("a")), None),
        (rule("deny_if", "args.note", "regex", &json!("a")), None),
        (rule("deny_if", "seen.public", "gt", &one), None),
        (rule("deny_if", "args.amuont", "gt", &one), Some(REFUSED)),
        (rule("deny_if", "args.lines[*].skus", "exists", &yes), Some(REFUSED)),
        (rule("deny_if", "args.metadata.*", "exists", &yes), Some(REFUSED)),
        (rule("deny_if", "args.amuont", "exists", &no), Some(HARMLESS)),
        (rule("require", "args.amuont", "gt", &one), Some(HARMLESS)),
        (rule("require", "args.amuont", "exists", &no), Some(REFUSED)),
        (rule("limits", "args.amuont", "gt", &one), Some(HARMLESS)),
        (rule("limits", "args.amuont", "exists", &yes), Some(REFUSED)),
        (rule("deny_if", "args.note", "gt", &one), Some(OTHER_TYPE)),
        (rule("deny_if", "args.lines.sku", "eq", &json!("a")), Some(OTHER_TYPE)),
        (entry(json!({"only": ["amount", "wait_for_previous"]})), None),
        (entry(json!({"only": ["amuont"]})), Some(HARMLESS)),
        (entry(json!({"limits": [{"increment_from": "args.amuont"}]})), Some(HARMLESS)),
        (entry(json!({"limits": [{"increment_bytes": "args.notes"}]})), Some(REFUSED)),
        (entry(json!({"mark": [{"values": ["args.amuont"]}]})), Some(REFUSED)),
        (entry(json!({"deny_if": [{"marked": {"values": ["args.amuont"]}}]})), Some(REFUSED)),
        (entry(json!({"deny_if": [{"refused_by": {"send": ["args.amuont"]}}]})), Some(REFUSED)),
        (open(&json!({"*": {"mark": [{"values": ["args.amount", "args.id"]}]}})), Some(REFUSED)),
    ] {
        assert_eq!(codes(&policy, &refund()), Vec::from_iter(expected), "{policy}");
    }
}

#[test]
fn a_schema_that_may_have_the_argument_refuses_nothing() {
    let policy = rule("deny_if", "args.b", "gt", &json!(1));
    let [a, b] = ["a", "b"].map(|name| json!({"properties": {name: {"type": "number"}}}));
    for schema in [
        json!({"type": "object"}),
        json!(true),
        json!({"properties": {"a": {}}, "additionalProperties": true}),
        json!({"properties": {"a": {}}, "additionalProperties": {"type": "number"}}),
        json!({"properties": {"a": {}}, "patternProperties": {"^b": {}}}),
        json!({"properties": {"a": {}}, "required": ["b"]}),
        json!({"properties": {"a": {}}, "$ref": "https://example.com/more"}),
        json!({"properties": {"a": {}}, "if": a, "then": b}),
        json!({"oneOf": [a, b]}),
        json!({"anyOf": [a, {"type": "object"}]}),
        json!({"allOf": [{"$ref": "#"}, b]}),
    ] {
        assert_eq!(codes(&policy, &schema), [""; 0], "{schema}");
    }
    for schema in [a.clone(), json!({"properties": {}}), json!({"anyOf": [a, {"type": "null"}]})] {
        assert_eq!(codes(&policy, &schema), [REFUSED], "{schema}");
    }
}

#[test]
fn a_huge_recursive_schema_refuses_no_correct_rule() {
    let branch = |at| json!({"properties": {"next": {"$ref": "#"}, format!("p{at}"): {}}});
    let schema = json!({"anyOf": Vec::from_iter((0..2_000).map(branch))});
    let condition = |at| {
        let path = format!("args{}.p{at}", ".next".repeat(60));
        json!({"conditions": [{"path": path, "op": "exists"}]})
    };
    let rules = Vec::from_iter((0..2_000).map(condition));
    assert_eq!(codes(&open(&json!({"create_refund": {"deny_if": rules}})), &schema), [""; 0]);
}

#[test]
fn only_a_new_or_changed_rule_is_refused_and_only_if_all_tools_are_known() {
    let active = rule("deny_if", "args.amuont", "gt", &json!(100));
    let text = active.to_string();
    let code = |policy: &Value, tolerance| found(policy, &refund(), tolerance)[0].code;
    let revision = FitTolerance { active: Some(&text), accepts_unlisted: false };
    let mut other_edit = active.clone();
    other_edit["description"] = json!("edited");
    assert_eq!(code(&other_edit, revision), TOLERATED);
    assert_eq!(code(&rule("deny_if", "args.amuont", "gt", &json!(50)), revision), REFUSED);
    assert_eq!(code(&active, FitTolerance { active: None, accepts_unlisted: true }), TOLERATED);

    let hiding = |name: &str, known: &KnownTools<'_>| {
        let policy = json!({"default": "allow", "hide": [name]}).to_string();
        compare_with_tools(&policy, known, FitTolerance::default()).first().map(|it| it.code)
    };
    let mut known = KnownTools::default();
    known.add_unknown_server();
    assert_eq!([hiding("drop", &known), hiding("drop_*", &known)], [None, Some(REFUSED)]);
    known.add("read", None);
    assert_eq!(hiding("drop", &known), Some(TOLERATED));
}
