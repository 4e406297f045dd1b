//! The permission that each admin route needs. An unlisted route needs an administrator.

use http::Method;

use tollbook_state::command::Permission;

/// `path` is as the router reads it: not decoded.
pub(super) fn needed(method: &Method, path: &str) -> Permission {
    let reads = matches!(*method, Method::GET | Method::HEAD);
    let route = path.strip_prefix("/api/v1/").unwrap_or_default();
    match *route.split('/').collect::<Vec<_>>() {
        _ if reads && path == "/metrics" => Permission::Monitor,
        ["session", "links"] | ["audit", "calls" | "census"] if method == Method::POST => {
            Permission::Read
        }
        ["audit", "payloads"] => Permission::ReadPayloads,
        ["status" | "health" | "me" | "openapi.json"] if reads => Permission::Monitor,
        ["admins" | "approvals" | "backup" | "cluster" | "seal"]
        | ["sign-in" | "sign-ins"]
        | ["credentials" | "grants" | "policies" | "servers"]
        | ["credentials" | "grants" | "policies" | "servers", _]
        | ["owners", _]
        | ["servers", _, "tools"]
        | ["config" | "doctor"]
        | ["counts" | "second-person" | "usage"]
        | ["policies", _, "revisions", _]
        | ["audit", "capture" | "live" | "pages" | "records" | "report"]
        | ["audit", "log" | "proofs", ..]
        | ["backup", "segments", _]
            if reads =>
        {
            Permission::Read
        }
        ["approvals", _] if reads => Permission::Approve,
        ["approvals", _, "give" | "refuse"]
        | ["owners", _, "review"]
        | ["audit", "openings"]
        | ["policies", _, "check" | "proposals" | "rehearsal"]
            if method == Method::POST =>
        {
            Permission::Approve
        }
        _ => Permission::Administer,
    }
}
