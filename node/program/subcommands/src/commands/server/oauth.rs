//! `tollbook server connect-oauth` and `disconnect-oauth`: upstream OAuth.

use std::io::{BufRead as _, Read as _};

use clap::Args;
use http::{Method, Uri};

use tollbook_api::{self as api, BrowserAnswer, ConnectBegun, Disconnected};
use tollbook_oauth::connector::ConnectOptions;
use tollbook_oauth::fetch::is_network;
use tollbook_upstream::Target;

use super::ServerNameArgs;
use crate::browser::{self, Callback};
use crate::client::AdminClient;
use crate::commands::credential::{value, warn_not_revoked};
use crate::commands::run::{failure, runtime};
use crate::commands::{Exit, Failure, NodeArgs, Output, note, out, warn};

/// The most bytes read of a pasted URL.
const PASTED_BYTES_MAX: u64 = 16 << 10;

#[derive(Args, Debug)]
pub(in crate::commands) struct ConnectOAuth {
    /// Server name or ID
    name: String,
    /// Let each user connect their own account in the browser
    #[arg(long, conflicts_with_all = ["port", "redirect", "headless"])]
    each_owner: bool,
    /// Use a service account: get tokens with the client ID and secret, without a browser
    #[arg(long, requires = "client_secret")]
    #[arg(conflicts_with_all = ["each_owner", "client_document", "port", "redirect"])]
    client_credentials: bool,
    /// URL of your client metadata document, if the issuer supports one
    #[arg(long, value_name = "URL")]
    client_document: Option<String>,
    /// Exact issuer identifier, if the server publishes none or a different one
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// Resource indicator, or `none` if the issuer rejects it [default: the server's URL]
    #[arg(long, value_name = "URL|none")]
    resource: Option<String>,
    /// Extra parameter for the authorization request; repeatable
    #[arg(long = "parameter", value_name = "NAME=VALUE", value_parser = parameter)]
    parameters: Vec<(String, String)>,
    /// Continue even if the issuer's metadata does not list PKCE
    #[arg(long)]
    assume_pkce: bool,
    /// Port of the redirect URI `http://127.0.0.1:PORT/callback` [default: a free port]
    #[arg(long, value_name = "PORT", conflicts_with = "redirect")]
    port: Option<u16>,
    #[command(flatten)]
    sign_in: SignInArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// The flags of a sign-in that `tollbook dev` has too.
#[derive(Args, Clone, Debug, Default)]
pub(in crate::commands) struct SignInArgs {
    /// ID of an OAuth client that you registered with the issuer
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Where to read the client secret
    #[arg(long, value_name = "file:PATH|env:VAR", requires = "client_id")]
    client_secret: Option<String>,
    /// Scope to request instead of those that the server advertises; repeatable
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Vec<String>,
    /// Private network that the issuer may be in, such as `10.0.0.0/8`; repeatable
    #[arg(long = "auth-network", value_name = "CIDR", value_parser = network)]
    networks: Vec<String>,
    /// Registered redirect URI; anything but `http` on `localhost` or `127.0.0.1` needs --headless
    #[arg(long, value_name = "URL", value_parser = redirect)]
    redirect: Option<String>,
    /// Print the authorization URL instead of opening a browser, and read the final URL from stdin
    #[arg(long)]
    headless: bool,
}

pub(super) fn connect(asked: ConnectOAuth, output: Output) -> Result<(), Failure> {
    let options = ConnectOptions {
        each_owner: asked.each_owner,
        client_credentials: asked.client_credentials,
        client_document: asked.client_document,
        issuer: asked.issuer,
        resource: asked.resource,
        parameters: asked.parameters.into_iter().collect(),
        assume_pkce: asked.assume_pkce,
        ..ConnectOptions::default()
    };
    let client = asked.node.client()?;
    show(&asked.sign_in.connect(&client, &asked.name, options, asked.port)?, output)
}

impl SignInArgs {
    /// Also lets the issuer be on this machine.
    pub(in crate::commands) fn allow_loopback(&mut self) {
        self.networks.extend(["127.0.0.0/8", "::1/128"].map(str::to_owned));
    }

