//! The command line: what may be asked, who answers it, and what the program exits with.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, CommandFactory as _, Parser, Subcommand, ValueEnum};
use serde_json::json;

use tollbook_control::dir::Dir;
use tollbook_control::version::{COMMIT, SOFTWARE, VERSION, VERSION_AND_COMMIT};

use crate::client::{AdminClient, NodeLocation};

mod approval;
mod audit;
mod backup;
mod client;
mod cluster;
mod config;
mod confine;
mod connect;
mod console;
mod credential;
mod doctor;
mod failure;
mod findings;
mod grant;
mod init;
mod join;
mod load;
mod manual;
mod out;
mod policy;
mod recover;
mod role;
mod run;
mod seal;
mod server;
mod sso;
mod status;

pub use failure::{Exit, Failure};
pub use out::{note, warn};

/// An MCP gateway with a tamper-evident audit log
#[derive(Debug, Parser)]
#[command(
    name = "tollbook",
    version = VERSION_AND_COMMIT,
    max_term_width = 100,
    subcommand_required = true
)]
struct Cli {
    #[command(subcommand)]
    command: ProgramCommand,
    /// How data is printed on stdout [default: table; of `policy eval`: jsonl]
    #[arg(long, global = true, value_enum, value_name = "FORM")]
    output: Option<OutputForm>,
}

/// How data may be asked for. What only one command has is not in [`Output`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OutputForm {
    /// For people
    Table,
    /// One JSON document
    Json,
    /// One JSON document a line
    Jsonl,
    /// SARIF 2.1.0, of `policy check` only
    #[value(hide = true)]
    Sarif,
}

impl OutputForm {
    /// The form that every command has.
    fn plain(self) -> Result<Output, Failure> {
        match self {
            Self::Table => Ok(Output::Table),
            Self::Json => Ok(Output::Json),
            Self::Jsonl => Ok(Output::Jsonl),
            Self::Sarif => Err(Failure::Argument {
                name: "--output",
                found: "sarif".to_owned(),
                wanted: "`table`, `json` or `jsonl`: only `policy check` has SARIF",
            }),
        }
    }
}

/// How data is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Output {
    /// For people.
    Table,
    /// One JSON document.
    Json,
    /// One JSON document a line.
    Jsonl,
}

#[derive(Debug, Subcommand)]
enum ProgramCommand {
    /// Try it: one node before the built-in sample server
    Dev(run::Dev),
    /// See it: an agent's calls, their verdicts, and the book verified
    Demo(run::Demo),
    /// Make the directory of a new node
    Init(init::Init),
    Join(join::JoinCluster),
    /// Run the node of a directory
    Serve(run::ServeArgs),
    Status(status::StatusArgs),
    Doctor(doctor::DoctorArgs),
    /// Check, show and reload a node's configuration
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Open a node's console in the browser
    Console(console::OpenConsole),
    /// Upstream MCP servers
    #[command(subcommand)]
    Server(server::ServerCommand),
    /// Who may call which server, by which policy
    #[command(subcommand)]
    Grant(grant::GrantCommand),
    /// Credentials of servers, which the gate keeps
    #[command(subcommand)]
    Credential(credential::CredentialCommand),
    /// What AI clients are configured with
    #[command(subcommand)]
    Client(client::Clients),
    /// People, with their grants and credentials
    #[command(subcommand, alias = "owner")]
    User(credential::Owners),
    /// People with a role on the admin plane
    #[command(subcommand, alias = "admin")]
    Role(role::Admins),
    /// Calls and changes that wait for a person
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    /// Show or set which changes need two-person approval
    TwoPerson(policy::two_person::SetSecondPerson),
    /// People who sign in with their company account
    #[command(subcommand, alias = "sign-in")]
    Sso(sso::SignIns),
    /// The keys that seal credentials
    #[command(subcommand)]
    Seal(seal::SealCommand),
    /// The nodes that keep one book
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Copies of book and state, and a new cluster from one
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    Recover(recover::Recover),
    /// Rules for calls
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// The book
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    Connect(connect::Connect),
    /// Measure any MCP endpoint under load
    #[command(subcommand)]
    Load(load::Load),
    #[command(hide = true)]
    Confine(confine::ConfineArgs),
    Completion(manual::CompletionArgs),
    Man(manual::ManArgs),
    /// Print the version and the commit
    Version,
}

/// Which node a command talks to.
#[derive(Args, Debug, Default)]
struct NodeArgs {
    /// Directory of the node; it holds the address and the admin token [env: `TOLLBOOK_DIR`]
    #[arg(long, value_name = "D")]
    dir: Option<PathBuf>,
    /// Address of the node's admin listener, as `http://127.0.0.1:7301` [env: `TOLLBOOK_ADDR`]
    #[arg(long, value_name = "URL")]
    addr: Option<String>,
    /// File that holds an admin token [env: `TOLLBOOK_TOKEN_FILE`]
    #[arg(long, value_name = "F")]
    token_file: Option<PathBuf>,
    /// PEM file of the CA that issued the certificate at --addr [env: `TOLLBOOK_CA_FILE`]
    #[arg(long, value_name = "F")]
    ca_file: Option<PathBuf>,
}

