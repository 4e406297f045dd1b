//! After the upgrade to user IDs, the leader reads its audit log once, and tells the cluster about
//! former names and about the users of ended grants. A new leader starts over, which is harmless.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tollbook_audit::dir::Records;
use tollbook_audit::users::UserDirectory;
use tollbook_state::command::{GrantHistory, GrantId, User, UserCommand, UserId};
use tollbook_state::limits::IMPORTED;
use tollbook_state::{CommandResult, State};

use crate::audit_log::AuditLog;
use crate::background;

const CHECK_EVERY: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// Runs until the node stops.
pub async fn run_when_due(audit_log: Arc<AuditLog>) {
    let mut pause = CHECK_EVERY;
    while !audit_log.gateway.health.stops_within(pause).await {
        pause = CHECK_EVERY;
        if let Some(size) = audit_log.cluster.read(size_if_due)
            && audit_log.cluster.status().leads
            && audit_log.cluster.reach().borrow().whole
            && let Err(error) = import(&audit_log, size).await
        {
            tracing::warn!(%error, "cannot import former users from the audit log; trying again");
            pause = RETRY_AFTER;
        }
    }
}

/// The log size, if the import is due. The baseline must be complete first, because it has the IDs
/// that the upgrade assigned.
fn size_if_due(state: &State) -> Option<u64> {
    let is_due = state.directory.is_import_due() && !state.log.baseline_is_due();
    is_due.then_some(state.head()?.size())
}

async fn import(audit_log: &Arc<AuditLog>, size: u64) -> Result<(), Box<dyn Error + Send + Sync>> {
    let reader = Arc::clone(audit_log);
    let directory = background::run("user-import", move || read(&reader, size)).await??;
    for command in commands(&directory) {
        let result = audit_log.cluster.commit(&command.into()).await?;
        if !matches!(result, CommandResult::Put { .. }) {
            return Err("the cluster rejected a part of the import".into());
        }
    }
    tracing::info!("imported former users from the audit log");
    Ok(())
}

fn read(audit_log: &AuditLog, size: u64) -> io::Result<UserDirectory> {
    let mut directory = UserDirectory::default();
    for record in Records::open(&audit_log.identity.dir.log(), 0)? {
        let (index, record) = record.map_err(io::Error::other)?;
        directory.add(index, &record);
        if index + 1 >= size {
            return Ok(directory);
        }
        if audit_log.gateway.health.stopping.is_cancelled() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        background::give_way(index);
    }
    Err(io::Error::other("its files do not have the newest records"))
}

fn commands(directory: &UserDirectory) -> Vec<UserCommand> {
    let grant_id = |text: &str| text.as_bytes().try_into().ok().map(GrantId);
    let users = directory.users().filter_map(|user| {
        Some(User {
            id: UserId::parse(&user.id)?,
            names: user.names.clone(),
            former_names: user.former_names.clone(),
            subject: None,
        })
    });
    let grants = directory.grants().iter().filter(|(_, it)| it.is_owner_known);
    let grants = grants.filter_map(|(id, grant)| {
        Some(GrantHistory {
            grant: grant_id(id)?,
            label: grant.label.clone(),
            parent: grant.parent.as_deref().and_then(grant_id),
            user: directory.owner_of(id).and_then(|it| UserId::parse(&it.id)),
            deleted_on: None,
        })
    });
    let users = Vec::from_iter(users);
    let grants = Vec::from_iter(grants);
    let users = users.chunks(IMPORTED).map(|chunk| (chunk.to_vec(), Vec::new()));
    let grants = grants.chunks(IMPORTED).map(|chunk| (Vec::new(), chunk.to_vec()));
    let chunks = users.chain(grants).map(|(users, grants)| UserCommand::Import { users, grants });
    chunks.chain([UserCommand::ImportDone]).collect()
}
