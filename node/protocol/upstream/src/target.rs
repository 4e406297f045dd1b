//! A server's parsed and validated URL.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr as _;
use std::sync::Arc;

use http::HeaderValue;
use http::uri::PathAndQuery;
use ipnet::IpNet;
use rustls::ClientConfig;
use url::{Host, Url};
use zeroize::Zeroizing;

use tollbook_commands::command::GrantId;

use crate::secret::{Reference, SecretError, SecretValue, Secrets, SentCredentials};
use crate::tls::{ClientIdentity, PrivateCa};

/// The size limit for a server's URL.
const URL_BYTES_MAX: usize = 2048;
/// The size limit for a redirect's URL that is shown.
const SHOWN_BYTES_MAX: usize = 256;

/// A server's address. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    origin: Arc<Origin>,
    /// The displayable path and query, with references in place of secrets.
    path: PathAndQuery,
    /// The credentials that the path and query refer to.
    references: Arc<[Reference]>,
    /// The path and query with the credentials' values, for one request.
    sent: Option<PathAndQuery>,
    host_header: HeaderValue,
    /// The stored credential with the client certificate.
    certificate: Option<Arc<Reference>>,
}

/// The key by which connections are pooled.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    pub(crate) host: Host<String>,
    pub(crate) port: u16,
    pub(crate) tls: bool,
    /// The networks that the address must be in, or empty for any. Servers with different networks
    /// share no connection.
    pub(crate) networks: Vec<IpNet>,
    /// If set, the address must instead be either public or in `networks`.
    pub(crate) public: bool,
    /// The only CAs that are trusted for this origin. `None` uses those of the pool.
    pub(crate) ca: Option<PrivateCa>,
    /// The client certificate to present.
    pub(crate) identity: Option<ClientIdentity>,
}

impl Origin {
    /// `HOST:PORT`.
    pub(crate) fn authority(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// `default`, with this origin's private CA and client certificate.
    pub(crate) fn tls_config(&self, default: &Arc<ClientConfig>) -> Arc<ClientConfig> {
        let config = self.ca.as_ref().map_or(default, PrivateCa::config);
        match &self.identity {
            Some(identity) => identity.added_to(config),
            None => Arc::clone(config),
        }
    }

    /// Whether the URL names a loopback host, without resolving it.
    pub(crate) fn is_loopback(&self) -> bool {
        match &self.host {
            Host::Domain(name) => name == "localhost",
            Host::Ipv4(address) => address.is_loopback(),
            Host::Ipv6(address) => address.is_loopback(),
        }
    }
}

/// Why a server's URL is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// A space, control character or backslash: URL readers disagree on what they mean.
    #[error("the URL contains {character:?}; percent-encode it")]
    Character {
        /// The first such character.
        character: char,
    },
    /// A `#…` part.
    #[error("the URL has a fragment; remove `#` and everything after it")]
    Fragment,
    /// Port 0.
    #[error("port 0 is not valid; use the port that the server listens on")]
    Port,
    /// Braces in the path or query that do not contain a valid credential reference.
    #[error(
        "braces in the URL must contain the name of a stored credential, such as `{{stored:NAME}}`"
    )]
    Reference,
    /// Not `http://` or `https://`.
    #[error("the URL must start with `https://` or `http://`")]
    Scheme,
    #[error("the URL is {bytes} bytes long; the limit is {URL_BYTES_MAX}")]
    TooLong { bytes: usize },
    /// Not a URL.
    #[error("the URL is invalid; check the host and port")]
    Unreadable(#[source] url::ParseError),
    /// A user name or password.
    #[error("the URL contains a user name or password; pass credentials with `--header`")]
    UserInfo,
}

