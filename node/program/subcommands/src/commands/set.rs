//! `tollbook set`: sets of known values.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::{ArgGroup, Args, Subcommand};
use http::Method;
use serde::de::DeserializeOwned;

use tollbook_api::{Finding, KnownSet, SetAddition, SetChanged, SetList, SetRemoval};
use tollbook_policy::ValueKind;

use super::run::failure;
use super::text_file::decode_file;
use super::{Exit, Failure, NodeArgs, Output, note, one_of, out, warn};
use crate::client::ClientError;

const FILE_BYTES_MAX: usize = 16 << 20;
/// From this fill level of the filter on, results fail to add a noticeable share of their values.
const SUPPLIED_PERCENT_HIGH: u32 = 50;

#[derive(Debug, Subcommand)]
pub(super) enum SetSubcommand {
    /// List the shared sets, or those of a user or grant, without their values
    #[command(after_help = "Examples:\n  tollbook set list\n  \
        tollbook set list --user anna@example.com")]
    List(HolderArgs),
    /// Show a set's values
    ///
    /// Needs the approver role. The access is recorded in the audit log.
    #[command(after_help = "Example:\n  tollbook set show contacts --user anna@example.com")]
    Show {
        /// Name of the set
        name: String,
        #[command(flatten)]
        holder: HolderArgs,
    },
    /// Add values to a set, all or none
    ///
    /// A value that the set already has gets the new expiry. Under two-person approval, this needs
    /// an approver, and the command exits with 75.
    #[command(after_help = "Examples:\n  \
        tollbook set add partners --file partners.txt\n  \
        tollbook set add contacts ben@example.org --user anna@example.com --expires 30d")]
    Add(SetAddArgs),
    /// Remove values from a set
    ///
    /// This never waits for approval. An approver or an administrator can add a removed value
    /// again, but a result cannot.
    #[command(after_help = "Examples:\n  tollbook set remove partners ben@example.org\n  \
        tollbook set remove contacts --all --user anna@example.com")]
    Remove {
        /// Name of the set
        name: String,
        /// Values to remove
        #[arg(value_name = "VALUE", required_unless_present = "all")]
        values: Vec<String>,
        /// Remove every value
        #[arg(long, conflicts_with = "values")]
        all: bool,
        #[command(flatten)]
        holder: HolderArgs,
    },
    /// Forget which values the agents of a user or grant have supplied
    ///
    /// Results never add a value that an agent has supplied, or that was removed. After a reset
    /// they can, so first delete what a hijacked agent has stored on its servers. The sets keep
    /// their values. Under two-person approval, this needs an approver.
    #[command(after_help = "Example:\n  tollbook set reset --user anna@example.com")]
    #[command(group(ArgGroup::new("holder").required(true).args(["user", "grant"])))]
    Reset(HolderArgs),
}

