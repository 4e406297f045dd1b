//! `tollbook policy`: defines the policy commands, and implements those that manage a node's
//! policies.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;

use tollbook_api::{self as api, Finding, PolicyApplied, PolicyRevision, PolicyText};
use tollbook_audit::text_files::without_mark;
use tollbook_policy::limits::POLICY_BYTES;
use tollbook_upstream::text_files;

pub(super) use self::call::text_of;
use super::text_file::decode_file;
use super::{Exit, Failure, NodeArgs, Output, OutputForm, findings, note, out};
use crate::client::ClientError;

pub(super) mod call;
mod cedar;
mod check;
mod diff;
mod eval;
mod facts;
mod fmt;
pub(super) mod generated;
mod learn;
pub(super) mod recommend;
mod replay;
mod schema;
mod shadow;
mod test;
mod trace;
pub(super) mod two_person;
mod uncompared;

/// The most bytes read of an input file, or of one call in a file of calls.
const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Subcommand)]
pub(super) enum PolicyCommand {
    /// Create or update a policy; it takes effect for all grants that use it
    ///
    /// Exits with 3 if the policy has errors, and 75 if the change needs two-person approval.
    #[command(after_help = "Examples:\n  \
        tollbook policy apply refunds refunds.json\n  \
        tollbook policy apply refunds draft.json --shadow")]
    Apply {
        #[command(flatten)]
        policy: Apply,
        /// Only evaluate and record it beside the active revision; see `policy shadow`
        #[arg(long)]
        shadow: bool,
    },
    /// Accept that a restore has lost a mark, so that its rules pass calls again
    ///
    /// Calls from before the restore can then be repeated. `tollbook status` names the lost marks.
    /// Under two-person approval, this needs an approver, and the command exits with 75.
    #[command(after_help = "Example:\n  tollbook policy reset-mark paid")]
    ResetMark {
        /// The mark's name in the policies
        name: String,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Print a default-deny policy for a server's tools
    ///
    /// The policy goes to stdout, and a summary of what each tool may do to stderr.
    #[command(after_help = "Examples:\n  \
        tollbook policy recommend github > github.json\n  \
        tollbook policy recommend --tools tools.json --read-only")]
    Recommend(recommend::RecommendArgs),
    /// List the ready policies for widely used servers, or print one (offline)
    #[command(after_help = "Examples:\n  \
        tollbook policy library\n  \
        tollbook policy library github > github.json\n  \
        tollbook policy library github --tests > github.test.json")]
    Library(recommend::LibraryArgs),
    /// Show what each tool can do: read, write, destroy, execute, send, money, secret (offline)
    #[command(after_help = "Example:\n  tollbook policy classify --tools tools.json --output json")]
    Classify(recommend::ClassifyArgs),
    /// Print the smallest policy that allows the calls in the audit log
    ///
    /// Only the role `auditor` can learn the values of arguments. Exits with 4 if no call matches,
    /// if the arguments of some calls could not be read, or if a policy cannot list a call's tool
    /// or method.
    #[command(after_help = "Example:\n  \
        tollbook policy learn --server shop --since 30d --token-file auditor.token > learned.json")]
    Learn(Box<learn::LearnArgs>),
    /// Show what a shadow policy would change, or enforce it
    ///
    /// Exits with 4 if there is no call, a call is inconclusive or was not evaluated, the report
    /// stops after 45 seconds, or the shadow changes a field that calls cannot show, such as
    /// `results`. Exits with 75 if a change needs two-person approval.
    #[command(after_help = "Examples:\n  \
        tollbook policy shadow refunds\n  \
        tollbook policy shadow refunds --enforce")]
    Shadow(shadow::ShadowArgs),
    /// Translate a policy to Cedar (offline)
    ///
    /// Calls that depend on what Cedar cannot express are denied, and a warning names the place.
    /// That includes a denied text, because Cedar cannot match its other spellings.
    #[command(after_help = "Example:\n  \
        tollbook policy export --cedar refunds.json --tools tools.json --out cedar")]
    Export(cedar::PolicyExportArgs),
    /// Translate Cedar policies to a policy (offline)
    ///
    /// Calls that depend on what a policy cannot express are denied, and a warning names the place.
    #[command(
        after_help = "Example:\n  tollbook policy import --cedar policies.cedar > refunds.json"
    )]
    Import(cedar::PolicyImportArgs),
    /// Submit a policy change for another user to approve
    ///
    /// Needs only the approver role. Prints the request ID and exits with 75.
    #[command(after_help = "Example:\n  \
        tollbook policy propose refunds refunds.json --token-file ben.token")]
    Propose(Apply),
    /// Dry-run a draft policy on recorded calls
    ///
    /// Arguments can be evaluated only if they were captured; see `tollbook audit capture`. Exits
    /// with 4 if there is no call, a call is inconclusive, the replay stops after 45 seconds or
    /// 1,000,000 calls, or the draft changes a field that tool calls cannot show, such as `results`
    /// or `methods`.
    #[command(after_help = "Example:\n  tollbook policy replay refunds draft.json --since 1d")]
    Replay(replay::Replay),
    /// List policies
    #[command(after_help = "Example:\n  tollbook policy list")]
    #[command(alias = "ls")]
    List(PolicyListArgs),
    /// Print a policy as it was applied
    #[command(after_help = "Example:\n  tollbook policy show refunds > refunds.json")]
    #[command(alias = "get")]
    Show {
        #[command(flatten)]
        policy: PolicyShowArgs,
        /// Revision to print, from `policy history` [default: the active one]
        #[arg(long, value_name = "N")]
        revision: Option<u64>,
    },
    /// Apply an earlier revision of a policy again, as a new revision
    ///
    /// The last 20 revisions are retained. Exits with 75 if the change needs two-person approval.
    #[command(after_help = "Examples:\n  \
        tollbook policy rollback refunds\n  \
        tollbook policy rollback refunds --revision 3")]
    Rollback {
        #[command(flatten)]
        policy: PolicyShowArgs,
        /// Revision to apply, from `policy history` [default: the one before the active one]
        #[arg(long, value_name = "N")]
        revision: Option<u64>,
    },
    /// List the revisions of a policy, with their authors
    #[command(after_help = "Example:\n  tollbook policy history refunds")]
    History(PolicyShowArgs),
    /// Remove a policy that no active grant uses
    #[command(after_help = "Example:\n  tollbook policy remove refunds")]
    Remove(PolicyShowArgs),
    /// Check policy files for errors and warnings (offline)
    ///
    /// Warnings are reported once a file has no errors. Exits with 3 if there are errors.
    /// `--output sarif` prints SARIF 2.1.0.
    #[command(after_help = "Example:\n  tollbook policy check --deny-warnings policies/*.json")]
    Check(check::PolicyCheckArgs),
    /// Evaluate calls against a policy file (offline)
    ///
    /// Prints one line of JSON per call, unless you pass `--output table`. Limit counters start at
    /// zero and accumulate across calls. Exits with 3 if the policy has errors or any call is
    /// denied or malformed, and with 4 if a --jsonl file has no call.
    #[command(after_help = "Example:\n  \
        tollbook policy eval --policy refunds.json --call call.json --trace --output table")]
    Eval(eval::Eval),
    /// Run policy test files (offline)
    ///
    /// A test file names a `policy` and lists `cases`, each with a `name`, a `call` and the
    /// decision to `expect`. Exits with 3 if a test fails or --require-coverage is not met, 2 if a
    /// file is invalid, and 4 if there is no test case.
    #[command(after_help = "Example:\n  \
        tollbook policy test refunds.test.json --junit refunds.xml --require-coverage")]
    Test(test::PolicyTestArgs),
    /// Compare a policy file with another, or with the active revision, by their effect
    ///
    /// Each change is marked `loosens` (can only allow more), `tightens` (can only deny more),
    /// `changes` (may do either) or `neutral`. Exits with 2 if a policy has errors. With --calls,
    /// exits with 3 if NEW allows a call that OLD denies, or else with 4 if a call is unreadable or
    /// there are none.
    #[command(after_help = "Examples:\n  \
        tollbook policy diff refunds draft.json\n  \
        tollbook policy diff refunds.json draft.json --calls calls.jsonl")]
    Diff(diff::Diff),
    /// Format policy files (offline)
    ///
    /// Only whitespace and the order of fields change, so the digest stays the same. A file with
    /// errors is left unchanged, and the command exits with 3.
    #[command(after_help = "Examples:\n  \
        tollbook policy fmt policies/*.json\n  \
        tollbook policy fmt --check policies/*.json")]
    Fmt(fmt::Fmt),
    /// Print the JSON Schema of policies, for editors (offline)
    ///
    /// Refer to it in a policy's `$schema` field. `policy check` also finds errors that the schema
    /// cannot, such as invalid patterns.
    #[command(after_help = "Example:\n  tollbook policy schema > policy.schema.json")]
    Schema(schema::PolicySchemaArgs),
}

#[derive(Args, Debug)]
pub(super) struct Apply {
    /// Policy name, which grants refer to
    name: String,
    /// Policy file, in JSON
    file: PathBuf,
    /// Accept rules that name no tool or argument that the server lists
    #[arg(long)]
    unlisted: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct PolicyListArgs {
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct PolicyShowArgs {
    /// Policy name
    name: String,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Clone, Copy, Debug)]
enum ApplyAs {
    Active,
    Proposal,
    Shadow,
}

/// The JSON output for an applied policy.
#[derive(Serialize)]
struct AppliedPolicy {
    name: String,
    revision: u64,
    digest: String,
}

fn reset_mark(name: &str, node: NodeArgs, output: Output) -> Result<Exit, Failure> {
    let mark: tollbook_api::LostMark = node.client()?.delete(&["lost-marks", name])?;
    match output {
        Output::Table => out::line(&format!("the rules on `{}` pass calls again", mark.name))?,
        Output::Json | Output::Jsonl => out::json(&mark)?,
    }
    Ok(Exit::Done)
}

/// `asked` is the `--output` flag, if given; `form` is the same with its default applied.
pub(super) fn run(
    policy: PolicyCommand,
    form: OutputForm,
    asked: Option<OutputForm>,
) -> Result<Exit, Failure> {
    match policy {
        PolicyCommand::Apply { policy, shadow: false } => {
            apply(policy, ApplyAs::Active, form.plain()?)
        }
        PolicyCommand::Apply { policy, shadow: true } => {
            apply(policy, ApplyAs::Shadow, form.plain()?)
        }
        PolicyCommand::Propose(policy) => apply(policy, ApplyAs::Proposal, form.plain()?),
        PolicyCommand::Recommend(asked) => recommend::run(asked, form.plain()?),
        PolicyCommand::Library(asked) => recommend::library(&asked, form.plain()?),
        PolicyCommand::Classify(asked) => recommend::classify(&asked, form.plain()?),
        PolicyCommand::Learn(asked) => learn::run(*asked, form.plain()?),
        PolicyCommand::Shadow(asked) => shadow::run(asked, form.plain()?),
        PolicyCommand::Export(asked) => cedar::export(&asked, form.plain()?),
        PolicyCommand::Import(asked) => cedar::import(&asked, form.plain()?),
        PolicyCommand::Replay(asked) => replay::run(asked, form.plain()?),
        PolicyCommand::ResetMark { name, node } => reset_mark(&name, node, form.plain()?),
        PolicyCommand::List(PolicyListArgs { node }) => list(node, form.plain()?),
        PolicyCommand::Show { policy, revision } => show(policy, revision, form.plain()?),
        PolicyCommand::Rollback { policy, revision } => rollback(policy, revision, form.plain()?),
        PolicyCommand::History(PolicyShowArgs { name, node }) => {
            let output = form.plain()?;
            let policy: api::Policy = node.client()?.get(&["policies", &name])?;
            history(policy, output)?;
            Ok(Exit::Done)
        }
        PolicyCommand::Remove(PolicyShowArgs { name, node }) => {
            let output = form.plain()?;
            let policy: api::Policy = node.client()?.delete(&["policies", &name])?;
            match output {
                Output::Table => out::line(&format!("removed {}", policy.name))?,
                Output::Json | Output::Jsonl => out::json(&policy)?,
            }
            Ok(Exit::Done)
        }
        PolicyCommand::Check(check) => check::run(&check, form),
        PolicyCommand::Eval(eval) => eval::run(&eval, asked.map(OutputForm::plain).transpose()?),
        PolicyCommand::Test(test) => test::run(&test, form.plain()?),
        PolicyCommand::Diff(diff) => diff::run(diff, form.plain()?),
        PolicyCommand::Fmt(fmt) => fmt::run(&fmt),
        PolicyCommand::Schema(_) => schema::run(form.plain()?),
    }
}

fn list(node: NodeArgs, output: Output) -> Result<Exit, Failure> {
    let policies: Vec<api::Policy> = node.client()?.get(&["policies"])?;
    let heads = ["name", "revision", "digest", "applied", "shadow"];
    out::list(output, &policies, &heads, |policy| {
        vec![
            policy.name.clone(),
            policy.revision.to_string(),
            policy.digest.clone(),
            policy.applied.clone(),
            format!("{:.12}", out::or_dash(policy.shadow.as_deref())),
        ]
    })?;
    Ok(Exit::Done)
}

/// Prints a policy's revisions, with the active one last.
fn history(policy: api::Policy, output: Output) -> Result<(), Failure> {
    let api::Policy {
        name: _,
        revision,
        digest,
        applied,
        author,
        author_label,
        text: _,
        shadow: _,
        team: _,
        mut past,
    } = policy;
    let is_text_dropped = false;
    past.push(PolicyRevision { revision, digest, applied, author, author_label, is_text_dropped });
    out::list(output, &past, &["revision", "digest", "applied", "author"], |one| {
        vec![
            one.revision.to_string(),
            one.digest.clone(),
            one.applied.clone(),
            out::or_dash(one.author.as_deref()),
        ]
    })
}

fn apply(apply: Apply, kind: ApplyAs, output: Output) -> Result<Exit, Failure> {
    let text = read_text(&apply.file)?;
    let client = apply.node.client()?.with_unlisted(apply.unlisted);
    let file = apply.file.display().to_string();
    let shown = |finding: &Finding| note(findings::render(&file, &text, finding).trim_end());
    // Check an oversized policy locally, because the node would only reject the body's size.
    if text.len() > POLICY_BYTES
        && let Err(found) = tollbook_policy::check(&text)
    {
        api_all(&found).iter().for_each(shown);
        return Ok(Exit::Negative);
    }
    let rejected = |error: &ClientError| {
        if let ClientError::Problem(problem) = error {
            problem.findings.iter().for_each(shown);
        }
    };
    let name = &*apply.name;
    let body = text.clone();
    let applied = match kind {
        ApplyAs::Active => client.put_text::<PolicyApplied>(&["policies", name], None, body),
        ApplyAs::Proposal => {
            client.with(http::Method::POST, &["policies", name, "proposals"], None, body.into())
        }
        ApplyAs::Shadow => {
            let applied = client.put_text(&["policies", name, "shadow"], None, body);
            let applied: api::Shadow = applied.inspect_err(rejected)?;
            applied.warnings.iter().for_each(shown);
            note(&format!(
                "it is not enforced; `tollbook policy shadow {name}` shows what it would change"
            ));
            return shadow::print(&applied, "applied the shadow of", output);
        }
    };
    let applied = applied.inspect_err(rejected)?;
    applied.warnings.iter().for_each(shown);
    report(applied, output)
}

fn show(asked: PolicyShowArgs, revision: Option<u64>, output: Output) -> Result<Exit, Failure> {
    let client = asked.node.client()?;
    let name = &asked.name;
    let mut policy: api::Policy = client.get(&["policies", name])?;
    if let Some(revision) = revision.filter(|revision| *revision != policy.revision) {
        let old: PolicyText =
            client.get(&["policies", name, "revisions", &revision.to_string()])?;
        let past =
            std::mem::take(&mut policy.past).into_iter().find(|one| one.revision == revision);
        (policy.applied, policy.author, policy.author_label) =
            past.map(|one| (one.applied, one.author, one.author_label)).unwrap_or_default();
        (policy.revision, policy.digest, policy.text) = (revision, old.digest, Some(old.text));
    }
    match output {
        Output::Table => {
            let text = policy.text.as_deref().unwrap_or_default();
            let text = without_mark(text).trim_end();
            out::text(&format!("{text}\n"))?;
        }
        Output::Json | Output::Jsonl => out::json(&policy)?,
    }
    Ok(Exit::Done)
}

fn rollback(asked: PolicyShowArgs, revision: Option<u64>, output: Output) -> Result<Exit, Failure> {
    let client = asked.node.client()?;
    let name = &asked.name;
    let active: api::Policy = client.get(&["policies", name])?;
    let revision = revision.or_else(|| Some(active.past.last()?.revision));
    let revision = revision.ok_or_else(|| Failure::Argument {
        name: "NAME",
        found: name.clone(),
        wanted: "a policy that has an earlier revision; see `tollbook policy history`",
    })?;
    let old: PolicyText = client.get(&["policies", name, "revisions", &revision.to_string()])?;
    // A rollback is often urgent, and its rules have been active before.
    let client = client.with_unlisted(true);
    let applied: PolicyApplied =
        client.put_text(&["policies", name], Some(active.revision), old.text)?;
    for finding in applied.warnings.iter().filter(|it| tollbook_policy::lets_calls_pass(&it.code)) {
        super::warn(&format!("line {}: {}", finding.line, finding.message));
    }
    report(applied, output)
}

fn report(applied: PolicyApplied, output: Output) -> Result<Exit, Failure> {
    let PolicyApplied { name, revision, digest, changed, warnings: _, request } = applied;
    if let Some(request) = request {
        return two_person::waits(&request, output);
    }
    match output {
        Output::Table => {
            let what = if changed { "applied" } else { "unchanged:" };
            out::line(&format!("{what} {name} revision {revision} digest {digest}"))?;
        }
        Output::Json | Output::Jsonl => {
            out::json(&AppliedPolicy { name, revision, digest })?;
        }
    }
    Ok(Exit::Done)
}

fn api_all(findings: &[tollbook_policy::Finding]) -> Vec<Finding> {
    findings.iter().map(Finding::from).collect()
}

/// Reads a policy file. An oversized file is read only far enough for the parser to report its
/// size.
fn read_text(path: &Path) -> Result<String, Failure> {
    decode_file(path, &read_bytes(path)?)
}

/// Reads the bytes for [`read_text`].
fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    let failed = |source| Failure::File { path: path.to_owned(), source };
    // UTF-16 takes up to twice as many bytes, and a few more show that the file is too large.
    let limit = 2 * (POLICY_BYTES as u64 + 4);
    read_limited(File::open(path).map_err(failed)?, limit).map_err(failed)
}

/// Reads at most `limit` bytes. The cut may split a character, so a longer file is made valid text:
/// its parser then reports its size, and not its encoding.
fn read_limited(source: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut source = source.take(limit);
    source.read_to_end(&mut bytes)?;
    if source.limit() == 0 {
        return Ok(text_files::decode_lossy(&bytes).replace('\0', " ").into_bytes());
    }
    Ok(bytes)
}

/// Standard input for `-`, else a file.
fn open(path: &Path) -> Result<Box<dyn BufRead>, Failure> {
    if path == Path::new("-") {
        return Ok(Box::new(BufReader::new(io::stdin())));
    }
    let file = File::open(path);
    let file = file.map_err(|source| Failure::File { path: path.to_owned(), source })?;
    Ok(Box::new(BufReader::new(file)))
}
