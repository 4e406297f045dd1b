//! The SSO rules and users' sign-ins.

pub(crate) mod handlers;
pub(crate) mod operations;
mod plan;

use tollbook_api as api;
use tollbook_state::command::Permission::{Administer, Read};

use crate::web::route::{AdminRoute, AnyObject, delete, get, post, put};

pub(crate) fn routes() -> Vec<AdminRoute> {
    vec![
        post(
            "owners/{name}/allow",
            Administer,
            handlers::allow,
            "Allow a removed user to sign in again",
        )
        .returns::<api::UserChanged>()
        .may_wait(),
        get("sign-in", Read, handlers::show, "Get the SSO rules")
            .returns::<api::ActiveSsoRules>()
            .for_teams(),
        put("sign-in", Administer, handlers::apply, "Apply the body as the SSO rules")
            .takes::<AnyObject>()
            .returns::<api::ActiveSsoRules>()
            .may_wait()
            .for_teams(),
        get("sign-ins", Read, handlers::list, "List SSO sign-ins")
            .returns::<api::ListOrPage<api::SignIn>>()
            .for_teams(),
        delete("sign-ins/{id}", Administer, handlers::end, "End an SSO sign-in")
            .returns::<api::SignIn>(),
    ]
}
