//! Decides what an import does with one entry, and finds its secrets. Independent of file format.

use std::collections::HashSet;

use crate::address::EntryUrl;
use crate::client::Client;
use crate::entry::{
    EntryTransport, ImportAction, Move, PlaintextSecret, SkipReason, TemplatePiece,
};
use crate::error::SyntaxFault;
use crate::launch::Launch;
use crate::limits::NAME_CHARS_MAX;
use crate::search::EntrySearch;
use crate::secret::Secret;
use crate::sensitive::{
    bare, is_placeholder, is_reference, is_secret, plaintext_part, split_auth_scheme,
};
use crate::tree::{TreeMember, TreeNode, TreeValue};

/// The fields that may hold a server's URL, in order of precedence.
pub(crate) const ADDRESSES: [&str; 3] = ["httpUrl", "serverUrl", "url"];

/// The prefix of grant tokens.
const TOKEN_PREFIX: &str = "tbg_";

/// An entry that leads to a server over HTTP.
struct HttpEntry<'t> {
    client: Client,
    url: &'t str,
    address: Option<EntryUrl<'t>>,
    headers: Vec<(&'t str, &'t str)>,
    /// Secrets in fields that the client does not use.
    unused: Vec<PlaintextSecret>,
    /// Secrets in a second URL field, which is removed when the entry is imported.
    passed_over: Vec<PlaintextSecret>,
    names_variables: bool,
    transport: EntryTransport,
}

/// Returns the entry's import action and its plaintext secrets. `gates` has the gateway's hosts.
pub(crate) fn classify_entry(
    client: Client,
    entry: &TreeMember<'_>,
    gateways: &[&str],
) -> Result<(ImportAction, Vec<PlaintextSecret>), SyntaxFault> {
    let own = own_gateway(client, &entry.node);
    let is_unknown =
        !gateways.is_empty() && own.as_ref().is_some_and(|url| !url.is_one_of(gateways));
    // Even at an unknown address, the server's ID is no secret, and the token must not be moved.
    let own = own.map(|url| url.host_and_port);
    let gateways = &Vec::from_iter(gateways.iter().copied().chain(own));
    let (mut does, mut secrets) = by_known_members(client, entry, gateways)?;
    if is_unknown && matches!(does, ImportAction::List(SkipReason::BehindGateway)) {
        does = ImportAction::List(SkipReason::UnknownGateway);
    }
    let mut rest = EntrySearch::new(client, gateways);
    rest.sweep("", "", &entry.node);
    // Deduplicate: a secret in a URL is already listed under its URL part, not its field.
    let places: HashSet<&str> = secrets.iter().map(|secret| &*secret.at).collect();
    let values: HashSet<&str> = secrets.iter().map(|secret| secret.value.expose()).collect();
    let has_address_secret =
        places.iter().any(|at| matches!(*at, "user" | "path") || at.starts_with("query."));
    rest.found.retain(|secret| {
        let is_of_address = has_address_secret && ADDRESSES.contains(&&*secret.at);
        !places.contains(&*secret.at) && !values.contains(secret.value.expose()) && !is_of_address
    });
    secrets.extend(rest.found);
    Ok((does, secrets))
}

/// The URL of the gateway that an entry shows to be using, so that no node has to be asked. The
/// URL alone does not show it: the entry must also send a token.
fn own_gateway<'t>(client: Client, entry: &'t TreeNode<'_>) -> Option<EntryUrl<'t>> {
    let launch = Launch::of(entry);
    let address = address_of(entry).ok()?.and_then(|it| it.node.scalar());
    let url = EntryUrl::find(address.or_else(|| launch.remote())?.trim())?;
    let headers = entry.member(client.headers()).into_iter();
    let has_variable = entry.member("bearer_token_env_var").is_some()
        || headers.flat_map(|it| it.node.members()).any(|header| {
            header.name.eq_ignore_ascii_case("authorization")
                && is_reference(client, header.node.scalar().unwrap_or_default())
        });
    let has_token =
        launch.is_tollbook() || names_token(entry) || (has_variable && url.has_server_id());
    (has_token && url.is_like_endpoint()).then_some(url)
}

