//! The console's files and sessions, and `tollbook login`.

pub(crate) mod handlers;
pub(crate) mod login;
pub mod sessions;
pub(crate) mod static_files;

use http::Method;

use tollbook_api as api;
use tollbook_state::command::Permission::{Identify, Read};

use crate::web::route::{AdminRoute, delete, get, open, post};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        get("me", Identify, handlers::me, "Get the caller's name and role").returns::<api::Me>(),
        open(Method::GET, "session", handlers::ways, "List the available sign-in methods")
            .returns::<api::SignInWays>(),
        open(
            Method::POST,
            "session",
            handlers::begin,
            "Start a console session; requires the console's `Origin`",
        )
        .returns::<api::Me>(),
        open(Method::DELETE, "session", handlers::end, "End the console session")
            .returns::<api::SignInWays>(),
        open(
            Method::POST,
            "login",
            login::begin,
            "Exchange the code of an SSO sign-in for a short-lived token",
        )
        .returns::<api::RoleHolder>(),
        delete("login", Identify, login::end, "Invalidate the caller's token from `login`")
            .returns::<api::SignInWays>(),
        post(
            "session/links",
            Read,
            handlers::link,
            "Create a one-time link to the console; requires a token",
        )
        .returns::<api::ConsoleLink>()
        .for_any_team(),
    ]
}
