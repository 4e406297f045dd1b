//! The `/api/v1/audit/…` routes for commitment keys, erasure (crypto-shredding) and pruning.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::response::Response;
use http::StatusCode;
use uuid::Uuid;

use tollbook_api::{CommitmentOpening, Erased, Erasure, OpeningOf, Prunable, Pruning};
use tollbook_audit::commitment::Openings;
use tollbook_audit::{Micros, hex};
use tollbook_control::audit_log::retention;
use tollbook_control::payload::{Decryptor, NotDecrypted};
use tollbook_gate::commitments::day_of;
use tollbook_state::command::{CallId, Command, ExportCommand, GrantId};
use tollbook_state::{CommandResult, State as ClusterState};
use tollbook_upstream::vault::VaultError;

use super::erasure;
use crate::change::{checks, submit};
use crate::legal_holds::operations::check_prunable;
use crate::web::guard::Actor;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody};
use crate::{AdminContext, grants};

/// How long to wait for a signed checkpoint. One is signed every second.
const SIGNED_WITHIN: Duration = Duration::from_secs(10);

/// Returns the key of one commitment of one call. The disclosure is recorded first.
pub(crate) async fn open(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(OpeningOf { grant, call, path }): JsonBody<OpeningOf>,
) -> Result<Response, AdminApiError> {
    let id = Uuid::try_parse(&call).map_err(|_| AdminApiError::CallUnknown)?;
    let call = id.to_string();
    let day = day_of(&CallId(id.into_bytes()));
    respond::catch_up(&context).await?;
    let grant = context.replica.read(|state| meant(state, &grant, day))?;
    let decryptor = Decryptor::live(Arc::clone(&context.vault));
    let key = match respond::blocking(move || decryptor.day_key(grant, day)).await? {
        Ok(key) => key,
        Err(NotDecrypted::Erased) => return Err(AdminApiError::CallUnknown),
        Err(_) => return Err(AdminApiError::Sealed(VaultError::Closed)),
    };
    let query = format!("call={call}&path={path}");
    told(&context, &admin, "disclose", query).await?;
    // The day key may have been erased while the disclosure was being recorded.
    let stored = context.replica.read(|state| state.day_keys.get(&grant, day));
    stored.ok_or(AdminApiError::CallUnknown)?;
    let opening = hex(&Openings::new(&key.0, &call).of(&path));
    respond::object(StatusCode::OK, &CommitmentOpening { opening }, None)
}

/// Finds a garbage-collected grant whose key for `day` is still stored. Only its ID identifies it,
/// because its name may have been reused.
fn forgotten(state: &ClusterState, text: &str, day: u32) -> Option<GrantId> {
    let id = GrantId(text.as_bytes().try_into().ok()?);
    let is_left = state.grants.get(&id).is_none() && state.day_keys.get(&id, day).is_some();
    is_left.then_some(id)
}

fn meant(state: &ClusterState, text: &str, day: u32) -> Result<GrantId, AdminApiError> {
    match forgotten(state, text, day) {
        Some(id) => Ok(id),
        None => grants::operations::find(state, text).map(|grant| grant.id),
    }
}

/// Deletes day keys. Their commitments can then no longer be verified, nor their payloads
/// decrypted.
pub(crate) async fn erase(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(asked): JsonBody<Erasure>,
) -> Result<Response, AdminApiError> {
    respond::catch_up(&context).await?;
    let now = respond::now(&context);
    let plan = context.replica.read(|state| erasure::plan(state, &admin.0, &asked, now))?;
    let title = format!("erase {}", plan.subject);
    submit::unless_approval_is_needed(&context, &admin, title, &plan.commands).await?;
    // The erasure of a user who has only known values has no `erase` records.
    let mut records = Vec::new();
    let mut has_erased = false;
    for erase in &plan.commands {
        let result = context.replica.commit(erase).await?;
        if let CommandResult::Recorded { first, count } = result {
            records.extend(first..first + count);
            has_erased = true;
        } else if result != CommandResult::NotFound {
            problem::recorded(result)?;
        }
    }
    // Another administrator erased the keys concurrently.
    if !has_erased {
        return Err(AdminApiError::NothingToErase(plan.subject));
    }
    let erased = Erased {
        grant: asked.grant.unwrap_or_default(),
        day: asked.day.unwrap_or_default(),
        records,
        warnings: plan.warnings,
    };
    respond::object(StatusCode::OK, &erased, None)
}

/// Prunes old records. Each node deletes them once a checkpoint covers the pruning record.
pub(crate) async fn prune(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    JsonBody(asked): JsonBody<Pruning>,
) -> Result<Response, AdminApiError> {
    asked.skip_exports.as_deref().map_or(Ok(()), checks::reason)?;
    respond::catch_up(&context).await?;
    let found = retention::prunable(&context.audit_log, Micros(asked.before_us), u64::MAX).await;
    let (pruned, since) = found.map_err(|error| respond::unreadable_log(&error))?;
    let first_kept = pruned.before;
    let has_exports = context.replica.read(|state| {
        if first_kept <= state.log.pruned().map_or(0, |pruned| pruned.before) {
            return Err(AdminApiError::NothingToPrune);
        }
        check_prunable(state, first_kept, since, asked.skip_exports.is_some())?;
        Ok(state.destinations.slowest_export().is_some())
    })?;
    let mut record = None;
    if asked.sure {
        retention::archive(&context.audit_log, first_kept).await.map_err(AdminApiError::Archive)?;
        let actor = admin.0.clone();
        let skip_exports = if has_exports { asked.skip_exports } else { None };
        let prune = match skip_exports {
            Some(reason) => {
                Command::from(ExportCommand::PruneUnexported { actor, pruned, since, reason })
            }
            None => Command::PruneBefore { actor, pruned, since },
        };
        let done =
            submit::commit(&context, &admin, "prune the audit log".to_owned(), &prune).await?;
        // Another administrator pruned these records concurrently.
        if matches!(done, CommandResult::NotFound) {
            return Err(AdminApiError::NothingToPrune);
        }
        record = Some(problem::recorded(done)?);
    }
    respond::object(StatusCode::OK, &Prunable { first_kept, record }, None)
}

/// Records an access in the audit log. If this fails, the caller must not disclose anything.
pub(crate) async fn told(
    context: &AdminContext,
    admin: &Actor,
    action: &str,
    query: String,
) -> Result<(), AdminApiError> {
    let access = Command::Access { actor: admin.0.clone(), action: action.to_owned(), query };
    let noted = context.replica.commit(&access).await?;
    problem::recorded(noted).map(drop)
}

/// Waits until this node has a signed checkpoint that covers all of its current records.
pub(crate) async fn wait_until_signed(context: &AdminContext) -> Result<(), AdminApiError> {
    let size = context.replica.read(|state| state.head().map_or(0, tollbook_audit::Head::size));
    let mut signed = context.audit_log.signed.subscribe();
    let covered = signed.wait_for(|signed| *signed >= size);
    match tokio::time::timeout(SIGNED_WITHIN, covered).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(AdminApiError::BackupNotSigned),
    }
}
