//! `tollbook policy classify`, `recommend` and `library`: a first policy for a server.

use std::path::PathBuf;

use clap::Args;
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

use tollbook_api::ServerRecommendation;
use tollbook_authoring::classify::{ClassifiedTool, class_names};
use tollbook_authoring::facts::OperatorFacts;
use tollbook_authoring::library::{AgentPolicy, LibraryEntry, LibraryMatch};
use tollbook_authoring::recommend::{Recommendation, classify_all, recommend_with};
use tollbook_authoring::roles::role_names;
use tollbook_base::suggest::nearest;
use tollbook_base::text::{plural, shown, spelled_out};
use tollbook_verify::failure::CommandFailure;

use super::facts::FactArgs;
use super::generated::{read_tools, unusable, unwritable};
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out, warn};

/// The most characters of a name in a table, and of a list of names in a message.
const NAME_CHARS: usize = 80;
const NAMES_CHARS: usize = 600;

#[derive(Args, Debug)]
pub(in crate::commands) struct ClassifyArgs {
    /// A server's `tools/list` result, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    tools: PathBuf,
}

#[derive(Args, Debug)]
pub(in crate::commands) struct RecommendArgs {
    /// Server name or ID
    #[arg(required_unless_present = "tools")]
    server: Option<String>,
    /// A server's `tools/list` result, or `-` for stdin, in place of SERVER (offline)
    #[arg(long, value_name = "FILE", conflicts_with = "server")]
    tools: Option<PathBuf>,
    /// Deny every tool that changes something
    #[arg(long)]
    read_only: bool,
    /// Hold a call that needs approval for up to 50 seconds, and forward it once it is approved
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    facts: Box<FactArgs>,
}

#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(in crate::commands) struct LibraryArgs {
    /// Entry whose policy is printed [default: list all entries]
    name: Option<String>,
    /// Deny every tool that changes something
    #[arg(long, requires = "name")]
    read_only: bool,
    /// Hold a call that needs approval for up to 50 seconds, and forward it once it is approved
    #[arg(long, requires = "name", conflicts_with = "tests")]
    wait: bool,
    /// For `known-risks`: allow pushing a branch, and opening or commenting on a pull request
    #[arg(long, requires = "name", conflicts_with_all = ["read_only", "tests"])]
    pull_requests: bool,
    /// Print the entry's test file, which expects the policy in NAME.json
    #[arg(long, requires = "name", conflicts_with = "read_only")]
    tests: bool,
}

#[derive(Serialize)]
struct LibraryRow {
    name: &'static str,
    title: &'static str,
    package: &'static str,
    version: &'static str,
    tools: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    hosts: Option<&'static [String]>,
}

fn name_of(tool: &ClassifiedTool) -> String {
    shown(&spelled_out(&tool.name), NAME_CHARS)
}

fn results_of(tool: &ClassifiedTool) -> String {
    let labels =
        [("untrusted", tool.untrusted), ("private", tool.private), ("sensitive", tool.sensitive)];
    let names = Vec::from_iter(labels.iter().filter(|it| it.1).map(|it| it.0)).join(",");
    out::or_dash(Some(&*names).filter(|it| !it.is_empty()))
}

pub(super) fn classify(asked: &ClassifyArgs, output: Output) -> Result<Exit, Failure> {
    let tools = classify_all(&read_tools(&asked.tools)?);
    out::list(output, &tools, &["tool", "classes", "results", "reasons"], |tool| {
        vec![name_of(tool), class_names(&tool.classes), results_of(tool), tool.reasons.join("; ")]
    })?;
    Ok(Exit::Done)
}

pub(super) fn run(asked: RecommendArgs, output: Output) -> Result<Exit, Failure> {
    let flagged = asked.facts.flagged_tools();
    let forgets = asked.facts.forget_facts;
    let facts = asked.facts.read()?;
    let mut found = if let Some(path) = &asked.tools {
        let tools = read_tools(path)?;
        if tools.is_empty() {
            return Err(unusable(path, &std::io::Error::other("its list of tools is empty")));
        }
        let facts = facts.checked().and_then(|facts| facts.fit(&tools).map(|()| facts));
        let facts = facts.map_err(|it| CommandFailure::usage(&spelled_out(&it.to_string())))?;
        let found = recommend_with(&tools, None, asked.read_only, &facts);
        ServerRecommendation { recommendation: found.map_err(unwritable)?, quarantined: Vec::new() }
    } else {
        let path = ["servers", asked.server.as_deref().unwrap_or_default(), "recommendation"];
        let stated = (facts != OperatorFacts::default()).then(|| json!(facts).to_string());
        let switches = [("read_only", asked.read_only), ("forget_facts", forgets)];
        let switches =
            switches.into_iter().filter_map(|(name, is_on)| is_on.then_some((name, "true")));
        let query = switches.chain(stated.as_deref().map(|facts| ("facts", facts)));
        asked.node.client()?.with(Method::GET, &path, query, Default::default())?
    };
    check_flagged_tools(&flagged, &found)?;
    if asked.wait {
        found.recommendation.wait_for_approvals().map_err(unwritable)?;
    }
    print(&found.recommendation, &found, output)?;
    explain(&found);
    Ok(Exit::Done)
}

