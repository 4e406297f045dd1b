//! `tollbook check`: the external decision points that policies can ask.

use std::mem::take;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use http::Method;

use tollbook_api::{CheckConfig, CheckSample, CheckSamples, CheckStatus, CheckTrial};
use tollbook_audit::verdict::Verdict;
use tollbook_base::text::spelled_out;

use super::destination::done;
use super::policy::text_of;
use super::server::options::read_ca;
use super::{Exit, Failure, NodeArgs, Output, note, out, warn};

const ROUTE: &str = "checks";
const HEADS: [&str; 6] = ["name", "mode", "url", "timeout", "max size", "policies"];

#[derive(Debug, Subcommand)]
pub(super) enum CheckSubcommand {
    /// Register a decision point that speaks the AuthZEN API
    #[command(after_help = "Example:\n  \
        tollbook check add screening --url https://pdp.example.com/access/v1/evaluation")]
    #[command(mut_arg("url", |arg| arg.required(true)))]
    #[expect(clippy::doc_markdown, reason = "this is help text")]
    Add(Box<CheckOptions>),
    /// Change a check's settings
    #[command(after_help = "Example:\n  tollbook check set screening --mode enforce")]
    Set {
        #[command(flatten)]
        options: Box<CheckOptions>,
        /// Remove a setting; repeatable
        #[arg(long, value_name = "SETTING", value_parser = ["credential", "ca", "networks"])]
        without: Vec<String>,
    },
    /// List checks, and the policies that name them
    #[command(alias = "ls", after_help = "Example:\n  tollbook check list")]
    List(NodeArgs),
    /// Show a check's settings
    #[command(after_help = "Example:\n  tollbook check show screening")]
    Show(CheckNameArgs),
    /// Send a sample that the check must allow, and one that it must deny
    ///
    /// A sample is a JSON file with `tool`, and with `arguments` for a call or `texts` for a
    /// result. The bad one is also sent at the size limit. Exits with 3 if a decision is wrong.
    #[command(
        after_help = "Example:\n  tollbook check test screening --good ok.json --bad bad.json"
    )]
    Test {
        #[command(flatten)]
        check: CheckNameArgs,
        /// Sample that the check must allow
        #[arg(long, value_name = "FILE")]
        good: PathBuf,
        /// Sample that the check must deny
        #[arg(long, value_name = "FILE")]
        bad: PathBuf,
    },
    /// Remove a check that no policy names
    #[command(after_help = "Example:\n  tollbook check remove screening")]
    Remove(CheckNameArgs),
}

