//! Finds the risks in a client's configuration file. It starts nothing and connects to nothing.

use crate::address::EntryUrl;
use crate::classify::{ADDRESSES, names_token};
use crate::import::Import;
use crate::launch::{Launch, LaunchedPackage};
use crate::sensitive::detected;
use crate::tree::TreeNode;

/// Shorter secrets are not searched for in messages, where they would match ordinary words.
const MASKED_CHARS_MIN: usize = 6;

/// A kind of risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientRisk {
    /// The server's calls do not pass the gateway.
    Bypass,
    /// The file has a secret in plaintext.
    Secret,
    /// The client downloads whatever release is the newest.
    Unpinned,
    /// Requests and credentials cross the network unencrypted.
    PlainHttp,
    /// The client starts a shell.
    Shell,
    /// Other users can change the file.
    Writable,
    /// A known server has tools that destroy, execute, pay or handle credentials.
    DangerousTools,
    /// An administrator's file is missing or weakened.
    Unmanaged,
}

impl ClientRisk {
    /// Each with its stable code and what it means.
    pub const ALL: [(Self, &'static str, &'static str); 8] = [
        (Self::Bypass, "bypass", "a server is reached without the gateway"),
        (Self::Secret, "secret", "a secret is stored in plaintext"),
        (Self::Unpinned, "unpinned", "a package or image has no fixed version"),
        (Self::PlainHttp, "plain-http", "a remote server is reached without TLS"),
        (Self::Shell, "shell", "a server is started by a shell command"),
        (Self::Writable, "writable", "other users can change the file"),
        (Self::DangerousTools, "dangerous-tools", "a known server has dangerous tools"),
        (Self::Unmanaged, "unmanaged", "a managed file is missing or weakened"),
    ];

    /// Its stable code.
    pub fn code(self) -> &'static str {
        let mut all = Self::ALL.into_iter();
        all.find_map(|(risk, code, _)| (risk == self).then_some(code)).unwrap_or_default()
    }
}

/// One risk in one file. No field holds a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFinding {
    pub risk: ClientRisk,
    /// Whether it is an error and not a warning.
    pub is_severe: bool,
    /// The line where its entry begins; 1 if it is about the whole file.
    pub line: usize,
    /// The entry, such as `mcpServers.github`.
    pub entry: Option<String>,
    /// Describes the risk and how to fix it.
    pub message: String,
}

/// The inputs of a check, besides the file.
#[derive(Clone, Copy)]
pub struct CheckContext<'a> {
    /// The gateway's hosts, the same as were passed to `read`. If there are none, an entry counts
    /// as using the gateway if it looks like one that Tollbook wrote.
    pub gateways: &'a [&'a str],
    /// Names the dangerous tools of a package, if it is known and has any.
    pub dangerous_tools: &'a dyn Fn(&str) -> Option<String>,
}

impl std::fmt::Debug for CheckContext<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CheckContext").field("gateways", &self.gateways).finish_non_exhaustive()
    }
}

impl Import<'_> {
    /// The risks in this file, ordered by line.
    pub fn check(&self, context: CheckContext<'_>) -> Vec<ClientFinding> {
        let mut all = Vec::new();
        for (entry, node) in self.entry_nodes() {
            let secrets = Vec::from_iter(entry.secrets.iter().map(|it| it.value.expose()));
            let mut add = |risk, is_severe, message: String| {
                let line = entry.line;
                let entry = Some(masked(&entry.at.join("."), &secrets));
                all.push(ClientFinding {
                    risk,
                    is_severe,
                    line,
                    entry,
                    message: masked(&message, &secrets),
                });
            };
            let mut places = Vec::from_iter(entry.secrets.iter().map(|it| &*it.at));
            places.dedup();
            for place in places {
                let advice = "rotate it, and keep the new one in the gateway or a variable";
                add(
                    ClientRisk::Secret,
                    true,
                    format!("`{place}` has a secret in plaintext; {advice}"),
                );
            }
            if is_enabled(node) {
                server_risks(node, context, &mut add);
            }
        }
        let in_comments = self.in_comments().iter().map(|it| (it.line, "a comment".to_owned()));
        let elsewhere = self
            .elsewhere()
            .iter()
            .map(|it| (1, format!("`{}`", masked(&it.at, &[it.value.expose()]))));
        all.extend(in_comments.chain(elsewhere).map(|(line, place)| ClientFinding {
            risk: ClientRisk::Secret,
            is_severe: true,
            line,
            entry: None,
            message: format!("{place} has a secret in plaintext; rotate it and remove it"),
        }));
        all.sort_by_key(|finding| (finding.line, finding.risk));
        all.dedup();
        all
    }
}

