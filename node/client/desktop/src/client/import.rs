//! `tollbook client import`: moves the servers in existing client configuration files behind the
//! gateway, together with their plaintext secrets.
//!
//! The file is rewritten last. An earlier failure leaves it unchanged, and may leave a server,
//! credential or grant in the gateway, which the next attempt reuses.

use std::error::Error;
use std::path::{Path, PathBuf};

use clap::Args;
use http::Method;
use serde::Serialize;
use url::Url;

use tollbook_api::{
    self as api, CredentialSet, CredentialValue, GrantMade, GrantNew, GrantServerNew,
    HeaderReference, ServerNew, Transport,
};
use tollbook_audit::is_same_user;
use tollbook_audit::platform::create_private_folder;
use tollbook_clients::{Client as Kind, Import, ImportAction, Move, ReadError, files, read};
use tollbook_connect::client::{AdminClient, ClientError};
use tollbook_terminal::failure::{CommandFailure, Exit};
use tollbook_terminal::out::{self, Output, note, warn};
use tollbook_tokens::files::write_atomically;

use super::check::backup_secrets;
use super::{TOKENS, harmless, home, link, locate, token_file};
use crate::failure::DesktopFailure;

#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
#[expect(unnameable_types, reason = "only clap creates it")]
pub struct ImportArgs {
    /// Client configuration files [default: all that exist in the usual locations]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Add the servers to the gateway, and rewrite their entries in the files
    #[arg(long = "yes", requires = "owner")]
    #[arg(conflicts_with_all = ["undo", "forget"])]
    pub(super) apply: bool,
    /// User who owns the files and the new grants
    #[arg(long = "user", value_name = "USER")]
    owner: Option<String>,
    /// Policy for the new grants; without one, every call is denied
    #[arg(long, value_name = "POLICY")]
    policy: Option<String>,
    /// Put all servers into this one grant, with one token; it is created unless it exists
    #[arg(long, value_name = "NAME", requires = "apply")]
    grant: Option<String>,
    /// If the gateway already has the server, store this user's key as a personal credential
    #[arg(long, conflicts_with = "keep")]
    own: bool,
    /// If the gateway already has the server, use the gateway's stored key
    #[arg(long)]
    keep: bool,
    /// Let the gateway send credentials to those servers on other machines that have no TLS
    #[arg(long)]
    plain_http: bool,
    /// Restore the imported entries
    #[arg(long, conflicts_with = "forget")]
    undo: bool,
    /// Delete the saved original files, which still contain the secrets
    #[arg(long)]
    forget: bool,
}

/// One entry of a client's file, as it is printed.
#[derive(Serialize)]
struct ImportRow {
    file: String,
    client: &'static str,
    entry: String,
    /// `move` or `list`.
    does: &'static str,
    why: Option<&'static str>,
    /// The locations of plaintext secrets; never their values.
    secrets: Vec<String>,
}

pub(super) fn run(
    asked: &ImportArgs,
    client: Option<AdminClient>,
    output: Output,
) -> Result<Exit, DesktopFailure> {
    let found = locate::found(&asked.files)?;
    if asked.undo || asked.forget {
        let exit = restore(&found.files, asked.undo)?;
        // After an undo, the files themselves have the secrets again.
        return Ok(if asked.undo { exit } else { report_backups(&found.backups, &[], exit) });
    }
    let servers = client.as_ref().map(|client| client.get::<Vec<api::Server>>(&["servers"]));
    let servers = servers.unwrap_or_else(|| Ok(Vec::new()));
    let (client, servers) =
        if asked.apply { (client, servers?) } else { (None, servers.unwrap_or_default()) };
    let gateways = hosts(&servers);
    let mut gateway = client.map(|client| ImportTarget { client, servers });
    let mut rows = Vec::new();
    let mut exit = Exit::Done;
    for (kind, path) in found.files {
        match one(asked, kind, &path, &gateways, gateway.as_mut(), &mut rows) {
            Ok(true) if exit == Exit::Done => exit = Exit::Negative,
            Ok(_) => {}
            Err(failure) => {
                // Continue, so that one broken file does not hide the findings in the others.
                exit = failure.report();
            }
        }
    }
    let heads = ["file", "entry", "action", "reason", "secrets"];
    out::list(output, &rows, &heads, |row| {
        vec![
            row.file.clone(),
            row.entry.clone(),
            row.does.to_owned(),
            row.why.unwrap_or("-").to_owned(),
            if row.secrets.is_empty() { "-".to_owned() } else { row.secrets.join(", ") },
        ]
    })?;
    Ok(report_backups(&found.backups, &gateways, exit))
}

