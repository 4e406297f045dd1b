//! Sets up an OAuth client from a server's URL: discovery, scopes and client registration.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

use tollbook_upstream::Target;

use crate::client::{ClientSettings, IssuerClient, check_parameters};
use crate::discovery::{self, IssuerMetadata, ResourceMetadata, is_same_issuer, lists};
use crate::error::{OAuthError, shown};
use crate::fetch::Fetcher;
use crate::registration::{IN_HEADER, register};

/// Upstream OAuth options for a server. Omitted values are found by discovery.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConnectOptions {
    /// Each user connects their own account.
    pub each_owner: bool,
    /// The gateway gets tokens as the app itself, without a user or a browser.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub client_credentials: bool,
    /// The redirect URI; with `each_owner` the gateway sets it.
    pub redirect: String,
    /// The client ID of an app registered at the issuer.
    pub client_id: Option<String>,
    /// That app's secret.
    pub client_secret: Option<String>,
    /// The URL of a client metadata document.
    pub client_document: Option<String>,
    /// The name that the issuer must have.
    pub issuer: Option<String>,
    /// The scopes to request instead of those that the server names.
    pub scopes: Vec<String>,
    /// The resource that the tokens are for; `none` sends no resource to the issuer.
    pub resource: Option<String>,
    /// Additional parameters for the authorization URL.
    pub parameters: BTreeMap<String, String>,
    /// The issuer supports PKCE although its metadata does not say so.
    pub assume_pkce: bool,
    /// Private networks in which the issuer may be.
    pub networks: Vec<String>,
}

impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConnectOptions(..)")
    }
}

/// The OAuth clients that the gateway already has.
#[derive(Debug, Default)]
pub struct KnownClients {
    /// This server's current client.
    pub own: Option<IssuerClient>,
    /// Users have tokens of their own that were issued to `own`.
    pub has_users: bool,
    pub others: Vec<IssuerClient>,
}

impl ClientSettings {
    /// Whether both clients have the same issuer, so that one's secrets may be sent to the other's.
    pub fn has_issuer_of(&self, other: &Self) -> bool {
        let ours = &self.metadata;
        let theirs = &other.metadata;
        is_same_issuer(&ours.issuer, &theirs.issuer) && ours.token_endpoint == theirs.token_endpoint
    }
}

/// Whether the metadata says that the issuer does not accept the secret in `Authorization`, which
/// is the default.
pub fn takes_secret_in_body(metadata: &IssuerMetadata) -> bool {
    lists(metadata.token_endpoint_auth_methods_supported.as_deref(), IN_HEADER) == Some(false)
}

/// Discovers a server's issuer, and sets up a client for it.
pub async fn discover(
    fetcher: &Fetcher,
    server: &Target,
    options: ConnectOptions,
    known: KnownClients,
) -> Result<IssuerClient, OAuthError> {
    check_parameters(&options.parameters)?;
    let fetcher = fetcher.reaching(&options.networks);
    let fetcher = fetcher.for_server(Some(server.clone()));
    let url = server.to_string();
    let url = Url::parse(&url).map_err(|_| OAuthError::Address { url: shown(&url) })?;
    let published = discovery::resource(&fetcher, server).await?;
    let resource = resource(&options, &published, &url)?;
    let metadata = issuer(&fetcher, &url, &published, options.issuer.as_ref()).await?;
    check_grant_type(&metadata, &options)?;
    let mut scopes = options.scopes;
    if scopes.is_empty() {
        scopes = published.scopes_supported.unwrap_or_default();
        if options.client_credentials {
            // These scopes apply only to users.
            scopes.retain(|scope| {
                !matches!(&**scope, "openid" | "email" | "profile" | "offline_access")
            });
        } else if !scopes.is_empty()
            && lists(metadata.scopes_supported.as_deref(), "offline_access") == Some(true)
        {
            scopes.push("offline_access".to_owned());
        }
    }
    let document = if metadata.client_id_metadata_document_supported == Some(true) {
        options.client_document
    } else {
        None
    };
    let mut settings = ClientSettings {
        client_id: options.client_id.or(document).unwrap_or_default(),
        secret_in_body: takes_secret_in_body(&metadata),
        metadata,
        registered: false,
        expiry: None,
        client_credentials: options.client_credentials,
        redirect: options.redirect,
        resource,
        scopes,
        parameters: options.parameters,
        networks: options.networks,
    };
    // Keep the previous scopes, so that requesting one more does not drop the others.
    if let Some(IssuerClient { settings: old, .. }) = &known.own
        && old.has_issuer_of(&settings)
        && old.client_credentials == settings.client_credentials
    {
        settings.scopes.extend_from_slice(&old.scopes);
    }
    settings.scopes.sort_unstable();
    settings.scopes.dedup();
    let client = IssuerClient::new(&fetcher, settings, options.client_secret);
    if client.settings.client_id.is_empty() {
        Box::pin(identify(client, known)).await
    } else {
        Ok(client)
    }
}