/// Whether the entry has a grant's token, or names it as `tollbook client snippet` does.
pub(crate) fn names_token(node: &TreeNode<'_>) -> bool {
    let is_ours = |text: &str| {
        text.contains("TOLLBOOK_")
            || text.contains("${input:tollbook")
            || text.contains(TOKEN_PREFIX)
    };
    node.scalar().is_some_and(is_ours)
        || node.members().iter().any(|member| names_token(&member.node))
        || node.elements().iter().any(names_token)
}

fn by_known_members(
    client: Client,
    entry: &TreeMember<'_>,
    gateways: &[&str],
) -> Result<(ImportAction, Vec<PlaintextSecret>), SyntaxFault> {
    entry.object()?;
    let mut search = EntrySearch::new(client, gateways);
    let Some(address) = address_of(&entry.node)? else {
        search.executable(&entry.node)?;
        let why =
            if search.meets_gateway { SkipReason::BehindGateway } else { SkipReason::Executable };
        return Ok((ImportAction::List(why), search.found));
    };
    search.settings(&entry.node)?;
    let http = HttpEntry::read(client, &entry.node, address)?;
    let is_gateway = http.address.as_ref().is_some_and(|address| address.is_one_of(gateways));
    let why = http.why(is_gateway);
    let mut secrets = http.open(is_gateway, why.is_none());
    secrets.extend(search.found);
    let does = match why {
        _ if secrets.is_empty() => ImportAction::List(why.unwrap_or(SkipReason::NoCredential)),
        Some(why) => ImportAction::List(why),
        None if !secrets.iter().any(|secret| secret.moves) => {
            ImportAction::List(SkipReason::NoCredential)
        }
        None => ImportAction::Move(http.moved(&entry.name)),
    };
    Ok((does, secrets))
}

/// The field with the server's URL. `None` for a stdio server.
pub(crate) fn address_of<'t, 'a>(
    entry: &'t TreeNode<'a>,
) -> Result<Option<&'t TreeMember<'a>>, SyntaxFault> {
    for name in ADDRESSES {
        if let Some(member) = entry.member(name)
            && !member.text()?.trim().is_empty()
        {
            return Ok(Some(member));
        }
    }
    Ok(None)
}

impl<'t> HttpEntry<'t> {
    fn read(
        client: Client,
        entry: &'t TreeNode<'_>,
        address: &'t TreeMember<'_>,
    ) -> Result<Self, SyntaxFault> {
        let url = address.text()?.trim();
        let mut headers = Vec::new();
        if let Some(table) = entry.member(client.headers()) {
            let is_set = |header: &&TreeMember<'_>| !matches!(header.node.value, TreeValue::Null);
            for header in table.object()?.iter().filter(is_set) {
                let value = header.node.scalar().ok_or_else(|| header.unlike("a string"))?;
                headers.push((&*header.name, value));
            }
        }
        let kind = entry.member("type").and_then(|member| member.node.scalar());
        let is_sse = match (client, kind) {
            (_, Some("sse")) => true,
            // Cline and Gemini assume SSE for a plain `url` without a `type`.
            (Client::Cline, None) => true,
            (Client::Gemini, None) => &*address.name == "url",
            // opencode tries both transports, so only the path shows which the server has.
            (Client::Opencode, _) => {
                EntryUrl::find(url).is_some_and(|it| it.path.ends_with("/sse"))
            }
            _ => false,
        };
        let mut passed_over = EntrySearch::new(client, &[]);
        for other in ADDRESSES.into_iter().filter_map(|name| entry.member(name)) {
            if other.start != address.start {
                passed_over.address(&other.name, other.text()?);
            }
        }
        let mut unused = EntrySearch::new(client, &[]);
        let mut names_variables = false;
        if client == Client::Codex {
            for member in ["headers", "bearer_token"].map(|name| entry.member(name)) {
                member.into_iter().for_each(|one| unused.member("", one));
            }
            names_variables = ["bearer_token_env_var", "env_http_headers"]
                .iter()
                .filter_map(|name| entry.member(name))
                .any(|one| !one.node.members().is_empty() || one.node.scalar().is_some());
        }
        Ok(Self {
            client,
            url,
            address: EntryUrl::find(url),
            headers,
            unused: unused.found,
            passed_over: passed_over.found,
            names_variables,
            transport: if is_sse { EntryTransport::Sse } else { EntryTransport::Streamable },
        })
    }