/// Masks secrets in a text. Even a name can hold one, if a user pasted it into the wrong place.
fn masked(text: &str, secrets: &[&str]) -> String {
    let known = secrets.iter().copied().filter(|secret| secret.len() >= MASKED_CHARS_MIN);
    known
        .chain(detected(text))
        .fold(text.to_owned(), |text, secret| text.replace(secret, "[secret]"))
}

fn is_enabled(entry: &TreeNode<'_>) -> bool {
    let flag = |name| entry.member(name).and_then(|member| member.node.scalar());
    flag("disabled") != Some("true") && flag("enabled") != Some("false")
}

fn server_risks(
    node: &TreeNode<'_>,
    context: CheckContext<'_>,
    add: &mut dyn FnMut(ClientRisk, bool, String),
) {
    let launch = Launch::of(node);
    let own = ADDRESSES.into_iter().filter_map(|name| node.member(name)?.node.scalar());
    let own = Vec::from_iter(own.filter(|url| !url.trim().is_empty()));
    let urls =
        Vec::from_iter(own.iter().copied().chain(launch.remote()).filter_map(EntryUrl::find));
    let is_gateway = match context.gateways {
        [] => launch.is_tollbook() || (!urls.is_empty() && names_token(node)),
        // Other arguments do not count: any command can be given the gateway's URL.
        hosts => !urls.is_empty() && urls.iter().all(|url| url.is_one_of(hosts)),
    };
    // A client may start the command, whatever URL the entry has beside it.
    let is_gateway = is_gateway && !launch.is_local_server();
    if !is_gateway {
        let message = "its calls do not pass the gateway, so no policy applies and none is \
            recorded; move it with `tollbook client import` or `tollbook server add`";
        add(ClientRisk::Bypass, !context.gateways.is_empty(), message.to_owned());
    }
    let is_plain = |url: &&EntryUrl<'_>| {
        let is_unencrypted = ["http", "ws"].iter().any(|it| url.scheme.eq_ignore_ascii_case(it));
        is_unencrypted
            && !url.is_this_machine()
            && url.host != "host.docker.internal"
            && !url.host.contains('$')
    };
    if urls.iter().any(|url| is_plain(&url)) {
        let message = "it uses plain HTTP, so others on the network can read and change its \
            calls; use `https://`";
        add(ClientRisk::PlainHttp, true, message.to_owned());
    }
    if launch.runs_download {
        let message =
            "a shell runs what it has just downloaded; install the server, and start it directly";
        add(ClientRisk::Shell, true, message.to_owned());
    } else if launch.uses_shell {
        let message = "a shell starts it, which can run anything; name the program in `command`";
        add(ClientRisk::Shell, false, message.to_owned());
    }
    for LaunchedPackage { name, is_pinned } in launch.packages() {
        if !is_pinned {
            let shown = name.map_or_else(|| "its package".to_owned(), |name| format!("`{name}`"));
            let message = format!(
                "{shown} has no fixed version, so any new release runs unreviewed; name an exact \
                 version"
            );
            add(ClientRisk::Unpinned, false, message);
        }
        let name = if is_gateway { None } else { name };
        if let Some(tools) = name.and_then(context.dangerous_tools) {
            add(ClientRisk::DangerousTools, false, tools);
        }
    }
}