impl Target {
    /// Reads an absolute `http` or `https` URL without user, password and fragment.
    pub fn parse(text: &str) -> Result<Self, TargetError> {
        if text.len() > URL_BYTES_MAX {
            return Err(TargetError::TooLong { bytes: text.len() });
        }
        let rest = ["https://", "http://"]
            .iter()
            .find_map(|scheme| strip_prefix_ignoring_case(text, scheme))
            .ok_or(TargetError::Scheme)?;
        // `Url` repairs these silently, and other parsers repair them differently.
        let odd = |c: &char| c.is_control() || c.is_whitespace() || *c == '\\';
        if let Some(character) = text.chars().find(odd) {
            return Err(TargetError::Character { character });
        }
        let url = Url::parse(text).map_err(TargetError::Unreadable)?;
        let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
        if authority.contains('@') || !url.username().is_empty() || url.password().is_some() {
            return Err(TargetError::UserInfo);
        }
        if url.fragment().is_some() {
            return Err(TargetError::Fragment);
        }
        if authority.is_empty() {
            return Err(TargetError::Unreadable(url::ParseError::EmptyHost));
        }
        let references = references(text)?;
        Ok(Self { references: references.into(), ..Self::from_url(&url)? })
    }

    /// The credentials that the path and query refer to.
    pub fn references(&self) -> &[Reference] {
        &self.references
    }

