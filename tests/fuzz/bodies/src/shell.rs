//! Fuzzes the `shell` condition.

use std::sync::LazyLock;

use serde_json::json;

use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Policy, Verdict, check};

const RULE: &str = include_str!("../../../../node/rules/policy/tests/corpus/shell-rule.json");
/// Longer inputs could reach a limit of the condition when they are quoted.
const QUOTED_BYTES_MAX: usize = 16 << 10;

static POLICY: LazyLock<Policy> = LazyLock::new(|| load(RULE).expect("the rule is valid"));

fn load(rule: &str) -> Option<Policy> {
    let rule: serde_json::Value = serde_json::from_str(rule).ok()?;
    let condition = json!({"path": "args.command", "op": "shell", "value": rule});
    let tools = json!({"t": {"require": [{"conditions": [condition]}]}});
    check(&json!({"version": "1", "tools": tools}).to_string()).ok()
}

fn allows(policy: &Policy, command: &str) -> bool {
    let arguments = parse(json!({"command": command}).to_string(), &ProfileLimits::CALL);
    arguments.is_ok_and(|it| matches!(policy.decide("t", Some(it.root())), Verdict::Allow(_)))
}

/// No text may cause a panic, as a command or as a synopsis. An allowed command must not hide a
/// forbidden one before or after it, and must be mere text in single quotes.
///
/// # Panics
/// If that does not hold.
pub fn shell(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Some(policy) = load(&json!({"commands": [text], "read": ["."]}).to_string()) {
        assert!(!allows(&policy, &format!("> a {text}")));
        allows(&policy, &text.replace(['<', '>', '[', ']', '|'], ""));
    }
    assert!(!allows(&POLICY, &format!("forbidden\n{text}")));
    if !allows(&POLICY, &text) {
        return;
    }
    for after in ["forbidden", "echo > /etc/a", "cat .env"] {
        assert!(!allows(&POLICY, &format!("{text}\n\n{after}")), "{after}");
    }
    let quoted = format!("echo '{}'", text.replace('\'', r"'\''"));
    assert!(text.len() > QUOTED_BYTES_MAX || allows(&POLICY, &quoted));
}
