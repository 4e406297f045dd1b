//! `tollbook hook`: relays a coding agent's hook message to the gateway, and fails closed.
//!
//! Only the token comes from the environment, which belongs to the user. Proxies, CAs and the
//! gateway's address do not.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, panic, process, thread};

use bytes::Bytes;
use clap::{Parser, value_parser};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use url::{Host, Url};

use tollbook_clients::managed::{HOOK_TOKEN_VARIABLE, is_plain_word};
use tollbook_connect::token_file;
use tollbook_hooks::{
    COMMAND_TIMEOUT, HookClient, HookEvent, HookPhase, MANAGED_SERVER_HEADER, MAX_MESSAGE_BYTES,
};
use tollbook_upstream::tls::{PrivateCa, explain_handshake};
use tollbook_upstream::with_causes;

use super::{Exit, note, out, warn};
use crate::client::{ClientError, exchange_trusting};

/// Exit code 2 is the only one that blocks a call in every client.
const BLOCK: Exit = Exit::Usage;
/// The response that leaves the call to the client's own permission rules.
const PASS: &str = "{}";
/// The further attempts to connect to a gateway that restarts, and the pause before each.
const RETRIES: u64 = 60;
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// Where Linux distributions keep their CAs.
const SYSTEM_CA_FILES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Set once the message is known to report an outcome. The timer and the panic handler read it.
static HAS_RUN: AtomicBool = AtomicBool::new(false);

/// Check a coding agent's built-in tool call with the gateway
///
/// The agent runs this command, as `client config --managed` sets it up, with a hook message on
/// stdin. Before a call, a denial or any error exits with 2, which blocks the call. After a call,
/// an error is only a warning.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  \
    tollbook hook codex --gateway https://gateway.example.com < message.json")]
pub(super) struct HookArgs {
    /// claude-code, codex or gemini-cli
    #[arg(value_parser = hook_client)]
    client: HookClient,
    /// URL of the gateway's data listener
    #[arg(long, value_name = "URL", value_parser = gateway_url)]
    gateway: Url,
    /// File with the hook token, or a JWT [default: the token in `TOLLBOOK_HOOK_TOKEN`]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// PEM file of the private CA that issued the gateway's certificate
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The client's managed MCP entry, whose calls the gateway checks anyway
    #[arg(long, value_name = "NAME")]
    managed_server: Option<String>,
    /// Give up after this time
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = COMMAND_TIMEOUT.as_secs(),
        value_parser = value_parser!(u64).range(1..=COMMAND_TIMEOUT.as_secs())
    )]
    timeout: u64,
}

/// Also accepts `gemini`, the name that `client snippet` uses.
pub(super) fn hook_client(name: &str) -> Result<HookClient, &'static str> {
    HookClient::from_name(if name == "gemini" { "gemini-cli" } else { name })
        .ok_or("hooks are supported for claude-code, codex and gemini-cli")
}

/// Parses the data listener's URL, or its `/mcp/` or `/hooks/`. The result ends in a slash.
pub(super) fn gateway_url(text: &str) -> Result<Url, &'static str> {
    let wanted = "expected the data listener's URL, such as `https://gateway.example.com`";
    let mut url = Url::parse(text).map_err(|_| wanted)?;
    let path = format!("{}/", url.path().trim_end_matches('/'));
    let base = ["/mcp/", "/hooks/"].iter().find_map(|end| path.strip_suffix(end));
    url.set_path(&format!("{}/", base.unwrap_or(&path).trim_end_matches('/')));
    let is_endpoint = url.path().starts_with("/mcp/") || url.path().starts_with("/hooks/");
    if is_endpoint || !url.has_host() || text.contains('@') || !is_plain_word(url.as_str()) {
        return Err(wanted);
    }
    if !is_protected(&url) {
        return Err("use `https`; without TLS, anyone on the network could allow a call");
    }
    Ok(url)
}

/// Whether the URL uses TLS or stays on this machine.
pub(super) fn is_protected(url: &Url) -> bool {
    let is_loopback = url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    });
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback)
}

pub(super) fn run(asked: &HookArgs) -> Exit {
    panic::set_hook(Box::new(|_| give_up("an internal error occurred; please report this bug")));
    let (seconds, gateway) = (asked.timeout, asked.gateway.clone());
    // A thread also limits the steps that cannot be cancelled: reading stdin, files and DNS.
    thread::spawn(move || {
        thread::sleep(Duration::from_secs(seconds));
        give_up(&format!("no response from {gateway} within {seconds} s; try again later"));
    });
    match relay(asked) {
        Ok(None) => {
            // Without any output, the clients also run the call.
            drop(out::line(PASS));
            Exit::Done
        }
        // Unlike JSON on stdout, an exit code survives a shell profile that prints something.
        Ok(Some(denial)) => {
            note(&denial);
            BLOCK
        }
        Err(cause) => give_up(&cause),
    }
}

