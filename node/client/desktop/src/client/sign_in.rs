//! `client sign-in`: gets the tokens that `hook --sign-in` uses.

use std::path::PathBuf;

use clap::Args;
use tokio::runtime::Runtime;
use url::Url;

use tollbook_connect::client::ClientError;
use tollbook_terminal::failure::Exit;
use tollbook_terminal::out::note;
use tollbook_upstream::with_causes;

use crate::failure::DesktopFailure;
use crate::gateway::{gateway_url, hook_sign_in, trusted_cas};

#[derive(Args, Debug)]
#[expect(unnameable_types, reason = "only clap creates it")]
pub struct HookSignInArgs {
    /// URL of the gateway's SSO listener
    #[arg(long, value_name = "URL", value_parser = gateway_url)]
    gateway: Url,
    /// PEM file of the private CA that issued the gateway's certificate
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

pub(super) fn run(asked: &HookSignInArgs) -> Result<Exit, DesktopFailure> {
    let failed = |cause: String| {
        let message =
            format!("cannot sign in at {}, which must be the SSO listener: {cause}", asked.gateway);
        DesktopFailure::new("TB-CONNECT-SIGN-IN", Exit::Failed, message)
    };
    let runtime = Runtime::new().map_err(ClientError::Runtime)?;
    let trust = trusted_cas(&asked.gateway, asked.ca_file.as_deref()).map_err(failed)?;
    let client = hook_sign_in(&asked.gateway, &trust).map_err(failed)?;
    runtime.block_on(client.sign_in()).map_err(|error| failed(with_causes(&error)))?;
    note("signed in; running agents use this sign-in from their next call");
    Ok(Exit::Done)
}
