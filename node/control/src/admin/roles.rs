//! The minimum role for each admin route. A route that is not listed requires an administrator.

use http::Method;

use tollbook_state::command::StaffRole;

/// `path` is as the router reads it: not decoded.
pub(super) fn least_role(method: &Method, path: &str) -> StaffRole {
    let reads = matches!(*method, Method::GET | Method::HEAD);
    let route = path.strip_prefix("/api/v1/").unwrap_or_default();
    match *route.split('/').collect::<Vec<_>>() {
        _ if reads && path == "/metrics" => StaffRole::Monitor,
        ["session", "links"] if method == Method::POST => StaffRole::Reader,
        ["status" | "health" | "me" | "openapi.json"] if reads => StaffRole::Monitor,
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
            StaffRole::Reader
        }
        ["approvals", _] if reads => StaffRole::Approver,
        ["approvals", _, "give" | "refuse"]
        | ["owners", _, "review"]
        | ["audit", "openings"]
        | ["policies", _, "check" | "proposals" | "rehearsal"]
            if method == Method::POST =>
        {
            StaffRole::Approver
        }
        _ => StaffRole::Administrator,
    }
}