/// The `resource` parameter of token requests; `None` to omit it.
fn resource(
    options: &ConnectOptions,
    published: &ResourceMetadata,
    server: &Url,
) -> Result<Option<String>, OAuthError> {
    match (&options.resource, &published.resource) {
        (Some(given), _) => Ok(Some(given.clone()).filter(|given| given != "none")),
        (None, Some(named)) if covers(named, server) => Ok(Some(named.clone())),
        // A server must not obtain tokens that are valid for another server.
        (None, Some(named)) => Err(OAuthError::Resource { found: shown(named) }),
        (None, None) => Ok(Some(server.to_string())),
    }
}

/// Checks that the options and the issuer support the chosen grant type.
fn check_grant_type(metadata: &IssuerMetadata, options: &ConnectOptions) -> Result<(), OAuthError> {
    if options.client_credentials {
        let has_app = options.client_id.is_some() && options.client_secret.is_some();
        return if has_app && !options.each_owner {
            Ok(())
        } else {
            Err(OAuthError::ServiceAccount)
        };
    }
    let offers = |kind| lists(metadata.grant_types_supported.as_deref(), kind) == Some(true);
    if metadata.authorization_endpoint.is_empty()
        || (offers("client_credentials")
            && !offers("authorization_code")
            && !offers("refresh_token"))
    {
        return Err(OAuthError::NoBrowser);
    }
    let has_pkce = lists(metadata.code_challenge_methods_supported.as_deref(), "S256");
    if has_pkce.unwrap_or(options.assume_pkce) { Ok(()) } else { Err(OAuthError::NoPkce) }
}

/// Whether a resource is the server's URL, or a path prefix of it at the same origin.
fn covers(resource: &str, server: &Url) -> bool {
    let folder = |url: &Url| format!("{}/", url.path().trim_end_matches('/'));
    Url::parse(resource).is_ok_and(|resource| {
        resource.origin() == server.origin() && folder(server).starts_with(&folder(&resource))
    })
}

async fn issuer(
    fetcher: &Fetcher,
    server: &Url,
    published: &ResourceMetadata,
    given: Option<&String>,
) -> Result<IssuerMetadata, OAuthError> {
    let named = published.authorization_servers.as_deref().unwrap_or_default();
    // In MCP 2025-03-26, a server was its own issuer.
    let origin = server.origin().ascii_serialization();
    let name = given.or_else(|| named.first()).unwrap_or(&origin);
    let mut places = Vec::new();
    // An issuer may publish under a path that its name lacks, but only at its own origin.
    let origin_of = |url: &str| Url::parse(url).ok().map(|url| url.origin());
    if let Some(first) =
        named.first().filter(|first| !named.contains(name) && origin_of(first) == origin_of(name))
    {
        places = discovery::places(fetcher, first)?;
    }
    places.extend(discovery::places(fetcher, name)?);
    discovery::issuer(fetcher, &places, name).await
}

/// Reuses a client that the gateway already has at this issuer, or registers a new one.
///
/// Issuers forget dynamically registered clients, and then show the browser only an error page. So
/// a registration is reused only if users would otherwise lose their tokens.
async fn identify(
    mut client: IssuerClient,
    known: KnownClients,
) -> Result<IssuerClient, OAuthError> {
    let settings = &mut client.settings;
    let mut own = known.own.filter(|own| own.settings.has_issuer_of(settings));
    if let Some(old) = own.as_mut().filter(|own| own.settings.registered) {
        let before = (&old.settings.redirect, &old.settings.scopes);
        let is_alike = before == (&settings.redirect, &settings.scopes);
        old.fetcher = client.fetcher.clone();
        let now = client.fetcher.clock.wall();
        let lasts = old.settings.expiry.is_none_or(|end| !end.is_near(now));
        if !(known.has_users && is_alike && lasts && old.is_known().await?) {
            own = None;
        }
    }
    let is_app_there =
        |other: &IssuerClient| other.settings.has_issuer_of(settings) && !other.settings.registered;
    let Some(other) = own.or_else(|| known.others.into_iter().find(is_app_there)) else {
        return Box::pin(register(client)).await;
    };
    settings.client_id = other.settings.client_id;
    settings.secret_in_body = other.settings.secret_in_body;
    settings.registered = other.settings.registered;
    settings.expiry = if settings.registered { other.settings.expiry } else { None };
    client.secret = other.secret;
    Ok(client)
}
