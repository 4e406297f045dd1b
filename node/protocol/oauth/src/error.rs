//! OAuth errors. No message here contains a token. An issuer's own error description is kept as the
//! error's source, which only the process log and administrators see.

use std::error::Error as _;

use thiserror::Error;

use tollbook_commands::errors::{CommitError, Rejection, SystemLimit};
use tollbook_upstream::secret::SecretError;
use tollbook_upstream::vault::VaultError;
use tollbook_upstream::{NotSent, ResponseReadError};

use crate::reason::IssuerReason;

/// After this many consecutive failures, an ambiguous rejection is treated as final.
const UNCLEAR_REFUSALS_MAX: u64 = 3;
/// Error codes that indicate a temporary failure.
const PASSING: [&str; 11] = [
    "fatal_error",
    "internal_error",
    "rate_limit_exceeded",
    "rate_limited",
    "ratelimited",
    "request_timeout",
    "server_error",
    "service_unavailable",
    "slow_down",
    "temporarily_unavailable",
    "too_many_requests",
];

/// An error of the gateway's OAuth client.
#[derive(Debug, Error)]
pub enum OAuthError {
    #[error(
        "`{url}` is not a valid issuer URL: it must be `https`, without user or fragment; plain \
         `http` is allowed only to this machine, and only if its network is listed"
    )]
    Address { url: String },
    #[error("the authorization response {what}; start again")]
    Answer { what: &'static str },
    #[error("an administrator has removed this user's access; `tollbook user allow` restores it")]
    Barred,
    #[error("this user is suspended, because the identity provider has deactivated the account")]
    Suspended,
    #[error("`{url}` sent an incomplete response")]
    Broken { url: String, source: ResponseReadError },
    #[error("the gateway's settings changed in the meantime; start again")]
    Changed,
    #[error("the cluster did not confirm the change; try again")]
    Commit(#[from] CommitError),
    #[error("the cluster has reached its limit of {0}")]
    Full(SystemLimit),
    #[error("the user's groups cannot be read from the claim `{claim}`: {why}")]
    Groups { claim: String, why: &'static str },
    #[error("the identity provider's ID token was rejected: {why}")]
    IdToken { why: &'static str },
    #[error(
        "the issuer identifies itself as `{found}`, not `{wanted}`; if that is right, give it as \
         the issuer"
    )]
    IssuerName { found: String, wanted: String },
    #[error("the issuer did not answer in time; try again")]
    Late,
    #[error(
        "the issuer offers no sign-in with a browser; for a service account of an upstream server, \
         give `--client-credentials`"
    )]
    NoBrowser,
    #[error(
        "the issuer does not support dynamic client registration; create an app there, and give \
         its `--client-id`"
    )]
    NoClient(#[source] Option<Box<Self>>),
    #[error("`{url}` publishes no OAuth metadata; check the address, or name the issuer")]
    NoMetadata {
        url: String,
        #[source]
        refusal: Option<Box<Self>>,
    },
    #[error(
        "the issuer does not advertise PKCE with S256; if it supports it anyway, give \
         `--assume-pkce`"
    )]
    NoPkce,
    #[error("single sign-on is not set up yet; an administrator must run `tollbook sso apply`")]
    NoRules,
    #[error(
        "this name belongs to another account; an administrator can free it with `tollbook user \
         remove` and `tollbook user allow`"
    )]
    OtherAccount,
    #[error("the parameter `{name}` is set by the gateway itself; leave it out")]
    Parameter { name: String },
    #[error(
        "`{url}` resolves to a private address; allow its network with `--auth-network` or in \
         `provider.networks`"
    )]
    Private { url: String },
    #[error("the issuer rejected the request with `{code}`")]
    Refused {
        code: String,
        #[source]
        reason: Option<IssuerReason>,
    },
    #[error("the cluster rejected the change")]
    Rejected(#[source] Rejection),
    #[error(
        "the server's metadata names the resource `{found}`; if that is right, give `--resource`"
    )]
    Resource { found: String },
    #[error("cannot read a secret")]
    Secret(#[from] SecretError),
    #[error(
        "client credentials need a client id and a client secret, and cannot be combined with an \
         account for each owner"
    )]
    ServiceAccount,
    #[error("`{url}` responded with status {status}{}", redirect_note(*status))]
    Status {
        url: String,
        status: u16,
        #[source]
        reason: Option<IssuerReason>,
    },
    #[error("the issuer's tokens exceed 128 KiB; have the issuer put fewer groups into them")]
    TokensTooLarge,
    #[error("the issuer's tokens are not of type `Bearer`, so the gateway cannot use them")]
    TokenType,
    #[error("the identity provider has not confirmed the account for too long; try again later")]
    Unconfirmed,
    #[error("the {what} cannot be read")]
    Unreadable { what: &'static str },
    #[error("cannot reach `{url}`")]
    Unreached { url: String, source: NotSent },
    #[error(
        "the ID token lacks the user's name or groups, and the provider's userinfo endpoint sent \
         no readable response; the gateway's process log says why"
    )]
    Userinfo(#[source] Box<Self>),
    #[error("cannot encrypt the tokens; see `tollbook seal status`")]
    Vault(#[from] VaultError),
}

impl OAuthError {
    /// An issuer's rejection. A `code` that does not look like an error code is hidden, because it
    /// might even be a token.
    pub(super) fn refused(code: &str, reason: Option<IssuerReason>) -> Self {
        let code = &*code.to_ascii_lowercase();
        let is_code =
            code.len() <= 40 && code.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'_'));
        Self::Refused {
            code: if is_code { code } else { "another error" }.to_owned(),
            reason: reason.filter(|reason| !is_code || reason.to_string() != code),
        }
    }

    /// Whether the refresh token is no longer valid. GitHub and Slack use their own error codes.
    pub fn is_invalid_grant(&self) -> bool {
        let words = ["invalid_grant", "bad_refresh_token", "invalid_refresh_token"];
        matches!(self, Self::Refused { code, .. } if words.contains(&code.as_str()))
    }

    /// Whether the issuer does not accept the client or its secret.
    pub fn is_invalid_client(&self) -> bool {
        // The Python MCP SDK uses the second, GitHub the third, and Slack the others.
        let words = [
            "invalid_client",
            "unauthorized_client",
            "incorrect_client_credentials",
            "bad_client_secret",
            "invalid_client_id",
        ];
        // Auth0 also returns `access_denied` for a wrong secret.
        let is_auth0 = |why: &IssuerReason| why.mentions("Unauthorized");
        matches!(self, Self::Refused { code, reason } if words.contains(&code.as_str())
            || (code == "access_denied" && reason.as_ref().is_some_and(is_auth0)))
    }

    /// Whether this rejection of a renewal is final. Issuers use many codes for that (Dex uses
    /// `invalid_request`), so every rejection counts unless it is known to be temporary. `failures`
    /// is the number of consecutive failed renewals, including this one.
    pub fn ends_tokens(&self, of_provider: bool, failures: u64) -> bool {
        let is_repeated = failures >= UNCLEAR_REFUSALS_MAX;
        if let Self::Refused { code, reason } = self {
            let names_secret =
                |why: &IssuerReason| why.mentions("secret") || why.mentions("credentials");
            match code.as_str() {
                _ if self.is_temporary() => false,
                // Keycloak has returned this for a wrong secret, and Google returns it for a token.
                "unauthorized_client" if of_provider => {
                    is_repeated && !reason.as_ref().is_some_and(names_secret)
                }
                // An expired client secret must not close users' accounts.
                _ if of_provider => !self.may_be_about_client(),
                "invalid_request" => true,
                // Only an administrator can restore a server's tokens, so require clear evidence.
                _ => self.is_invalid_grant() || self.is_invalid_client() || is_repeated,
            }
        } else {
            // Without an error code, the response may come from a firewall.
            is_repeated
                && matches!(self, Self::Status { status, .. }
                if *status == 400 || (*status == 401 && !of_provider))
        }
    }

    /// Whether the issuer may have looked for the client's credentials in another place.
    pub(super) fn may_be_about_client(&self) -> bool {
        let names_client = |reason: &IssuerReason| {
            reason.mentions("client_id") || reason.mentions("client_secret")
        };
        self.is_invalid_client()
            || matches!(self, Self::Status { status: 401, .. })
            || matches!(self, Self::Refused { code, reason: Some(reason) }
                if code == "invalid_request" && names_client(reason) && !self.is_about_token())
    }

    /// Whether the issuer has looked at the refresh token, and so has recognized the client.
    pub(super) fn is_about_token(&self) -> bool {
        let names_token = |why: &IssuerReason| {
            ["Refresh token", "refresh token", "refresh_token"]
                .iter()
                .any(|word| why.mentions(word))
        };
        self.is_invalid_grant()
            || matches!(self, Self::Refused { code, reason: Some(reason) }
                if code != "invalid_client" && names_token(reason))
    }

    /// Whether a later retry may succeed.
    pub fn is_temporary(&self) -> bool {
        if let Self::Refused { code, .. } = self {
            return PASSING.contains(&code.as_str());
        }
        if let Self::Userinfo(cause) = self {
            return cause.is_temporary();
        }
        matches!(
            self,
            Self::Broken { .. }
                | Self::Commit(_)
                | Self::Full(_)
                | Self::Late
                | Self::Status { status: 408 | 429 | 500.., .. }
                | Self::Unconfirmed
                | Self::Unreached { .. }
                | Self::Vault(_)
        )
    }

    /// The error and its causes, on one line.
    pub fn explained(&self) -> String {
        let causes = std::iter::successors(self.source(), |error| (*error).source());
        causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}"))
    }
}

const fn redirect_note(status: u16) -> &'static str {
    match status {
        300..400 => "; redirects are not followed",
        _ => "",
    }
}

/// Makes an untrusted URL safe to display: removes user info, query and non-printable characters.
pub fn shown(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    [scheme, host, path].concat().chars().filter(char::is_ascii_graphic).take(256).collect()
}
