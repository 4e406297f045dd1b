//! `tollbook approval`: lists, shows, approves and rejects approval requests.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use clap::{Args, Subcommand};
use http::Method;

use tollbook_api::{ApprovalReason, AskedCall, AskedCallInFull, NewCallValue, RefusalReason};
use tollbook_base::text::spelled_out;

use super::list_filter::{ServerFilter, UserFilter};
use super::{Exit, Failure, NodeArgs, Output, note, out, warn};
use crate::client::AdminClient;

/// The polling interval of `list --follow`.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
const SPACES_MAX: usize = 32;
const HEADS: [&str; 8] = ["id", "status", "owner", "grant", "server", "what", "approvals", "until"];

#[derive(Debug, Subcommand)]
pub(super) enum ApprovalCommand {
    /// List approval requests that have not expired
    #[command(after_help = "Examples:\n  \
        tollbook approval list --status pending\n  \
        tollbook approval list --follow")]
    #[command(alias = "ls")]
    List {
        /// Print each pending request on one line, and wait for new ones
        #[arg(long, short)]
        follow: bool,
        #[command(flatten)]
        filter: RequestFilter,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Show a call with its arguments and rules, or a change with its plan
    #[command(after_help = "Example:\n  tollbook approval show \"$ID\"")]
    #[command(alias = "get")]
    Show(OneRequest),
    /// Approve a pending call or change
    ///
    /// An approved call is allowed once: immediately if it is waiting, or when the agent repeats it
    /// with the same arguments. An approved change is applied immediately.
    #[command(after_help = "Example:\n  tollbook approval approve \"$ID\" --token-file ben.token")]
    Approve {
        #[command(flatten)]
        request: OneRequest,
        /// Reason to record in the audit log
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// Also add the call's new values to its user's known values; `approval show` lists them
        #[arg(long)]
        remember: bool,
    },
    /// Reject a request, even if others have approved it
    ///
    /// The call is denied until the request expires.
    #[command(after_help = "Example:\n  \
        tollbook approval reject \"$ID\" --reason 'unknown payee' --token-file ben.token")]
    #[command(alias = "deny")]
    Reject {
        #[command(flatten)]
        request: OneRequest,
        /// Reason to record in the audit log; the agent does not see it
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Message that the agent receives when it repeats the call
        #[arg(long, value_name = "TEXT")]
        message: Option<String>,
    },
}

#[derive(Args, Debug)]
pub(super) struct OneRequest {
    /// Request ID, from `approval list` or the response to the agent
    id: String,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Args, Debug)]
pub(super) struct RequestFilter {
    #[command(flatten)]
    server: ServerFilter,
    #[command(flatten)]
    user: UserFilter,
    /// List only the requests with this status; `pending` is `waiting`, and `rejected` is `refused`
    #[arg(long, value_parser = ["pending", "waiting", "approved", "rejected", "refused", "void"])]
    status: Option<String>,
}

impl RequestFilter {
    fn apply(&self, client: &AdminClient, all: &mut Vec<AskedCall>) -> Result<(), Failure> {
        self.user.retain(all, |request| request.owner.as_deref());
        let status = self.status.as_deref().map(|status| match status {
            "pending" => "waiting",
            "rejected" => "refused",
            stored => stored,
        });
        all.retain(|request| status.is_none_or(|status| request.status == status));
        self.server.retain(client, all, |request, server| request.server == server.name)
    }
}

pub(super) fn run(command: ApprovalCommand, output: Output) -> Result<Exit, Failure> {
    match command {
        ApprovalCommand::List { follow, filter, node } => {
            let client = node.client()?;
            let fetch = || {
                let mut all = client.list("approvals", &[])?;
                filter.apply(&client, &mut all).map(|()| all)
            };
            let all = fetch()?;
            if follow {
                return self::follow(fetch, all, output);
            }
            filter.user.note_if_empty(&all);
            out::list(output, &all, &HEADS, cells)?;
        }
        ApprovalCommand::Show(OneRequest { id, node }) => {
            show(&node.client()?.get(&["approvals", &id])?, output)?;
        }
        ApprovalCommand::Approve { request: OneRequest { id, node }, reason, remember } => {
            let request: AskedCall = node.client()?.send(
                Method::POST,
                &["approvals", &id, "give"],
                &ApprovalReason { reason, remember, call: None },
            )?;
            out::object(output, &request, &rows(&request))?;
            for warning in request.remembered.iter().flat_map(|it| &it.warnings) {
                warn(&spelled_out(warning));
            }
            if request.status == "approved" {
                note(match request.change {
                    Some(_) if request.is_action => "its author can now repeat the command, once",
                    Some(_) => "the change is applied",
                    None => "the call is allowed once, when the agent repeats it or is waiting",
                });
            }
        }
        ApprovalCommand::Reject { request: OneRequest { id, node }, reason, message } => {
            let request: AskedCall = node.client()?.send(
                Method::POST,
                &["approvals", &id, "refuse"],
                &RefusalReason { reason, message },
            )?;
            out::object(output, &request, &rows(&request))?;
        }
    }
    Ok(Exit::Done)
}

