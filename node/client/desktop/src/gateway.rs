//! The flags that name a gateway and a coding agent, and how that gateway is reached.

use std::path::Path;

use url::Url;

use tollbook_clients::System;
use tollbook_clients::managed::is_plain_word;
use tollbook_connect::connect::sign_in::SignInClient;
use tollbook_hooks::{HookClient, RolloutStage};
use tollbook_terminal::out::note;
use tollbook_upstream::tls::{PrivateCa, machine_trust};
use tollbook_upstream::{ServerTrust, Target, is_plain_remote, with_causes};

/// Also accepts `gemini`, the name that `client snippet` uses.
pub(crate) fn hook_client(name: &str) -> Result<HookClient, &'static str> {
    HookClient::from_name(if name == "gemini" { "gemini-cli" } else { name })
        .ok_or("hooks are supported for claude-code, codex, gemini-cli, copilot-cli and cursor")
}

/// Parses the data listener's URL, or its `/mcp/` or `/hooks/`. The result ends in a slash.
pub(crate) fn gateway_url(text: &str) -> Result<Url, &'static str> {
    let wanted = "expected the gateway's URL, such as `https://gateway.example.com`";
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
pub(crate) fn is_protected(url: &Url) -> bool {
    matches!(url.scheme(), "https" | "http") && !is_plain_remote(url.as_str())
}

pub(crate) fn stage(name: &str) -> Result<RolloutStage, &'static str> {
    RolloutStage::from_name(name).ok_or("expected `pilot` or `enforce`")
}

/// The CAs in `ca_file`, or else the machine's. The environment has no say, because it belongs to
/// the user.
pub(crate) fn trusted_cas(gateway: &Url, ca_file: Option<&Path>) -> Result<ServerTrust, String> {
    match ca_file {
        _ if gateway.scheme() == "http" => Ok(ServerTrust::empty()),
        Some(file) => {
            let ca = PrivateCa::read(file).map_err(|error| with_causes(&error))?;
            Ok(ServerTrust::empty().and(Some(&ca)))
        }
        None => machine_trust().ok_or_else(|| {
            "this machine has no CA certificates; install them, or pass `--ca-file`".to_owned()
        }),
    }
}

/// This user's sign-in for the hooks of a gateway.
pub(crate) fn hook_sign_in(gateway: &Url, trust: &ServerTrust) -> Result<SignInClient, String> {
    let target = Target::parse(&format!("{gateway}hooks/")).map_err(|error| with_causes(&error))?;
    SignInClient::open(target, trust, note).map_err(|error| with_causes(&error))
}

/// The line that a user pastes into a terminal to sign in. On Windows it is for PowerShell.
pub(crate) fn sign_in_command(
    system: System,
    executable: &str,
    gateway: &Url,
    ca_file: Option<&str>,
) -> String {
    let quoted = |path: &str| if path.contains(' ') { format!("'{path}'") } else { path.into() };
    let call = if system == System::Windows { "& " } else { "" };
    let ca = ca_file.map(|file| format!(" --ca-file {}", quoted(file))).unwrap_or_default();
    let gateway = gateway.as_str().trim_end_matches('/');
    format!("{call}{} client sign-in --gateway {gateway}{ca}", quoted(executable))
}