#[derive(Args, Debug)]
pub(super) struct CheckNameArgs {
    /// Check name
    name: String,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct CheckOptions {
    /// Name that policies use, of at most 32 characters from `a-z 0-9 _ -`
    name: String,
    /// Evaluation endpoint; it needs `https`, unless it is on the same machine
    #[arg(long)]
    url: Option<String>,
    /// Stored credential to send as a bearer token
    #[arg(long, value_name = "NAME")]
    credential: Option<String>,
    /// PEM file of the private CA to trust for it
    #[arg(long, value_name = "FILE")]
    check_ca_file: Option<PathBuf>,
    /// Network that its address must be in, such as `10.0.0.0/8`; repeatable
    #[arg(long = "network", value_name = "CIDR")]
    networks: Vec<String>,
    /// How long a call waits for it, at most `30s`; a new check has `2s`
    #[arg(long, value_name = "TIME")]
    check_timeout: Option<String>,
    /// Size limit of a request, at most `4MiB`; a new check has `256KiB`
    #[arg(long, value_name = "SIZE")]
    max_size: Option<String>,
    /// With `record-only`, its decisions stop nothing; a new check has `enforce`
    #[arg(long, value_parser = ["enforce", "record-only"])]
    mode: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(command: CheckSubcommand, output: Output) -> Result<Exit, Failure> {
    match command {
        CheckSubcommand::Add(mut options) => {
            let client = take(&mut options.node).client()?;
            let existing: Vec<CheckStatus> = client.get(&[ROUTE])?;
            if existing.iter().any(|one| one.name == options.name) {
                let wanted = "a name that no check has; to change it, run `tollbook check set`";
                return Err(Failure::Argument { name: "NAME", found: options.name, wanted });
            }
            let config = options.applied_to(CheckConfig::default())?;
            show(&client.create(&[ROUTE, &options.name], &config)?, output)?;
            note(&format!("next: tollbook check test {} --good FILE --bad FILE", options.name));
        }
        CheckSubcommand::Set { mut options, without } => {
            let client = take(&mut options.node).client()?;
            let path = [ROUTE, &options.name];
            let CheckStatus { revision, settings: mut config, .. } = client.get(&path)?;
            let drops = |setting: &str| without.iter().any(|it| it == setting);
            config.credential.take_if(|_| drops("credential"));
            config.ca.take_if(|_| drops("ca"));
            config.networks.retain(|_| !drops("networks"));
            show(
                &client.replace(Method::PUT, &path, revision, &options.applied_to(config)?)?,
                output,
            )?;
        }
        CheckSubcommand::List(node) => {
            out::list(output, &node.client()?.get::<Vec<CheckStatus>>(&[ROUTE])?, &HEADS, cells)?;
        }
        CheckSubcommand::Show(CheckNameArgs { name, node }) => {
            show(&node.client()?.get(&[ROUTE, &name])?, output)?;
        }
        CheckSubcommand::Test { check: CheckNameArgs { name, node }, good, bad } => {
            let samples = CheckSamples { good: sample(&good)?, bad: sample(&bad)? };
            let trials: Vec<CheckTrial> =
                node.client()?.send(Method::POST, &[ROUTE, &name, "test"], &samples)?;
            return report(&trials, output);
        }
        CheckSubcommand::Remove(CheckNameArgs { name, node }) => {
            done(&node.client()?.delete(&[ROUTE, &name])?, "removed check", output)?;
        }
    }
    Ok(Exit::Done)
}

impl CheckOptions {
    fn applied_to(&self, old: CheckConfig) -> Result<CheckConfig, Failure> {
        Ok(CheckConfig {
            url: self.url.clone().unwrap_or(old.url),
            credential: self.credential.clone().or(old.credential),
            ca: read_ca(self.check_ca_file.as_deref())?.or(old.ca),
            networks: if self.networks.is_empty() { old.networks } else { self.networks.clone() },
            timeout: self.check_timeout.clone().or(old.timeout),
            max_size: self.max_size.clone().or(old.max_size),
            record_only: self.mode.as_ref().map_or(old.record_only, |mode| mode != "enforce"),
        })
    }
}

fn sample(path: &Path) -> Result<CheckSample, Failure> {
    serde_json::from_str(&text_of(path)?)
        .map_err(|error| Failure::File { path: path.to_owned(), source: error.into() })
}

fn cells(check: &CheckStatus) -> Vec<String> {
    let settings = &check.settings;
    let policies = check.policies.join(", ");
    vec![
        check.name.clone(),
        if settings.record_only { "record-only" } else { "enforce" }.to_owned(),
        settings.url.clone(),
        out::or_dash(settings.timeout.as_deref()),
        out::or_dash(settings.max_size.as_deref()),
        out::or_dash(Some(&*policies).filter(|it| !it.is_empty())),
    ]
}

fn show(check: &CheckStatus, output: Output) -> Result<(), Failure> {
    let settings = &check.settings;
    let mut rows = Vec::from_iter(HEADS.into_iter().zip(cells(check)));
    rows.extend(settings.credential.clone().map(|name| ("credential", name)));
    rows.extend(settings.ca.as_ref().map(|_| ("CA", "private".to_owned())));
    rows.extend(settings.networks.iter().map(|it| ("network", it.clone())));
    out::object(output, check, &rows)?;
    if settings.record_only {
        warn("this check stops no call and no result; enforce it with `--mode enforce`");
    }
    Ok(())
}

fn report(trials: &[CheckTrial], output: Output) -> Result<Exit, Failure> {
    let heads = ["sample", "bytes", "decision", "result", "ms", "reason"];
    let printed = out::list(output, trials, &heads, |one| {
        vec![
            one.sample.clone(),
            one.bytes.to_string(),
            one.decision.clone(),
            if one.passed { "ok" } else { "WRONG" }.to_owned(),
            one.duration_us.div_ceil(1000).to_string(),
            spelled_out(&out::or_dash(one.reason.as_deref())),
        ]
    });
    let wrong = trials.iter().filter(|one| !one.passed).count();
    if wrong == 0 && trials.iter().any(|one| one.decision == "failed") {
        warn("large requests fail, so they are denied; lower `--max-size`, or raise the timeout");
    }
    let mut verdict = Verdict::after(trials.len(), "give a good and a bad sample");
    verdict.failed_times(wrong, "wrong decisions", "correct the decision point, or the sample");
    out::verdict(&verdict, printed)
}
