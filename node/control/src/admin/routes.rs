//! All routes of the admin API. Each is declared once, and the router, its permission checks and
//! `openapi.json` are made from these declarations.

mod access;
mod operation;
mod records;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::handler::Handler as _;
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use http::StatusCode;

use tollbook_state::command::Permission::{Administer, Monitor};

use super::route::{AdminRoute, AnyObject, get};
use super::{AdminContext, console, guard, openapi, problem, respond};

static DESCRIPTION: LazyLock<String> =
    LazyLock::new(|| format!("{:#}\n", openapi::document(&all())));

fn all() -> Vec<AdminRoute> {
    let groups = [
        operation::node_routes(),
        operation::session_routes(),
        operation::key_routes(),
        operation::cluster_routes(),
        access::server_routes(),
        access::policy_routes(),
        access::authoring_routes(),
        access::sender_routes(),
        access::setup_routes(),
        access::approval_routes(),
        access::grant_routes(),
        access::credential_routes(),
        access::user_routes(),
        access::role_routes(),
        access::configuration_routes(),
        records::search_routes(),
        records::evidence_routes(),
        records::retention_routes(),
        records::destination_routes(),
        records::backup_routes(),
    ];
    let own = get(
        "openapi.json",
        Monitor,
        description,
        "Get this OpenAPI document",
    )
    .returns::<AnyObject>();
    groups.into_iter().flatten().chain([own]).collect()
}

async fn description() -> Response {
    respond::text(StatusCode::OK, "application/json", DESCRIPTION.clone())
}

pub(super) fn router(context: Arc<AdminContext>) -> Router {
    let guard =
        |needed| from_fn_with_state((Arc::clone(&context), needed), guard::require_admin_auth);
    let mut router = Router::new();
    for route in all() {
        let path = route.path();
        let handler = match route.needs {
            Some(needed) => route.handler.route_layer(guard(needed)),
            None => route.handler,
        };
        router = router.route(&path, handler);
    }
    // The fallbacks need a token too, so that an unauthenticated client cannot discover routes.
    router
        .method_not_allowed_fallback(problem::method_unknown.layer(guard(Administer)))
        .fallback(problem::path_unknown.layer(guard(Administer)))
        .merge(console::pages())
        .with_state(context)
}

#[cfg(test)]
mod tests {
    use std::{env, fs};

    use super::DESCRIPTION;

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "a generated file needs no durability"
    )]
    fn the_stored_openapi_document_is_the_generated_one() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
        if env::var_os("TOLLBOOK_BLESS").is_some() {
            fs::write(path, &*DESCRIPTION).unwrap();
        }
        let is_current = fs::read_to_string(path).unwrap() == *DESCRIPTION;
        assert!(is_current, "run `make generated`");
    }
}
