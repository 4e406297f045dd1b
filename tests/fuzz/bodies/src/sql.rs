//! The SQL condition, in every dialect.

use tollbook_sql::{SqlDialect, SqlEdition, SqlNames, SqlRule, SqlStatementKind};

/// Checks any text against a narrow and a wide rule.
///
/// # Panics
///
/// If a message is not one short line, or if a text that passes the narrow rule fails the wide
/// one, fails with a comment around it, or hides a statement that follows it.
pub fn sql(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    for (_, dialect) in SqlDialect::NAMED {
        let mut tables = SqlNames::default();
        assert!(tables.add("t", dialect));
        let narrow = SqlRule {
            edition: SqlEdition::default(),
            dialect,
            statements: vec![SqlStatementKind::Select],
            tables: Some(tables),
            functions: SqlNames::default(),
        };
        let wide = SqlRule {
            statements: SqlStatementKind::NAMED.map(|(_, kind)| kind).into(),
            tables: None,
            ..narrow.clone()
        };
        let decisions = [narrow.check(&text), wide.check(&text)];
        for objection in decisions.iter().filter_map(|decision| decision.as_ref().err()) {
            let message = &objection.message;
            assert!(message.len() < 600 && !message.contains(char::is_control), "{message:?}");
        }
        if let [Ok(()), wide_decision] = decisions {
            assert_eq!(wide_decision, Ok(()), "{text:?}");
            assert_eq!(narrow.check(&format!("/* ' */{text}\n-- '")), Ok(()), "{text:?}");
            for tail in ["; DELETE FROM t", "; SELECT f()", "UNION SELECT * FROM main.secret"] {
                assert!(narrow.check(&format!("{text}\n{tail}")).is_err(), "{text:?} hides {tail}");
            }
        }
    }
}
