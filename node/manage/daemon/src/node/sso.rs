//! Binds the SSO listener at startup.

use tokio::net::TcpListener;
use url::Url;

use tollbook_control::config::{Config, SsoSettings};

use super::{NodeError, address, bind};

/// Returns the listener, if one is configured, and `[sso]` with its URL normalized as clients
/// compare it.
pub(super) async fn listen(
    config: &Config,
) -> Result<(Option<TcpListener>, SsoSettings), NodeError> {
    let mut sso = config.sso.clone();
    let Some(wanted) = &sso.listen else {
        return Ok((None, sso));
    };
    let listener = bind(&wanted.to_string()).await?;
    let address = address(&listener)?;
    let has_tls = config.tls.certificate.is_some();
    if !has_tls && !address.ip().is_loopback() && !config.http.plain_from_others {
        return Err(NodeError::Plain { address });
    }
    let scheme = if has_tls { "https" } else { "http" };
    let url = sso.url.unwrap_or_else(|| format!("{scheme}://{address}"));
    let url = Url::parse(&url).map_or(url, |url| url.as_str().trim_end_matches('/').to_owned());
    tracing::info!("users sign in at {url}, which this node serves on {address}");
    sso.url = Some(url);
    Ok((Some(listener), sso))
}