    /// The target for a call of this grant, with its credentials filled in.
    pub fn filled(
        &self,
        secrets: &Secrets,
        grant: &GrantId,
        carried: &mut SentCredentials,
        used: &mut Vec<SecretValue>,
    ) -> Result<Cow<'_, Self>, SecretError> {
        let mut values = Vec::new();
        for reference in self.references() {
            let kept = secrets.kept(grant, reference)?;
            carried.push((reference.name().to_owned(), kept.version));
            used.push(kept.value.clone());
            values.push(kept.value.into_line(reference)?);
        }
        let mut target = Cow::Borrowed(self);
        if let Some(reference) = &self.certificate {
            let identity = secrets.client_identity(grant, reference, carried)?;
            target = Cow::Owned(self.clone().presenting(Some(identity)));
        }
        let Some(last) = self.references().last() else {
            return Ok(target);
        };
        // Percent-encoded values always give a valid path, unless it is too long.
        let filled = target.with_values(&values).map(Cow::Owned);
        filled.ok_or_else(|| SecretError::TooLong { reference: last.clone() })
    }

    /// Substitutes the credentials' percent-encoded values. `None` if the result is not a valid
    /// URL.
    fn with_values(&self, values: &[HeaderValue]) -> Option<Self> {
        let mut path = Zeroizing::new(self.path.as_str().to_owned());
        for (reference, value) in self.references.iter().zip(values) {
            let value = Zeroizing::new(encoded(value.as_bytes()));
            let [written, in_path] = spelt(reference);
            *path = path.replace(&written, &value).replace(&in_path, &value);
        }
        let sent = PathAndQuery::from_str(&path).ok()?;
        Some(Self { sent: Some(sent), ..self.clone() })
    }

    fn from_url(url: &Url) -> Result<Self, TargetError> {
        let host = match url.host() {
            Some(host) => host.to_owned(),
            None => return Err(TargetError::Unreadable(url::ParseError::EmptyHost)),
        };
        let port = url.port_or_known_default().filter(|port| *port != 0);
        let port = port.ok_or(TargetError::Port)?;
        let path = match url.query() {
            Some(query) => format!("{}?{query}", url.path()),
            None => url.path().to_owned(),
        };
        let path = PathAndQuery::from_str(&path)
            .map_err(|_unreadable| TargetError::Unreadable(url::ParseError::IdnaError))?;
        let named = match url.port() {
            Some(port) => format!("{host}:{port}"),
            None => host.to_string(),
        };
        let host_header = HeaderValue::from_str(&named)
            .map_err(|_unreadable| TargetError::Unreadable(url::ParseError::IdnaError))?;
        let tls = url.scheme() == "https";
        let networks = Vec::new();
        Ok(Self {
            origin: Arc::new(Origin {
                host,
                port,
                tls,
                networks,
                public: false,
                ca: None,
                identity: None,
            }),
            path,
            references: Arc::default(),
            sent: None,
            host_header,
            certificate: None,
        })
    }

    /// A copy that may connect only to addresses in these networks.
    pub fn within(&self, networks: Vec<IpNet>) -> Self {
        let origin = Origin { networks, ..Origin::clone(&self.origin) };
        Self { origin: Arc::new(origin), ..self.clone() }
    }

    /// A copy that may connect only to public addresses or these networks. Use it for a URL from an
    /// untrusted source.
    pub fn public_or_within(&self, networks: Vec<IpNet>) -> Self {
        let mut target = self.within(networks);
        Arc::make_mut(&mut target.origin).public = true;
        target
    }

    /// Trusts only certificates that `ca` has issued.
    #[must_use]
    pub fn issued_by(mut self, ca: Option<PrivateCa>) -> Self {
        Arc::make_mut(&mut self.origin).ca = ca;
        self
    }

    /// Sets the client certificate.
    #[must_use]
    pub fn presenting(mut self, identity: Option<ClientIdentity>) -> Self {
        Arc::make_mut(&mut self.origin).identity = identity;
        self
    }

    /// Sets the stored credential from which [`Self::filled`] takes the client certificate.
    #[must_use]
    pub fn presenting_stored(mut self, reference: Option<Reference>) -> Self {
        self.certificate = reference.map(Arc::new);
        self
    }

    /// The stored credential with its client certificate.
    pub fn certificate(&self) -> Option<&Reference> {
        self.certificate.as_deref()
    }

    /// Copies the private CA and the client certificate of `server`, if both have the same host and
    /// port.
    #[must_use]
    pub fn with_ca_of(self, server: &Self) -> Self {
        let own = &self.origin;
        let other = &server.origin;
        if (&own.host, own.port) == (&other.host, other.port) {
            self.issued_by(other.ca.clone()).presenting(other.identity.clone())
        } else {
            self
        }
    }

    /// Whether the URL names this machine.
    pub fn is_loopback(&self) -> bool {
        self.origin.is_loopback()
    }

    /// Resolves a URL reference against this target. `None` if the result has another origin.
    pub fn beside(&self, reference: &str) -> Option<Self> {
        let scheme = if self.origin.tls { "https" } else { "http" };
        let host = self.host_header.to_str().ok()?;
        let base = Url::parse(&format!("{scheme}://{host}{}", self.path)).ok()?;
        let beside = Self::parse(base.join(reference).ok()?.as_str()).ok()?;
        let beside = beside.within(self.origin.networks.clone()).with_ca_of(self);
        (beside.origin == self.origin).then_some(beside)
    }

    /// The target of a redirect, safe to show and to paste into a command. It has nothing that may
    /// be secret, and no characters that a terminal or shell interprets.
    pub fn redirected(&self, location: &str) -> Option<String> {
        // The location may contain a credential.
        if !self.references.is_empty() {
            return None;
        }
        let scheme = if self.origin.tls { "https" } else { "http" };
        let host = self.host_header.to_str().ok()?;
        let base = Url::parse(&format!("{scheme}://{host}{}", self.path)).ok()?;
        let to = Self::parse(base.join(location).ok()?.as_str()).ok()?;
        let mut shown = String::new();
        for byte in to.to_string().bytes() {
            if byte.is_ascii_alphanumeric() || b"-._~:/%[]".contains(&byte) {
                shown.push(char::from(byte));
            } else {
                shown.push_str(&format!("%{byte:02X}"));
            }
        }
        (shown.len() <= SHOWN_BYTES_MAX).then_some(shown)
    }

    /// The host as it is looked up: lower case, and ASCII (`xn--…`) where it was not.
    pub fn host(&self) -> String {
        self.origin.host.to_string()
    }

    /// The explicit port, or the scheme's default.
    pub fn port(&self) -> u16 {
        self.origin.port
    }

    /// Whether the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        self.origin.tls
    }

    /// Path and query, as sent.
    pub fn path(&self) -> &PathAndQuery {
        self.sent.as_ref().unwrap_or(&self.path)
    }

    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// `default`, with this target's private CA and client certificate.
    pub fn tls_config(&self, default: &Arc<ClientConfig>) -> Arc<ClientConfig> {
        self.origin.tls_config(default)
    }

    /// The value of `Host`.
    pub fn host_header(&self) -> &HeaderValue {
        &self.host_header
    }
}

