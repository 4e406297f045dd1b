//! `connect`: reads the arguments and the token, and starts the stdio bridge.

use std::path::PathBuf;

use clap::Args;
use tokio::io::{stdin, stdout};
use tokio::runtime::Runtime;

use tollbook_base::clock::Clock;
use tollbook_connect::client::{ClientError, check_encrypted};
use tollbook_connect::connect::connect;
use tollbook_connect::connect::sign_in::{GatewayAccess, SignInClient};
use tollbook_terminal::failure::Exit;
use tollbook_terminal::out::note;
use tollbook_upstream::tls::{ClientIdentity, PrivateCa, TlsFileError, check_dates};
use tollbook_upstream::{Target, trust};

use crate::failure::DesktopFailure;

/// Connect a stdio client to the gateway
///
/// Relays JSON-RPC messages, one per line, between stdin/stdout and an HTTP endpoint. Configure it
/// as the server command in your MCP client.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
    tollbook connect \"$ENDPOINT\" --token-file ~/.tollbook/github.token\n  \
    tollbook connect \"$SSO_URL\" --sign-in")]
pub struct Connect {
    /// The grant's endpoint, or the server's SSO URL
    #[arg(value_name = "URL")]
    url: String,
    /// File with the grant's token, or a trusted issuer's JWT; it is read for each request
    #[arg(long, value_name = "FILE", required_unless_present = "sign_in")]
    token_file: Option<PathBuf>,
    /// Use single sign-on in a browser instead of a token
    #[arg(long, conflicts_with = "token_file")]
    sign_in: bool,
    #[command(flatten)]
    tls: GatewayTlsArgs,
}

/// How a client trusts the gateway, and proves itself to it.
#[derive(Args, Debug)]
pub struct GatewayTlsArgs {
    /// PEM file of the private CA that issued the gateway's certificate
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// PEM file of the client certificate to present to the gateway
    #[arg(long, value_name = "FILE")]
    client_certificate: Option<PathBuf>,
    /// PEM file of its key [default: the certificate's file]
    #[arg(long, value_name = "FILE", requires = "client_certificate")]
    client_key: Option<PathBuf>,
    /// Send the token to another machine without TLS [env: `TOLLBOOK_ALLOW_PLAIN_HTTP`]
    #[arg(long)]
    allow_plain_http: bool,
}

impl GatewayTlsArgs {
    pub fn target(&self, url: &str) -> Result<Target, DesktopFailure> {
        let target = Target::parse(url);
        let target =
            target.map_err(|error| DesktopFailure::new("TB-CONNECT-URL", Exit::Usage, error))?;
        check_encrypted(url, self.allow_plain_http)?;
        let ca = self.ca_file.as_deref().map(PrivateCa::read).transpose();
        let target = target.issued_by(ca.map_err(ClientError::TlsFile)?);
        let identity = self.client_certificate.as_ref().map(|certificate| {
            let key = self.client_key.as_ref().unwrap_or(certificate);
            let identity = ClientIdentity::read(certificate, key)?;
            check_dates(&identity, Clock::default().wall())
                .map(|()| identity)
                .map_err(|fault| TlsFileError { path: certificate.clone(), fault })
        });
        Ok(target.presenting(identity.transpose().map_err(ClientError::TlsFile)?))
    }
}

/// The given token, or else one from a sign-in.
pub async fn access(
    target: &Target,
    token: Option<GatewayAccess>,
) -> Result<(GatewayAccess, Option<SignInClient>), DesktopFailure> {
    if let Some(token) = token {
        return Ok((token, None));
    }
    let failed = |error| DesktopFailure::new("TB-CONNECT-SIGN-IN", Exit::Failed, error);
    let client = SignInClient::open(target.clone(), &trust(), note).map_err(failed)?;
    Ok((client.bearer(None).await.map_err(failed)?, Some(client)))
}

pub fn run(asked: &Connect) -> Result<Exit, DesktopFailure> {
    let token = asked.token_file.as_deref().map(GatewayAccess::from_file).transpose()?;
    let target = asked.tls.target(&asked.url)?;
    let runtime = Runtime::new().map_err(ClientError::Runtime)?;
    let access = runtime.block_on(access(&target, token))?;
    runtime.block_on(connect(target, access, stdin(), stdout()));
    // Do not wait for the thread that may still be blocked on stdin.
    runtime.shutdown_background();
    Ok(Exit::Done)
}
