//! Generates `docs/reference/cli.md` from the definition of the command line, and checks that the
//! page is current.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Args as _, Command, CommandFactory as _};

use crate::commands::{Cli, NodeArgs};

const INTRODUCTION: &str = "# CLI

This page is generated from `tollbook --help`. See also the
[command-line conventions](configuration.md#command-line-conventions) and the
[exit codes](errors.md#exit-codes).
";

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    let subcommands = command.get_subcommands();
    subcommands.filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// The table row of one argument or option.
fn row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short},"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let value = arg.get_action().takes_values().then(|| {
        let first = arg.get_value_names().and_then(<[_]>::first);
        first.map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string)
    });
    let name: Vec<String> = [short, long, value].into_iter().flatten().collect();
    let help = arg.get_long_help().or_else(|| arg.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    let mut help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        let values = values.iter().filter(|value| !value.is_hide_set());
        let values: Vec<&str> = values.map(|value| value.get_name()).collect();
        if !values.is_empty() {
            write!(help, " [values: `{}`]", values.join("`, `")).unwrap();
        }
        if let Some(default) = arg.get_default_values().first() {
            write!(help, " [default: `{}`]", default.display()).unwrap();
        }
    }
    let cells = [format!("`{}`", name.join(" ")), help];
    let [name, help] = cells.map(|cell| cell.replace('|', "\\|"));
    format!("| {name} | {help} |\n")
}

fn rows(command: &Command) -> Vec<String> {
    let listed = |arg: &&Arg| {
        !arg.is_hide_set() && !["help", "version"].contains(&arg.get_long().unwrap_or_default())
    };
    command.get_arguments().filter(listed).map(row).collect()
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    format!("\n| Argument | Description |\n|---|---|\n{}", rows.concat())
}

/// The text after the options, with its indented lines as code blocks.
fn examples(command: &Command) -> String {
    let text = command.get_after_long_help();
    let text = text.or_else(|| command.get_after_help());
    let text = text.map(ToString::to_string).unwrap_or_default();
    let is_title = |line: &&str| ["Example:", "Examples:"].contains(line);
    let lines: Vec<&str> = text.lines().filter(|line| !is_title(line)).collect();
    let is_code = |line: &str| line.starts_with("  ");
    let mut page = String::new();
    for block in lines.chunk_by(|one, next| is_code(one) == is_code(next)) {
        let unindented = block.iter().map(|line| line.strip_prefix("  ").unwrap_or(line));
        let body = unindented.collect::<Vec<_>>().join("\n");
        if block.iter().all(|line| is_code(line)) {
            write!(page, "\n```sh\n{body}\n```\n").unwrap();
        } else if !body.trim().is_empty() {
            write!(page, "\n{}\n", body.trim()).unwrap();
        }
    }
    page
}

/// Rows that the page lists once.
struct SharedRows {
    global: Vec<String>,
    node: Vec<String>,
}

fn section(page: &mut String, command: &Command, depth: usize, shared: &SharedRows) {
    let name = command.get_bin_name().unwrap();
    let about = command.get_long_about().or_else(|| command.get_about());
    let level = "#".repeat(depth.min(3));
    write!(page, "\n{level} {name}\n\n{}\n", about.unwrap()).unwrap();
    if !command.has_subcommands() {
        let usage = command.clone().render_usage().to_string();
        let usage = usage.split_whitespace().skip(1).collect::<Vec<_>>();
        let mut own = rows(command);
        let has_node = shared.node.iter().all(|row| own.contains(row));
        own.retain(|row| !(shared.global.contains(row) || has_node && shared.node.contains(row)));
        let link = if has_node { ", with [node options](#node-options)" } else { "" };
        write!(page, "\n`{}`{link}\n{}", usage.join(" "), table(&own)).unwrap();
    }
    page.push_str(&examples(command));
    for subcommand in visible(command) {
        section(page, subcommand, depth + 1, shared);
    }
}

fn reference() -> String {
    let mut root = Cli::command();
    root.build();
    let shared = SharedRows {
        global: rows(&root),
        node: rows(&NodeArgs::augment_args(Command::new("node"))),
    };
    let (global, node) = (table(&shared.global), table(&shared.node));
    let mut page = format!("{INTRODUCTION}\n## Global options\n{global}\n## Node options\n{node}");
    for command in visible(&root) {
        section(&mut page, command, 2, &shared);
    }
    page
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the page can be generated again")]
fn the_cli_reference_is_generated_from_the_help() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/cli.md");
    let generated = reference();
    if std::env::var_os("TOLLBOOK_BLESS").is_some() {
        std::fs::write(&path, &generated).unwrap();
    }
    assert!(generated.contains("\n### tollbook grant create\n"));
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|page| page == generated),
        "docs/reference/cli.md differs from the help; run `make cli-reference`"
    );
}
