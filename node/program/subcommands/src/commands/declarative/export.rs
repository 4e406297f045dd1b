//! `tollbook export`, and the JSON Schema of its files.

use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use clap::Args;

use tollbook_api::{Configuration, ExportedConfiguration};

use super::yaml;
use crate::commands::run::failure;
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out, warn};

const MAIN_FILE: &str = "tollbook.yaml";
const SCHEMA_FILE: &str = "tollbook.schema.json";

/// Export the cluster's configuration as YAML
///
/// Exports servers, policies, shadows, grants, roles, destinations, SSO rules and settings, and
/// with the approver role also shared sets. The export has no tokens or credentials.
/// `tollbook plan` and `tollbook apply` read it.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  tollbook export config\n  tollbook export > tollbook.yaml")]
pub(in crate::commands) struct ExportConfigArgs {
    /// Directory for `tollbook.yaml`, its schema and a file for each policy [default: stdout]
    #[arg(value_name = "DIR")]
    into: Option<PathBuf>,
    /// Overwrite files in DIR
    #[arg(long, requires = "into")]
    force: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "`{}` already exists, so nothing was written; choose another directory, or add `--force`",
    .0.display()
)]
struct ExportExists(PathBuf);

pub(in crate::commands) fn export(
    asked: ExportConfigArgs,
    output: Output,
) -> Result<Exit, Failure> {
    let exported: ExportedConfiguration =
        asked.node.client()?.for_configuration().get(&["configuration"])?;
    exported.warnings.iter().for_each(|warning| warn(warning));
    let configuration = exported.configuration;
    match (asked.into, output) {
        (Some(dir), _) => write_files(&dir, configuration, asked.force)?,
        (None, Output::Json | Output::Jsonl) => out::json(&configuration)?,
        // Servers choose the names of their tools, so a terminal gets them escaped.
        (None, Output::Table) if io::stdout().is_terminal() => {
            out::text(&to_yaml(&configuration)?)?;
        }
        (None, Output::Table) => out::bytes(to_yaml(&configuration)?.as_bytes())?,
    }
    Ok(Exit::Done)
}

pub(in crate::commands) fn schema() -> Result<Exit, Failure> {
    out::text(&schema_text())?;
    Ok(Exit::Done)
}

fn schema_text() -> String {
    format!("{:#}\n", Configuration::json_schema())
}

fn to_yaml(configuration: &Configuration) -> Result<String, Failure> {
    yaml::write(configuration).map_err(|error| Failure::Stdout(io::Error::other(error)))
}

#[expect(clippy::disallowed_methods, reason = "an export can be made again after a crash")]
fn write_files(dir: &Path, mut configuration: Configuration, force: bool) -> Result<(), Failure> {
    let mut files = vec![(dir.join(SCHEMA_FILE), schema_text())];
    for (section, name, policy) in configuration.policies_mut() {
        // The name comes from the node, and must not escape the directory.
        let file = format!("{section}/{}.json", name.replace(['/', '\\'], "_"));
        files.push((dir.join(&file), policy.text.take().unwrap_or_default()));
        policy.file = Some(file);
    }
    let header = format!("# yaml-language-server: $schema={SCHEMA_FILE}\n");
    files.push((dir.join(MAIN_FILE), header + &to_yaml(&configuration)?));
    if let Some((path, _)) = files.iter().find(|(path, _)| !force && path.exists()) {
        return Err(failure("TB-FILE-WRITE", Exit::NotFound, ExportExists(path.clone())));
    }
    for (path, text) in files {
        let written = fs::create_dir_all(path.parent().unwrap_or(dir));
        let written = written.and_then(|()| fs::write(&path, text));
        written.map_err(|source| Failure::Write { path, source })?;
    }
    note(&format!("exported to {}", dir.join(MAIN_FILE).display()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{env, fs};

    use super::{SCHEMA_FILE, schema_text};

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a generated file needs no durability")]
    fn the_stored_schema_is_the_generated_one() {
        let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
        let path = format!("{root}/deploy/gitops/config/{SCHEMA_FILE}");
        if env::var_os("TOLLBOOK_BLESS").is_some() {
            fs::write(&path, schema_text()).unwrap();
        }
        let is_current = fs::read_to_string(path).unwrap() == schema_text();
        assert!(is_current, "run `make generated`");
    }
}