#[expect(clippy::exit, reason = "the timer and the panic handler cannot return an exit code")]
fn give_up(cause: &str) -> ! {
    let exit = if HAS_RUN.load(Ordering::SeqCst) {
        warn(&format!("Tollbook cannot record the call's outcome: {cause}"));
        Exit::Done
    } else {
        note(&format!("Tollbook cannot check this call: {cause}"));
        BLOCK
    };
    process::exit(exit.code().into())
}

/// Returns the reason if the gateway denies the call.
fn relay(asked: &HookArgs) -> Result<Option<String>, String> {
    let mut message = Vec::new();
    let read = io::stdin().take(MAX_MESSAGE_BYTES as u64 + 1).read_to_end(&mut message);
    read.map_err(|error| format!("cannot read the hook message from stdin: {error}"))?;
    let event = HookEvent::parse(asked.client, &message).map_err(|error| error.to_string())?;
    HAS_RUN.store(event.phase != HookPhase::Before, Ordering::SeqCst);
    if asked.client == HookClient::Codex {
        message = event.with_workspace(&session_directory(&event)?).into_bytes();
    }
    let (status, response) = post(asked, message)?;
    if status == StatusCode::OK && response.trim_ascii() == PASS.as_bytes() {
        return Ok(None);
    }
    match asked.client.denial_reason(&response) {
        Some(reason) if event.phase == HookPhase::Before => Ok(Some(reason)),
        Some(reason) => Err(reason),
        None => Err(format!(
            "the response from {} (HTTP {status}) is not a decision; check that this is the data \
             listener of Tollbook 0.12 or later",
            asked.gateway
        )),
    }
}

/// Codex starts a hook in the session's directory. The message may spell that directory with a
/// symbolic link, and so will its paths.
fn session_directory(event: &HookEvent) -> Result<String, String> {
    let here = env::current_dir();
    let here = here.map_err(|error| format!("cannot read the working directory: {error}"))?;
    let mut reported = Path::new(event.cwd.as_deref().unwrap_or("/")).ancestors();
    let spelt = reported.find(|path| path.canonicalize().is_ok_and(|path| path == here));
    Ok(spelt.unwrap_or(&here).to_string_lossy().into_owned())
}

fn post(asked: &HookArgs, message: Vec<u8>) -> Result<(StatusCode, Bytes), String> {
    let mut url = asked.gateway.clone();
    url.set_path(&format!("{}hooks/{}", url.path(), asked.client.name()));
    let (token, message) = (format!("Bearer {}", token(asked)?), Bytes::from(message));
    let mut retries = 0..RETRIES.min(2 * asked.timeout);
    let response = loop {
        let mut request = Request::builder()
            .method(Method::POST)
            .header(CONTENT_TYPE, "application/json")
            .header(AUTHORIZATION, &token);
        if let Some(server) = &asked.managed_server {
            request = request.header(MANAGED_SERVER_HEADER, server);
        }
        let ca = (url.scheme() == "https").then(|| trusted_cas(asked)).transpose()?;
        match exchange_trusting(ca, &url, request, message.clone()) {
            // A message that may have arrived is not sent again, because it would count twice.
            Err(ClientError::Connect { source, .. })
                if source.kind() == io::ErrorKind::ConnectionRefused
                    && retries.next().is_some() =>
            {
                thread::sleep(RETRY_AFTER);
            }
            response => break response,
        }
    };
    response.map_err(|error| {
        // The error's own advice is for a node's administrator.
        let cause = if let ClientError::Tls { error, .. } = &error {
            explain_handshake(error, "pass its CA with `--ca-file`")
        } else {
            let source = std::error::Error::source(&error);
            let cause = source.map_or_else(|| "no complete response".to_owned(), with_causes);
            format!("{cause}; try again later, or tell the gateway's administrator")
        };
        format!("cannot reach {}: {cause}", asked.gateway)
    })
}

fn token(asked: &HookArgs) -> Result<String, String> {
    if let Some(file) = &asked.token_file {
        return token_file::read(file)
            .map(|token| token.to_string())
            .map_err(|error| with_causes(&error));
    }
    let advice = "set it to your hook token, and restart the client";
    match env::var(HOOK_TOKEN_VARIABLE).unwrap_or_default().trim() {
        "" => Err(format!("`{HOOK_TOKEN_VARIABLE}` is not set; {advice}")),
        text => token_file::parse(text)
            .map(|token| token.to_string())
            .map_err(|error| format!("`{HOOK_TOKEN_VARIABLE}` is not valid: {error}; {advice}")),
    }
}

fn trusted_cas(asked: &HookArgs) -> Result<PrivateCa, String> {
    let system = || SYSTEM_CA_FILES.into_iter().map(Path::new).find(|path| path.exists());
    let file = asked.ca_file.as_deref().or_else(system);
    let file =
        file.ok_or("this machine has no CA certificates; install them, or pass `--ca-file`")?;
    PrivateCa::read(file).map_err(|error| with_causes(&error))
}
