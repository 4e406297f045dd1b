//! Process log warnings about clients that are rejected before their request is read. The fix is
//! usually up to the operator of the proxy or gateway, so each warning names the setting and the
//! value to use. Anyone can trigger them, so each kind is logged at most once a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use http::header::{HOST, HeaderName, ORIGIN};
use http::request::Parts;
use parking_lot::Mutex;

use tollbook_base::clock::Moment;

use super::IngressSettings;
use crate::answer::refusal::Refusal;
use crate::inbound::{AllowedNames, without_port};

/// The minimum time between two warnings of the same kind.
const NOTICE_EVERY: Duration = Duration::from_secs(60);
/// The most bytes of untrusted input that a warning quotes.
const REPEATED: usize = 128;

/// When each kind of warning was last logged.
#[derive(Debug, Default)]
pub(super) struct WarningThrottle(Mutex<BTreeMap<&'static str, Moment>>);

impl WarningThrottle {
    /// Whether a warning of this kind may be logged now.
    fn is_due(&self, kind: &'static str, now: Moment) -> bool {
        let mut told = self.0.lock();
        let last = told.get(kind).copied();
        let is_due = last.is_none_or(|last| last.after(NOTICE_EVERY).left(now).is_zero());
        if is_due {
            told.insert(kind, now);
        }
        is_due
    }
}

impl IngressSettings {
    /// Warns about a connection on which no request could be read.
    pub(crate) fn unread(&self, kind: &'static str, why: &str) {
        if self.notices.is_due(kind, self.clock.moment()) {
            tracing::warn!("rejected a client: {why}");
        }
    }

    /// Warns about a request that was rejected for its request line or headers.
    pub(crate) fn refused(&self, refusal: &Refusal, head: &Parts) {
        if self.notices.is_due(refusal.label(), self.clock.moment()) {
            let why = explain(refusal, head, &self.names(), &self.base_url);
            tracing::warn!("rejected a request: {why}");
        }
    }
}

fn explain(refusal: &Refusal, head: &Parts, names: &AllowedNames, base_url: &str) -> String {
    let header = |name: &HeaderName| {
        let value = head.headers.get(name);
        value.and_then(|value| value.to_str().ok()).unwrap_or("")
    };
    let path = shown(head.uri.path());
    if *refusal == Refusal::HostUnknown {
        let target = head.uri.host().filter(|host| !names.knows_host(host));
        let host = shown(without_port(target.unwrap_or_else(|| header(&HOST))));
        format!(
            "the host `{host}` is not allowed; if clients reach this node by that name, set \
             `http.allowed_hosts = [\"{host}\"]`"
        )
    } else if *refusal == Refusal::OriginForbidden && header(&ORIGIN) == "null" {
        "it comes from a web page without an origin, such as a local file or a sandboxed frame; \
         serve the page from a web server"
            .to_owned()
    } else if *refusal == Refusal::OriginForbidden {
        let origin = shown(header(&ORIGIN));
        format!(
            "the origin `{origin}` is not allowed; if its pages may call this gateway, set \
             `http.allowed_origins = [\"{origin}\"]`"
        )
    } else if *refusal == Refusal::VersionUnsupported {
        "it uses HTTP/1.0; the proxy in front of this node must use HTTP/1.1 (nginx: \
         `proxy_http_version 1.1;`)"
            .to_owned()
    } else if *refusal == Refusal::PathUnknown {
        format!("there is no endpoint at `{path}`; endpoints look like `{base_url}/mcp/ID/`")
    } else if matches!(refusal, Refusal::MethodNotAllowed { .. }) {
        let method = shown(head.method.as_str());
        format!("`{method} {path}` is not an MCP request")
    } else {
        let reason = refusal.label();
        format!("its headers are ambiguous ({reason}); check the proxy in front of this node")
    }
}

/// Sanitizes untrusted input for the process log.
fn shown(text: &str) -> String {
    let visible = text.chars().filter(|c| c.is_ascii_graphic() && !"\"`\\".contains(*c));
    visible.take(REPEATED).collect()
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;
    use tollbook_base::clock::Clock;

    fn explanation_of(refusal: &Refusal, request: http::request::Builder) -> String {
        let (head, ()) = request.body(()).unwrap().into_parts();
        let names = AllowedNames {
            hosts: vec!["localhost".to_owned()],
            origins: Vec::new(),
            certificate: None,
            proxies: Vec::new(),
        };
        explain(refusal, &head, &names, "http://localhost:7300")
    }

    #[test]
    fn a_warning_names_the_setting_and_the_value_to_use() {
        let host = Request::post("/mcp/x").header("Host", "mcp.shelf.example:8443");
        let line = explanation_of(&Refusal::HostUnknown, host);
        assert!(line.contains("http.allowed_hosts = [\"mcp.shelf.example\"]"), "{line}");
        let target = Request::post("http://other.example:1/").header("Host", "localhost");
        let line = explanation_of(&Refusal::HostUnknown, target);
        assert!(line.contains("allowed_hosts = [\"other.example\"]"), "{line}");
        let page = Request::post("/").header("Origin", "https://a.example:1");
        let line = explanation_of(&Refusal::OriginForbidden, page);
        assert!(line.contains("http.allowed_origins = [\"https://a.example:1\"]"), "{line}");
        // Every sandboxed page on the internet has this origin.
        let page = Request::post("/").header("Origin", "null");
        assert!(!explanation_of(&Refusal::OriginForbidden, page).contains("allowed_origins"));
        let line = explanation_of(&Refusal::VersionUnsupported, Request::post("/"));
        assert!(line.contains("proxy_http_version 1.1;"), "{line}");
        let line = explanation_of(&Refusal::PathUnknown, Request::get("/sse"));
        assert!(line.contains("`/sse`") && line.contains("http://localhost:7300/mcp/"), "{line}");
    }

    #[test]
    fn untrusted_input_is_sanitized_and_truncated() {
        let host = format!("a\"]`\tb{}", "x".repeat(10_000));
        let line = explanation_of(&Refusal::HostUnknown, Request::post("/").header("Host", host));
        assert!(line.contains("`a]bxxx"), "{line}");
        assert!(line.len() < 500 && !line.contains('\t'), "{line}");
    }

    #[test]
    fn each_kind_of_warning_is_logged_once_a_minute() {
        let notices = WarningThrottle::default();
        let now = Clock::default().moment();
        assert!(notices.is_due("host_unknown", now));
        assert!(!notices.is_due("host_unknown", now.after(NOTICE_EVERY / 2)));
        assert!(notices.is_due("path_unknown", now.after(NOTICE_EVERY / 2)));
        assert!(notices.is_due("host_unknown", now.after(NOTICE_EVERY)));
    }
}
