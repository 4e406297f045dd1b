//! `/api/v1/cluster`: the cluster's members, their status, and membership changes.
//!
//! Membership changes go through Raft: each is a `config` record, and returns once it is committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_api::{
    self as api, ClusterNode, ClusterRole, ClusterStatus, JoinTokenMade, TransferTo,
};
use tollbook_base::times;
use tollbook_control::cluster::join_token::Invitation;
use tollbook_control::cluster::status::NodeReport;
use tollbook_control::cluster::{ca_rotation, membership};
use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::{ChangeError, Member, MemberChange, MemberStatus, NodeId};
use tollbook_state::command::{Command, JoinTokenId, JoinTokenPut, MIN_SERVING_VERSION, Micros};

use crate::AdminContext;
use crate::change::submit;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};

/// The lifetime of a join token, in microseconds.
const TOKEN_US: u64 = 15 * 60 * 1_000_000;

/// Creates a single-use join token.
pub(crate) async fn token(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    let identity = &context.identity;
    let authority = identity.dir.authority(&identity.config.cluster.origin);
    let authority = authority.map_err(AdminApiError::NoAuthority)?;
    let token = Token::generate(TokenClass::Join).map_err(|_| AdminApiError::Random)?;
    let made = Invitation { token, authority: authority.certificate().fingerprint() };
    let now = respond::now(&context);
    let expires = Micros(now.0.saturating_add(TOKEN_US));
    let put = JoinTokenPut {
        actor: admin.0.clone(),
        id: JoinTokenId(made.token.id()),
        hash: made.token.hash(),
        expires,
    };
    let title = "create a join token".to_owned();
    let result = submit::commit(&context, &admin, title, &Command::JoinTokenPut(put)).await;
    let result = result.map_err(|refusal| refusal.with_secrets(Some(&made.expose()), None))?;
    problem::put(result, made.token.id_text(), |_| AdminApiError::Internal, None)?;
    let status = context.members().status();
    let me = status.members.get(&status.node);
    let shown = JoinTokenMade {
        id: made.token.id_text().to_owned(),
        token: made.expose().to_string(),
        expires: times::time(expires),
        peer: me.map_or_else(String::new, |me| me.peer.peer_address.clone()),
    };
    respond::object(StatusCode::CREATED, &shown, None)
}

pub(crate) async fn status(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let told = context.probe.ask_all().await;
    respond::object(StatusCode::OK, &shown(&context, &told), None)
}

/// Promotes a learner to a voter.
pub(crate) async fn promote(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    change(&context, &admin, &name, "promote", |node| MemberChange::Promote { node }).await
}

