//! OAuth discovery: protected resource metadata (RFC 9728) and issuer metadata (RFC 8414 and
//! `OpenID` Connect Discovery).

use http::header::{ACCEPT, HeaderValue, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use url::Url;

use tollbook_upstream::Target;
use tollbook_upstream::headers::{BOTH_FORMS, JSON, challenge_parameter};

use crate::error::{OAuthError, shown};
use crate::fetch::{Fetcher, post};

/// The fields of an issuer's metadata that the gateway uses. Connectors store them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IssuerMetadata {
    pub issuer: String,
    /// Empty if the issuer serves only service accounts.
    #[serde(default)]
    pub authorization_endpoint: String,
    pub(super) token_endpoint: String,
    pub(super) registration_endpoint: Option<String>,
    pub(super) revocation_endpoint: Option<String>,
    pub userinfo_endpoint: Option<String>,
    pub jwks_uri: Option<String>,
    pub scopes_supported: Option<Vec<String>>,
    /// Read only for a sign-in, so connectors do not store it.
    #[serde(skip_serializing)]
    pub claims_supported: Option<Vec<String>>,
    pub(super) grant_types_supported: Option<Vec<String>>,
    pub code_challenge_methods_supported: Option<Vec<String>>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
    pub(super) authorization_response_iss_parameter_supported: Option<bool>,
    pub(super) client_id_metadata_document_supported: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) dpop_signing_alg_values_supported: Option<Vec<String>>,
}

/// Whether a metadata list contains this word; `None` if the list is absent.
pub fn lists(list: Option<&[String]>, word: &str) -> Option<bool> {
    list.map(|list| list.iter().any(|listed| listed == word))
}

/// Whether two names identify the same issuer. A trailing slash is ignored: both forms have their
/// metadata at the same URLs, so one party controls both.
pub fn is_same_issuer(one: &str, other: &str) -> bool {
    let normal = |name| Some(Url::parse(name).ok()?.as_str().trim_end_matches('/').to_owned());
    normal(one).is_some_and(|one| Some(one) == normal(other))
}

/// Corrects metadata fields that have a non-standard type but a clear meaning.
fn normalized(mut metadata: Value) -> Value {
    let Some(fields) = metadata.as_object_mut() else {
        return metadata;
    };
    fields.retain(|_, value| !value.is_null() && *value != "");
    for (name, value) in fields {
        let is_list = name == "authorization_servers" || name.ends_with("_supported");
        if let Some(text) = value.as_str()
            && is_list
        {
            *value = text
                .parse::<bool>()
                .map_or_else(|_| text.split_whitespace().collect(), Value::Bool);
        }
    }
    metadata
}

/// A server's protected resource metadata.
#[derive(Debug, Default, Deserialize)]
pub(super) struct ResourceMetadata {
    pub resource: Option<String>,
    pub(super) authorization_servers: Option<Vec<String>>,
    /// The scopes in the server's 401 response take precedence.
    pub scopes_supported: Option<Vec<String>>,
}

/// Fetches a server's resource metadata, following its 401 to a request without a token. Empty if
/// it publishes none.
pub(super) async fn resource(
    fetcher: &Fetcher,
    server: &Target,
) -> Result<ResourceMetadata, OAuthError> {
    let refusal = refusal(fetcher, server).await?;
    let said = |name| challenge_parameter(refusal.get_all(WWW_AUTHENTICATE), name);
    let root = "/.well-known/oauth-protected-resource";
    let path = server.path().path();
    let mut places =
        Vec::from([path, path.trim_end_matches('/'), ""].map(|path| format!("{root}{path}")));
    places.dedup();
    let mut found = ResourceMetadata::default();
    for place in said("resource_metadata").into_iter().chain(places) {
        // An administrator chose the server's own origin, so it needs no further permission.
        let target = server.beside(&place).map_or_else(|| fetcher.target(&place), Ok)?;
        if let Some(mut json) = fetcher.object(&target, HeaderMap::new()).await? {
            let what = "server's OAuth metadata";
            // GitLab has published a list here. The server's own address is the one that matters.
            if let Some(resource) = json.get_mut("resource")
                && let Some(all) = resource.as_array()
                && let Some(one) =
                    all.iter().find(|one| **one == server.to_string()).or_else(|| all.first())
            {
                *resource = one.clone();
            }
            found = serde_json::from_value(normalized(json))
                .map_err(|_| OAuthError::Unreadable { what })?;
            break;
        }
    }
    if let Some(scopes) = said("scope") {
        found.scopes_supported = Some(scopes.split_whitespace().map(str::to_owned).collect());
    }
    Ok(found)
}

