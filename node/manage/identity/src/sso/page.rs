//! The HTML pages of the sign-in flow. No page has a script, loads anything, or can be framed.

use base64ct::{Base64, Encoding as _};
use bytes::Bytes;
use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, LOCATION, X_FRAME_OPTIONS};
use http::{Response, StatusCode};
use sha2::{Digest as _, Sha256};

const STYLE: &str = include_str!("page.css");

/// The consent page. `facts` are the labelled details that the user must see, `servers` are the
/// choices, if any, and `prefix` is the path of `sso.url`.
pub(super) fn consent(
    title: &str,
    facts: &[(&str, &str)],
    servers: &[&String],
    state: &str,
    prefix: &str,
) -> Response<Bytes> {
    let options =
        servers.iter().map(|name| format!(r#"<option value="{0}">{0}</option>"#, escaped(name)));
    let select = match options.collect::<String>() {
        options if options.is_empty() => options,
        options => format!(
            r#"<dt><label for="server">Server</label></dt>
<dd><select id="server" name="server" form="consent" required>
<option value="">Choose the one that you added to the client</option>{options}</select></dd>"#
        ),
    };
    let facts = facts
        .iter()
        .map(|(label, fact)| format!("<dt>{label}</dt><dd><bdi>{}</bdi></dd>", escaped(fact)));
    let facts = facts.collect::<String>();
    let state = escaped(state);
    let body = format!(
        r#"<dl>{facts}{select}</dl>
<p>Continue only if you started this request yourself.
Next, you sign in with your identity provider.</p>
<form id="consent" method="post" action="{prefix}/authorize">
<input type="hidden" name="state" value="{state}">
<button name="decision" value="continue">Continue</button>
<button name="decision" value="cancel" formnovalidate>Cancel</button></form>"#
    );
    page(StatusCode::OK, title, &body)
}

/// A page with one sentence under a title. Text in backticks is shown as code.
pub(super) fn message(status: StatusCode, title: &str, text: &str) -> Response<Bytes> {
    let parts = text.split('`').map(escaped).enumerate();
    let parts =
        parts.map(|(at, part)| if at % 2 == 0 { part } else { format!("<code>{part}</code>") });
    page(status, title, &format!("<p>{}.</p>", parts.collect::<String>()))
}

pub(super) fn redirect(to: &str) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::SEE_OTHER;
    response.headers_mut().extend(to.parse().ok().map(|to| (LOCATION, to)));
    response
}

fn page(status: StatusCode, title: &str, body: &str) -> Response<Bytes> {
    let title = escaped(title);
    let html = format!(
        r#"<!doctype html><html lang="en"><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title><style>{STYLE}</style>
<main><header>Tollbook</header><h1>{title}</h1>{body}</main></html>"#
    );
    let style = Base64::encode_string(&Sha256::digest(STYLE));
    // No `form-action`: Chromium applies it to the redirects that follow, and would block them.
    let policy = format!(
        "default-src 'none'; style-src 'sha256-{style}'; frame-ancestors 'none'; base-uri 'none'"
    );
    let mut response = Response::new(html.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(CONTENT_SECURITY_POLICY, policy.parse().expect("base64 fits a header"));
    response
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
