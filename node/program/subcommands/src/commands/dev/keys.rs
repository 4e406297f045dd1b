//! Stores the keys on the command line of `tollbook dev` as credentials. Its node runs only as long
//! as the command, so the user cannot do that beforehand.

use http::Method;

use tollbook_api::{CredentialSet, CredentialValue, HeaderReference, ServerNew};
use tollbook_control::literal_keys::extract;
use tollbook_state::command::Upstream;

use crate::client::{AdminClient, ClientError};

/// The same server, with references in place of its keys.
pub(super) fn stored(
    client: &AdminClient,
    mut server: ServerNew,
) -> Result<ServerNew, ClientError> {
    let pairs = |all: &[HeaderReference]| {
        Vec::from_iter(all.iter().map(|one| (one.name.clone(), one.from.clone())))
    };
    let references = |all: &[(String, String)]| {
        Vec::from_iter(all.iter().cloned().map(|(name, from)| HeaderReference { name, from }))
    };
    let mut upstream = match &server.stdio {
        Some(stdio) => Upstream::Stdio {
            command: stdio.command.clone(),
            environment: pairs(&stdio.environment),
            writes: Vec::new(),
        },
        None => Upstream::Http {
            url: server.url.clone().unwrap_or_default(),
            headers: pairs(&server.headers),
        },
    };
    // The next start in the same directory replaces these credentials.
    for key in extract(&server.name, &mut upstream, |_| false) {
        let value = CredentialValue { value: key.value.to_string() };
        client.send::<CredentialSet>(Method::PUT, &["credentials", &key.credential], &value)?;
    }
    if let Some((stdio, definition)) = server.stdio.as_mut().zip(upstream.stdio()) {
        stdio.command = definition.command.to_vec();
        stdio.environment = references(definition.environment);
    } else {
        server.url = upstream.url().map(str::to_owned);
        server.headers = references(upstream.headers());
    }
    Ok(server)
}
