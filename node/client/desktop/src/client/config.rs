//! `tollbook client config --managed`: writes an administrator's files for coding agents.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;
use serde::Serialize;
use url::{Host, Url};

use tollbook_audit::platform::set_mode;
use tollbook_clients::System;
use tollbook_clients::managed::{
    HOOK_TOKEN_VARIABLE, MCP_TOKEN_VARIABLE, ManagedFile, ManagedOptions, is_installed_path,
};
use tollbook_hooks::{HookClient, RolloutStage};
use tollbook_terminal::failure::{CommandFailure, Exit};
use tollbook_terminal::out::{self, Output, note, warn};
use tollbook_tokens::files::write_atomically;

use super::managed::{TargetArgs, selected};
use crate::failure::DesktopFailure;
use crate::gateway::{gateway_url, hook_client, sign_in_command};

#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
#[expect(unnameable_types, reason = "only clap creates it")]
pub struct ManagedConfigArgs {
    /// Write the settings that an administrator installs for all users of a machine
    #[arg(long, required = true)]
    managed: bool,
    /// URL of the gateway's data listener, or with --sign-in of its SSO listener
    #[arg(long, value_name = "URL", value_parser = gateway_url)]
    gateway: Url,
    /// Directory to write to: /etc on Linux, or one whose content you will copy to users' machines
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// claude-code, codex, gemini-cli, copilot-cli or cursor; repeatable [default: the first three]
    #[arg(long = "for", value_name = "CLIENT", value_parser = hook_client)]
    clients: Vec<HookClient>,
    #[command(flatten)]
    target: TargetArgs,
    /// Let users sign in through SSO, for hooks and for MCP, so that they need no token
    #[arg(long)]
    sign_in: bool,
    /// Path of `tollbook` on users' machines; for macOS and Windows, the default is that of
    /// `tollbook-client`
    #[arg(long, value_name = "FILE", default_value = LINUX_BINARY)]
    binary: String,
    /// Path of the gateway's private CA on users' machines, for `tollbook hook`
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// Make Claude Code run `tollbook hook`, because its HTTP hook refuses private addresses
    #[arg(long)]
    command_hook: bool,
    /// Replace files that have other content, and lose their settings
    #[arg(long)]
    force: bool,
}

#[derive(Serialize)]
struct ManagedFileRow {
    client: &'static str,
    file: PathBuf,
    status: &'static str,
    #[serde(skip)]
    text: String,
}

const CREATED: &str = "created";
const REPLACED: &str = "replaced";
const UNCHANGED: &str = "unchanged";
const LINUX_BINARY: &str = "/usr/bin/tollbook";

impl ManagedConfigArgs {
    fn options(&self) -> Result<ManagedOptions<'_>, CommandFailure> {
        let target = self.target.target();
        let executable = match (&*self.binary, target.system) {
            (LINUX_BINARY, System::Mac) => "/usr/local/bin/tollbook-client",
            (LINUX_BINARY, System::Windows) => r"C:\Program Files\Tollbook\tollbook-client.exe",
            (path, _) => path,
        };
        let wanted = match target.system {
            System::Windows => {
                "an absolute path with a drive, without quotes or other shell syntax"
            }
            System::Linux | System::Mac => {
                "an absolute path without spaces, quotes or other shell syntax"
            }
        };
        for (flag, path) in [("--binary", Some(executable)), ("--ca-file", self.ca_file.as_deref())]
        {
            if let Some(path) = path.filter(|path| !is_installed_path(target.system, path)) {
                return Err(CommandFailure::argument(flag, path, wanted));
            }
        }
        // Only the command can sign in, or count what it could not report.
        let needs_command = self.sign_in || target.stage == RolloutStage::Pilot;
        Ok(ManagedOptions {
            target,
            sign_in: self.sign_in,
            gateway: self.gateway.as_str().trim_end_matches('/'),
            executable,
            ca_file: self.ca_file.as_deref(),
            command_hook: self.command_hook || needs_command || is_private(&self.gateway),
        })
    }
}