/// Polls for new requests. Continues through elections and restarts, and ends when the token is no
/// longer accepted.
fn follow(
    fetch: impl Fn() -> Result<Vec<AskedCall>, Failure>,
    mut all: Vec<AskedCall>,
    output: Output,
) -> Result<Exit, Failure> {
    let mut printed = BTreeSet::new();
    let mut is_away = false;
    loop {
        for request in all.iter().filter(|one| {
            one.status == "waiting" && !printed.contains(&(one.id.clone() + &one.call))
        }) {
            match output {
                Output::Table => out::line(&cells(request).join("  "))?,
                Output::Json | Output::Jsonl => out::json(request)?,
            }
        }
        printed = all.iter().map(|one| one.id.clone() + &one.call).collect();
        thread::sleep(FOLLOW_EVERY);
        match fetch() {
            Ok(now) => (all, is_away) = (now, false),
            Err(failure) if !matches!(failure.exit(), Exit::Failed | Exit::Temporary) => {
                return Err(failure);
            }
            Err(failure) if !std::mem::replace(&mut is_away, true) => {
                warn(&format!("{failure}; retrying every second"));
            }
            Err(_told) => {}
        }
    }
}

fn cells(one: &AskedCall) -> Vec<String> {
    let owner = out::or_dash(one.owner.as_deref());
    let approvals = format!("{}/{}", one.approvers.len(), one.approver_count);
    [
        &one.id,
        &one.status,
        &owner,
        &one.grant,
        &one.server,
        one.change.as_ref().unwrap_or(&one.tool),
        &approvals,
        &one.until,
    ]
    .map(|text| spelled_out(text))
    .into()
}

fn rows(request: &AskedCall) -> Vec<(&'static str, String)> {
    let approvers = request.approvers.iter().map(|user| ("approved by", spelled_out(user)));
    let named = request.approved_by.iter().map(|list| {
        let groups = list.groups.iter().map(|group| format!("group {group}"));
        let names = Vec::from_iter(groups.chain(list.users.iter().cloned())).join(", ");
        let names = if names.is_empty() { "the central approvers" } else { &names };
        ("needs", spelled_out(&format!("{} of {names}; has {}", list.needed, list.votes.len())))
    });
    let rules = request.rules.iter().map(|rule| ("rule", spelled_out(rule))).chain(named);
    let owner = request.owner_confirmation.as_deref().map(|proof| match proof {
        "client" => "yes, also in the agent's client",
        "session" => "yes, with an SSO session",
        _ => "yes, after authenticating again",
    });
    let owner =
        request.change.is_none().then(|| ("owner may confirm", owner.unwrap_or("no").to_owned()));
    let remembered =
        request.remembered.iter().map(|it| ("values remembered", it.count.to_string()));
    HEADS
        .into_iter()
        .zip(cells(request))
        .filter(|(_, cell)| !cell.is_empty())
        .chain(request.team.as_deref().map(|team| ("team", spelled_out(team))))
        .chain(request.needs_central.then(|| ("needs", "a central administrator".to_owned())))
        .chain(request.reason.as_deref().map(|reason| ("reason", spelled_out(reason))))
        .chain(request.digest.clone().map(|digest| ("digest", digest)))
        .chain(approvers)
        .chain(rules)
        .chain(owner)
        .chain(remembered)
        .collect()
}

fn new_value_rows(value: &NewCallValue) -> [(&'static str, String); 2] {
    let stored = value.remembered_as.as_deref().map_or_else(|| "nothing".to_owned(), quoted_ascii);
    [
        ("new value", format!("{} in {}", quoted_ascii(&value.sent), spelled_out(&value.path))),
        ("--remember adds", format!("{stored} ({})", spelled_out(&value.note))),
    ]
}

/// Quotes a value and spells out all but ASCII, so that padding and look-alike letters show.
fn quoted_ascii(value: &str) -> String {
    let spell = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ => format!("<U+{:04X}>", u32::from(c)),
    };
    format!("\"{}\"", String::from_iter(value.chars().map(spell)))
}

fn show(full: &AskedCallInFull, output: Output) -> Result<(), Failure> {
    let mut rows = rows(&full.request);
    rows.extend(full.new_values.iter().flat_map(new_value_rows));
    rows.extend(
        full.seen.iter().map(|(label, bytes)| ("has seen", format!("{bytes} bytes of {label}"))),
    );
    rows.extend(full.request.void_reason.iter().map(|why| ("void because", spelled_out(why))));
    rows.extend(full.voids.iter().map(|requests| ("would void", spelled_out(requests))));
    rows.extend(full.outdated_by.iter().map(|object| ("changed meanwhile", spelled_out(object))));
    rows.extend(full.differences.iter().map(|one| {
        (
            "difference",
            spelled_out(&format!(
                "{} {}: {}",
                one.direction,
                one.tool.as_deref().unwrap_or("policy"),
                one.text
            )),
        )
    }));
    out::object(output, full, &rows)?;
    if output == Output::Table {
        for line in full.text.iter().flat_map(|text| text.lines()) {
            out::line(&spelled_out(line))?;
        }
    }
    for (name, text) in [("arguments", &full.arguments), ("other parameters", &full.other_params)] {
        if let (Some(text), Output::Table) = (text, output) {
            let text = spelled_out(&without_padding(text));
            out::text(&format!("\n{name}:\n{text}\n"))?;
        }
    }
    Ok(())
}

/// Replaces each long run of white space in JSON with its length, because such a run could push the
/// rest of a value off the screen.
fn without_padding(json: &str) -> String {
    let mut shown = String::new();
    let mut run = String::new();
    let mut count = 0;
    let mut letters = json.chars();
    loop {
        let letter = letters.next();
        let escaped = letter.filter(|c| *c == '\\').and_then(|_| letters.next());
        let unit = letter.into_iter().chain(escaped);
        if letter.is_some_and(char::is_whitespace) || matches!(escaped, Some('n' | 'r' | 't')) {
            run.extend(unit);
            count += 1;
            continue;
        }
        if count > SPACES_MAX {
            run = format!("<{count} blank characters>");
        }
        shown.extend(run.drain(..).chain(unit));
        count = 0;
        if letter.is_none() {
            return shown;
        }
    }
}