/// Names the clients' own backups that have secrets, or may have. Returns the exit status, which is
/// `exit` if that already reports a problem.
fn report_backups(backups: &[(Kind, PathBuf)], gateways: &[String], mut exit: Exit) -> Exit {
    let gateways = Vec::from_iter(gateways.iter().map(String::as_str));
    let mut has_unreadable = false;
    for (kind, path) in backups {
        let file = harmless(&path.to_string_lossy());
        match backup_secrets(*kind, path, &gateways) {
            Ok(secrets) => {
                for secret in secrets {
                    let entry = secret.entry.map(|it| format!(", `{}`", harmless(&it)));
                    let line = secret.line;
                    let entry = entry.unwrap_or_default();
                    warn(&format!("`{file}`, line {line}{entry}: {}", secret.message));
                    if exit == Exit::Done {
                        exit = Exit::Negative;
                    }
                }
            }
            Err((line, why)) => {
                warn(&format!("`{file}`, line {line}: {why}"));
                has_unreadable = true;
            }
        }
    }
    if has_unreadable && exit == Exit::Done { Exit::Inconclusive } else { exit }
}

fn restore(found: &[(Kind, PathBuf)], undo: bool) -> Result<Exit, DesktopFailure> {
    let mut exit = Exit::Done;
    for (kind, path) in found {
        let kept = files::kept(path).map_err(|error| failed(Exit::Failed, error))?;
        if kept.is_empty() {
            continue;
        }
        let shown = harmless(&path.to_string_lossy());
        if undo {
            match files::undo(path, *kind) {
                Ok(()) => out::line(&format!("restored {shown}"))?,
                Err(error) => {
                    // Continue, so that one changed file does not block the undo of the others.
                    exit = Exit::NotFound;
                    failed(exit, error).report();
                }
            }
        } else {
            files::forget(path).map_err(|error| failed(Exit::Failed, error))?;
            out::line(&format!("deleted the saved original of {shown}"))?;
        }
    }
    Ok(exit)
}

/// Reports one file, and imports it if given `gateway`. Returns whether a plaintext secret remains
/// in it.
fn one(
    asked: &ImportArgs,
    kind: Kind,
    path: &Path,
    gateways: &[String],
    gateway: Option<&mut ImportTarget>,
    rows: &mut Vec<ImportRow>,
) -> Result<bool, DesktopFailure> {
    let found = files::inspect(path).map_err(|error| failed(Exit::Inconclusive, error))?;
    let text = found.text().map_err(|error| failed(Exit::Inconclusive, error))?;
    let gateways: Vec<&str> = gateways.iter().map(String::as_str).collect();
    let broken = |source: ReadError| {
        let path = path.to_owned();
        failed(Exit::Inconclusive, UnusableFile { path, source })
    };
    let mut import = read(kind, text, &gateways).map_err(broken)?;
    let file = harmless(&path.to_string_lossy());
    report(&import, &file, rows);
    let has_plaintext_secret = import.has_plaintext_secret();
    let unread = import.unread(locate::is_server_list(path));
    match unread {
        Some(error) if !has_plaintext_secret => return Err(broken(error)),
        Some(error) => warn(&format!("`{file}`, {error}")),
        None if import.entries().is_empty() => note(&format!("`{file}` lists no MCP server")),
        None => {}
    }
    let Some(gateway) = gateway else {
        return Ok(has_plaintext_secret);
    };
    if import.moves().next().is_none() {
        return Ok(has_plaintext_secret);
    }
    // A link is rejected before the gateway is changed.
    files::open(path).map_err(|error| failed(Exit::Inconclusive, error))?;
    let mut moved = Vec::new();
    for server in import.moves() {
        moved.push(gateway.take(asked, server)?);
    }
    let mut endpoints = moved.into_iter();
    let new = import.edit(|server| Some(link(token_name(asked, server.name()), endpoints.next()?)));
    let new = new.map_err(broken)?;
    found.replace(&new).map_err(|error| failed(Exit::Failed, error))?;
    note(&format!(
        "changed {file}; a private copy of the original is saved next to it until `--forget`"
    ));
    let stays =
        import.entries().iter().flat_map(|entry| &entry.secrets).any(|secret| !secret.moves);
    let stays = stays || !import.in_comments().is_empty() || !import.elsewhere().is_empty();
    if stays {
        warn(&format!(
            "`{file}` still has secrets that an import cannot move; remove them by hand"
        ));
    }
    Ok(stays)
}