    /// Connects a server, in a browser if that is needed. `options` has those of the other flags,
    /// and `port` is the one for the browser's return.
    pub(in crate::commands) fn connect(
        self,
        client: &AdminClient,
        server: &str,
        options: ConnectOptions,
        port: Option<u16>,
    ) -> Result<api::Server, Failure> {
        let secret = self.client_secret.map(|from| value("--client-secret", &from)).transpose()?;
        let runtime = runtime()?;
        let unanswered = |error| failure("TB-OAUTH-BROWSER", Exit::Failed, error);
        let listen = |port| runtime.block_on(Callback::listen(port)).map_err(unanswered);
        let (redirect, callback) = match self.redirect {
            _ if options.client_credentials => (String::new(), None),
            Some(given) if self.headless => (given, None),
            Some(given) => {
                let callback = listen(local_port(&given)?)?;
                (given, Some(callback))
            }
            None => {
                let callback = listen(port.unwrap_or(0))?;
                // With `--headless`, close the listener, or a browser on this machine would hang.
                (callback.url.clone(), (!self.headless).then_some(callback))
            }
        };
        let scopes = self.scopes.iter().flat_map(|text| text.split_whitespace());
        let options = ConnectOptions {
            redirect,
            client_id: self.client_id,
            client_secret: secret.map(|secret| secret.to_string()),
            scopes: scopes.map(str::to_owned).collect(),
            networks: self.networks,
            ..options
        };
        let path = ["servers", server, "oauth"];
        let ConnectBegun { address, state } = client.send(Method::POST, &path, &options)?;
        let Some(state) = state else {
            if options.each_owner {
                note(&format!("users connect their accounts when they sign in, or at {address}"));
            }
            return Ok(client.get(&["servers", server])?);
        };
        note(&format!("open this URL in a browser to sign in:\n{address}"));
        let query = if let Some(callback) = callback {
            let answer = async {
                browser::open(&address);
                callback.answer(&state).await
            };
            runtime.block_on(answer).map_err(unanswered)?
        } else {
            pasted()?
        };
        Ok(client.send(Method::PUT, &path, &BrowserAnswer { query })?)
    }
}

fn show(server: &api::Server, output: Output) -> Result<(), Failure> {
    for warning in &server.warnings {
        warn(warning);
    }
    super::show(server, output)
}

/// The port of a redirect URI on which this command can listen for the browser.
fn local_port(redirect: &str) -> Result<u16, Failure> {
    let uri = redirect.parse::<Uri>().ok().filter(|uri| {
        uri.scheme_str() == Some("http") && matches!(uri.host(), Some("localhost" | "127.0.0.1"))
    });
    uri.map(|uri| uri.port_u16().unwrap_or(80)).ok_or_else(|| Failure::Argument {
        name: "--redirect",
        found: redirect.to_owned(),
        wanted: "an `http` address at `localhost` or `127.0.0.1`, or add `--headless`",
    })
}

/// Reads a pasted URL and returns its query. It contains a code, so errors do not repeat it.
fn pasted() -> Result<String, Failure> {
    note("the browser will end on a page that does not load; paste that page's URL here:");
    let mut lines = std::io::stdin().lock().take(PASTED_BYTES_MAX).lines().map_while(Result::ok);
    let line = lines.find(|line| !line.trim().is_empty()).unwrap_or_default();
    let address = line.trim().trim_matches(['"', '\'']).split('#').next().unwrap_or_default();
    let query = address.split_once('?').map(|(_, query)| query.to_owned());
    query.ok_or_else(|| Failure::Argument {
        name: "stdin",
        found: "…".to_owned(),
        wanted: "the full URL of the browser's final page",
    })
}

pub(super) fn disconnect(
    ServerNameArgs { name, node }: ServerNameArgs,
    output: Output,
) -> Result<(), Failure> {
    let ended: Disconnected = node.client()?.delete(&["servers", &name, "oauth"])?;
    warn_not_revoked(&ended.not_revoked);
    out::object(
        output,
        &ended,
        &[("disconnected", name), ("sets of tokens deleted", ended.deleted.to_string())],
    )
}

fn parameter(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected `name=value`")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn redirect(text: &str) -> Result<String, &'static str> {
    let is_safe = Target::parse(text).is_ok_and(|url| url.is_tls() || url.is_loopback());
    is_safe
        .then(|| text.to_owned())
        .ok_or("expected an `https` URL, or an `http` URL on this machine")
}

fn network(text: &str) -> Result<String, &'static str> {
    is_network(text).then(|| text.to_owned()).ok_or("expected a network such as `10.0.0.0/8`")
}
