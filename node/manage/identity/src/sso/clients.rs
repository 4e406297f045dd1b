//! OAuth client registration, identification and redirect URI checks.
//!
//! Registration is stateless (RFC 7591, A.5.2): the client ID holds the name and redirect URIs
//! under a MAC. An ID that is a URL names a client metadata document.

use http::StatusCode;
use jsonwebtoken::jwk::Jwk;
use serde::Deserialize;
use serde_json::json;
use url::Url;

use super::rejected::{Rejected, json};
use super::{AuthorizationServer, SsoRouteResult};
use crate::oauth::redirects::allows;
use crate::oauth::rules::Rules;
use tollbook_oauth::error::shown;

const ID_PREFIX: &str = "tbc_";
const ID_BYTES_MAX: usize = 4096;
const NAME_CHARS_MAX: usize = 64;
/// The maximum number of rejected redirect URIs that are logged per registration.
const NAMED_MAX: usize = 8;
/// The redirect URIs of known clients, which are allowed in addition to loopback addresses.
const KNOWN_REDIRECTS: [&str; 5] = [
    // Some releases of Cursor put the server's name into the path.
    "cursor://anysphere.cursor-mcp/oauth/*",
    "cursor://anysphere.cursor-retrieval/oauth/*",
    "https://www.cursor.com/agents/mcp/oauth/callback",
    "https://insiders.vscode.dev/redirect",
    "https://vscode.dev/redirect",
];

/// The fields of a registration or a metadata document that the gateway uses.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct ClientMetadata {
    client_name: Option<String>,
    redirect_uris: Vec<String>,
    /// The keys with which a confidential client signs its assertions; `None` for a public client.
    #[serde(skip)]
    pub(super) keys: Option<Vec<Jwk>>,
}

impl ClientMetadata {
    /// The client's name, without characters that hide or reorder text.
    pub(super) fn name(&self) -> String {
        let name = self.client_name.as_deref().unwrap_or_default().chars();
        let name = name.filter(|c| c.is_alphanumeric() || matches!(c, ' '..='~'));
        let name: String = name.take(NAME_CHARS_MAX).collect();
        match name.trim() {
            "" => "Unnamed client",
            name => name,
        }
        .to_owned()
    }

    /// The redirect URI, if the client has registered it and the rules allow it.
    pub(super) fn redirect(&self, asked: Option<&str>, rules: &Rules) -> Result<Url, Rejected> {
        let asked = match (asked, self.redirect_uris.as_slice()) {
            (Some(asked), _) => asked,
            (None, [only]) => only,
            (None, _) => return Err(Rejected::request("`redirect_uri` is required")),
        };
        let url = allowed(asked, rules)
            .ok_or_else(|| Rejected::request(&not_allowed(&self.name(), asked)))?;
        // A native app on the user's computer may use any port (RFC 8252, section 7.3).
        let is_alike = |named: Url| {
            is_loopback(&url)
                && is_loopback(&named)
                && (named.path(), named.query()) == (url.path(), url.query())
        };
        let mut named = self.redirect_uris.iter().filter_map(|text| Url::parse(text).ok());
        if named.any(|named| named == url || is_alike(named)) {
            return Ok(url);
        }
        let address = shown(asked);
        tracing::info!(
            client = self.name(),
            address,
            "a redirect address is not registered for the client"
        );
        Err(Rejected::request(&format!(
            "the client has not registered the redirect address `{address}`; have it register again"
        )))
    }
}

pub(super) fn is_loopback(url: &Url) -> bool {
    url.scheme() == "http" && matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
}

fn allowed(text: &str, rules: &Rules) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_bare = url.username().is_empty() && url.password().is_none() && url.fragment().is_none();
    let added = rules.redirects.iter().map(String::as_str);
    let is_listed = added.chain(KNOWN_REDIRECTS).any(|entry| allows(entry, &url));
    (is_bare && (is_listed || is_loopback(&url))).then_some(url)
}

/// Logs a redirect URI that no rule allows, and returns the error message for the client.
pub(super) fn not_allowed(client: &str, address: &str) -> String {
    let query = if address.contains('?') { "?…" } else { "" };
    let address = shown(address) + query;
    tracing::warn!(
        client,
        address,
        "a redirect address was rejected because it is not in `redirects`"
    );
    format!(
        "the redirect address `{address}` is not allowed; an administrator can add it to \
         `redirects`"
    )
}

pub(super) fn invalid(why: &str) -> Rejected {
    Rejected::new(StatusCode::UNAUTHORIZED, "invalid_client", why)
}

impl AuthorizationServer {
    pub(super) fn register(&self, body: &[u8]) -> SsoRouteResult {
        let provider = self.broker.provider()?;
        let wrong = |why| Rejected::bad("invalid_client_metadata", why);
        let client = serde_json::from_slice::<ClientMetadata>(body);
        let client =
            client.map_err(|_| wrong("a registration must be JSON with `redirect_uris`"))?;
        let name = client.name();
        let all = client.redirect_uris.into_iter();
        let (addresses, refused): (Vec<_>, Vec<_>) =
            all.partition(|text| allowed(text, &provider.rules).is_some());
        let refused = refused.iter().take(NAMED_MAX);
        let reasons: Vec<_> = refused.map(|address| not_allowed(&name, address)).collect();
        if addresses.is_empty() {
            let why = reasons.first().map_or("`redirect_uris` is empty", |why| why);
            return Err(Rejected::bad("invalid_redirect_uri", why));
        }
        let id =
            ID_PREFIX.to_owned() + &self.keys.sign(json!([name, addresses]).to_string().as_bytes());
        if id.len() > ID_BYTES_MAX {
            return Err(wrong("the name and redirect addresses together exceed 3,000 bytes"));
        }
        let registered = json!({
            "client_id": id,
            "client_name": name,
            "redirect_uris": addresses,
            "grant_types": ["authorization_code", "refresh_token"],
            "response_types": ["code"],
            "token_endpoint_auth_method": "none",
        });
        Ok(json(StatusCode::CREATED, &registered))
    }

    /// Decodes the ID of a client that registered here. `None` if the ID is a URL.
    pub(super) fn registered(&self, id: &str) -> Result<Option<ClientMetadata>, Rejected> {
        if id.len() <= ID_BYTES_MAX && Url::parse(id).is_ok() {
            return Ok(None);
        }
        let signed = id.strip_prefix(ID_PREFIX).and_then(|signed| self.keys.verify(signed));
        let said = signed.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let (client_name, redirect_uris) = said
            .ok_or_else(|| invalid("this client is not registered here; have it register again"))?;
        Ok(Some(ClientMetadata { client_name, redirect_uris, keys: None }))
    }
}