/// The headers of a server's 401 to a request without side effects. Tries both MCP protocol
/// generations.
async fn refusal(fetcher: &Fetcher, server: &Target) -> Result<HeaderMap, OAuthError> {
    const MODERN: &str = "2026-07-28";
    let meta = json!({
        "io.modelcontextprotocol/protocolVersion": MODERN,
        "io.modelcontextprotocol/clientCapabilities": {},
    });
    for (version, params) in [(MODERN, json!({ "_meta": meta })), ("2025-11-25", json!({}))] {
        let list = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list", "params": params });
        let mut list = post(JSON, list.to_string());
        list.headers.insert(ACCEPT, BOTH_FORMS);
        list.headers.insert("mcp-protocol-version", HeaderValue::from_static(version));
        list.headers.insert("mcp-method", HeaderValue::from_static("tools/list"));
        let (head, _body) = fetcher.send(server, list).await?.into_parts();
        if head.status == StatusCode::UNAUTHORIZED {
            return Ok(head.headers);
        }
    }
    Ok(HeaderMap::new())
}

/// The candidate URLs of an issuer's metadata, in the order that MCP specifies. The `OpenID` URL is
/// last.
pub fn places(fetcher: &Fetcher, issuer: &str) -> Result<Vec<String>, OAuthError> {
    fetcher.target(issuer)?;
    let url = Url::parse(issuer).map_err(|_| OAuthError::Address { url: shown(issuer) })?;
    let origin = url.origin().ascii_serialization();
    let path = url.path().trim_end_matches('/');
    let mut places = vec![
        format!("{origin}/.well-known/oauth-authorization-server{path}"),
        format!("{origin}/.well-known/openid-configuration{path}"),
        format!("{origin}{path}/.well-known/openid-configuration"),
    ];
    places.dedup();
    Ok(places)
}

/// The first metadata document at these URLs that names this issuer.
pub async fn issuer(
    fetcher: &Fetcher,
    places: &[String],
    name: &str,
) -> Result<IssuerMetadata, OAuthError> {
    let mut other_name = None;
    let mut refusal = None;
    for place in places {
        let json = match fetcher.get(&fetcher.target(place)?, HeaderMap::new()).await {
            Ok(json) => json,
            Err(OAuthError::Status { status: 404, .. }) => continue,
            Err(error @ (OAuthError::Refused { .. } | OAuthError::Status { .. }))
                if !error.is_temporary() =>
            {
                refusal.get_or_insert_with(|| Box::new(error));
                continue;
            }
            Err(error) => return Err(error),
        };
        let Some(found) = json.get("issuer").and_then(Value::as_str) else {
            continue;
        };
        if !is_same_issuer(found, name) {
            other_name = Some(OAuthError::IssuerName { found: shown(found), wanted: shown(name) });
            continue;
        }
        let what = "issuer's metadata";
        let metadata = IssuerMetadata::deserialize(normalized(json))
            .map_err(|_| OAuthError::Unreadable { what })?;
        if !metadata.authorization_endpoint.is_empty() {
            fetcher.target(&metadata.authorization_endpoint)?;
        }
        fetcher.target(&metadata.token_endpoint)?;
        return Ok(metadata);
    }
    Err(other_name.unwrap_or_else(|| OAuthError::NoMetadata { url: shown(name), refusal }))
}
