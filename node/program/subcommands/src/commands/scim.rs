//! `tollbook scim`.

use clap::{Args, Subcommand};
use http::Method;

use tollbook_api::{ScimConfig, ScimStatus, ScimTokenIssued, ScimTokenNew};
use tollbook_audit::hex;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::UserKey;

use super::run::failure;
use super::{Exit, Failure, NodeArgs, Output, note, out};

#[derive(Debug, Subcommand)]
pub(super) enum ScimSubcommand {
    /// Turn SCIM on, or change which groups count in rules
    ///
    /// Groups that are already mapped stay mapped.
    #[command(after_help = "Example:\n  tollbook scim enable --group Helpdesk=support")]
    Enable {
        /// Map a group's display name to its name in rules, or to itself; may be repeated
        #[arg(long, value_name = "GROUP[=NAME]")]
        group: Vec<String>,
        /// Stop mapping the group with this display name; may be repeated
        #[arg(long, value_name = "GROUP")]
        without_group: Vec<String>,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Turn SCIM off and delete its token; suspended users stay suspended
    #[command(after_help = "Example:\n  tollbook scim disable")]
    Disable(NodeArgs),
    /// Show the base URL, the mapped groups and the number of provisioned users
    #[command(after_help = "Example:\n  tollbook scim show")]
    Show(NodeArgs),
    /// Issue the identity provider's token; the previous token stops working immediately
    ///
    /// Under `two-person everything` no token is printed: the provider's administrator runs this
    /// command with --generate, and gives you a hash for --token-hash.
    #[command(after_help = "Example:\n  tollbook scim token > scim.token")]
    Token(ScimTokenArgs),
    /// Delete a user's SCIM record, which lifts the user's suspension
    #[command(after_help = "Example:\n  tollbook scim forget anna@example.com")]
    Forget {
        /// User name
        #[arg(value_name = "USER")]
        user: String,
        #[command(flatten)]
        node: NodeArgs,
    },
}

#[derive(Args, Debug)]
pub(super) struct ScimTokenArgs {
    /// Only print a new token and its hash, without contacting a node
    #[arg(long, conflicts_with = "token_hash")]
    generate: bool,
    /// Hash from --generate, in place of a new token
    #[arg(long, value_name = "HASH")]
    token_hash: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(command: ScimSubcommand, output: Output) -> Result<Exit, Failure> {
    let status = match command {
        ScimSubcommand::Enable { group, without_group, node } => {
            configure(node, true, &group, &without_group)?
        }
        ScimSubcommand::Disable(node) => configure(node, false, &[], &[])?,
        ScimSubcommand::Show(node) => node.client()?.get(&["scim"])?,
        ScimSubcommand::Token(args) => return token(args, output).map(|()| Exit::Done),
        ScimSubcommand::Forget { user, node } => {
            node.client()?.delete(&["scim", "users", &user])?
        }
    };
    show(&status, output)?;
    Ok(Exit::Done)
}

fn configure(
    node: NodeArgs,
    enabled: bool,
    added: &[String],
    removed: &[String],
) -> Result<ScimStatus, Failure> {
    let client = node.client()?;
    let ScimStatus { mut groups, revision, .. } = client.get(&["scim"])?;
    for group in removed {
        let mut names = groups.iter().map(|it| &it.display_name);
        let at = names.position(|it| UserKey::matches(it, group));
        groups.remove(at.ok_or_else(|| Failure::Argument {
            name: "--without-group",
            found: group.clone(),
            wanted: "a display name from `tollbook scim show`",
        })?);
    }
    let groups = groups.into_iter().map(|it| (it.display_name, it.name));
    let mut config = ScimConfig { enabled, groups: groups.collect() };
    for text in added {
        let (group, name) = text.rsplit_once('=').unwrap_or((text, text));
        config.groups.retain(|it, _| !UserKey::matches(it, group));
        config.groups.insert(group.to_owned(), name.to_owned());
    }
    Ok(client.send_if(Method::PUT, &["scim"], revision, &config)?)
}

fn token(args: ScimTokenArgs, output: Output) -> Result<(), Failure> {
    if args.generate {
        let token = Token::generate(TokenClass::Scim);
        let token = token.map_err(|error| failure("TB-ADMIN-RANDOM", Exit::Failed, error))?;
        let hash = hex(&token.hash().0);
        note(&format!("hash  {hash}"));
        note("enter the token at the provider; send the hash to an administrator and an approver");
        return match output {
            Output::Table => out::line(token.expose()),
            Output::Json | Output::Jsonl => {
                out::json(&serde_json::json!({ "token": token.expose(), "hash": hash }))
            }
        };
    }
    let client = args.node.client()?;
    let token_hash = args.token_hash;
    let asked = ScimTokenNew { token_hash };
    let issued: ScimTokenIssued = client.send(Method::POST, &["scim", "token"], &asked)?;
    note("replaced the SCIM token; enter the new one at the identity provider");
    match output {
        Output::Table => issued.token.as_deref().map_or(Ok(()), out::line),
        Output::Json | Output::Jsonl => out::json(&issued),
    }
}

fn show(status: &ScimStatus, output: Output) -> Result<(), Failure> {
    let state = match (status.enabled, status.has_token) {
        (false, _) => "off",
        (true, false) => "on, without a token; run `tollbook scim token`",
        (true, true) => "on",
    };
    let active = status.active_users;
    let suspended = status.suspended_users;
    let mut rows = vec![
        ("scim", state.to_owned()),
        ("url", out::or_dash(status.url.as_deref())),
        ("users", format!("{active} active, {suspended} suspended")),
        ("groups", status.provisioned_groups.to_string()),
    ];
    rows.extend(status.groups.iter().map(|group| {
        let members = group.members.map(|count| format!("members: {count}"));
        let members = members.as_deref().unwrap_or("not provisioned");
        let text = format!("{} -> {} ({members})", group.display_name, group.name);
        ("mapped", text)
    }));
    rows.extend(status.refused.iter().map(|write| {
        ("refused", format!("{} {} {}: {}", write.time, write.request, write.name, write.reason))
    }));
    rows.extend(status.not_provisioned.iter().map(|user| ("not provisioned", user.clone())));
    out::object(output, status, &rows)
}