/// Prints what an operator should know before relying on the policy.
pub(in crate::commands) fn explain(found: &ServerRecommendation) {
    found.recommendation.library.iter().for_each(explain_match);
    found.recommendation.trade_offs.iter().for_each(|text| note(&spelled_out(text)));
    found.recommendation.warnings.iter().for_each(|text| warn(&spelled_out(text)));
    if !found.recommendation.unrecognised.is_empty() {
        warn(&format!(
            "these tools change something, and are allowed only because no rule found a danger: \
             {}. They pass even after untrusted text was read. Outsiders may see text that is \
             typed into a web page, a file in a shared folder, the name of a channel or branch, \
             or the reply of a macro. Correct such a tool with `--classes TOOL=write,send`",
            spelled_out(&found.recommendation.unrecognised.join(", "))
        ));
    }
    if !found.quarantined.is_empty() {
        warn(&format!(
            "quarantined tools are left out: {}; see `tollbook server tools --diff`",
            names(&found.quarantined)
        ));
    }
}

/// A misspelt name would leave its tool with the guess that the flag was meant to correct.
fn check_flagged_tools(flagged: &[String], found: &ServerRecommendation) -> Result<(), Failure> {
    let recommended = found.recommendation.tools.iter().map(|one| &one.tool.name);
    let known = recommended.chain(&found.quarantined).map(String::as_str);
    let Some(name) = flagged.iter().find(|name| !known.clone().any(|it| it == *name)) else {
        return Ok(());
    };
    let help = nearest(name, known).map(|near| format!("did you mean `{near}`?"));
    let help = help.unwrap_or_else(|| "put facts for several servers into `--facts`".to_owned());
    let text = format!("a fact names the tool `{name}`, which this server lacks; {help}");
    Err(CommandFailure::usage(&spelled_out(&text)).into())
}

/// The policy on stdout and its summary on stderr, or `whole` as JSON.
fn print(found: &Recommendation, whole: &impl Serialize, output: Output) -> Result<(), Failure> {
    if output != Output::Table {
        return out::json(whole);
    }
    out::text(&found.policy)?;
    if found.tools.is_empty() {
        note("Review the policy, then run `tollbook policy apply`.");
        return Ok(());
    }
    summarise(found);
    note(
        "\nSecrets are redacted from all results. Review the policy, then run `tollbook policy \
         apply`.",
    );
    Ok(())
}

/// Prints how each tool is treated, on stderr.
pub(in crate::commands) fn summarise(found: &Recommendation) {
    let rows = found.tools.iter().map(|one| {
        let tool = &one.tool;
        let limit = out::or_dash(one.limit.as_deref());
        let owner = if one.owner_confirms { "owner's " } else { "" };
        let known = if one.known_values { ", unless known" } else { "" };
        let treatment = match &one.unless {
            Some(unless) => format!("{owner}{}, unless {unless}", one.treatment.label()),
            None => [owner, one.treatment.label(), known].concat(),
        };
        vec![
            name_of(tool),
            class_names(&tool.classes),
            treatment,
            limit,
            results_of(tool),
            out::or_dash(Some(&*role_names(&one.roles)).filter(|it| !it.is_empty())),
            one.why.clone(),
        ]
    });
    out::summary(&["tool", "classes", "calls", "limit", "results", "roles", "why"], rows);
}

fn names(all: &[String]) -> String {
    shown(&spelled_out(&all.join(", ")), NAMES_CHARS)
}

fn explain_match(entry: &LibraryMatch) {
    let differences = [
        (&entry.added, "not in the entry, classified by rules"),
        (&entry.changed, "with another definition, classified by the entry and by rules"),
        (&entry.missing, "not listed by this server"),
    ];
    let is_same = differences.iter().all(|(tools, _)| tools.is_empty());
    let verb = if is_same { "match" } else { "differ from" };
    note(&format!("The tools {verb} the library's `{}` ({}).", entry.name, entry.version));
    for (tools, how) in differences.iter().filter(|(tools, _)| !tools.is_empty()) {
        note(&format!("  {} {how}: {}", plural(tools.len(), "tool"), names(tools)));
    }
    entry.notes.iter().for_each(|text| note(text));
}