    /// Why the entry is skipped. `None` if it is imported, provided that it has a secret.
    fn why(&self, is_gateway: bool) -> Option<SkipReason> {
        let values = || {
            let secrets = self.address.iter().flat_map(|address| &address.secrets);
            let headers = self.headers.iter().filter(|(name, value)| is_secret(name, value));
            let headers = headers.map(|(_, value)| bare(value));
            secrets.map(|secret| secret.value).chain(headers)
        };
        let is_web = self.address.as_ref().is_some_and(|address| {
            let schemes = ["http", "https"];
            let is = |scheme: &&str| address.scheme.eq_ignore_ascii_case(scheme);
            schemes.iter().any(is) && !address.host.is_empty()
        });
        let refers = |value: &str| is_reference(self.client, value);
        let has_variable = self.names_variables
            || self.url.contains("${")
            || refers(self.url)
            || self.headers.iter().any(|(_, value)| refers(value));
        let is_user = |address: &EntryUrl<'_>| address.secrets.iter().any(|one| one.at == "user");
        let address = self.address.as_ref();
        if is_gateway {
            Some(SkipReason::BehindGateway)
        } else if self.client == Client::ClaudeDesktop || !self.unused.is_empty() {
            Some(SkipReason::Ignored)
        } else if address.is_some_and(is_user) {
            Some(SkipReason::UserInAddress)
        } else if address.is_some_and(EntryUrl::is_this_machine) {
            Some(SkipReason::ThisMachine)
        } else if has_variable {
            Some(SkipReason::Variable)
        } else if !is_web {
            Some(SkipReason::Ignored)
        } else if values().any(|value| value.is_empty() || is_placeholder(value)) {
            Some(SkipReason::Placeholder)
        } else {
            None
        }
    }

    /// The plaintext secrets in the URL, the headers and the fields that the client ignores.
    fn open(&self, is_gateway: bool, moves: bool) -> Vec<PlaintextSecret> {
        let address = if is_gateway { None } else { self.address.as_ref() };
        let address = address.into_iter().flat_map(|address| &address.secrets);
        let address = address.map(|one| (one.at.clone(), one.value));
        let headers = self.headers.iter().filter(|(name, value)| is_secret(name, value));
        let headers = headers.map(|(name, value)| (format!("headers.{name}"), *value));
        let open = address.chain(headers).filter_map(|(at, value)| {
            let value = Secret::new(plaintext_part(self.client, value)?);
            Some(PlaintextSecret { at, value, moves })
        });
        let passed_over = self.passed_over.iter().cloned();
        let passed_over = passed_over.map(|secret| PlaintextSecret { moves, ..secret });
        open.chain(passed_over).chain(self.unused.iter().cloned()).collect()
    }

    /// The server definition to add to the gateway.
    fn moved(&self, name: &str) -> Move {
        let mut server = Move::new(server_name(name), self.transport);
        let mut url = Vec::new();
        let mut rest_at = 0;
        for secret in self.address.iter().flat_map(|address| &address.secrets) {
            let before = self.url.get(rest_at..secret.place.start);
            url.push(TemplatePiece::Plain(before.unwrap_or_default().to_owned()));
            url.push(server.store(&secret.at, secret.value));
            rest_at = secret.place.end;
        }
        let rest = self.url.get(rest_at..).unwrap_or_default();
        url.push(TemplatePiece::Plain(rest.to_owned()));
        server.set_url(url);
        for (name, value) in &self.headers {
            let mut said = Vec::new();
            if is_secret(name, value) {
                let (scheme, secret) = split_auth_scheme(value);
                said.extend(scheme.map(|scheme| TemplatePiece::Plain(format!("{scheme} "))));
                said.push(server.store(&name.to_ascii_lowercase(), secret));
            } else {
                said.push(TemplatePiece::Plain(value.trim().to_owned()));
            }
            server.add_header(name, said);
        }
        server
    }
}

/// Converts an entry's name to a valid server name for the gateway.
fn server_name(name: &str) -> String {
    let is_taken = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let words = name.split(|c| !is_taken(c)).filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("-");
    let name: String = name.trim_matches('-').chars().take(NAME_CHARS_MAX).collect();
    if name.is_empty() { "server".to_owned() } else { name }
}