/// The URL without its query, which may hold a key.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.origin.tls { "https" } else { "http" };
        let host = self.host_header.to_str().unwrap_or_default();
        write!(f, "{scheme}://{host}{}", self.path.path())
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({self})")
    }
}

/// Credentials that a URL names in braces, each once. Other braces are text, as in a query that
/// holds JSON.
fn references(url: &str) -> Result<Vec<Reference>, TargetError> {
    let mut found = Vec::new();
    let mut rest = url;
    while let Some((_, behind)) = rest.split_once('{') {
        if !behind.starts_with("stored:") && !behind.starts_with("own:") {
            rest = behind;
            continue;
        }
        let (name, after) = behind.split_once('}').ok_or(TargetError::Reference)?;
        let reference = Reference::parse(name).ok().filter(Reference::is_kept);
        let reference = reference.ok_or(TargetError::Reference)?;
        if !found.contains(&reference) {
            found.push(reference);
        }
        rest = after;
    }
    Ok(found)
}

/// The two spellings of a reference: in a query, and in a path.
fn spelt(reference: &Reference) -> [String; 2] {
    let scheme = if matches!(reference, Reference::Own(_)) { "own" } else { "stored" };
    let name = reference.name();
    [format!("{{{scheme}:{name}}}"), format!("%7B{scheme}:{name}%7D")]
}

