//! The people's listener of a node that starts.

use std::sync::Arc;

use tokio::net::TcpListener;
use url::Url;

use tollbook_gate::inbound::OwnNames;
use tollbook_gate::listen::{PeopleDoor, Routes};

use super::{NodeError, address, bind};
use crate::config::{Config, People};

/// The listener, if there is to be one, and `[people]` with its address as clients compare it.
pub(super) async fn listen(config: &Config) -> Result<(Option<TcpListener>, People), NodeError> {
    let mut people = config.people.clone();
    let Some(wanted) = &people.listen else {
        return Ok((None, people));
    };
    let listener = bind(&wanted.to_string()).await?;
    let (address, has_tls) = (address(&listener)?, config.tls.certificate.is_some());
    if !has_tls && !address.ip().is_loopback() && !config.http.plain_from_others {
        return Err(NodeError::Plain { address });
    }
    let scheme = if has_tls { "https" } else { "http" };
    let url = people
        .url
        .unwrap_or_else(|| format!("{scheme}://{address}"));
    let url = Url::parse(&url).map_or(url, |url| url.origin().ascii_serialization());
    tracing::info!("people sign in at {url}, which this node serves on {address}");
    people.url = Some(url);
    Ok((Some(listener), people))
}

/// It goes by the names of the data listener, and by that of its own address.
pub(super) fn door(url: String, mut names: OwnNames, routes: Routes) -> Arc<PeopleDoor> {
    let parsed = Url::parse(&url).ok();
    let host = parsed.as_ref().and_then(Url::host_str);
    names
        .hosts
        .extend(host.map(|host| host.trim_matches(['[', ']']).to_owned()));
    Arc::new(PeopleDoor { url, names, routes })
}
