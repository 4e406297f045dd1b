//! `/api/v1/destinations`: where audit events, notifications and checkpoints are sent.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;

use tollbook_audit::Head;
use tollbook_export::delivery::{DeliveryError, confidential_target};
use tollbook_export::notifications::{Notification, signing_key};
use tollbook_state::command::{Command, DestinationKind, DestinationSettings, ExportCommand};

use super::api::{DestinationConfig, DestinationStatus, ObjectName};
use super::guard::Actor;
use super::operations::{checks, destinations};
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::{Plane, credentials, respond, submit};

pub(super) async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let mut all = statuses(&plane);
    if !all.is_empty() {
        for report in plane.probe.ask_all().await.into_values() {
            for status in &mut all {
                let error = report.failing_destinations.get(&status.name).cloned();
                status.error = status.error.take().or(error);
            }
        }
    }
    respond::object(StatusCode::OK, &all, None)
}

fn statuses(plane: &Plane) -> Vec<DestinationStatus> {
    plane.replica.read(|state| {
        let size = state.head().map_or(0, Head::size);
        let all = state.destinations().map(|one| {
            let next = one.settings.kind.is_export().then_some(one.position.next);
            DestinationStatus {
                name: one.name.clone(),
                settings: DestinationConfig {
                    url: one.shown_url(),
                    ..destinations::config(&one.settings)
                },
                next_record: next,
                backlog: next.map(|next| size.saturating_sub(next)),
                error: None,
            }
        });
        all.collect()
    })
}

pub(super) async fn put(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
    JsonBody(config): JsonBody<DestinationConfig>,
) -> Result<Response, AdminRefusal> {
    respond::catch_up(&plane).await?;
    let put = plane
        .replica
        .read(|state| destinations::put(state, &admin.0, &name, &config))?;
    if let Some(put) = put {
        if let ExportCommand::DestinationPut { settings, .. } = &put {
            let usable = check_usable(&plane, settings);
            usable.map_err(|error| AdminRefusal::Destination(error.to_string()))?;
        }
        let put = Command::from(put);
        credentials::check_assigned_certificate(&plane, &put)?;
        let title = format!("set destination {name}");
        problem::done(submit::commit(&plane, &admin, title, &put).await?)?;
    }
    let status = statuses(&plane).into_iter().find(|one| one.name == name);
    respond::object(StatusCode::OK, &status.ok_or_else(|| unknown(name))?, None)
}

/// Detects configuration errors now, which would otherwise show only as failed deliveries.
fn check_usable(plane: &Plane, settings: &DestinationSettings) -> Result<(), DeliveryError> {
    let has_folder = plane.identity.config.monitoring.export_dir.is_some();
    if settings.kind == DestinationKind::File && !has_folder {
        let advice = "set `dir` under `[export]` on each node, and restart them";
        return Err(DeliveryError::new(format!(
            "this node has no folder for exports; {advice}"
        )));
    }
    let credential = plane.senders.credential(settings)?;
    let credential = credential.as_ref().map_or(&[][..], |it| it.as_bytes());
    if settings.kind == DestinationKind::Webhook {
        signing_key(credential)?;
    } else if settings.url.is_none() && settings.credential.is_some() {
        let url = str::from_utf8(credential).unwrap_or_default();
        let wrong = |_| DeliveryError::new("the credential must be the receiver's `https` URL");
        confidential_target(url, None).map_err(wrong)?;
    }
    Ok(())
}

pub(super) async fn remove(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    find(&plane, &name).await?;
    let command = Command::from(ExportCommand::DestinationRemove {
        actor: admin.0.clone(),
        name: name.clone(),
    });
    let result = submit::commit(
        &plane,
        &admin,
        format!("remove destination {name}"),
        &command,
    );
    problem::put(result.await?, &name, unknown, None)?;
    respond::object(StatusCode::OK, &ObjectName { name }, None)
}

pub(super) async fn test(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    let settings = find(&plane, &name).await?;
    if !settings.kind.is_webhook() {
        let advice = "only a webhook can be tested; see `tollbook destination list` for the others";
        return Err(AdminRefusal::DestinationTest(DeliveryError::new(advice)));
    }
    let notification = Notification::test(plane.identity.clock.wall(), &admin.0);
    let sent = plane.senders.notify(&settings, &notification).await;
    sent.map_err(AdminRefusal::DestinationTest)?;
    respond::object(StatusCode::OK, &ObjectName { name }, None)
}

async fn find(plane: &Plane, name: &str) -> Result<DestinationSettings, AdminRefusal> {
    respond::catch_up(plane).await?;
    let found = plane
        .replica
        .read(|state| Some(state.destination(name)?.settings.clone()));
    found.ok_or_else(|| unknown(checks::shortened(name)))
}

const fn unknown(name: String) -> AdminRefusal {
    AdminRefusal::DestinationUnknown(name)
}
