//! The routes for running nodes and clusters: health, sessions, keys and membership.

use http::{Method, StatusCode};

use tollbook_state::command::Permission::{Administer, Backup, Identify, Monitor, Read};

use crate::admin::route::{AdminRoute, TEXT, delete, get, open, post};
use crate::admin::{api, cluster, console, health, login, operate, role_assignments, seal};

pub(super) fn node_routes() -> Vec<AdminRoute> {
    vec![
        open(
            Method::GET,
            "/healthz",
            health::alive,
            "Check that the process is running",
        )
        .sends(TEXT),
        open(
            Method::GET,
            "/readyz",
            health::ready,
            "Check that the node accepts calls; 503 if not",
        )
        .returns::<api::Readiness>()
        .responds::<api::Readiness>(StatusCode::SERVICE_UNAVAILABLE),
        get("/metrics", Monitor, health::metrics, "Get the metrics")
            .sends("application/openmetrics-text"),
        get(
            "status",
            Monitor,
            health::status,
            "Get the record count, the audit log's time and the in-flight calls",
        )
        .returns::<api::HealthReport>(),
        get(
            "health",
            Monitor,
            operate::health,
            "Get the health of this node and its cluster",
        )
        .returns::<api::ClusterHealth>(),
        get(
            "doctor",
            Read,
            operate::diagnose,
            "Run all checks on this node",
        )
        .returns::<api::Diagnoses>(),
        get(
            "config",
            Read,
            operate::settings,
            "List the active settings, each with its source",
        )
        .returns::<api::SettingsInUse>(),
        post(
            "config/reload",
            Administer,
            operate::reload,
            "Apply the changed configuration files: all changes or none",
        )
        .returns::<api::Reloaded>(),
        get(
            "process-log",
            Administer,
            operate::recent_log,
            "Get the last 2,000 lines of the process log",
        )
        .sends(TEXT),
        post(
            "backup/completed",
            Backup,
            operate::backup_completed,
            "Record that a backup was completed",
        )
        .returns::<api::BackupRecorded>(),
    ]
}

pub(super) fn session_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "me",
            Identify,
            console::me,
            "Get the caller's name and role",
        )
        .returns::<api::Me>(),
        open(
            Method::GET,
            "session",
            console::ways,
            "List the available sign-in methods",
        )
        .returns::<api::SignInWays>(),
        open(
            Method::POST,
            "session",
            console::begin,
            "Start a console session; requires the console's `Origin`",
        )
        .returns::<api::Me>(),
        open(
            Method::DELETE,
            "session",
            console::end,
            "End the console session",
        )
        .returns::<api::SignInWays>(),
        open(
            Method::POST,
            "login",
            login::begin,
            "Exchange the code of an SSO sign-in for a short-lived token",
        )
        .returns::<api::RoleHolder>(),
        delete(
            "login",
            Identify,
            login::end,
            "Invalidate the caller's token from `login`",
        )
        .returns::<api::SignInWays>(),
        post(
            "me/token",
            Identify,
            role_assignments::rotate_own,
            "Replace the caller's own role token",
        )
        .returns::<api::RoleHolder>()
        .may_wait(),
        post(
            "session/links",
            Read,
            console::link,
            "Create a one-time link to the console; requires a token",
        )
        .returns::<api::ConsoleLink>(),
    ]
}

pub(super) fn key_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "seal",
            Read,
            seal::status,
            "Get the status of credential encryption",
        )
        .returns::<api::SealStatus>(),
        post(
            "seal/rotate",
            Administer,
            seal::change,
            "Re-encrypt the credentials with a new key",
        )
        .returns::<api::SealStatus>()
        .may_wait(),
        post(
            "seal/recovery-key",
            Administer,
            seal::recovery_key,
            "Get the recovery key",
        )
        .returns::<api::RecoveryKey>()
        .may_wait(),
        delete(
            "seal/recovery-key",
            Administer,
            seal::recovery_kept,
            "Confirm that the recovery key is saved, so that it is not shown again",
        )
        .returns::<api::SealStatus>()
        .may_wait(),
    ]
}

pub(super) fn cluster_routes() -> Vec<AdminRoute> {
    vec![
        get(
            "cluster",
            Monitor,
            cluster::status,
            "Get the cluster's status and nodes",
        )
        .returns::<api::ClusterStatus>(),
        post(
            "cluster/tokens",
            Administer,
            cluster::token,
            "Create a join token",
        )
        .creates::<api::JoinTokenMade>()
        .may_wait(),
        post(
            "cluster/nodes/{node}/promote",
            Administer,
            cluster::promote,
            "Promote a node to voter",
        )
        .returns::<api::MemberChanged>()
        .may_wait(),
        delete(
            "cluster/nodes/{node}",
            Administer,
            cluster::remove,
            "Remove a node",
        )
        .returns::<api::MemberChanged>()
        .may_wait(),
        post(
            "cluster/transfer",
            Administer,
            cluster::transfer,
            "Transfer leadership",
        )
        .returns::<api::Transferred>(),
        post(
            "cluster/drain",
            Administer,
            cluster::drain,
            "Drain this node, so that it accepts no new calls",
        )
        .returns::<api::Drained>(),
        post(
            "cluster/authority",
            Administer,
            cluster::renew_authority,
            "Rotate the cluster CA",
        )
        .returns::<api::AuthorityRenewed>()
        .may_wait(),
    ]
}
