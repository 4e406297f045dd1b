//! `tollbook policy schema`: policies as JSON Schema 2020-12, for editors.

use clap::Args;
use serde_json::Value;

use crate::commands::{Exit, Failure, Output, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct PolicySchemaArgs {}

/// The structural rules of the policy checker, with a description of each field. Tests check that
/// its fields and operators match the checker's.
const SCHEMA: &str = include_str!("schema.json");

pub(in crate::commands) fn run(output: Output) -> Result<Exit, Failure> {
    match output {
        Output::Table | Output::Json => out::text(SCHEMA)?,
        Output::Jsonl => {
            // Re-serialize to get one line; the order of fields does not matter.
            let schema: Value = serde_json::from_str(SCHEMA).expect("a test reads it");
            out::json(&schema)?;
        }
    }
    Ok(Exit::Done)
}
