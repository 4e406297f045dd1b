//! The server that `tollbook dev` protects, from a command line as its README would give it.

use std::env;
use std::path::Path;

use clap::{ArgGroup, Args};

use tollbook_api::{HeaderReference, ServerNew, StdioOptions, StdioSandbox};
use tollbook_authoring::library::LibraryEntry;
use tollbook_verify::failure::CommandFailure;

use super::workspace::{self, UserSetting};
use crate::commands::server::oauth::SignInArgs;
use crate::commands::server::sandbox::StdioSandboxArgs;
use crate::commands::server::{header, variable};
use crate::commands::{Failure, note};

/// Commands whose own name says nothing about the server.
const LAUNCHERS: [&str; 10] =
    ["bash", "bunx", "node", "npx", "python", "python3", "run", "sh", "uv", "uvx"];
const NAME_CHARS: usize = 40;

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("own_server").args(["url", "command"])))]
#[command(mut_group("StdioSandboxArgs", |group| group.requires("command")))]
#[command(mut_group("SignInArgs", |group| group.requires("url")))]
pub(super) struct DevServerArgs {
    /// URL of an HTTP server
    #[arg(value_name = "URL")]
    url: Option<String>,
    /// Name of the server and its policy [default: from the command or the URL]
    #[arg(long, value_name = "SERVER", requires = "own_server")]
    server: Option<String>,
    /// Deny every tool that changes something
    #[arg(long, requires = "own_server")]
    read_only: bool,
    /// Header for the HTTP server, with a reference to its value; repeatable
    #[arg(long = "header", value_name = "NAME: env:VAR|file:PATH", value_parser = header)]
    #[arg(requires = "url")]
    headers: Vec<HeaderReference>,
    /// Send credentials to the HTTP server although it is on another machine and has no TLS
    #[arg(long, requires = "url")]
    plain_http: bool,
    #[command(flatten)]
    sign_in: SignInArgs,
    /// Variable for the command: a secret from your environment, or a plain value; repeatable
    #[arg(long = "env", value_name = "NAME|NAME=VALUE", value_parser = own_variable)]
    #[arg(requires = "command")]
    environment: Vec<HeaderReference>,
    /// Directory that the command may write to, beside its own home; repeatable
    #[arg(long = "write", value_name = "DIR", requires = "command")]
    writes: Vec<String>,
    /// Host that the command can reach (`HOST[:PORT]`, `*.DOMAIN`), `none`, `observe` for all
    /// public hosts, or `any`; repeatable [default: the hosts of its library entry, or `observe`]
    #[arg(long = "network", value_name = "HOST|none|observe|any", requires = "command")]
    hosts: Vec<String>,
    #[command(flatten)]
    sandbox: StdioSandboxArgs,
    /// Command and arguments of a stdio server; no shell is used
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

fn own_variable(text: &str) -> Result<HeaderReference, &'static str> {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match text.split_once('=').filter(|(name, _)| is_name(name)) {
        Some((name, value)) => Ok(plain_variable(name, value)),
        None if is_name(text) => {
            Ok(HeaderReference { name: text.to_owned(), from: format!("env:{text}") })
        }
        None => variable(text),
    }
}

fn plain_variable(name: &str, value: &str) -> HeaderReference {
    HeaderReference { name: name.to_owned(), from: format!("text:{value}") }
}

/// A server to add to the directory, or to replace the one with its name.
pub(super) struct GivenServer {
    pub(super) request: ServerNew,
    pub(super) read_only: bool,
    pub(super) sign_in: SignInArgs,
}

impl DevServerArgs {
    /// `None` without a URL or a command.
    pub(super) fn into_given(mut self) -> Result<Option<GivenServer>, Failure> {
        if self.url.is_none() && self.command.is_empty() {
            return Ok(None);
        }
        let read_only = self.read_only;
        let sign_in = std::mem::take(&mut self.sign_in);
        Ok(Some(GivenServer { request: self.into_request()?, read_only, sign_in }))
    }

    fn into_request(mut self) -> Result<ServerNew, Failure> {
        let usage = |text: String| Failure::from(CommandFailure::usage(&text));
        if self.url.as_ref().is_some_and(|url| !url.contains("://")) {
            let text = "put `--` before a command, or begin a URL with `https://` or `http://`";
            return Err(usage(text.to_owned()));
        }
        for reference in self.environment.iter().chain(&self.headers) {
            let name = reference.from.strip_prefix("env:");
            if let Some(name) = name.filter(|name| env::var_os(name).is_none()) {
                return Err(usage(format!("the variable `{name}` is not set; export it first")));
            }
        }
        let name = self.server.take().unwrap_or_else(|| self.guessed_name());
        if self.url.is_some() {
            return Ok(ServerNew {
                name,
                url: self.url,
                headers: self.headers,
                plain_http: self.plain_http.then_some(true),
                ..Default::default()
            });
        }
        let directory = |path: &String| {
            let text = || usage(format!("`{path}` does not exist; create it, or correct the path"));
            absolute(path).ok_or_else(text)
        };
        let mut sandbox = self.sandbox.of_new_server(self.hosts).unwrap_or_default();
        sandbox.directory = Some(match &sandbox.directory {
            Some(path) => directory(path)?,
            None => workspace::current_directory()?,
        });
        let is_open = sandbox.reads == Some(StdioSandbox::any());
        let named = sandbox.read_limit().unwrap_or_default().iter().map(directory);
        let mut reads = named.collect::<Result<Vec<_>, _>>()?;
        for UserSetting { name, value, readable } in workspace::settings() {
            if self.environment.iter().all(|given| given.name != name) {
                self.environment.push(plain_variable(name, &value));
                reads.extend(readable.filter(|path| !reads.contains(path)));
            }
        }
        if !is_open {
            sandbox.reads = Some(reads);
        }
        self.writes.iter().try_for_each(|path| create_missing(path))?;
        let stdio = StdioOptions {
            command: self.command,
            environment: self.environment,
            writes: self.writes.iter().map(directory).collect::<Result<_, _>>()?,
        };
        Ok(ServerNew { name, stdio: Some(stdio), sandbox: Some(sandbox), ..ServerNew::default() })
    }

    fn guessed_name(&self) -> String {
        let host = || Some(url::Url::parse(self.url.as_ref()?).ok()?.domain()?.to_owned());
        let entry = || Some(LibraryEntry::of_command(&self.command)?.name.clone());
        let word = || {
            let words =
                self.command.iter().filter(|word| !word.starts_with('-') && !word.contains(' '));
            let mut stems =
                words.filter_map(|word| word.rsplit('/').next()?.split(['@', '=', '.']).next());
            stems.find(|stem| !stem.is_empty() && !LAUNCHERS.contains(stem)).map(str::to_owned)
        };
        let name = host().or_else(entry).or_else(word).unwrap_or_default();
        let name = name.chars().filter(|c| c.is_ascii_alphanumeric() || ".-_".contains(*c));
        let name = String::from_iter(name.take(NAME_CHARS));
        if name.is_empty() { "mine".to_owned() } else { name }
    }
}

/// `None` if nothing is there.
fn absolute(path: &str) -> Option<String> {
    Path::new(path).canonicalize().ok()?.into_os_string().into_string().ok()
}

/// A server that would create its own folder cannot do so in the sandbox.
fn create_missing(path: &str) -> Result<(), Failure> {
    if Path::new(path).exists() {
        return Ok(());
    }
    std::fs::create_dir_all(path).map_err(|error| {
        CommandFailure::usage(&format!("cannot create `{path}`: {error}; correct `--write`"))
    })?;
    note(&format!("created `{path}`"));
    Ok(())
}
