//! Tests what a policy's `audit` section captures, and how a diff classifies changes to it.

use tollbook_policy::{Capture, Direction, check, diff};

use crate::common::{document, load};

fn policy(audit: &str) -> String {
    format!(r#"{{"version":"1","audit":{audit}}}"#)
}

#[test]
fn a_tools_fields_come_before_the_sections_and_capture_before_the_level() {
    let (none, arguments, all) =
        (Some(Capture::None), Some(Capture::Arguments), Some(Capture::All));
    for (section, tool, capture, required) in [
        ("", r#""level":"commit""#, None, false),
        (r#""level":"sealed","#, r#""required":false"#, all, false),
        (r#""level":"sealed","#, r#""level":"commit""#, None, false),
        (r#""level":"sealed","#, r#""capture":"arguments""#, arguments, false),
        (r#""capture":"none","#, r#""level":"sealed""#, all, false),
        (r#""capture":"all","#, r#""level":"commit""#, all, false),
        (r#""capture":"all","required":true,"#, r#""level":"keys""#, none, false),
        (r#""required":true,"#, r#""capture":"none""#, none, false),
        (r#""required":true,"#, r#""level":"commit""#, None, true),
        (r#""required":true,"#, r#""required":false"#, None, false),
        (r#""level":"keys","#, r#""level":"sealed","required":true"#, all, true),
        ("", r#""level":"sealed","capture":"none""#, none, false),
    ] {
        let text = policy(&format!(r#"{{{section}"tools":{{"t":{{{tool}}}}}}}"#));
        let policy = load(&text);
        let rule = policy.capture(Some("t"));
        assert_eq!((rule.capture, rule.required), (capture, required), "{text}");
        assert_eq!(policy.capture(Some("other")), policy.capture(None), "{text}");
    }
}

#[test]
fn a_policy_knows_whether_it_captures() {
    for (audit, captures) in [
        ("{}", false),
        (r#"{"tools":{"t":{"level":"sealed"}}}"#, true),
        (r#"{"tools":{"t":{"capture":"none"}}}"#, false),
        (r#"{"required":false}"#, false),
        (r#"{"required":true}"#, true),
    ] {
        assert_eq!(load(&policy(audit)).captures(), captures, "{audit}");
    }
}

#[test]
fn a_request_that_cannot_be_met_is_an_error() {
    for (audit, code, pointer) in [
        (r#"{"tools":{"t":{"omit":["args.a.b"]}}}"#, "TB-POL-061", "/audit/tools/t/omit/0"),
        (
            r#"{"clear":["args.A.b"],"tools":{"t":{"omit":["args.a"]}}}"#,
            "TB-POL-062",
            "/audit/clear/0",
        ),
        (r#"{"capture":"results"}"#, "TB-POL-061", "/audit/capture"),
        (r#"{"level":"keys","capture":"all"}"#, "TB-POL-062", "/audit/capture"),
        (r#"{"capture":"none","required":true}"#, "TB-POL-062", "/audit/required"),
        (
            r#"{"level":"keys","tools":{"t":{"required":true}}}"#,
            "TB-POL-062",
            "/audit/tools/t/required",
        ),
    ] {
        let findings = check(&policy(audit)).unwrap_err();
        let found: Vec<_> = findings.iter().map(|it| (it.code, &*it.pointer)).collect();
        assert_eq!(found, [(code, pointer)], "{audit}");
    }
}

#[test]
fn capturing_less_loosens() {
    use Direction::{Changes, Loosens, Tightens};
    let of_tool = r#"{"capture":"all","tools":{"t":{"capture":"arguments"}}}"#;
    for (old, new, forward, back) in [
        ("{}", r#"{"capture":"none"}"#, &[Loosens][..], &[][..]),
        (r#"{"level":"sealed"}"#, "{}", &[Loosens], &[]),
        (r#"{"level":"sealed"}"#, r#"{"capture":"all"}"#, &[], &[]),
        (r#"{"capture":"all"}"#, of_tool, &[Loosens], &[]),
        ("{}", r#"{"capture":"arguments"}"#, &[Changes], &[Changes]),
        ("{}", r#"{"tools":{"t":{"omit":["args.a"]}}}"#, &[Loosens], &[Changes]),
        ("{}", r#"{"required":true}"#, &[Tightens], &[Loosens]),
    ] {
        for (old, new, expected) in [(old, new, forward), (new, old, back)] {
            let changes = diff(document(&policy(old)).root(), document(&policy(new)).root());
            let found = changes.iter().map(|change| change.direction);
            let found: Vec<_> = found.filter(|it| *it != Direction::Neutral).collect();
            assert_eq!(found, expected, "{old} to {new}");
        }
    }
}

#[test]
fn an_omitted_argument_leaves_only_its_size_in_any_spelling() {
    let policy = load(&policy(r#"{"tools":{"t":{"omit":["args.body"]}}}"#));
    let arguments = document(r#"{"to": "a", "B\u006fdy": "text"}"#);
    assert_eq!(
        policy.without_omitted("t", arguments.root()),
        r#"{"to":"a","B\u006fdy":{"tollbook_omitted_bytes":6}}"#
    );
    assert!(policy.capture(Some("t")).omits && !policy.capture(Some("other")).omits);
}
