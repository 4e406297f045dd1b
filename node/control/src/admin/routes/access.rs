//! The routes for access control: servers, policies, grants, credentials, users and roles.

use http::StatusCode;

use tollbook_state::command::Permission::{Administer, Approve, Decide, Read};

use crate::admin::route::{AdminRoute, AnyObject, delete, get, patch, post, put};
use crate::admin::{
    api, approvals, changes, client_config, credentials, declarative, drafts, grants, managed,
    oauth, policies, role_assignments, servers, shadows, sign_in, signing_keys, tools, trace,
    usage, users,
};

pub(super) fn server_routes() -> Vec<AdminRoute> {
    vec![
        get("servers", Read, servers::list, "List servers").returns::<Vec<api::Server>>(),
        post("servers", Administer, servers::create, "Add a server")
            .creates::<api::Server>()
            .may_wait(),
        get("servers/{name}", Read, servers::show, "Get a server").returns::<api::Server>(),
        put(
            "servers/{name}",
            Administer,
            servers::replace,
            "Update a server",
        )
        .returns::<api::Server>()
        .may_wait(),
        delete(
            "servers/{name}",
            Administer,
            servers::remove,
            "Remove a server",
        )
        .returns::<api::Server>(),
        get(
            "servers/{name}/tools",
            Read,
            tools::list,
            "List a server's pinned and quarantined tools",
        )
        .returns::<api::ServerTools>(),
        post(
            "servers/{name}/accept",
            Administer,
            tools::accept,
            "Accept tool definitions",
        )
        .returns::<api::ServerTools>()
        .may_wait(),
        post(
            "servers/{name}/oauth",
            Administer,
            oauth::begin,
            "Start upstream OAuth for a server",
        )
        .returns::<api::ConnectBegun>()
        .may_wait(),
        put(
            "servers/{name}/oauth",
            Administer,
            oauth::finish,
            "Complete upstream OAuth for a server",
        )
        .returns::<api::Server>()
        .may_wait(),
        delete(
            "servers/{name}/oauth",
            Administer,
            oauth::disconnect,
            "Disconnect upstream OAuth for a server",
        )
        .returns::<api::Disconnected>(),
    ]
}

pub(super) fn policy_routes() -> Vec<AdminRoute> {
    vec![
        get("policies", Read, policies::list, "List policies").returns::<Vec<api::Policy>>(),
        get(
            "policies/{name}",
            Read,
            policies::show,
            "Get a policy with its text",
        )
        .returns::<api::Policy>(),
        put(
            "policies/{name}",
            Administer,
            policies::apply,
            "Apply the body as a policy; 202 if it needs approval",
        )
        .takes::<AnyObject>()
        .returns::<api::PolicyApplied>()
        .responds::<api::PolicyApplied>(StatusCode::ACCEPTED),
        delete(
            "policies/{name}",
            Administer,
            policies::remove,
            "Remove a policy",
        )
        .returns::<api::Policy>(),
        get(
            "policies/{name}/revisions/{revision}",
            Read,
            drafts::revision,
            "Get the text of a policy revision",
        )
        .returns::<api::PolicyText>(),
        post(
            "policies/{name}/check",
            Approve,
            drafts::check,
            "Check a draft policy and compare it with the active one",
        )
        .takes::<AnyObject>()
        .returns::<api::DraftChecked>(),
        post(
            "policies/{name}/rehearsal",
            Approve,
            drafts::run_replay,
            "Replay the calls of the last `since` (`7d`) against a draft policy",
        )
        .takes::<AnyObject>()
        .returns::<api::ReplayReport>(),
        post(
            "policies/{name}/proposals",
            Approve,
            policies::propose,
            "Submit a draft policy for two-person approval",
        )
        .takes::<AnyObject>()
        .returns::<api::PolicyApplied>()
        .responds::<api::PolicyApplied>(StatusCode::ACCEPTED),
    ]
}