impl NodeArgs {
    fn location(&self) -> NodeLocation {
        NodeLocation {
            dir: self.dir.clone(),
            addr: self.addr.clone(),
            token_file: self.token_file.clone(),
            ca_file: self.ca_file.clone(),
        }
    }

    fn client(self) -> Result<AdminClient, Failure> {
        Ok(AdminClient::find(&self.location(), |name| {
            std::env::var_os(name)
        })?)
    }

    /// The node's data directory, unless the node is named by its address.
    fn local_dir(&self) -> Option<Dir> {
        let place = self.location().completed(|name| std::env::var_os(name));
        place.dir.map(Dir::at)
    }

    /// Whether a flag or a variable names a directory.
    fn names_dir(&self) -> bool {
        self.dir.is_some() || std::env::var_os("TOLLBOOK_DIR").is_some()
    }
}

/// Reads a flag that is one of a few words.
fn one_of<T: Copy + Send + Sync + 'static, const N: usize>(
    all: [T; N],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(all.map(name)).try_map(move |given| {
        all.into_iter()
            .find(|one| name(*one) == given)
            .ok_or("it is none of the words")
    })
}

/// Runs one command line; the first argument is the program's name.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let cli = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli,
        Err(error) => return usage(&error),
    };
    match run(cli.command, cli.output) {
        Ok(exit) => exit.into(),
        Err(failure) => failure.report(),
    }
}

fn run(command: ProgramCommand, asked: Option<OutputForm>) -> Result<Exit, Failure> {
    let form = asked.unwrap_or(OutputForm::Table);
    match command {
        ProgramCommand::Dev(dev) => run::dev(dev),
        ProgramCommand::Demo(demo) => run::demo(&demo),
        ProgramCommand::Init(init) => init::run(init, form.plain()?),
        ProgramCommand::Join(join) => join::run(join, form.plain()?),
        ProgramCommand::Serve(serve) => run::serve(serve),
        ProgramCommand::Status(asked) => status::run(asked, form.plain()?),
        ProgramCommand::Doctor(asked) => doctor::run(asked, form.plain()?),
        ProgramCommand::Config(command) => config::run(command, form.plain()?),
        ProgramCommand::Console(asked) => console::run(asked, form.plain()?),
        ProgramCommand::Server(server) => server::run(server, form.plain()?),
        ProgramCommand::Grant(grant) => grant::run(grant, form.plain()?),
        ProgramCommand::Credential(command) => credential::run(command, form.plain()?),
        ProgramCommand::Client(command) => client::run(command, form.plain()?),
        ProgramCommand::User(command) => credential::owner(command, form.plain()?),
        ProgramCommand::Role(command) => role::run(command, form.plain()?),
        ProgramCommand::Approval(command) => approval::run(command, form.plain()?),
        ProgramCommand::TwoPerson(asked) => policy::two_person::run(asked, form.plain()?),
        ProgramCommand::Sso(command) => sso::run(command, form.plain()?),
        ProgramCommand::Seal(command) => seal::run(command, form.plain()?),
        ProgramCommand::Cluster(cluster) => cluster::run(cluster, form.plain()?),
        ProgramCommand::Backup(backup) => backup::run(backup, form.plain()?),
        ProgramCommand::Recover(recover) => recover::run(&recover),
        ProgramCommand::Policy(policy) => policy::run(policy, form, asked),
        ProgramCommand::Audit(audit) => audit::run(audit, form.plain()?),
        ProgramCommand::Connect(asked) => connect::run(&asked),
        ProgramCommand::Load(load) => load::run(load, form.plain()?),
        ProgramCommand::Confine(given) => confine::run(given),
        ProgramCommand::Completion(asked) => manual::completion(&asked, Cli::command()),
        ProgramCommand::Man(asked) => manual::man(asked, Cli::command()),
        ProgramCommand::Version => version(form.plain()?),
    }
}

fn version(output: Output) -> Result<Exit, Failure> {
    match output {
        Output::Table => out::line(SOFTWARE)?,
        Output::Json | Output::Jsonl => {
            let about = json!({ "name": "tollbook", "version": VERSION, "commit": COMMIT });
            out::json(&about)?;
        }
    }
    Ok(Exit::Done)
}

/// What clap answers by itself: help and version on stdout, everything else is a usage error.
fn usage(error: &clap::Error) -> ExitCode {
    let text = error.render().to_string();
    if !error.use_stderr() {
        return match out::text(&text) {
            Ok(()) => Exit::Done.into(),
            Err(failure) => failure.report(),
        };
    }
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    note(&format!("error[TB-USAGE]: {}", text.trim_end()));
    Exit::Usage.into()
}
