//! Checks the claims of warnings against real decisions: for every policy of a few conditions, and
//! for every sample text in a warning.

use std::path::Path;

use tollbook_policy::json::Value;
use tollbook_policy::{Explanation, Finding, Policy, Verdict, check};

use crate::common::{document, load, resolve, run};
use crate::counters::Counters;

/// Conditions on one path, each about another kind of value.
const CONDITIONS: [&str; 24] = [
    r#""op":"eq","value":1"#,
    r#""op":"eq","value":2"#,
    r#""op":"eq","value":"a""#,
    r#""op":"eq","value":[1]"#,
    r#""op":"neq","value":1"#,
    r#""op":"neq","value":"a""#,
    r#""op":"in","value":[1,2]"#,
    r#""op":"in","value":["a","b"]"#,
    r#""op":"in","value":[2,"b"]"#,
    r#""op":"in","value":[true]"#,
    r#""op":"not_in","value":[1]"#,
    r#""op":"not_in","value":["a",1]"#,
    r#""op":"gt","value":1"#,
    r#""op":"gte","value":2"#,
    r#""op":"lt","value":2"#,
    r#""op":"lte","value":1"#,
    r#""op":"exists""#,
    r#""op":"exists","value":false"#,
    r#""op":"regex","value":"^a""#,
    r#""op":"not_regex","value":"^a""#,
    r#""op":"contains","value":"a""#,
    r#""op":"contains","value":1"#,
    r#""op":"not_contains","value":"b""#,
    r#""op":"path_in","value":["a"]"#,
];

const VALUES: [&str; 22] = [
    "{}",
    r#"{"x":null}"#,
    r#"{"x":0}"#,
    r#"{"x":1}"#,
    r#"{"x":1.5}"#,
    r#"{"x":2}"#,
    r#"{"x":3}"#,
    r#"{"x":9007199254740993}"#,
    r#"{"x":"a"}"#,
    r#"{"x":"ab"}"#,
    r#"{"x":"b"}"#,
    r#"{"x":"a/b"}"#,
    r#"{"x":"1"}"#,
    r#"{"x":""}"#,
    r#"{"x":true}"#,
    r#"{"x":false}"#,
    r#"{"x":[]}"#,
    r#"{"x":[1]}"#,
    r#"{"x":["a"]}"#,
    r#"{"x":["b",1]}"#,
    r#"{"x":{}}"#,
    r#"{"X":1}"#,
];

fn denied(policy: &Policy, arguments: &str) -> Option<Explanation> {
    let arguments = document(arguments);
    run(policy, &mut Counters::new(), "t", Some(arguments.root()))
}

/// Checks that each decision is consistent with the policy's warnings. Returns their number.
fn holds(text: &str) -> usize {
    let policy = load(text);
    let warnings: Vec<&Finding> = policy.warnings().iter().collect();
    let of = |code: &str| {
        let code = code.to_owned();
        warnings.iter().filter(move |found| found.code == code)
    };
    if warnings.is_empty() {
        return 0;
    }
    for arguments in VALUES {
        let denied = denied(&policy, arguments);
        let what = || format!("{text}\n{arguments}\n{denied:#?}\n{warnings:#?}");
        if of("TB-POL-110").next().is_some() {
            assert!(denied.is_some(), "{}", what());
        }
        let Some(denied) = &denied else { continue };
        let pointer = denied.pointer.as_deref().unwrap_or_default();
        for found in of("TB-POL-109") {
            let rule = found.pointer.split("/conditions").next().unwrap_or_default();
            if pointer.starts_with(&format!("{rule}/")) {
                let at_most = found.message.contains("only calls that it cannot evaluate");
                assert!(at_most, "{}", what());
                assert_eq!(denied.reason, Some("indeterminate"), "{}", what());
            }
        }
    }
    for _ in of("TB-POL-108") {
        let rule = denied(&policy, "{}").map(|denied| denied.rule);
        let by_deny_if = rule.is_some_and(|rule| rule.contains("/deny_if/"));
        assert!(!by_deny_if, "{text}\n{warnings:#?}");
    }
    warnings.len()
}

