//! Huge and deeply nested texts end with an objection, on a small stack.

use std::thread;

use tollbook_sql::{SqlDialect, SqlEdition, SqlRule};

use crate::decisions::rule;

/// Threads have 2 MiB by default.
const STACK_BYTES: usize = 128 * 1024;

/// Each is a beginning, a repeated opening, a middle and a repeated closing.
const SHAPES: &[[&str; 4]] = &[
    ["", "(", "SELECT 1", ")"],
    ["", "SELECT * FROM (", "SELECT 1", ") a"],
    ["", "SELECT * FROM t JOIN (", "SELECT 1", ") a ON 1"],
    ["", "SELECT 1 FROM t JOIN t ON 1 IN (", "SELECT 1", ")"],
    ["", "SELECT 1 UNION SELECT 1 INTERSECT (", "SELECT 1", ")"],
    ["", "WITH a AS (", "SELECT 1", ") SELECT 1"],
    ["", "INSERT INTO t ", "SELECT 1", ""],
    ["", "UPDATE t SET a = 1 IN (", "SELECT 1", ")"],
    ["", "MERGE INTO t USING t ON 1 IN (", "SELECT 1", ") WHEN MATCHED THEN DELETE"],
    ["", "EXPLAIN ", "SELECT 1", ""],
    ["", "", "SELECT 1", " UNION SELECT 1"],
    ["", "", "SELECT 1", "; SELECT 1"],
    ["SELECT * FROM ", "(", "t JOIN t", ")"],
    ["SELECT * FROM ", "t JOIN (", "t JOIN t", ")"],
    ["SELECT * FROM ", "", "t", " JOIN t"],
    ["SELECT ", "(", "1", ")"],
    ["SELECT ", "(SELECT ", "1", ")"],
    ["SELECT ", "EXISTS (SELECT 1 UNION SELECT 1 INTERSECT SELECT ", "1", ")"],
    ["SELECT ", "ARRAY(SELECT 1 FROM t JOIN t ON ", "1", ")"],
    ["SELECT ", "abs(", "1", ")"],
    ["SELECT ", "a.b(", "1 1", ")"],
    ["SELECT ", "abs(a => ", "1 1", ")"],
    ["SELECT ", "sum(1) OVER (ORDER BY ", "1", ")"],
    ["SELECT ", "position(1 ORDER BY ", "1", ")"],
    ["SELECT ", "substring(", "1", ", 1, 1, 1)"],
    ["SELECT ", "convert(", "1", ")"],
    ["SELECT ", "interval(", "1", ")"],
    ["SELECT ", "CAST(", "1", " AS int)"],
    ["SELECT ", "1 IN ((SELECT ", "1", "), 1)"],
    ["SELECT ", "CASE WHEN ", "1", " THEN 1 END"],
    ["SELECT ", "ARRAY[", "1", "]"],
    ["SELECT ", "a[", "1", "]"],
    ["SELECT ", "NOT ", "a", ""],
    ["SELECT ", "- ", "1", ""],
    ["SELECT ", "INTERVAL ", "1", ""],
    ["SELECT ", "BINARY ", "1", ""],
    ["SELECT 1::", "ARRAY< ", "int", " >"],
    ["SELECT 1::", "TABLE(a ", "int", ")"],
    ["SELECT 1::", "", "int", "[]"],
    ["SELECT 1::", "", "int", " ARRAY"],
    ["SELECT ", "", "1", " + 1"],
    ["SELECT ", "", "1", " DIV 1"],
    ["SELECT ", "", "1", " GLOB 1"],
    ["SELECT ", "", "1", " NOTNULL"],
    ["SELECT ", "", "1", "::int"],
    ["SELECT ", "", "a", ".a"],
];

fn on_a_small_stack(name: &str, test: impl FnOnce() + Send) {
    let builder = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES);
    thread::scope(|scope| assert!(builder.spawn_scoped(scope, test).is_ok()));
}

#[test]
fn repetition_is_refused_before_the_stack_is_full() {
    for (_, dialect) in SqlDialect::NAMED {
        let rule = rule(dialect, "select insert update delete explain");
        for shape @ [start, open, middle, close] in SHAPES {
            on_a_small_stack(&shape.concat(), || {
                for count in [15, 23, 47, 300, 1990, 3990, 20_000] {
                    let text = [*start, &open.repeat(count), middle, &close.repeat(count)].concat();
                    let is_refused = rule.check(&text).is_err_and(|it| it.is_indeterminate);
                    assert!(is_refused || count < 20_000);
                }
            });
        }
    }
}

#[test]
fn the_limits_hold_together() {
    let rule = rule(SqlDialect::Postgres, "select");
    on_a_small_stack("together", || {
        for (end, passes) in [("", true), ("+", false)] {
            let mut text = format!("SELECT 1{}{end}", "+1".repeat(3800));
            for _ in 0..23 {
                text = format!("SELECT * FROM t JOIN ({text}) a ON true");
            }
            assert_eq!(rule.check(&text).is_ok(), passes);
        }
    });
}

#[test]
fn each_limit_is_exact() {
    let rule = rule(SqlDialect::Postgres, "select");
    for (start, open, middle, close, most, message) in [
        ("SELECT ", " ", "1", "", 256 * 1024 - 8, "262144 bytes"),
        ("SELECT ", "1,", "1", "", 9999, "20000 tokens"),
        ("SELECT ", "-1,", "1", "", 3999, "4000 keywords and operators"),
        ("SELECT ", "a", "", "", 63, "63 bytes in one name"),
        ("SELECT ", "(", "1", ")", 47, "nested too deeply"),
        // Each level parses its first argument once more.
        ("SELECT ", "substring(", "1", ", 1, 1, 1)", 15, "nested too deeply"),
    ] {
        let check = |count| {
            rule.check(&[start, &open.repeat(count), middle, &close.repeat(count)].concat())
        };
        assert_eq!(check(most), Ok(()), "{open}");
        assert!(check(most + 1).is_err_and(|it| it.message.contains(message)), "{open}");
    }
}

#[test]
fn backtracking_is_limited_by_the_length_of_the_statement() {
    let nested = |items: usize| {
        format!("SELECT position(position(position(coalesce({}))))", "a,".repeat(items) + "a")
    };
    let rule = rule(SqlDialect::Postgres, "select | t | position");
    assert_eq!(rule.check(&nested(10)), Ok(()));
    assert!(rule.check(&nested(1000)).unwrap_err().message.contains("nested too deeply"));
    assert_eq!(SqlRule { edition: SqlEdition::First, ..rule }.check(&nested(1000)), Ok(()));
}