pub(super) fn library(asked: &LibraryArgs, output: Output) -> Result<Exit, Failure> {
    let Some(name) = &asked.name else {
        return list(output);
    };
    let for_agents = AgentPolicy::all().iter().find(|it| it.name.eq_ignore_ascii_case(name));
    if asked.pull_requests && !for_agents.is_some_and(AgentPolicy::can_allow_pull_requests) {
        return Err(CommandFailure::usage("only `known-risks` takes `--pull-requests`").into());
    }
    if let Some(entry) =
        AgentPolicy::guardrails().iter().find(|it| it.name.eq_ignore_ascii_case(name))
    {
        if asked.tests {
            return print_tests(&entry.name, &entry.cases);
        }
        print_entry(entry.policy(false).map_err(unwritable)?, asked, output)?;
        note("It is a guardrail: apply it, and then see `tollbook guardrail attach`.");
        entry.notes.iter().for_each(|text| note(text));
        return Ok(Exit::Done);
    }
    if let Some(entry) = for_agents {
        if asked.tests {
            return print_tests(&entry.name, &entry.cases);
        }
        let found = match asked.pull_requests {
            true => entry.policy_with_pull_requests(),
            false => entry.policy(asked.read_only),
        };
        print_entry(found.map_err(unwritable)?, asked, output)?;
        note("It is for a hooks server: see `tollbook server add --hooks`.");
        if asked.pull_requests {
            note("A plain `git push` names no branch and passes, so protect `main` on the server.");
        }
        entry.notes.iter().for_each(|text| note(text));
        return Ok(Exit::Done);
    }
    let mut all = LibraryEntry::all().iter();
    let is_named =
        |entry: &&LibraryEntry| entry.name.eq_ignore_ascii_case(name) || entry.package == *name;
    let entry = all.find(is_named).ok_or_else(|| unknown(name))?;
    if asked.tests {
        return print_tests(&entry.name, &entry.cases);
    }
    print_entry(entry.policy(asked.read_only).map_err(unwritable)?, asked, output)?;
    note(&format!("It lists the tools of {} {}.", entry.package, entry.version));
    note(&entry.sandbox_hint());
    entry.notes.iter().for_each(|text| note(text));
    Ok(Exit::Done)
}

fn print_tests(name: &str, cases: &[Value]) -> Result<Exit, Failure> {
    let tests = json!({"policy": format!("{name}.json"), "cases": cases});
    out::text(&format!("{tests:#}\n"))?;
    Ok(Exit::Done)
}

fn print_entry(
    mut found: Recommendation,
    asked: &LibraryArgs,
    output: Output,
) -> Result<(), Failure> {
    if asked.wait {
        found.wait_for_approvals().map_err(unwritable)?;
    }
    print(&found, &found, output)
}

fn library_rows() -> Vec<LibraryRow> {
    let servers = LibraryEntry::all().iter().map(|entry| LibraryRow {
        name: &entry.name,
        title: &entry.title,
        package: &entry.package,
        version: &entry.version,
        tools: entry.tools().len(),
        hosts: entry.hosts.as_deref(),
    });
    let agents =
        AgentPolicy::all().iter().chain(AgentPolicy::guardrails()).map(|entry| LibraryRow {
            name: &entry.name,
            title: &entry.title,
            package: "tollbook",
            version: AgentPolicy::VERSION,
            tools: entry.tool_count(),
            hosts: None,
        });
    servers.chain(agents).collect()
}

fn list(output: Output) -> Result<Exit, Failure> {
    out::list(
        output,
        &library_rows(),
        &["name", "server", "package", "version", "tools"],
        |row| {
            let tools = row.tools.to_string();
            [row.name, row.title, row.package, row.version, &tools].map(str::to_owned).into()
        },
    )?;
    Ok(Exit::Done)
}

fn unknown(name: &str) -> Failure {
    let help = match nearest(name, library_rows().iter().map(|row| row.name)) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "`tollbook policy library` lists all entries".to_owned(),
    };
    Failure::Node {
        code: "TB-LIBRARY-UNKNOWN",
        exit: Exit::NotFound,
        source: format!("the library has no entry `{}`; {help}", shown(name, NAME_CHARS)).into(),
    }
}
