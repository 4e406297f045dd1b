//! The `url_in` operator: matches URLs at or below the listed ones.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use thiserror::Error;
use url::{Host, Url};

use super::disguise::{decoded, is_disguised};
use crate::fold::folded;
use crate::limits::URL_OR_PATH_BYTES;

/// The list of a `url_in`.
#[derive(Debug)]
pub(crate) struct AllowedUrls(Box<[AllowedUrl]>);

#[derive(Debug)]
struct AllowedUrl {
    scheme: Box<str>,
    host: HostRule,
    port: Option<u16>,
    /// Begins with `/`, ends without, so that `/` itself is empty.
    path: Box<str>,
    /// `path` as seen by servers that merge slashes.
    path_merged: Box<str>,
    has_usual_port: bool,
    /// For [`AllowedUrls::may_have`]. The host of a wildcard begins with its dot.
    loose_host: String,
    loose_path: String,
}

#[derive(Debug)]
enum HostRule {
    Is(Host<String>),
    /// The suffix that hosts must have: a dot and the parent domain.
    Below(Box<str>),
}

/// A URL that common parsers read alike, with dot segments resolved and no query or fragment.
struct PlainUrl {
    url: Url,
    /// The URL as seen by a server that merges slashes and drops `;` parameters, if that may
    /// differ.
    merged: Option<Url>,
}

/// How a server treats consecutive slashes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Slashes {
    Kept,
    Merged,
}

/// Why a text is not a valid URL for `url_in`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum UrlFault {
    #[error("white space, a control character or a backslash")]
    Character,
    #[error("an encoded or disguised dot or slash in the path")]
    Disguised,
    #[error("a fragment or query, which `url_in` does not compare")]
    Extra,
    #[error(
        "a host that parsers read differently: write it in ASCII (`xn--…`), an IP address in its \
         usual form"
    )]
    Host,
    #[error("not an absolute URL such as `https://docs.example.com/`")]
    NotAbsolute,
    #[error("a scheme other than http, https, ws, wss or ftp")]
    Scheme,
    #[error("`*` is only allowed as `*.` before the host name")]
    Star,
    #[error("a user name or password")]
    User,
}

impl AllowedUrls {
    /// Parses a list. The error includes the index of the invalid entry.
    pub(crate) fn of<'t>(list: impl Iterator<Item = &'t str>) -> Result<Self, (usize, UrlFault)> {
        let places: Result<Vec<_>, _> = list
            .enumerate()
            .map(|(index, text)| AllowedUrl::parse(text).map_err(|fault| (index, fault)))
            .collect();
        Ok(Self(places?.into()))
    }

    /// Whether the text is a URL at or below one of the entries.
    pub(crate) fn have(&self, text: &str) -> bool {
        let Ok(address) = read_address(text) else {
            return false;
        };
        self.0.iter().any(|place| place.has(&address))
    }

    /// Whether some client or server could read the text as such a URL.
    pub(crate) fn may_have(&self, text: &str) -> bool {
        let Ok(PlainUrl { url, merged }) = read_address(text) else {
            // Agents send an empty text for an optional argument that they do not use.
            return !text.is_empty() && !self.has_only_other_hosts(text);
        };
        let readings = [Some(&url), merged.as_ref()].into_iter().flatten();
        let paths = Vec::from_iter(readings.map(|it| loose_path(it.path())));
        let host = loose_host(&url);
        self.0.iter().any(|place| {
            // A site usually serves, or redirects, the same pages under each scheme's own port.
            let is_usual_port = url.port().is_none() && place.has_usual_port;
            place.may_have_host(&host)
                && (is_usual_port || place.port == url.port_or_known_default())
                && paths.iter().any(|path| is_below(path, &place.loose_path))
        })
    }

    /// Whether the URL's host is plain and in no entry. An odd path cannot change that.
    fn has_only_other_hosts(&self, text: &str) -> bool {
        let origin_end = text.match_indices('/').nth(2).map_or(text.len(), |(at, _)| at);
        let origin = text.get(..origin_end).and_then(|origin| read_address(origin).ok());
        // A line break could begin another request.
        !text.contains(char::is_control)
            && origin.is_some_and(|origin| {
                let host = loose_host(&origin.url);
                !self.0.iter().any(|place| place.may_have_host(&host))
            })
    }
}

impl AllowedUrl {
    fn may_have_host(&self, loose_host: &str) -> bool {
        match self.host {
            HostRule::Is(_) => loose_host == self.loose_host,
            HostRule::Below(_) => loose_host.ends_with(&self.loose_host),
        }
    }

    fn parse(text: &str) -> Result<Self, UrlFault> {
        let (scheme, rest) = text.split_once("://").ok_or(UrlFault::NotAbsolute)?;
        let below = rest.strip_prefix("*.");
        let text = format!("{scheme}://{}", below.unwrap_or(rest));
        if text.contains('*') {
            return Err(UrlFault::Star);
        }
        let PlainUrl { url, merged } = read_address(&text)?;
        if !matches!(url.scheme(), "http" | "https" | "ws" | "wss" | "ftp") {
            return Err(UrlFault::Scheme);
        }
        if text.contains(['?', '#']) {
            return Err(UrlFault::Extra);
        }
        let host = match (below, url.host()) {
            (_, None) => return Err(UrlFault::NotAbsolute),
            (None, Some(host)) => HostRule::Is(host.to_owned()),
            (Some(_), Some(Host::Domain(name))) => HostRule::Below(format!(".{name}").into()),
            (Some(_), Some(Host::Ipv4(_) | Host::Ipv6(_))) => return Err(UrlFault::Star),
        };
        let dot = if below.is_some() { "." } else { "" };
        Ok(Self {
            has_usual_port: url.port().is_none(),
            loose_host: [dot, &loose_host(&url)].concat(),
            loose_path: loose_path(without_last_slash(merged.as_ref().unwrap_or(&url).path())),
            scheme: url.scheme().into(),
            host,
            port: url.port_or_known_default(),
            path: without_last_slash(url.path()).into(),
            path_merged: without_last_slash(merged.as_ref().unwrap_or(&url).path()).into(),
        })
    }

