//! Checks texts against a read-only rule, for `tests/sql`.
//!
//! Usage: `read_only DIALECT [TABLE]...`. Reads one JSON string from each line, and prints the
//! objection to it, or an empty line.

use std::error::Error;
use std::io::{self, BufWriter, Write as _};

use tollbook_sql::SqlStatementKind::{Explain, Select, Show};
use tollbook_sql::{SqlDialect, SqlEdition, SqlNames, SqlRule};

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let wanted = arguments.next().unwrap_or_default();
    let named = SqlDialect::NAMED.into_iter().find(|(name, _)| *name == wanted);
    let (_, dialect) = named.ok_or("usage: read_only DIALECT [TABLE]...")?;
    let mut rule = SqlRule {
        edition: SqlEdition::default(),
        dialect,
        statements: vec![Select, Explain, Show],
        tables: None,
        functions: SqlNames::default(),
    };
    for table in arguments {
        if !rule.tables.get_or_insert_default().add(&table, dialect) {
            return Err(format!("`{table}` is not the name of a table").into());
        }
    }
    let mut output = BufWriter::new(io::stdout());
    for line in io::stdin().lines() {
        match rule.check(&serde_json::from_str::<String>(&line?)?) {
            Ok(()) => writeln!(output)?,
            Err(objection) => writeln!(output, "{}", objection.message)?,
        }
    }
    Ok(output.flush()?)
}