/// Removes a node from the cluster permanently.
pub(crate) async fn remove(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminApiError> {
    change(&context, &admin, &name, "remove", |node| MemberChange::Remove { node }).await
}

async fn change(
    context: &AdminContext,
    admin: &Actor,
    name: &str,
    what: &'static str,
    change: fn(NodeId) -> MemberChange,
) -> Result<Response, AdminApiError> {
    respond::catch_up(context).await?;
    let (node, member) = find(context.members().status(), name)?;
    if matches!(change(node), MemberChange::Remove { .. }) {
        check_not_last_copy(context, node, &member.peer.name).await?;
    }
    submit::action(context, admin, format!("{what} node {node} ({})", member.peer.name)).await?;
    tracing::info!(actor = admin.0, node, what, "a cluster membership change was requested");
    context.members().change(change(node)).await?;
    let changed = context.members().status();
    let role = changed.members.get(&node).map(|m| role(&changed, node, m));
    let shown = api::MemberChanged { id: node, name: member.peer.name, role };
    respond::object(StatusCode::OK, &shown, None)
}

/// New members copy old records and payloads in the background. Until one of them has finished, the
/// node that they copy from must stay.
async fn check_not_last_copy(
    context: &AdminContext,
    node: NodeId,
    name: &str,
) -> Result<(), AdminApiError> {
    let reports = context.probe.ask_all().await;
    let complete =
        reports.iter().filter(|(_, report)| report.audit_log.whole && !report.payloads_incomplete);
    if reports.len() > 1 && complete.map(|(id, _)| *id).eq([node]) {
        let reason = format!(
            "node `{name}` is the only reachable node with the whole audit log and all payloads; \
             wait until another node has copied them, or stop `{name}` first to give them up"
        );
        return Err(ChangeError::Impossible { reason }.into());
    }
    Ok(())
}

/// Transfers leadership, and returns once the target is the leader.
pub(crate) async fn transfer(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(TransferTo { to }): JsonBody<TransferTo>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let to = match to {
        Some(name) => find(context.members().status(), &name)?.0,
        None => membership::successor(&context.probe).await.ok_or(AdminApiError::NoOtherVoter)?,
    };
    tracing::info!(actor = admin.0, to, "a leadership transfer was requested");
    let from = context.members().status().leader;
    hand_over(&context, to).await?;
    let transferred = api::Transferred { from, leader: to };
    respond::object(StatusCode::OK, &transferred, None)
}

/// Rotates the cluster CA and gives all members new certificates. Safe to repeat.
pub(crate) async fn renew_authority(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    // The cluster's routes are open below the serving version, where a rotation cannot be stored.
    submit::check_version(&context, MIN_SERVING_VERSION)?;
    submit::action(&context, &admin, "rotate the cluster CA".to_owned()).await?;
    tracing::info!(actor = admin.0, "a cluster CA rotation was requested");
    let fingerprint = ca_rotation::renew(&context.probe).await?;
    let renewed = api::AuthorityRenewed {
        authority: fingerprint.to_string(),
        nodes: context.members().status().members.len(),
    };
    respond::object(StatusCode::OK, &renewed, None)
}

/// Stops accepting new calls, and transfers leadership if another voter can take it. Safe to
/// repeat.
pub(crate) async fn drain(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
) -> Result<Response, AdminApiError> {
    tracing::info!(
        actor = admin.0,
        "the node is draining and accepts no new calls until it is restarted"
    );
    context.gateway.health.drain();
    if context.members().status().leads
        && let Some(to) = membership::successor(&context.probe).await
    {
        hand_over(&context, to).await?;
    }
    let status = context.members().status();
    let drained = api::Drained {
        id: status.node,
        name: context.identity.config.node.name.clone(),
        leader: status.leader,
        calls: context.gateway.calls(),
    };
    respond::object(StatusCode::OK, &drained, None)
}

async fn hand_over(context: &AdminContext, to: NodeId) -> Result<(), AdminApiError> {
    if membership::hand_over(context.members(), to).await? {
        Ok(())
    } else {
        Err(AdminApiError::NotHandedOver { node: to })
    }
}

/// Finds a member by ID, or else by name.
fn find(status: MemberStatus, text: &str) -> Result<(NodeId, Member), AdminApiError> {
    let by_id = text.parse().ok().filter(|id| status.members.contains_key(id));
    let mut members = status.members.into_iter();
    let found = members.find(|(id, member)| match by_id {
        Some(wanted) => *id == wanted,
        None => member.peer.name == text,
    });
    found.ok_or_else(|| AdminApiError::NodeUnknown {
        name: text.chars().filter(|c| !c.is_control()).take(64).collect(),
    })
}

fn role(status: &MemberStatus, id: NodeId, member: &Member) -> ClusterRole {
    if status.leader == Some(id) {
        ClusterRole::Leader
    } else if member.voter {
        ClusterRole::Voter
    } else {
        ClusterRole::Learner
    }
}

/// Builds the cluster status from the nodes' reports. For a node that did not respond, it uses the
/// last known information.
pub(crate) fn shown(context: &AdminContext, told: &BTreeMap<NodeId, NodeReport>) -> ClusterStatus {
    // Read after collecting the reports, because the responses update each peer's last contact time
    // and clock offset.
    let status = context.members().status();
    let leader = status.leader.and_then(|leader| told.get(&leader));
    let last = leader.map(|leader| leader.last_log);
    let last = last.or_else(|| told.values().map(|told| told.last_log).max());
    let mut nodes = Vec::with_capacity(status.members.len());
    for (id, member) in &status.members {
        let told = told.get(id);
        let matched = member.matched.or_else(|| leader?.matched.get(id).copied());
        let applied = told.map(|told| told.applied).or(matched);
        let started = context.replica.read(|state| {
            let started = state.cluster.last_start(u32::try_from(*id).ok()?);
            started.map(|started| (started.start, started.software.clone()))
        });
        let (starts, software) = started.unzip();
        nodes.push(ClusterNode {
            id: *id,
            name: member.peer.name.clone(),
            role: role(&status, *id, member),
            up: told.is_some(),
            data: told.map_or_else(|| member.peer.data_address.clone(), |told| told.data.clone()),
            peer: member.peer.peer_address.clone(),
            applied,
            lag: last.zip(applied).map(|(last, has)| last.saturating_sub(has)),
            version: told.map(|told| told.software.clone()).or(software),
            starts,
            heard_ms: member
                .heard
                .map(|heard| u64::try_from(heard.ago.as_millis()).unwrap_or(u64::MAX)),
            clock_ahead_us: member.heard.map(|heard| heard.ahead_us),
            sync: told.and_then(|told| told.sync),
            audit_log: told.map(|told| told.audit_log),
            certificate_expires: told.map(|told| told.certificate_expires.clone()),
            calls: told.map(|told| told.calls),
            disk_free: told.and_then(|told| told.disk_free),
            not_ready: told.map_or_else(Vec::new, |told| told.not_ready.clone()),
        });
    }
    let (cluster, version) = context.replica.read(|state| {
        let origin = state.cluster.genesis().map(|genesis| genesis.origin.clone());
        (origin, state.version())
    });
    ClusterStatus { cluster, leader: status.leader, term: status.term, version, nodes }
}