    fn has(&self, address: &PlainUrl) -> bool {
        let PlainUrl { url, merged } = address;
        let host = match (&self.host, url.host()) {
            (HostRule::Is(own), Some(other)) => *own == other.to_owned(),
            (HostRule::Below(suffix), Some(Host::Domain(name))) => {
                name.len() > suffix.len() && name.ends_with(&**suffix)
            }
            (HostRule::Below(_), Some(Host::Ipv4(_) | Host::Ipv6(_))) => false,
            (HostRule::Is(_) | HostRule::Below(_), None) => false,
        };
        host && *self.scheme == *url.scheme()
            && self.port == url.port_or_known_default()
            && is_below(url.path(), &self.path)
            && merged.as_ref().is_none_or(|merged| is_below(merged.path(), &self.path_merged))
    }
}

/// The same text for all spellings of a host.
fn loose_host(url: &Url) -> String {
    match url.host() {
        None => String::new(),
        Some(Host::Domain(name)) => name.trim_end_matches('.').to_ascii_lowercase(),
        Some(Host::Ipv4(address)) => address.to_string(),
        Some(Host::Ipv6(address)) => address.to_canonical().to_string(),
    }
}

fn loose_path(path: &str) -> String {
    folded(&decoded(path))
}

fn without_last_slash(path: &str) -> &str {
    path.strip_suffix('/').unwrap_or(path)
}

fn is_below(path: &str, own: &str) -> bool {
    path.strip_prefix(own).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Parses an absolute URL, and rejects it if parsers could disagree about it.
fn read_address(text: &str) -> Result<PlainUrl, UrlFault> {
    if text.len() > URL_OR_PATH_BYTES {
        return Err(UrlFault::NotAbsolute);
    }
    if text.chars().any(|c| c.is_whitespace() || c.is_control() || c == '\\') {
        return Err(UrlFault::Character);
    }
    let (scheme, rest) = text.split_once("://").ok_or(UrlFault::NotAbsolute)?;
    if scheme.is_empty() || !scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(UrlFault::NotAbsolute);
    }
    // Older parsers end the authority only at the first slash, not at `?` or `#`.
    if rest.split('/').next().unwrap_or_default().contains('@') {
        return Err(UrlFault::User);
    }
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, after) = rest.split_at_checked(end).ok_or(UrlFault::NotAbsolute)?;
    let path = after.split(['?', '#']).next().unwrap_or_default();
    if authority.is_empty() {
        return Err(UrlFault::NotAbsolute);
    }
    if is_disguised(path) || !is_well_escaped(path) {
        return Err(UrlFault::Disguised);
    }
    let read = |slashes| {
        let text = format!("{scheme}://{authority}{}", resolve(path, slashes));
        Url::parse(&text).map_err(|_| UrlFault::NotAbsolute)
    };
    let url = read(Slashes::Kept)?;
    if !is_plain_host(authority, &url) {
        return Err(UrlFault::Host);
    }
    let may_differ = path.contains("//") || path.contains(';');
    let merged = may_differ.then(|| read(Slashes::Merged)).transpose()?;
    Ok(PlainUrl { url, merged })
}

/// Whether parsing left the host unchanged: nothing was mapped (full-width letters, other dots,
/// soft hyphens), decoded, or computed (`0x7f000001`, `127.1`). Parsers do those differently.
fn is_plain_host(authority: &str, url: &Url) -> bool {
    let host = match authority.strip_prefix('[') {
        // All IPv6 notations parse unambiguously.
        Some(_) => return matches!(url.host(), Some(Host::Ipv6(_))),
        None => authority.split(':').next().unwrap_or_default(),
    };
    let is_name = |label: &str| {
        let mut bytes = label.bytes();
        !label.is_empty() && bytes.all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
    };
    let labels = host.strip_suffix('.').unwrap_or(host);
    labels.split('.').all(is_name)
        && url.host_str().is_some_and(|read| read.eq_ignore_ascii_case(host))
}

/// Whether each `%` begins a valid escape. If not, some parsers fail and others repair it.
fn is_well_escaped(path: &str) -> bool {
    path.split('%').skip(1).all(|after| {
        let digits = after.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

/// Resolves dot segments. With [`Slashes::Kept`], as in WHATWG, `..` can remove an empty segment.
/// With [`Slashes::Merged`], empty segments and `;` parameters are dropped first: `/a//../b` is
/// `/b`.
///
/// The `url` crate is not used for this, because under any scheme it keeps a segment that looks
/// like a Windows drive (`/a/C:/../..`).
fn resolve(path: &str, slashes: Slashes) -> String {
    let mut names = Vec::new();
    for segment in path.split('/').skip(1) {
        let name = match slashes {
            Slashes::Kept => segment,
            Slashes::Merged => segment.split(';').next().unwrap_or_default(),
        };
        match name {
            "." => {}
            ".." => {
                names.pop();
            }
            "" if slashes == Slashes::Merged => {}
            name => names.push(name),
        }
    }
    let mut resolved = String::with_capacity(path.len());
    for name in names {
        resolved.push('/');
        resolved.push_str(name);
    }
    resolved
}
