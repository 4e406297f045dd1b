//! `tollbook client config --managed`: writes an administrator's files for coding agents.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use url::{Host, Url};

use tollbook_clients::managed::{
    HOOK_TOKEN_VARIABLE, MCP_TOKEN_VARIABLE, ManagedFile, ManagedOptions, is_plain_word,
};
use tollbook_control::dir::write_atomically;
use tollbook_hooks::HookClient;

use super::managed::selected;
use crate::commands::hook::{gateway_url, hook_client};
use crate::commands::{Exit, Failure, Output, note, out};

#[derive(Args, Debug)]
pub(in crate::commands) struct ManagedConfigArgs {
    /// Write the settings that an administrator installs for all users of a machine
    #[arg(long, required = true)]
    managed: bool,
    /// URL of the gateway's data listener, as users' machines reach it
    #[arg(long, value_name = "URL", value_parser = gateway_url)]
    gateway: Url,
    /// Directory to write to: /etc, or one whose content you will copy there
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// claude-code, codex or gemini-cli; repeatable [default: all three]
    #[arg(long = "for", value_name = "CLIENT", value_parser = hook_client)]
    clients: Vec<HookClient>,
    /// Path of `tollbook` on users' machines
    #[arg(long, value_name = "FILE", default_value = "/usr/bin/tollbook", value_parser = installed)]
    binary: String,
    /// Path of the gateway's private CA on users' machines, for `tollbook hook`
    #[arg(long, value_name = "FILE", value_parser = installed)]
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

fn installed(path: &str) -> Result<String, &'static str> {
    (path.starts_with('/') && is_plain_word(path))
        .then(|| path.to_owned())
        .ok_or("expected an absolute path without spaces, quotes or other shell syntax")
}

pub(super) fn run(asked: &ManagedConfigArgs, output: Output) -> Result<Exit, Failure> {
    let options = ManagedOptions {
        gateway: asked.gateway.as_str().trim_end_matches('/'),
        executable: &asked.binary,
        ca_file: asked.ca_file.as_deref(),
        command_hook: asked.command_hook || is_private(&asked.gateway),
    };
    let clients = selected(&asked.clients);
    let mut rows = Vec::new();
    for client in &clients {
        for file in ManagedFile::of(*client) {
            let (file, text) = (asked.out.join(file.path()), file.text(&options));
            let status = match fs::read(&file) {
                Ok(old) if old == text.as_bytes() => UNCHANGED,
                Ok(_) => REPLACED,
                Err(error) if error.kind() == io::ErrorKind::NotFound => CREATED,
                Err(source) => return Err(Failure::File { path: file, source }),
            };
            rows.push(ManagedFileRow { client: client.name(), file, status, text });
        }
    }
    if !asked.force {
        refuse_replacing(&rows)?;
    }
    // A crash here leaves some of the files, each whole. The next run writes the others.
    for row in rows.iter().filter(|row| row.status != UNCHANGED) {
        let path = row.file.clone();
        create_parents(&path).map_err(|source| Failure::Write { path, source })?;
        write_atomically(&row.file, row.text.as_bytes(), 0o644)?;
    }
    out::list(output, &rows, &["CLIENT", "FILE", "STATUS"], |row| {
        vec![row.client.to_owned(), row.file.display().to_string(), row.status.to_owned()]
    })?;
    note(&format!(
        "These files belong under /etc, owned by root. Each user sets {HOOK_TOKEN_VARIABLE} to a \
         hook token, and {MCP_TOKEN_VARIABLE} to the token of an MCP grant."
    ));
    if options.command_hook || clients != [HookClient::ClaudeCode] {
        note(&format!("Install `{}` first: without it, calls are blocked.", asked.binary));
    }
    let has_name = asked.gateway.domain().is_some_and(|name| name != "localhost");
    if has_name && !options.command_hook && clients.contains(&HookClient::ClaudeCode) {
        note("If the gateway has a private IP address, Claude Code needs `--command-hook`.");
    }
    Ok(Exit::Done)
}

fn is_private(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(_) => false,
        Host::Ipv4(address) => address.is_private(),
        Host::Ipv6(address) => address.is_unique_local(),
    })
}

fn refuse_replacing(rows: &[ManagedFileRow]) -> Result<(), Failure> {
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
    Err(Failure::Node { code: "TB-MANAGED", exit: Exit::NotFound, source: message.into() })
}

/// Every user must be able to read the new directories, whatever the umask is.
fn create_parents(path: &Path) -> io::Result<()> {
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(is_missing));
    missing.into_iter().rev().try_for_each(|folder| {
        fs::create_dir(folder)?;
        fs::set_permissions(folder, Permissions::from_mode(0o755))
    })
}
