//! Serves the console's static files, embedded unchanged from `node/control/console`.

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::header::{CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, StatusCode};

use super::problem::AdminRefusal;

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; worker-src 'self'; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types verifier",
    ),
    // Each file is asked for again with its tag, so an upgrade leaves no old one.
    ("cache-control", "no-cache"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

macro_rules! embedded {
    ($($name:literal),+) => { concat!($(include_str!(concat!("../../console/", $name))),+) };
}

pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new().route("/console/{file}", get(file))
}

pub(super) async fn console(asked: HeaderMap) -> Response {
    serve(&asked, "html", embedded!("index.html"))
}

pub(super) async fn own_access(asked: HeaderMap) -> Response {
    serve(&asked, "html", embedded!("me.html"))
}

async fn file(Path(name): Path<String>, asked: HeaderMap) -> Result<Response, AdminRefusal> {
    let text = match &*name {
        "actions.js" => embedded!("actions.js"),
        "api.js" => embedded!("api.js"),
        "approvals.js" => embedded!("approvals.js"),
        "book.js" => embedded!("book.js"),
        "charts.js" => embedded!("charts.js"),
        "check.js" => embedded!("check.js"),
        "denied.js" => embedded!("denied.js"),
        "dom.js" => embedded!("dom.js"),
        "editor.js" => embedded!("editor.js"),
        "grants.js" => embedded!("grants.js"),
        "icon.svg" => embedded!("icon.svg"),
        "live.js" => embedded!("live.js"),
        "look.css" => embedded!("look.css"),
        "main.js" => embedded!("main.js"),
        "me.js" => embedded!("me.js"),
        "needs.js" => embedded!("needs.js"),
        "nodes.js" => embedded!("nodes.js"),
        "now.js" => embedded!("now.js"),
        "places.js" => embedded!("places.js"),
        "policies.js" => embedded!("policies.js"),
        "record.js" => embedded!("record.js"),
        "rehearsal.js" => embedded!("rehearsal.js"),
        "servers.js" => embedded!("servers.js"),
        "sign-in.js" => embedded!("sign-in.js"),
        "verify.template" => embedded!("verify.template"),
        "verify.js" => embedded!(
            "verify/hashes.js",
            "verify/stop.js",
            "verify/notes.js",
            "verify/records.js",
            "verify/files.js",
            "verify/calls.js",
            "verify/log.js",
            "verify/worker.js"
        ),
        _ => return Err(AdminRefusal::PathUnknown),
    };
    Ok(serve(
        &asked,
        name.rsplit('.').next().unwrap_or_default(),
        text,
    ))
}

fn serve(asked: &HeaderMap, extension: &str, text: &'static str) -> Response {
    let kind = match extension {
        "css" => "text/css; charset=utf-8",
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    let tag = format!("\"{}\"", blake3::hash(text.as_bytes()));
    let (status, text) = match asked.get(IF_NONE_MATCH) {
        Some(known) if *known == tag => (StatusCode::NOT_MODIFIED, ""),
        Some(_) | None => (StatusCode::OK, text),
    };
    (status, HEADERS, [(CONTENT_TYPE, kind), (ETAG, &tag)], text).into_response()
}
