//! Routes for policy drafts (comparison with the active policy, and replay of past calls) and for
//! earlier policy revisions.

use std::sync::Arc;

use axum::extract::{Extension, Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_audit::hex;

use super::api::{DraftChecked, PolicyText};
use super::guard::Actor;
use super::operations::policies::findings;
use super::problem::AdminRefusal;
use super::respond::Queried;
use super::{Plane, evidence, policies, respond};
use crate::background;
use crate::payload::Decryptor;
use crate::replay::RehearsalJob;

pub(super) async fn revision(
    State(plane): State<Arc<Plane>>,
    Path((name, revision)): Path<(String, String)>,
) -> Result<Response, AdminRefusal> {
    let found = plane.replica.read(|state| {
        let (policy, revision) = (state.policy(&name)?, revision.parse().ok()?);
        let (digest, text) = if policy.revision == revision {
            (policy.digest, &*policy.text)
        } else {
            (
                policy
                    .past
                    .iter()
                    .find(|past| past.revision == revision)?
                    .digest,
                state.former_text(&name, revision)?,
            )
        };
        Some(PolicyText {
            digest: hex(&digest.0),
            text: text.to_owned(),
        })
    });
    respond::object(
        StatusCode::OK,
        &found.ok_or(AdminRefusal::RevisionUnknown)?,
        None,
    )
}

pub(super) async fn check(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, AdminRefusal> {
    let (put, policy) = policies::read(&plane, &admin, &name, request).await?;
    let (differences, kind) = policies::compare(&plane, &put).await?;
    let waits = plane
        .replica
        .read(|state| state.needs_second_person(&name, kind));
    respond::object(
        StatusCode::OK,
        &DraftChecked {
            warnings: findings(policy.warnings()),
            differences,
            waits,
        },
        None,
    )
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RehearsalWanted {
    since: Option<String>,
}

pub(super) async fn rehearse(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    Queried(asked): Queried<RehearsalWanted>,
    request: Request,
) -> Result<Response, AdminRefusal> {
    let (put, draft) = policies::read(&plane, &admin, &name, request).await?;
    let since = respond::ago(&plane, asked.since.as_deref().unwrap_or("7d"))?;
    if !plane.book.cluster.reach().borrow().whole {
        return Err(AdminRefusal::BookPartial);
    }
    let turn = Arc::clone(&plane.console.rehearsals)
        .try_acquire_owned()
        .map_err(|_| AdminRefusal::RehearsalBusy)?;
    // Decisions reveal information about arguments, so record the access before the replay starts.
    evidence::told(
        &plane,
        &admin,
        "rehearse",
        format!(
            "policy={name}&draft={}&since={}",
            hex(&put.digest.0),
            since.0
        ),
    )
    .await?;
    if plane.replica.read(|state| state.policy(&name).is_none()) {
        return Err(AdminRefusal::PolicyUnknown { name });
    }
    let abandoned = plane.gate.health.stopping.child_token();
    let _until_answered = abandoned.clone().drop_guard();
    let job = RehearsalJob {
        book: Arc::clone(&plane.book),
        kept: Arc::clone(&plane.console.arguments),
        decryptor: Decryptor::live(Arc::clone(&plane.vault)),
        runtime: tokio::runtime::Handle::current(),
        abandoned,
    };
    let report = background::run("rehearsal", move || {
        let _turn = turn;
        job.run(&name, &draft, since)
    });
    respond::object(
        StatusCode::OK,
        &report.await.flatten().map_err(respond::unreadable)?,
        None,
    )
}
