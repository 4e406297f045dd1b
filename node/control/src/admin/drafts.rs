//! Routes for policy drafts (comparison with the active policy, and replay of past calls) and for
//! earlier policy revisions.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Path, Request, State};
use axum::response::Response;
use axum::routing::{get, post};
use http::StatusCode;
use serde::Deserialize;

use tollbook_audit::hex;
use tollbook_policy::json::{ProfileLimits, parse};
use tollbook_policy::{Direction, diff};
use tollbook_state::command::{ChangeKind, PolicyPut};

use super::api::{DraftChecked, PolicyDifference, PolicyText};
use super::guard::Actor;
use super::problem::AdminRefusal;
use super::respond::Queried;
use super::{Plane, evidence, policies, respond};
use crate::background;
use crate::payload::Decryptor;
use crate::replay::RehearsalJob;

/// What a grant without a policy is held to.
const NOTHING_ALLOWED: &str = r#"{"version":"1"}"#;

pub(super) fn routes() -> Router<Arc<Plane>> {
    Router::new()
        .route("/policies/{name}/check", post(check))
        .route("/policies/{name}/rehearsal", post(rehearse))
        .route("/policies/{name}/proposals", post(policies::propose))
        .route("/policies/{name}/revisions/{revision}", get(revision))
}

async fn revision(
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

async fn check(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, AdminRefusal> {
    let (put, policy) = policies::read(&plane, &admin, &name, request).await?;
    let (differences, kind) = compare(&plane, &put).await?;
    let waits = plane
        .replica
        .read(|state| state.needs_second_person(&name, kind));
    respond::object(
        StatusCode::OK,
        &DraftChecked {
            warnings: policies::findings(policy.warnings()),
            differences,
            waits,
        },
        None,
    )
}

/// How a draft differs from the policy in force. It is stricter if it tightens something, and all
/// else is neutral and leaves what the book keeps.
pub(super) async fn compare(
    plane: &Plane,
    put: &PolicyPut,
) -> Result<(Vec<PolicyDifference>, ChangeKind), AdminRefusal> {
    let (digest, old) = plane
        .replica
        .read(|state| {
            state
                .policy(&put.name)
                .map(|old| (old.digest, old.text.clone()))
        })
        .unzip();
    let texts = [
        old.unwrap_or_else(|| NOTHING_ALLOWED.to_owned()),
        put.text.clone(),
    ];
    let changes = respond::blocking(|| {
        let [old, new] = texts.map(|text| {
            parse(
                text.trim_start_matches('\u{feff}').to_owned(),
                &ProfileLimits::CALL,
            )
            .ok()
        });
        Some(diff(old?.root(), new?.root()))
    })
    .await?
    .unwrap_or_default();
    let is_stricter = changes
        .iter()
        .any(|one| one.direction == Direction::Tightens)
        && changes.iter().all(|one| {
            matches!(one.direction, Direction::Tightens | Direction::Neutral)
                && one.new.as_deref().or(one.old.as_deref()) != Some("/audit")
        });
    let shown = changes.into_iter().map(|one| PolicyDifference {
        direction: one.direction.name().to_owned(),
        tool: one.tool,
        pointer: one.new,
        text: one.text,
    });
    Ok((
        shown.collect(),
        digest
            .filter(|_| is_stricter)
            .map_or(ChangeKind::Change, ChangeKind::Tightening),
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RehearsalWanted {
    since: Option<String>,
}

async fn rehearse(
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
    // Verdicts say something about arguments, so this is on record before it begins.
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