pub(super) fn authoring_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "servers/{name}/recommendation",
            Read,
            tools::recommendation,
            "Recommend a policy for a server's accepted tools",
        )
        .returns::<api::ServerRecommendation>(),
        get(
            "policies/{name}/shadow",
            Read,
            shadows::show,
            "Get a policy's shadow",
        )
        .returns::<api::Shadow>(),
        put(
            "policies/{name}/shadow",
            Administer,
            shadows::apply,
            "Evaluate the body beside the policy, without enforcing it",
        )
        .takes::<AnyObject>()
        .returns::<api::Shadow>()
        .may_wait(),
        delete(
            "policies/{name}/shadow",
            Administer,
            shadows::remove,
            "Remove a policy's shadow",
        )
        .returns::<api::Shadow>()
        .may_wait(),
        get(
            "policies/{name}/shadow/report",
            Read,
            shadows::report,
            "Compare a shadow's recorded decisions with the enforced ones",
        )
        .returns::<api::ShadowReport>(),
    ]
}

pub(super) fn sender_routes() -> Vec<AdminRoute> {
    vec![
        put(
            "grants/{name}/binding",
            Administer,
            grants::bind,
            "Bind a grant's token to a client certificate and to networks",
        )
        .takes::<api::GrantBinding>()
        .returns::<api::Grant>()
        .may_wait(),
        get(
            "signing-keys",
            Read,
            signing_keys::list,
            "List the keys that sign assertions and receipts",
        )
        .returns::<api::SigningKeys>(),
        post(
            "signing-keys/rotate",
            Administer,
            signing_keys::rotate,
            "Rotate the signing key",
        )
        .takes::<api::SigningKeyRotation>()
        .returns::<api::SigningKeys>()
        .may_wait(),
    ]
}

pub(super) fn setup_routes() -> Vec<AdminRoute> {
    vec![
        post(
            "servers/{name}/test",
            Administer,
            servers::test,
            "Connect to a server and list its tools",
        )
        .returns::<api::Server>(),
        post(
            "servers/{name}/reject",
            Administer,
            tools::reject,
            "Mark a quarantined tool definition as rejected",
        )
        .takes::<api::ToolRejection>()
        .returns::<api::ServerTools>()
        .may_wait(),
        post(
            "policies/{name}/trace",
            Read,
            trace::trace,
            "Evaluate one call against a policy's text, step by step",
        )
        .takes::<api::TraceRequest>()
        .returns::<api::CallTrace>(),
        get(
            "grants/{name}/clients",
            Read,
            client_config::show,
            "Get a grant's configuration for each known MCP client",
        )
        .returns::<Vec<api::ClientLines>>(),
        get(
            "configuration/managed",
            Read,
            managed::list,
            "List the objects that an apply has added or changed, with its source",
        )
        .returns::<std::collections::BTreeMap<String, String>>(),
    ]
}

pub(super) fn approval_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "second-person",
            Read,
            changes::setting,
            "Get the two-person approval setting",
        )
        .returns::<api::TwoPersonSetting>(),
        put(
            "second-person",
            Administer,
            changes::set,
            "Change the two-person approval setting; 202 if that needs approval",
        )
        .returns::<api::TwoPersonSetting>()
        .responds::<api::TwoPersonSetting>(StatusCode::ACCEPTED),
        get(
            "approvals",
            Read,
            approvals::list,
            "List approval requests for calls and changes",
        )
        .returns::<Vec<api::AskedCall>>(),
        get(
            "approvals/{id}",
            Decide,
            approvals::show,
            "Get an approval request in full",
        )
        .returns::<api::AskedCallInFull>(),
        post(
            "approvals/{id}/give",
            Decide,
            approvals::give,
            "Approve a request",
        )
        .returns::<api::AskedCall>(),
        post(
            "approvals/{id}/refuse",
            Decide,
            approvals::refuse,
            "Reject a request",
        )
        .returns::<api::AskedCall>(),
    ]
}

pub(super) fn grant_routes() -> Vec<AdminRoute> {
    vec![
        get("grants", Read, grants::list, "List grants").returns::<Vec<api::Grant>>(),
        post("grants", Administer, grants::create, "Create a grant")
            .creates::<api::GrantMade>()
            .may_wait(),
        get("grants/{name}", Read, grants::show, "Get a grant").returns::<api::Grant>(),
        patch(
            "grants/{name}",
            Administer,
            grants::set,
            "Give a grant another policy",
        )
        .returns::<api::Grant>()
        .may_wait(),
        delete(
            "grants/{name}",
            Administer,
            grants::revoke,
            "Revoke a grant",
        )
        .returns::<api::Grant>(),
        post(
            "grants/{name}/extend",
            Administer,
            grants::extend,
            "Extend a grant",
        )
        .returns::<api::Grant>()
        .may_wait(),
        post(
            "grants/{name}/servers",
            Administer,
            grants::add_server,
            "Add a server to a grant",
        )
        .returns::<api::Grant>()
        .may_wait(),
        delete(
            "grants/{name}/servers/{server}",
            Administer,
            grants::remove_server,
            "Remove a server from a grant",
        )
        .returns::<api::Grant>(),
        post(
            "grants/{name}/rotate",
            Administer,
            grants::rotate,
            "Rotate the token",
        )
        .returns::<api::GrantRotated>()
        .may_wait(),
        get(
            "usage",
            Read,
            usage::list,
            "List grants by page, with last use and limits",
        )
        .returns::<api::UsagePage>(),
    ]
}

