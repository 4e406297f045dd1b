//! Parses a server's URL and finds the secrets in it.

use std::ops::Range;

use crate::sensitive::{is_made_of_words, is_secret, is_secret_path};

/// A URL, split as clients split it, without any normalization.
pub(crate) struct EntryUrl<'a> {
    /// The scheme, in its original case.
    pub(crate) scheme: &'a str,
    /// The host without its port.
    pub(crate) host: &'a str,
    /// The host with its port, if it has one.
    pub(crate) host_and_port: &'a str,
    /// The path, without the query.
    pub(crate) path: &'a str,
    /// The secrets in the URL, from left to right.
    pub(crate) secrets: Vec<UrlSecret<'a>>,
}

/// A secret in a URL.
pub(crate) struct UrlSecret<'a> {
    /// `user`, `path` or `query.NAME`.
    pub(crate) at: String,
    /// Its byte range in the text that was parsed.
    pub(crate) place: Range<usize>,
    pub(crate) value: &'a str,
}

impl<'a> EntryUrl<'a> {
    /// The first URL in a text. `None` if there is no `://`.
    pub(crate) fn find(text: &'a str) -> Option<Self> {
        let (before, after) = text.split_once("://")?;
        let is_of_scheme = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
        let scheme = before.rsplit(|c| !is_of_scheme(c)).next()?;
        let mut secrets = Vec::new();
        let mut at = text.len() - after.len();
        let mut add = |name: String, at: usize, value: &'a str| {
            let place = at..at + value.len();
            secrets.push(UrlSecret { at: name, place, value });
        };
        let (after, _) = after.split_once('#').unwrap_or((after, ""));
        let (path, query) = after.split_once('?').unwrap_or((after, ""));
        let mut parts = path.split('/');
        let authority = parts.next()?;
        let (user, host_and_port) = authority.rsplit_once('@').unwrap_or(("", authority));
        if let Some((name, password)) = user.split_once(':')
            && !password.is_empty()
        {
            add("user".to_owned(), at + name.len() + 1, password);
        }
        at += authority.len() + 1;
        let path = path.get(authority.len()..)?;
        let name = endpoint_name(path).filter(|name| is_made_of_words(name));
        for part in parts {
            if is_secret_path(part) && Some(part) != name {
                add("path".to_owned(), at, part);
            }
            at += part.len() + 1;
        }
        for pair in query.split('&') {
            if let Some((name, value)) = pair.split_once('=')
                && !value.is_empty()
                && is_secret(name, value)
            {
                add(format!("query.{name}"), at + name.len() + 1, value);
            }
            at += pair.len() + 1;
        }
        let host = match host_and_port.strip_prefix('[') {
            Some(host) => host.split(']').next()?,
            None => host_and_port.split(':').next()?,
        };
        Some(Self { scheme, host, host_and_port, path, secrets })
    }

    /// Whether it points to one of these hosts. A host with a port matches only that port.
    pub(crate) fn is_one_of(&self, hosts: &[&str]) -> bool {
        let default_port = match &*self.scheme.to_ascii_lowercase() {
            "http" | "ws" => 80,
            _ => 443,
        };
        // This equals no host if the URL has a port of its own.
        let with_default_port = format!("{}:{default_port}", self.host_and_port);
        let names = [self.host, self.host_and_port, &with_default_port];
        let is = |host: &&str| names.iter().any(|name| name.eq_ignore_ascii_case(host));
        hosts.iter().any(is)
    }

    /// Whether it has the form of a gateway's endpoint, with no secret besides what may be the
    /// server's ID. Other services have such URLs too, with a key in place of the ID.
    pub(crate) fn is_like_endpoint(&self) -> bool {
        let is_id = |name| self.secrets.iter().all(|secret| secret.value == name);
        endpoint_name(self.path).is_some_and(is_id)
    }

    /// Whether the path ends in `/mcp/UUID/`, exactly as the gateway prints it.
    pub(crate) fn has_server_id(&self) -> bool {
        let id = endpoint_name(self.path).unwrap_or_default();
        self.path.ends_with('/')
            && id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && id.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f' | '-'))
    }

    /// Whether it points to the machine that the client runs on.
    pub(crate) fn is_this_machine(&self) -> bool {
        let host = self.host.to_ascii_lowercase();
        let loopback =
            host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback() || ip.is_unspecified());
        loopback || host == "localhost" || host.ends_with(".localhost")
    }
}

/// The last segment of a path that ends in `/mcp/NAME/`; empty for `/mcp/`. A reverse proxy may add
/// a prefix, and the last slash is optional.
fn endpoint_name(path: &str) -> Option<&str> {
    let (before, last) = path.strip_suffix('/').unwrap_or(path).rsplit_once('/')?;
    if last == "mcp" {
        return Some("");
    }
    before.ends_with("/mcp").then_some(last)
}