#[derive(Args, Debug)]
pub(super) struct HolderArgs {
    /// Use the sets of this user, not the shared ones
    #[arg(long, conflicts_with = "grant")]
    user: Option<String>,
    /// Use the sets of this grant, which are its owner's if it has one
    #[arg(long)]
    grant: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct SetAddArgs {
    /// Name of the set
    name: String,
    /// Values to add
    #[arg(value_name = "VALUE", required_unless_present = "file")]
    values: Vec<String>,
    /// Text file with one value on each line and no header, or `-` for stdin
    #[arg(long)]
    file: Option<PathBuf>,
    /// Kind of the values [default: the kind that policies declare, or that the set has]
    #[arg(long, value_parser = one_of(ValueKind::ALL, ValueKind::name))]
    kind: Option<ValueKind>,
    /// When the values expire [default: never]
    #[arg(long, value_name = "TIME")]
    expires: Option<String>,
    #[command(flatten)]
    holder: HolderArgs,
}

/// One line for each invalid value.
#[derive(Debug, thiserror::Error)]
#[error("nothing was added, because of invalid values\n{}", .0.join("\n"))]
struct InvalidValues(Vec<String>);

impl HolderArgs {
    fn send<T: DeserializeOwned>(
        self,
        method: Method,
        path: &[&str],
        body: String,
    ) -> Result<T, Failure> {
        let user = self.user.as_deref().map(|name| ("user", name));
        let grant = self.grant.as_deref().map(|name| ("grant", name));
        Ok(self.node.client()?.with(method, path, user.or(grant), Bytes::from(body))?)
    }
}

pub(super) fn run(command: SetSubcommand, output: Output) -> Result<Exit, Failure> {
    match command {
        SetSubcommand::List(holder) => {
            list(&holder.send(Method::GET, &["sets"], String::new())?, output)?;
        }
        SetSubcommand::Show { name, holder } => {
            show(&holder.send(Method::GET, &["sets", &name], String::new())?, output)?;
        }
        SetSubcommand::Add(args) => add(args, output)?,
        SetSubcommand::Remove { name, values, all, holder } => {
            let body = out::json_line(&SetRemoval { values, all })?;
            let changed = holder.send(Method::POST, &["sets", &name, "remove"], body)?;
            print(&changed, "removed", &name, output)?;
        }
        SetSubcommand::Reset(holder) => {
            let sets: SetList =
                holder.send(Method::POST, &["supplied-values", "reset"], String::new())?;
            match output {
                Output::Table => out::line("forgot the supplied values; the sets are unchanged")?,
                Output::Json | Output::Jsonl => out::json(&sets)?,
            }
        }
    }
    Ok(Exit::Done)
}

fn list(all: &SetList, output: Output) -> Result<(), Failure> {
    if output == Output::Json {
        return out::json(all);
    }
    out::list(output, &all.sets, &["name", "kind", "values", "policies", "used for"], |set| {
        let policies = Some(set.policies.join(", ")).filter(|names| !names.is_empty());
        vec![
            set.name.clone(),
            set.kinds.join(", "),
            set.count.to_string(),
            out::or_dash(policies.as_deref()),
            out::or_dash(Some(&*set.used_for.join(", ")).filter(|uses| !uses.is_empty())),
        ]
    })?;
    match all.supplied_percent {
        None => note("these are the shared sets; for others, add `--user` or `--grant`"),
        Some(percent @ ..SUPPLIED_PERCENT_HIGH) => {
            note(&format!("the filter of supplied values is {percent}% full"));
        }
        Some(100..) => warn(
            "the filter of supplied values is 100% full, as after an erasure or a very large call, \
             so results add no values; see `tollbook set reset --help`",
        ),
        Some(percent) => warn(&format!(
            "the filter of supplied values is {percent}% full, so results fail to add some values; \
             see `tollbook set reset --help`"
        )),
    }
    Ok(())
}

fn show(set: &KnownSet, output: Output) -> Result<(), Failure> {
    if output == Output::Json {
        return out::json(set);
    }
    let heads = ["value", "kind", "source", "added", "expires"];
    out::list(output, &set.values, &heads, |it| {
        let expires = it.expires.as_deref().unwrap_or("never");
        [&*it.value, &it.kind, &it.source, &it.added, expires].map(str::to_owned).into()
    })
}

fn add(args: SetAddArgs, output: Output) -> Result<(), Failure> {
    let of_file = args.file.as_deref().map(read_values).transpose()?;
    let (places, mut values): (Vec<_>, Vec<_>) = of_file.into_iter().flatten().unzip();
    values.extend(args.values);
    let body = out::json_line(&SetAddition {
        values,
        kind: args.kind.map(|kind| kind.name().to_owned()),
        expires: args.expires,
    })?;
    let located = |Finding { pointer, message, .. }: &Finding| {
        let index = pointer.strip_prefix("/values/").and_then(|at| at.parse::<usize>().ok());
        let place = index.and_then(|at| places.get(at));
        place.map_or_else(|| message.clone(), |place| format!("{place}: {message}"))
    };
    match args.holder.send(Method::POST, &["sets", &args.name, "add"], body) {
        Err(Failure::Client(ClientError::Problem(problem))) if !problem.findings.is_empty() => {
            let errors = InvalidValues(problem.findings.iter().map(located).collect());
            Err(failure("TB-ADMIN-SET", Exit::Usage, errors))
        }
        changed => print(&changed?, "added or renewed", &args.name, output),
    }
}

/// Each value of a file, after its `file:line`.
fn read_values(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    let failed = |source| Failure::File { path: path.to_owned(), source };
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(failed)?)
    };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > FILE_BYTES_MAX {
        let why = format!("it exceeds {} MiB; split it", FILE_BYTES_MAX >> 20);
        return Err(failed(io::Error::other(why)));
    }
    let text = decode_file(path, &bytes)?.replace("\r\n", "\n");
    let mut values = Vec::new();
    for (line, number) in text.split(['\n', '\r']).zip(1_u32..) {
        // Joined files have a byte order mark in the middle, and spreadsheets may quote each cell.
        let line = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let quoted = line.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        let value = quoted.filter(|it| !it.contains('"')).unwrap_or(line);
        if !value.is_empty() {
            values.push((format!("{}:{number}", path.display()), value.to_owned()));
        }
    }
    Ok(values)
}

fn print(result: &SetChanged, verb: &str, set: &str, output: Output) -> Result<(), Failure> {
    let SetChanged { changed, count, warnings } = result;
    warnings.iter().for_each(|warning| warn(warning));
    let plural = if *changed == 1 { "" } else { "s" };
    match output {
        Output::Table => {
            out::line(&format!("{verb} {changed} value{plural}; set {set} now has {count}"))
        }
        Output::Json | Output::Jsonl => out::json(result),
    }
}