pub(super) fn credential_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "credentials",
            Read,
            credentials::list,
            "List credentials, without their values",
        )
        .returns::<Vec<api::Credential>>(),
        get(
            "credentials/{name}",
            Read,
            credentials::show,
            "Get a credential, without its value",
        )
        .returns::<api::Credential>(),
        put(
            "credentials/{name}",
            Administer,
            credentials::set,
            "Store a credential",
        )
        .returns::<api::CredentialSet>()
        .may_wait(),
        delete(
            "credentials/{name}",
            Administer,
            credentials::remove,
            "Remove a credential",
        )
        .returns::<api::Credential>()
        .may_wait(),
    ]
}

pub(super) fn user_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "owners/{name}",
            Read,
            users::show,
            "Get a user's grants, credentials, role and account",
        )
        .returns::<api::Owner>(),
        delete(
            "owners/{name}",
            Administer,
            users::remove,
            "Remove a user's access",
        )
        .returns::<api::OwnerRemoved>(),
        get("owners", Read, users::list, "List users").returns::<Vec<api::UserSummary>>(),
        post(
            "owners/{name}/rename",
            Administer,
            users::rename,
            "Rename a user",
        )
        .returns::<api::UserChanged>()
        .may_wait(),
        post(
            "owners/{name}/allow",
            Administer,
            sign_in::allow,
            "Allow a removed user to sign in again",
        )
        .returns::<api::UserChanged>()
        .may_wait(),
        post(
            "owners/{name}/review",
            Approve,
            approvals::review,
            "Reset a user's counter for a data label",
        )
        .returns::<api::Reviewed>()
        .may_wait(),
    ]
}

pub(super) fn role_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "admins",
            Read,
            role_assignments::list,
            "List role assignments",
        )
        .returns::<Vec<api::RoleHolder>>(),
        post("admins", Administer, role_assignments::add, "Assign a role")
            .creates::<api::RoleHolder>()
            .may_wait(),
        put(
            "admins/{person}",
            Administer,
            role_assignments::change,
            "Change a user's role",
        )
        .returns::<api::RoleHolder>()
        .may_wait(),
        delete(
            "admins/{person}",
            Administer,
            role_assignments::remove,
            "Remove a role assignment",
        )
        .returns::<api::RoleHolder>()
        .may_wait(),
        post(
            "admins/{person}/rotate",
            Administer,
            role_assignments::rotate,
            "Rotate the token",
        )
        .returns::<api::RoleHolder>()
        .may_wait(),
        get("sign-in", Read, sign_in::show, "Get the SSO rules").returns::<api::ActiveSsoRules>(),
        put(
            "sign-in",
            Administer,
            sign_in::apply,
            "Apply the body as the SSO rules",
        )
        .takes::<AnyObject>()
        .returns::<api::ActiveSsoRules>()
        .may_wait(),
        get("sign-ins", Read, sign_in::list, "List SSO sign-ins").returns::<Vec<api::SignIn>>(),
        delete(
            "sign-ins/{id}",
            Administer,
            sign_in::end,
            "End an SSO sign-in",
        )
        .returns::<api::SignIn>(),
    ]
}

pub(super) fn configuration_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "configuration",
            Read,
            declarative::show,
            "Export the configuration",
        )
        .returns::<api::ExportedConfiguration>(),
        post(
            "configuration/plan",
            Read,
            declarative::plan,
            "Show what applying a configuration would change",
        )
        .returns::<api::ConfigurationPlan>(),
        post(
            "configuration/apply",
            Administer,
            declarative::apply,
            "Apply a configuration, whole or not at all; 202 if it needs approval",
        )
        .returns::<api::ConfigurationApplied>()
        .responds::<api::ConfigurationApplied>(StatusCode::ACCEPTED),
    ]
}