fn encoded(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(3 * bytes.len());
    for byte in bytes {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(byte) {
            text.push(char::from(*byte));
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
    text
}

fn strip_prefix_ignoring_case<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let (head, rest) = text.split_at_checked(prefix.len())?;
    head.eq_ignore_ascii_case(prefix).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_in_an_address_is_sent_and_never_shown() {
        let url = "https://a.example/x/{stored:k}/mcp?key={own:q}&again={stored:k}";
        let target = Target::parse(url).unwrap();
        assert_eq!(target.references().len(), 2);
        let values = ["s/1", "t&2"].map(HeaderValue::from_static);
        let filled = target.with_values(&values).unwrap();
        assert_eq!(filled.path().as_str(), "/x/s%2F1/mcp?key=t%262&again=s%2F1");
        let shown = format!("{filled} {filled:?} {:?}", filled.redirected("/x/s%2F1/new"));
        assert!(!shown.contains("s%2F1"), "{shown}");
        for text in ["{", "{k}", "{file:/x}", "{%22a%22:{%22b%22:1}}"] {
            let target = Target::parse(&format!("https://a.example/?k={text}")).unwrap();
            assert_eq!(target.references(), []);
            assert_eq!(target.path().as_str(), format!("/?k={text}"));
        }
        for wrong in ["{stored:}", "{stored:k", "{own:a+b}"] {
            let refused = Target::parse(&format!("https://a.example/?k={wrong}"));
            assert_eq!(refused, Err(TargetError::Reference), "{wrong}");
        }
    }

    #[test]
    fn readable_urls_become_what_is_dialled_and_sent() {
        let cases = [
            ("http://127.0.0.1:8080/mcp", "127.0.0.1", 8080, false, "/mcp", "127.0.0.1:8080"),
            ("https://Mcp.Example.com", "mcp.example.com", 443, true, "/", "mcp.example.com"),
            ("HTTPS://a.example:443/x?k=v", "a.example", 443, true, "/x?k=v", "a.example"),
            ("http://[::1]:9/", "[::1]", 9, false, "/", "[::1]:9"),
            (
                "https://bücher.example/é",
                "xn--bcher-kva.example",
                443,
                true,
                "/%C3%A9",
                "xn--bcher-kva.example",
            ),
            ("http://a.example/x/../y", "a.example", 80, false, "/y", "a.example"),
            ("http://0x7f.1/", "127.0.0.1", 80, false, "/", "127.0.0.1"),
        ];
        for (text, host, port, tls, path, header) in cases {
            let target = Target::parse(text).expect(text);
            assert_eq!(target.host(), host, "{text}");
            assert_eq!(target.port(), port, "{text}");
            assert_eq!(target.is_tls(), tls, "{text}");
            assert_eq!(target.path().as_str(), path, "{text}");
            assert_eq!(target.host_header(), header, "{text}");
        }
    }

    #[test]
    fn each_kind_of_invalid_url_has_its_own_error() {
        use TargetError::{Character, Fragment, Port, Scheme, TooLong, Unreadable, UserInfo};

        let cases = [
            ("", Scheme),
            ("mcp.example.com/mcp", Scheme),
            ("ftp://a.example/", Scheme),
            ("file:///etc/passwd", Scheme),
            ("http:/a.example", Scheme),
            ("http:a.example", Scheme),
            ("http://user@a.example/", UserInfo),
            ("http://user:secret@a.example/", UserInfo),
            ("http://@a.example/", UserInfo),
            ("http://a.example/#x", Fragment),
            ("http://a.example/#", Fragment),
            ("http://a.example:0/", Port),
            ("http://a.example:99999/", Unreadable(url::ParseError::InvalidPort)),
            ("http://[::1/", Unreadable(url::ParseError::InvalidIpv6Address)),
            ("http:///path", Unreadable(url::ParseError::EmptyHost)),
            ("http://", Unreadable(url::ParseError::EmptyHost)),
            ("http://a.example/a b", Character { character: ' ' }),
            ("http://a.example\\@b.example/", Character { character: '\\' }),
            ("http://a.exa\nmple/", Character { character: '\n' }),
            ("http://a.example/\u{a0}", Character { character: '\u{a0}' }),
        ];
        for (text, error) in cases {
            assert_eq!(Target::parse(text), Err(error), "{text:?}");
        }
        let long = format!("http://a.example/{}", "x".repeat(URL_BYTES_MAX));
        assert_eq!(Target::parse(&long), Err(TooLong { bytes: long.len() }));
    }

    #[test]
    fn a_relative_url_must_resolve_to_the_same_origin() {
        let target = Target::parse("http://a.example:8080/sse?k=1").expect("readable");
        for (reference, path) in [
            ("/messages?session=1", Some("/messages?session=1")),
            ("messages", Some("/messages")),
            ("http://a.example:8080/m", Some("/m")),
            ("http://b.example:8080/m", None),
            ("//b.example/m", None),
            ("https://a.example:8080/m", None),
            ("http://a.example/m", None),
            ("http://u:p@a.example:8080/m", None),
            ("file:///etc/passwd", None),
        ] {
            let beside = target.beside(reference);
            assert_eq!(beside.as_ref().map(|t| t.path().as_str()), path, "{reference}");
        }
    }

    #[test]
    fn a_redirect_location_is_sanitized_for_display() {
        let target = Target::parse("http://a.example:8080/mcp?key=hush").expect("readable");
        let long = format!("/{}", "x".repeat(SHOWN_BYTES_MAX));
        for (location, shown) in [
            ("/mcp/", Some("http://a.example:8080/mcp/")),
            ("mcp/?key=hush", Some("http://a.example:8080/mcp/")),
            ("https://b.example/mcp", Some("https://b.example/mcp")),
            ("//b.example", Some("http://b.example/")),
            ("/$(id);'`&|x", Some("http://a.example:8080/%24%28id%29%3B%27%60%26%7Cx")),
            ("/a b", Some("http://a.example:8080/a%20b")),
            ("http://u:p@b.example/", None),
            ("file:///etc/passwd", None),
            ("http://[", None),
            (&long, None),
        ] {
            let found = target.redirected(location);
            assert_eq!(found.as_deref(), shown, "{location}");
        }
    }

    #[test]
    fn a_key_in_the_query_is_not_shown() {
        let target = Target::parse("https://a.example/mcp?key=hush").expect("readable");
        assert!(!format!("{target} {target:?}").contains("hush"));
    }
}