/// Adds a row for each entry, and warns about the secrets outside them.
fn report(import: &Import<'_>, file: &str, rows: &mut Vec<ImportRow>) {
    for entry in import.entries() {
        let (does, why) = match &entry.does {
            ImportAction::Move(_) => ("move", None),
            ImportAction::List(why) => ("list", Some(why.word())),
        };
        let secrets = entry.secrets.iter().map(|secret| harmless(&secret.at));
        rows.push(ImportRow {
            file: file.to_owned(),
            client: import.client().name(),
            entry: harmless(&entry.at.join(".")),
            does,
            why,
            secrets: secrets.collect(),
        });
    }
    for secret in import.in_comments() {
        warn(&format!("`{file}` has a secret in a comment on line {}", secret.line));
    }
    for secret in import.elsewhere() {
        warn(&format!("`{file}` has a secret in `{}`", harmless(&secret.at)));
    }
}

/// The name for a server's token file and environment variable.
fn token_name<'a>(asked: &'a ImportArgs, server: &'a str) -> &'a str {
    asked.grant.as_deref().unwrap_or(server)
}

/// The gateway into which servers are imported.
struct ImportTarget {
    client: AdminClient,
    servers: Vec<api::Server>,
}

impl ImportTarget {
    /// Adds a server to the gateway with a grant for the user, and returns its endpoint there.
    fn take(&mut self, asked: &ImportArgs, server: &mut Move) -> Result<String, DesktopFailure> {
        let known = |one: &&api::Server| one.url.as_deref().map(bare) == Some(bare(&server.url()));
        let known = self.servers.iter().find(known).cloned();
        let owner = asked.owner.as_deref();
        let name = match known {
            Some(known) if asked.keep => {
                note(&format!(
                    "revoke or rotate this file's key for `{}`: it was stored in plaintext",
                    harmless(server.name())
                ));
                known.name
            }
            Some(_) if !asked.own => {
                let server = harmless(server.name());
                return Err(failed(Exit::NotFound, ServerExistsError { server }));
            }
            Some(known) => {
                // Add a separate server, so that other users continue to use the shared key.
                let name = format!("{}-own", known.name);
                server.rename(name.clone());
                self.keep_credentials(server, owner)?;
                if !self.servers.iter().any(|one| one.name == name) {
                    self.add(asked, server, true)?;
                }
                name
            }
            None => {
                let free = |name: &str| self.servers.iter().all(|one| one.name != name);
                if !free(server.name()) {
                    let other = (2..).map(|at| format!("{}-{at}", server.name()));
                    let other = other.into_iter().find(|name| free(name));
                    server.rename(other.unwrap_or_default());
                }
                self.keep_credentials(server, None)?;
                self.add(asked, server, false)?;
                server.name().to_owned()
            }
        };
        server.rename(name.clone());
        self.grant(asked, &name)
    }

    fn keep_credentials(&self, server: &Move, owner: Option<&str>) -> Result<(), DesktopFailure> {
        for (name, secret) in server.credentials() {
            let value = CredentialValue { value: secret.expose().to_owned() };
            let body = serde_json::to_vec(&value).unwrap_or_default();
            let path = ["credentials", &name];
            let set = self.client.send_for_owner(Method::PUT, &path, owner, body.into());
            let _kept: CredentialSet = set?;
            let user = owner.map(|it| format!(" --user {it}")).unwrap_or_default();
            note(&format!(
                "rotate the key for `{}`, which was stored in plaintext; then store the new key \
                 with `tollbook credential set {}{user} --from -`",
                harmless(server.name()),
                harmless(&name)
            ));
        }
        Ok(())
    }

    /// Registers the server. With `own`, each user's calls are sent with that user's credentials.
    fn add(&mut self, asked: &ImportArgs, server: &Move, own: bool) -> Result<(), DesktopFailure> {
        let whose = |text: String| {
            if own { text.replace("{stored:", "{own:") } else { text }
        };
        let headers = server.headers().into_iter().map(|line| {
            let (name, from) = line.split_once(": ").unwrap_or((&line, ""));
            HeaderReference { name: name.to_owned(), from: whose(from.to_owned()) }
        });
        let new = ServerNew {
            name: server.name().to_owned(),
            url: Some(whose(server.url())),
            headers: headers.collect(),
            plain_http: asked.plain_http.then_some(true),
            transport: match server.transport() {
                tollbook_clients::EntryTransport::Sse => Transport::Sse,
                tollbook_clients::EntryTransport::Streamable => Transport::Http,
            },
            ..ServerNew::default()
        };
        let added: api::Server = self.client.send(Method::POST, &["servers"], &new)?;
        added.warnings.iter().for_each(|warning| warn(warning));
        self.servers.push(added);
        Ok(())
    }

