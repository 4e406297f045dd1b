//! The decisions that every release must repeat.

use tollbook_sql::{SqlDialect, SqlEdition, SqlNames, SqlRule, SqlStatementKind};

/// Reads `statements | tables | functions`.
pub(crate) fn rule(dialect: SqlDialect, text: &str) -> SqlRule {
    let mut lists = text.split('|').map(str::split_whitespace);
    let kinds = Vec::from_iter(lists.next().into_iter().flatten());
    let statements = SqlStatementKind::NAMED.into_iter().filter(|(name, _)| kinds.contains(name));
    let mut lists = lists.map(|mut list| {
        let mut names = SqlNames::default();
        assert!(list.all(|name| names.add(name, dialect)), "{text}");
        names
    });
    SqlRule {
        edition: SqlEdition::default(),
        dialect,
        statements: statements.map(|(_, kind)| kind).collect(),
        tables: lists.next(),
        functions: lists.next().unwrap_or_default(),
    }
}

#[test]
fn the_decisions_are_unchanged() {
    let (mut current, mut count, mut changed) = ("", 0, Vec::new());
    let lines = include_str!("decisions.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (expected, text) = line.split_once(' ').unwrap();
        if expected == "rule" {
            current = text;
            continue;
        }
        let text: String = serde_json::from_str(text).unwrap_or_else(|_| text.into());
        count += 1;
        let (first, second) = expected.split_once('>').unwrap_or((expected, expected));
        for (edition, expected) in [(SqlEdition::First, first), (SqlEdition::Second, second)] {
            let decide = |dialect| SqlRule { edition, ..rule(dialect, current) }.check(&text);
            let actual =
                String::from_iter(SqlDialect::NAMED.map(|(_, dialect)| match decide(dialect) {
                    Ok(()) => 'T',
                    Err(objection) if objection.is_indeterminate => '?',
                    Err(_) => 'F',
                }));
            if actual != expected {
                changed.push(format!("{actual} in {edition:?}, not {line}"));
            }
        }
    }
    assert!(changed.is_empty(), "{}", changed.join("\n"));
    assert!(count > 200, "only {count} texts were checked");
}

#[test]
fn the_parser_is_pinned() {
    let manifest = include_str!("../../Cargo.toml");
    assert!(manifest.contains(r#"sqlparser = { version = "=0.64.0", default-features = false"#));
    let lock = include_str!("../../../../../Cargo.lock");
    assert!(lock.contains("name = \"sqlparser\"\nversion = \"0.64.0\""));
}

#[test]
fn an_objection_names_the_offending_part() {
    let rule = rule(SqlDialect::Postgres, "select | t");
    for (text, message) in [
        ("WITH d AS (DELETE FROM t) SELECT 1", "the statement `DELETE` is not allowed"),
        ("SELECT * FROM HR.Pay", "the table `hr.pay` is not allowed"),
        ("SELECT pg_sleep(1)", "the function `pg_sleep` is not allowed"),
        ("TABLE t FOR SHARE", "the clause `FOR SHARE` is not allowed"),
        ("SELECT 'é' a b\nc", "invalid or unsupported SQL at `b c`"),
        ("SELECT 1 + * 2", "invalid or unsupported SQL at `* 2`"),
        ("SELECT\u{a0}1", "invalid or unsupported SQL at `\\u{a0}1`"),
        ("SELECT 1 +", "the SQL is incomplete"),
        ("/*! a */", "`/*! a */` can be read in two ways; remove the comment"),
    ] {
        assert_eq!(rule.check(text).unwrap_err().message, message);
    }
}

#[test]
fn a_rule_lists_only_names() {
    for text in ["", "*", ".*", "a.", "a b", "a*", "a.*.b", "f()", "'a'", "\"a", "a, b"] {
        assert!(!SqlNames::default().add(text, SqlDialect::Postgres), "{text}");
    }
}