fn rule(conditions: &[&str]) -> String {
    let all: Vec<String> =
        conditions.iter().map(|condition| format!(r#"{{"path":"args.x",{condition}}}"#)).collect();
    format!(r#"{{"conditions":[{}]}}"#, all.join(","))
}

fn tool(require: &[String], deny_if: &[String]) -> String {
    let list = |name: &str, rules: &[String]| match rules {
        [] => String::new(),
        rules => format!(r#""{name}":[{}],"#, rules.join(",")),
    };
    let (require, deny_if) = (list("require", require), list("deny_if", deny_if));
    let rules = format!("{require}{deny_if}");
    let rules = rules.trim_end_matches(',');
    format!(r#"{{"version":"1","tools":{{"t":{{{rules}}}}}}}"#)
}

#[test]
fn rule_warnings_agree_with_decisions_in_all_small_policies() {
    let mut warned = 0;
    for one in CONDITIONS {
        for two in CONDITIONS {
            warned += holds(&tool(&[rule(&[one])], &[rule(&[two])]));
            warned += holds(&tool(&[rule(&[one, two])], &[]));
            warned += holds(&tool(&[], &[rule(&[one]), rule(&[two])]));
            warned += holds(&tool(&[], &[rule(&[one, two])]));
            for three in CONDITIONS.iter().step_by(2) {
                warned += holds(&tool(&[rule(&[one])], &[rule(&[two]), rule(&[three])]));
                warned += holds(&tool(&[rule(&[one]), rule(&[two])], &[rule(&[three])]));
                warned += holds(&tool(&[rule(&[one])], &[rule(&[two, three])]));
            }
        }
    }
    assert!(warned > 5_000, "{warned}");
}

/// The sample texts that a warning's message claims to pass.
fn passing(message: &str) -> Vec<String> {
    let Some((_, texts)) = message.split_once(": ") else {
        return Vec::new();
    };
    let texts = texts.split('`').skip(1).step_by(2);
    texts.map(|text| text.replace("\\n", "\n")).collect()
}

/// Checks that the sample texts in a policy's warnings really pass. Returns their number.
fn shown_texts_pass(text: &str) -> usize {
    let Ok(policy) = check(text) else { panic!("does not load: {text}") };
    let json = document(text);
    let mut tried = 0;
    for found in policy.warnings() {
        let codes = ["TB-POL-103", "TB-POL-104", "TB-POL-105", "TB-POL-107"];
        if !codes.contains(&found.code) {
            continue;
        }
        let condition = found.pointer.trim_end_matches("/value");
        let condition = resolve(json.root(), condition).expect("a condition");
        let path = condition.get("path").and_then(Value::as_str);
        let key = path.as_deref().and_then(|path| path.strip_prefix("args."));
        let key = key.expect("a plain path");
        let tool = found.pointer.split('/').nth(2).expect("a tool");
        for text in passing(&found.message) {
            let quoted = serde_json::to_string(&text).expect("a text");
            let arguments = document(&format!(r#"{{"{key}":{quoted}}}"#));
            let verdict = policy.decide(tool, Some(arguments.root()));
            let passes = matches!(verdict, Verdict::Allow(_));
            assert!(passes, "{text}\n{found:#?}\n{verdict:#?}");
            tried += 1;
        }
    }
    tried
}

#[test]
fn every_text_that_a_warning_shows_passes() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut tried = 0;
    for folder in ["../../../deploy/policies", "../../cli/tests/offline/data/lint"] {
        for entry in std::fs::read_dir(root.join(folder)).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.extension().is_some_and(|extension| extension == "json") {
                tried += shown_texts_pass(&std::fs::read_to_string(path).expect("a text"));
            }
        }
    }
    assert!(tried >= 20, "{tried}");
}

/// The messages of `TB-POL-124` for a policy with these fields.
fn literal_warnings(members: &str) -> Vec<String> {
    let policy = load(&format!(r#"{{"version":"1",{members}}}"#));
    let found = policy.warnings().iter().filter(|one| one.code == "TB-POL-124");
    found.map(|one| one.message.clone()).collect()
}

fn denying(op: &str, value: &str) -> String {
    let condition = format!(r#"{{"path":"args.x","op":"{op}","value":{value}}}"#);
    format!(r#""tools":{{"t":{{"deny_if":[{{"conditions":[{condition}]}}]}}}}"#)
}

#[test]
fn a_literal_that_is_unlikely_to_match_gets_a_warning() {
    for (members, said) in [
        (r#""hide":["delete_*"]"#.to_owned(), "`delete_*` looks like a pattern"),
        (r#""tools":{"delete_.*":{"deny":"No."}}"#.to_owned(), "like a pattern"),
        (r#""hide":["del.+"]"#.to_owned(), "like a pattern"),
        (r#""hide":["del_[ab]"]"#.to_owned(), "like a pattern"),
        (r#""hide":["'del'"]"#.to_owned(), "quotes"),
        (r#""hide":["del–x"]"#.to_owned(), "dash"),
        (denying("in", r#"["Ann AG,"]"#), "comma"),
        (denying("in", r#"["Ann  AG"]"#), "several spaces"),
        (denying("eq", r#""%admin%""#), "like a pattern"),
        (denying("contains", r#""%admin%""#), "like a pattern"),
        (r#""hide":["a,b"]"#.to_owned(), "several names"),
        (r#""hide":["mcp__git__push"]"#.to_owned(), "prefix"),
        (r#""audit":{"tools":{"*":{"level":"keys"}}}"#.to_owned(), "like a pattern"),
        (r#""tools":{"t":{"only":["a "]}}"#.to_owned(), "white space"),
        (denying("in", r#"["ok","Example AG "]"#), "white space"),
        (denying("not_in", r#"["Example\u00a0AG"]"#), "no-break space"),
        (denying("eq", r#""\ufeffDE02""#), "invisible"),
        (denying("eq", r#""“main”""#), "quotes"),
        (denying("eq", r#""pr\u043ed""#), "several scripts"),
        (denying("eq", r#""Mu\u0308ller""#), "accent"),
        (denying("in", r#"["a\nb"]"#), "several values"),
        (denying("in", r#"["*@evil.example"]"#), "like a pattern"),
        (denying("contains", r#""*.env""#), "like a pattern"),
        (denying("contains", r#""–force""#), "dash"),
        (denying("path_in", r#"["/etc/*"]"#), "like a pattern"),
        (denying("regex", r#""\bdrop\b""#), "backspace"),
        (denying("regex", r#""/drop/i""#), "slashes"),
        (denying("regex", r#""^drop$ ""#), "white space"),
        (denying("eq", "1").replace("args.x", "args.to_*"), "like a pattern"),
        (denying("eq", "1").replace(r#""deny_if""#, r#""only":["y"],"deny_if""#), "never denies"),
    ] {
        let found = literal_warnings(&members);
        assert!(matches!(&*found, [one] if one.contains(said)), "{members}: {found:?}");
    }
}

#[test]
fn an_intentional_literal_gets_no_warning() {
    for (op, value) in [
        ("in", r#"["%PATH%","up 50%","DROP TABLE a;"]"#),
        ("contains", r#""count(*)""#),
        ("in", r#"["*","","Müller & Söhne, Inc.","Иван","SELECT *","^1.2.3","می\u200cخواهم"]"#),
        ("contains", r#""rm -rf *""#),
        ("contains", r#""sudo ""#),
        ("contains", r#""\u200b""#),
        ("regex", r#""/etc/|\\bdrop\\b|[\u200b]""#),
        ("regex", r#""/tmp/""#),
    ] {
        assert_eq!(literal_warnings(&denying(op, value)), [""; 0], "{value}");
    }
}

#[test]
fn a_variable_gets_a_warning_and_other_dollar_signs_do_not() {
    for (op, value, wanted) in [
        ("eq", r#""${PROD_DB}""#, 1),
        ("in", r#"["$DB","db-$(STAGE)","{{ .Values.db }}","${{ vars.DB }}"]"#, 4),
        ("contains", r#""${env:DB}""#, 1),
        ("regex", r#""^${DB}$""#, 1),
        ("path_in", r#"["/home/${USER}"]"#, 1),
        ("in", r#"["$5","$where","V$SESSION","{}"]"#, 0),
        ("contains", r#""${jndi:""#, 0),
        ("contains", r#""${IFS}""#, 0),
        ("regex", r#""\\$TOKEN""#, 0),
    ] {
        let found = literal_warnings(&denying(op, value));
        assert_eq!(found.len(), wanted, "{value}: {found:?}");
        assert!(found.iter().all(|it| it.contains("like a variable")));
    }
}
