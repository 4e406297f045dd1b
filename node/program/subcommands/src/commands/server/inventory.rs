//! `tollbook server sbom` and `tollbook server advisories`.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;

use clap::Args;

use tollbook_api::{ServerSoftware, SoftwareVersion};
use tollbook_base::text::plural;
use tollbook_inventory::{
    AdvisoryReport, Ecosystem, InventoryEntry, PackageRelease, check_advisories,
};

use crate::commands::{Exit, Failure, NodeArgs, Output, out, warn};

const PROGRESS_EVERY_FILES: u64 = 1000;

#[derive(Args, Debug)]
pub(in crate::commands) struct AdvisoriesArgs {
    /// Folder, zip or tar.gz archive, or file with advisories in the OSV format
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn sbom(node: NodeArgs) -> Result<(), Failure> {
    out::json(&node.client()?.get::<serde_json::Value>(&["inventory", "sbom"])?)
}

pub(super) fn advisories(args: AdvisoriesArgs, output: Output) -> Result<Exit, Failure> {
    let servers: Vec<ServerSoftware> = args.node.client()?.get(&["inventory"])?;
    let inventory = Vec::from_iter(servers.iter().flat_map(|server| {
        server.current_versions().map(|version| InventoryEntry {
            server: server.server.clone(),
            release: release(server, version),
        })
    }));
    let show = |text: &str| {
        if io::stderr().is_terminal() {
            drop(write!(io::stderr(), "\r\x1b[K{text}"));
        }
    };
    let report = check_advisories(&inventory, &args.paths, &mut |files| {
        if files % PROGRESS_EVERY_FILES == 0 {
            show(&format!("reading advisories: {files}"));
        }
    });
    show("");
    let exit = match (report.matches.len(), report.problem_count) {
        (0, 0) => Exit::Done,
        (0, _) => Exit::Inconclusive,
        (_, _) => Exit::Negative,
    };
    let printed = match output {
        Output::Json | Output::Jsonl => out::json(&report),
        Output::Table => print(&report),
    };
    out::verdict(exit, printed)
}

fn release(
    server: &ServerSoftware,
    version: Option<&SoftwareVersion>,
) -> Result<PackageRelease, &'static str> {
    if !server.is_stdio {
        return Err("it is a remote server");
    }
    let version = version.ok_or("it has not started yet")?;
    let package = version.package.as_ref().ok_or("its package is unknown")?;
    let ecosystem = Ecosystem::from_name(&package.ecosystem);
    let ecosystem = ecosystem.filter(|it| *it != Ecosystem::Executable);
    Ok(PackageRelease {
        ecosystem: ecosystem.ok_or("it is not an npm or PyPI package")?,
        name: package.name.clone(),
        version: package.version.clone().ok_or("its package has no version")?,
    })
}

fn print(report: &AdvisoryReport) -> Result<(), Failure> {
    for problem in &report.problems {
        let file = problem.file.as_ref().map(|file| format!("`{file}`: "));
        warn(&(file.unwrap_or_default() + &problem.message));
    }
    for it in &report.matches {
        out::line(&format!("{}: {} {} ({})", it.server, it.package, it.version, it.ecosystem))?;
        let ids = [std::slice::from_ref(&it.id), &it.aliases].concat().join(", ");
        for (label, value) in [
            ("advisory", &*ids),
            ("severity", it.severity.as_deref().unwrap_or("not stated")),
            ("summary", it.summary.as_deref().unwrap_or("not stated")),
            ("fixed in", it.fixed.as_deref().unwrap_or("no known version")),
            ("contain", &it.lock),
        ] {
            out::line(&format!("  {label:10}{value}"))?;
        }
        out::line("")?;
    }
    for it in &report.not_checked {
        out::line(&format!("not checked: {}: {}", it.server, it.reason))?;
    }
    let (problems, listed) = (report.problem_count, report.problems.len());
    if problems > 0 {
        let first = (problems > listed).then(|| format!(", of which {listed} are listed"));
        let problems = plural(problems, "problem") + &first.unwrap_or_default();
        out::line(&format!("the result is incomplete because of {problems}"))?;
    }
    out::line(&format!(
        "matches: {}; servers checked: {}; advisories read: {}; newest advisory: {}",
        report.matches.len(),
        report.checked.len(),
        report.advisories,
        out::or_dash(report.newest.as_deref()),
    ))?;
    out::line("dependencies are not covered, only each server's own package")
}