    /// Creates or extends the user's grant, and returns the endpoint. A new token is written to a
    /// file that only the user can read.
    fn grant(&self, asked: &ImportArgs, server: &str) -> Result<String, DesktopFailure> {
        let owner = asked.owner.clone().unwrap_or_default();
        let mut label: String = format!("{owner}-{server}")
            .chars()
            .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' })
            .collect();
        label.truncate(60);
        if let Some(name) = &asked.grant {
            match self.client.get::<api::Grant>(&["grants", name]) {
                Ok(grant) if grant.name == *name && grant.revoked.is_none() => {
                    return self.add_to(asked, &grant, server);
                }
                Ok(_) => {}
                Err(ClientError::Problem(problem)) if problem.status == 404 => {}
                Err(error) => return Err(error.into()),
            }
            label.clone_from(name);
            note(&format!(
                "for one entry in place of all, run `tollbook client snippet {name} --endpoint all`"
            ));
        }
        let new = GrantNew {
            isolated: false,
            issuer: None,
            binding: None,
            collect: false,
            name: label,
            server: server.to_owned(),
            policy: asked.policy.clone(),
            owner: Some(owner),
            expires: None,
            more_servers: Vec::new(),
        };
        let made: GrantMade = self.client.send(Method::POST, &["grants"], &new)?;
        let server = token_name(asked, server);
        let file = token_file(server);
        let folder = home().join(TOKENS);
        create_private_folder(&folder)
            .map_err(|source| CommandFailure::unwritable(&folder, source))?;
        write_atomically(&file, format!("{}\n", made.token).as_bytes(), 0o600)?;
        let variable = tollbook_clients::variable(server);
        note(&if cfg!(windows) {
            format!("$env:{variable} = Get-Content '{}'", file.display())
        } else {
            format!("export {variable}=\"$(cat '{}')\"", file.display())
        });
        Ok(made.endpoint)
    }

    /// Adds a server to a grant of the same user, who has its token already.
    fn add_to(
        &self,
        asked: &ImportArgs,
        grant: &api::Grant,
        server: &str,
    ) -> Result<String, DesktopFailure> {
        if !grant.owner.iter().zip(&asked.owner).any(|(one, other)| is_same_user(one, other)) {
            let wanted = "a new name, or a grant of the user in `--user`";
            return Err(CommandFailure::argument("--grant", &grant.name, wanted).into());
        }
        if grant.servers.iter().all(|one| one.server != server) {
            let new = GrantServerNew {
                server: server.to_owned(),
                policy: asked.policy.clone(),
                prefix: None,
            };
            let path = ["grants", &grant.id, "servers"];
            let _changed: api::Grant = self.client.send(Method::POST, &path, &new)?;
        }
        let known = self.servers.iter().find(|one| one.name == server);
        Ok(known.map(|one| one.endpoint.clone()).unwrap_or_default())
    }
}

/// A URL without its credential placeholders, whose names depend on the user who added the server.
fn bare(url: &str) -> String {
    let mut bare = String::new();
    let mut rest = url;
    while let Some((before, behind)) = rest.split_once('{') {
        bare.push_str(before);
        rest = behind.split_once('}').map_or("", |(_, after)| after);
    }
    bare + rest
}

/// The gateway's host names, as they appear in clients' files.
fn hosts(servers: &[api::Server]) -> Vec<String> {
    let urls = servers
        .iter()
        .flat_map(|one| one.sign_in.iter().chain([&one.endpoint]))
        .filter_map(|url| Url::parse(url).ok());
    // Another port of the same machine belongs to another program.
    let with_port =
        |url: Url| Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?));
    let mut hosts: Vec<_> = urls.filter_map(with_port).collect();
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

/// A file that cannot be parsed or safely rewritten.
#[derive(Debug, thiserror::Error)]
#[error("`{}` was not changed", harmless(&path.to_string_lossy()))]
struct UnusableFile {
    path: PathBuf,
    source: ReadError,
}

/// The gateway already has the server, with its own key for it.
#[derive(Debug, thiserror::Error)]
#[error(
    "the gateway already has the server for `{server}`; pass `--own` to store this user's key as a \
     personal credential, or `--keep` to use the gateway's key"
)]
struct ServerExistsError {
    server: String,
}

fn failed(exit: Exit, source: impl Error + Send + Sync + 'static) -> DesktopFailure {
    DesktopFailure::new("TB-IMPORT", exit, source)
}