pub(super) fn run(asked: &ManagedConfigArgs, output: Output) -> Result<Exit, DesktopFailure> {
    let options = asked.options()?;
    let clients = selected(&asked.clients);
    let mut rows = Vec::new();
    for client in &clients {
        for file in ManagedFile::of(*client, options.target.stage) {
            let text = file.text(&options);
            let file = asked.out.join(file.path(options.target.system));
            let status = match fs::read(&file) {
                Ok(old) if old == text.as_bytes() => UNCHANGED,
                Ok(_) => REPLACED,
                Err(error) if error.kind() == io::ErrorKind::NotFound => CREATED,
                Err(source) => return Err(CommandFailure::unreadable(&file, source).into()),
            };
            rows.push(ManagedFileRow { client: client.name(), file, status, text });
        }
    }
    if !asked.force {
        refuse_replacing(&rows)?;
    }
    // A crash here leaves some of the files, each whole. The next run writes the others.
    for row in rows.iter().filter(|row| row.status != UNCHANGED) {
        create_parents(&row.file)
            .map_err(|source| CommandFailure::unwritable(&row.file, source))?;
        write_atomically(&row.file, row.text.as_bytes(), 0o644)?;
    }
    out::list(output, &rows, &["CLIENT", "FILE", "STATUS"], |row| {
        vec![row.client.to_owned(), row.file.display().to_string(), row.status.to_owned()]
    })?;
    explain(asked, &options, &clients);
    Ok(Exit::Done)
}

/// Says what is left to do.
fn explain(asked: &ManagedConfigArgs, options: &ManagedOptions<'_>, clients: &[HookClient]) {
    let system = options.target.system;
    let is_pilot = options.target.stage == RolloutStage::Pilot;
    let owner = if system == System::Windows { "the administrators" } else { "root" };
    let users = if options.sign_in {
        format!(
            "runs `{}`",
            sign_in_command(system, options.executable, &asked.gateway, options.ca_file)
        )
    } else {
        format!(
            "sets {HOOK_TOKEN_VARIABLE} to a hook token, and {MCP_TOKEN_VARIABLE} to the token of \
             an MCP grant"
        )
    };
    let root = system.managed_root();
    note(&format!("These files belong under {root}, owned by {owner}. Each user {users}."));
    if options.command_hook || clients != [HookClient::ClaudeCode] {
        let effect = if is_pilot { "neither checked nor counted" } else { "blocked" };
        note(&format!("Install `{}` first: without it, calls are {effect}.", options.executable));
    }
    if !clients.contains(&HookClient::ClaudeCode) {
        return;
    }
    if asked.gateway.domain().is_some_and(|name| name != "localhost") && !options.command_hook {
        note("If the gateway has a private IP address, Claude Code needs `--command-hook`.");
    }
    if options.ca_file.is_some() && !options.command_hook {
        note("Claude Code's HTTP hook ignores `--ca-file`; make the client itself trust that CA.");
    }
    if !options.has_claude_server() {
        note("In a pilot, Claude Code gets the gateway's MCP entry only with `--sign-in` and TLS.");
    }
    let exclusive = asked.out.join(ManagedFile::ClaudeServers.path(system));
    if is_pilot && exclusive.exists() {
        warn(&format!("`{}` turns users' own MCP servers off; remove it", exclusive.display()));
    }
}

fn is_private(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(_) => false,
        Host::Ipv4(address) => address.is_private(),
        Host::Ipv6(address) => address.is_unique_local(),
    })
}

fn refuse_replacing(rows: &[ManagedFileRow]) -> Result<(), DesktopFailure> {
    let replaced = rows.iter().filter(|row| row.status == REPLACED);
    let files = Vec::from_iter(replaced.map(|row| format!("`{}`", row.file.display())));
    if files.is_empty() {
        return Ok(());
    }
    let message = format!(
        "nothing was written, because that would replace the settings in {}; write to another \
         `--out` and merge the files, or pass `--force`",
        files.join(", ")
    );
    Err(DesktopFailure::new("TB-MANAGED", Exit::NotFound, message))
}

/// Every user must be able to read the new directories, whatever the umask is.
fn create_parents(path: &Path) -> io::Result<()> {
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(is_missing));
    missing.into_iter().rev().try_for_each(|folder| {
        fs::create_dir(folder)?;
        set_mode(folder, 0o755)
    })
}
