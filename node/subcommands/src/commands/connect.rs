//! `tollbook connect`: reads the arguments and the token, and starts the stdio bridge.

use std::path::PathBuf;

use clap::Args;
use tokio::io::{stdin, stdout};

use tollbook_base::clock::Clock;
use tollbook_control::client_certificates::check_dates;
use tollbook_control::dir::DirError;
use tollbook_upstream::Target;
use tollbook_upstream::tls::{ClientIdentity, PrivateCa, TlsFileError};

use super::run::{failure, runtime};
use super::{Exit, Failure, note};
use crate::client::ClientError;
use crate::connect::connect;
use crate::connect::sign_in::{GatewayAccess, SignInClient};

/// Connect a stdio client to the gateway
///
/// Relays JSON-RPC messages, one per line, between stdin/stdout and an HTTP endpoint. Configure it
/// as the server command in your MCP client.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
    tollbook connect \"$ENDPOINT\" --token-file ~/.tollbook/github.token\n  \
    tollbook connect \"$SSO_URL\" --sign-in")]
pub(super) struct Connect {
    /// The grant's endpoint, or the server's SSO URL
    #[arg(value_name = "URL")]
    url: String,
    /// File with the grant's token, or a trusted issuer's JWT; it is read for each request
    #[arg(long, value_name = "FILE", required_unless_present = "sign_in")]
    token_file: Option<PathBuf>,
    /// Use single sign-on in a browser instead of a token
    #[arg(long, conflicts_with = "token_file")]
    sign_in: bool,
    /// PEM file of the private CA that issued the gateway's certificate
    #[arg(long, value_name = "FILE", env = "TOLLBOOK_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// PEM file of the client certificate to present to the gateway
    #[arg(long, value_name = "FILE")]
    client_certificate: Option<PathBuf>,
    /// PEM file of its key [default: the certificate's file]
    #[arg(long, value_name = "FILE", requires = "client_certificate")]
    client_key: Option<PathBuf>,
}

pub(super) fn run(asked: &Connect) -> Result<Exit, Failure> {
    let token = asked.token_file.as_deref().map(GatewayAccess::from_file);
    let token = token.transpose().map_err(DirError::File)?;
    let target = Target::parse(&asked.url);
    let target = target.map_err(|error| failure("TB-CONNECT-URL", Exit::Usage, error))?;
    let ca = asked.ca_file.as_deref().map(PrivateCa::read).transpose();
    let target = target.issued_by(ca.map_err(ClientError::TlsFile)?);
    let identity = asked.client_certificate.as_ref().map(|certificate| {
        let key = asked.client_key.as_ref().unwrap_or(certificate);
        let (identity, path) = (ClientIdentity::read(certificate, key)?, certificate.clone());
        check_dates(&identity, Clock::default().wall())
            .map(|()| identity)
            .map_err(|fault| TlsFileError { path, fault })
    });
    let target = target.presenting(identity.transpose().map_err(ClientError::TlsFile)?);
    let runtime = runtime()?;
    let access = if let Some(token) = token {
        (token, None)
    } else {
        let failed = |error| failure("TB-CONNECT-SIGN-IN", Exit::Failed, error);
        let client = SignInClient::open(target.clone(), note).map_err(failed)?;
        (runtime.block_on(client.bearer(None)).map_err(failed)?, Some(client))
    };
    let joined = runtime.block_on(connect(target, access, stdin(), stdout()));
    // Do not wait for the thread that may still be blocked on stdin.
    runtime.shutdown_background();
    joined.map_err(Failure::Stdout)?;
    Ok(Exit::Done)
}
