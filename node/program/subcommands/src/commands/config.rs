//! `tollbook config`: checks, shows and reloads a node's configuration.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use tollbook_api::{DiagnosisLevel, Reloaded, SettingsInUse};
use tollbook_base::text::shown;
use tollbook_control::config::{ConfigLayers, current_name};
use tollbook_control::dir::Dir;
use tollbook_control::doctor::{check_bootstrap, check_config};
use tollbook_control::reload::settings_in_use;

use super::{Exit, Failure, NodeArgs, Output, doctor, note, out, warn};
use crate::client::ClientError;

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Check the configuration and its certificate files, without starting the node
    #[command(after_help = "Examples:\n  \
        tollbook config check --dir /var/lib/tollbook\n  \
        tollbook config check --config tollbook.toml")]
    Check(ConfigCheckArgs),
    /// Show each setting with its value and its source
    ///
    /// Shows the settings of the running node. If the node is stopped, or with --config, reads the
    /// files instead.
    #[command(after_help = "Example:\n  tollbook config show")]
    #[command(alias = "get")]
    Show(ConfigShowArgs),
    /// Apply configuration changes to the running node, all or nothing
    #[command(after_help = "Example:\n  tollbook config reload")]
    Reload(NodeArgs),
    /// Print the JSON Schema of the files that `tollbook apply` reads, for editors
    #[command(after_help = "Example:\n  tollbook config schema > tollbook.schema.json")]
    Schema,
}

#[derive(Args, Debug)]
pub(super) struct ConfigCheckArgs {
    /// The node's data directory; not needed with --config [env: `TOLLBOOK_DIR`]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Configuration file [default: the file that the node was last started with]
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CONFIG")]
    config: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct ConfigShowArgs {
    /// Show the settings that would result from this configuration file
    #[arg(long, value_name = "FILE", conflicts_with = "addr")]
    config: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(command: ConfigCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        ConfigCommand::Check(asked) => check(asked, output),
        ConfigCommand::Show(asked) => show(asked, output),
        ConfigCommand::Reload(node) => reload(node, output),
        ConfigCommand::Schema => super::declarative::schema(),
    }
}

/// The settings in the files, and whether the node has a data directory yet.
fn read(node: &NodeArgs, file: Option<PathBuf>) -> Result<(ConfigLayers, bool), Failure> {
    let dir = node.local_dir();
    let Some(file) = file else {
        return Ok((dir.ok_or(ClientError::NoNode)?.config_layers()?, true));
    };
    // A file is checked on its own unless a directory is named: this may be a build machine.
    let dir = if node.names_dir() { dir } else { None };
    let exists = dir.as_ref().map_or(Ok(false), Dir::is_initialized)?;
    let dir = dir.unwrap_or_else(|| Dir::at("")).with_config_file(Some(&file));
    let layers = if exists { dir.config_layers() } else { dir.config_before_init() };
    Ok((layers?, exists))
}

fn check(asked: ConfigCheckArgs, output: Output) -> Result<Exit, Failure> {
    let node = NodeArgs { dir: asked.dir, ..NodeArgs::default() };
    let (layers, is_initialized) = read(&node, asked.config)?;
    // An existing node's own file is not checked as the configuration of a new node.
    let is_initialized = is_initialized || layers.clone().with_identity().is_ok();
    let mut findings = check_config(&layers.config);
    if !is_initialized {
        findings.extend(check_bootstrap(&layers.config));
    }
    let is_wrong = findings.iter().any(|one| one.level == DiagnosisLevel::Error);
    let found = tollbook_api::Diagnoses { findings, notes: Vec::new() };
    let printed = doctor::print(&found, output, "the configuration is valid");
    out::exit_with(if is_wrong { Exit::Usage } else { Exit::Done }, printed)
}

fn show(asked: ConfigShowArgs, output: Output) -> Result<Exit, Failure> {
    let ConfigShowArgs { config, node } = asked;
    let run = node.local_dir().map(|dir| dir.run()).transpose()?;
    let is_running = run.is_none_or(|run| run.is_some_and(|run| run.is_alive()));
    let in_use: SettingsInUse = if is_running && config.is_none() {
        node.client()?.get(&["config"])?
    } else {
        let from_environment = || std::env::var_os("TOLLBOOK_CONFIG").map(PathBuf::from);
        let (layers, _) = read(&node, config.or_else(from_environment))?;
        note("these are the settings in the files and in this shell's environment");
        settings_in_use(&layers, &layers.config)
    };
    if let Some(error) = &in_use.error {
        warn(&format!("the files cannot be loaded at present: {}", shown(error, 1000)));
    }
    let heads = ["setting", "value", "change by", "source"];
    out::list(output, &in_use.settings, &heads, |one| {
        let pending = one.pending.as_ref();
        let pending = pending.map_or_else(String::new, |next| format!("; not applied yet: {next}"));
        vec![
            current_name(&one.key),
            shown(&out::or_dash(one.value.as_deref()), 60),
            if one.reloadable { "reload" } else { "restart" }.to_owned(),
            shown(&format!("{}{pending}", one.source), 300),
        ]
    })?;
    Ok(Exit::Done)
}

fn reload(node: NodeArgs, output: Output) -> Result<Exit, Failure> {
    let reloaded: Reloaded =
        node.client()?.send(Method::POST, &["config", "reload"], &json!({}))?;
    match output {
        Output::Json | Output::Jsonl => out::json(&reloaded)?,
        Output::Table if reloaded.changed.is_empty() => out::line("reloaded; no setting changed")?,
        Output::Table => {
            let names = reloaded.changed.iter().map(|name| current_name(name));
            let names: Vec<String> = names.collect();
            out::line(&format!("reloaded: {}", names.join(", ")))?;
        }
    }
    Ok(Exit::Done)
}
