//! `tollbook server sbom` and `tollbook server advisories`.

use std::path::PathBuf;

use clap::Args;

use tollbook_api::{ServerSoftware, SoftwareVersion};
use tollbook_audit::verdict::Verdict;
use tollbook_base::text::plural;
use tollbook_inventory::{
    AdvisoryReport, Ecosystem, InventoryEntry, PackageRelease, check_advisories,
};
use tollbook_verify::progress;

use crate::commands::{Exit, Failure, NodeArgs, Output, out, warn};

const PROGRESS_EVERY_FILES: u64 = 1000;

#[derive(Args, Debug)]
pub(in crate::commands) struct AdvisoriesArgs {
    /// Folder, zip or tar.gz archive, or file with advisories in the OSV format
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Local server whose package you check in another way; repeatable
    #[arg(long, value_name = "NAME")]
    skip: Vec<String>,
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
    let report = check_advisories(&inventory, &args.paths, &mut |files| {
        if files % PROGRESS_EVERY_FILES == 0 {
            progress::step(&format!("reading advisories: {files}"));
        }
    });
    let mut verdict =
        Verdict::after(report.checked.len(), "start a server with an npm or PyPI package");
    verdict.join(Verdict::after(report.advisories, "name a folder or an archive with advisories"));
    let advice = "upgrade each listed package, or contain its server as shown";
    verdict.failed_times(report.matches.len(), "advisories that match a server", advice);
    let advice = "download the advisories again";
    verdict.unchecked_times(report.problem_count, "advisories that cannot be used", advice);
    for it in report.not_checked.iter().filter(|it| !args.skip.contains(&it.server)) {
        // A remote server's software is not on this machine.
        if servers.iter().any(|server| server.server == it.server && server.is_stdio) {
            let advice = format!("check `{0}` in another way, and pass `--skip {0}`", it.server);
            verdict.unchecked(&it.server, advice);
        }
    }
    let printed = match output {
        Output::Json | Output::Jsonl => out::json(&report),
        Output::Table => out::line(verdict.conclusion().name()).and_then(|()| print(&report)),
    };
    out::verdict(&verdict, printed)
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
    let problems = report.problem_count;
    let listed = report.problems.len();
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
