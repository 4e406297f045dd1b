//! The leader's uploads to `archive.url`. The archive itself says how far they have got, so the
//! next leader continues without any replicated position. No call ever waits for them.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

use tollbook_archive::{
    ArchiveError, KeyStore, ObjectStore, RECORD_ACTION, RowSnapshot, STORED_ACTION, StateRows,
    UploadSource, Uploader,
};
use tollbook_audit::payload::expired_before;
use tollbook_base::clock::Moment;
use tollbook_state::command::Command;
use tollbook_state::{CommandResult, GATEWAY_ACTOR, State};
use tollbook_upstream::with_causes;

use crate::audit_log::AuditLog;
use crate::deliveries::UploadProgress;

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The longest pause after a failed upload.
const RETRY_UPLOAD_AFTER: Duration = Duration::from_secs(5);
const STATE_EVERY: Duration = Duration::from_hours(1);
/// How long an upload waits for a checkpoint over the record of a snapshot.
const SIGNED_WITHIN: Duration = Duration::from_secs(10);

/// Uploads while this node is the leader, until the node stops.
pub async fn upload_regularly(audit_log: Arc<AuditLog>) {
    let (identity, health) = (&audit_log.identity, &audit_log.gateway.health);
    let (settings, clock) = (&identity.config.archive, identity.clock);
    let (mut memory, mut due) = (UploadMemory::default(), None);
    while settings.url.is_some() && !health.stops_within(CHECK_EVERY).await {
        if !audit_log.cluster.status().leads {
            (memory, due) = (UploadMemory::default(), None);
            *identity.deliveries.upload.lock() = None;
            continue;
        }
        let (began, began_at) = (clock.moment(), clock.wall());
        if due.is_some_and(|due| began < due) {
            continue;
        }
        identity.deliveries.upload.lock().get_or_insert(UploadProgress {
            records: None,
            complete_us: began_at.0,
            has_completed: false,
            error: None,
        });
        let result;
        (memory, result) = run_upload(&audit_log, memory).await;
        due = Some(match &result {
            Ok(()) => began.after(settings.interval),
            Err(_) => clock.moment().after(settings.interval.min(RETRY_UPLOAD_AFTER)),
        });
        if let Some(progress) = &mut *identity.deliveries.upload.lock() {
            progress.end(began_at.0, result);
        }
    }
}

impl UploadProgress {
    /// Notes the result of an upload, and logs it if it differs from the last.
    fn end(&mut self, began_us: u64, result: Result<(), ArchiveError>) {
        let error = match result {
            Ok(()) => {
                (self.complete_us, self.has_completed) = (began_us, true);
                None
            }
            // These pass by themselves. The lag shows it if they do not.
            Err(ArchiveError::OtherWriter | ArchiveError::Stopped) => return,
            Err(error) => Some(with_causes(&error)),
        };
        match &error {
            _ if error == self.error => {}
            Some(error) => tracing::warn!(error, "cannot upload to the archive; retrying"),
            None => tracing::info!("uploads to the archive work again"),
        }
        self.error = error;
    }
}

/// Runs one upload on a thread of its own, which a stopping node does not wait for. It has the
/// usual priority, because a busy node must not put off its evidence.
async fn run_upload(
    audit_log: &Arc<AuditLog>,
    mut memory: UploadMemory,
) -> (UploadMemory, Result<(), ArchiveError>) {
    let (done, result) = tokio::sync::oneshot::channel();
    let upload = UploadRound { audit_log: Arc::downgrade(audit_log), runtime: Handle::current() };
    let thread = std::thread::Builder::new().name("archive".to_owned());
    let started = thread.spawn(move || {
        let result = upload.run(&mut memory);
        drop(done.send((memory, result)));
    });
    let failed = |error| (UploadMemory::default(), Err(error));
    if let Err(error) = started {
        return failed(ArchiveError::Store(format!("cannot start a thread: {error}")));
    }
    let result = audit_log.gateway.health.stopping.run_until_cancelled(result).await;
    result.and_then(Result::ok).unwrap_or_else(|| failed(ArchiveError::Stopped))
}

/// What one upload passes on to the next.
#[derive(Default)]
struct UploadMemory {
    uploader: Option<Uploader>,
    /// When the next snapshot of the state is due; `None` for now.
    state_due: Option<Moment>,
    /// The first record that was not pruned at the last upload.
    pruned: u64,
    /// The size of the last state that this leader has stored.
    stored: u64,
    /// Snapshots that are not stored yet, each with the index of the record that has its digest.
    state: Option<(RowSnapshot, u64)>,
    private: Option<(RowSnapshot, u64)>,
    secrets: Option<(RowSnapshot, u64)>,
}

impl UploadMemory {
    /// Stores the erasable snapshots whose digests are among the first `archived` records.
    fn put_erasable(&mut self, keys: &KeyStore, archived: u64) -> Result<(), ArchiveError> {
        let is_due = |(_, record): &&(RowSnapshot, u64)| *record < archived;
        if let Some((private, _)) = self.private.as_ref().filter(is_due) {
            keys.put_private(private)?;
            self.private = None;
        }
        if let Some((secrets, _)) = self.secrets.as_ref().filter(is_due) {
            keys.put_secrets(secrets)?;
            self.secrets = None;
        }
        keys.delete_older_private(self.stored)
    }
}

/// One upload. It holds the node only between requests, so that a slow bucket cannot keep a stopped
/// node's files open.
struct UploadRound {
    audit_log: std::sync::Weak<AuditLog>,
    runtime: Handle,
}

impl UploadRound {
    fn node(&self) -> Result<Arc<AuditLog>, ArchiveError> {
        let goes_on = |it: &Arc<AuditLog>| {
            it.cluster.status().leads && !it.gateway.health.stopping.is_cancelled()
        };
        self.audit_log.upgrade().filter(goes_on).ok_or(ArchiveError::Stopped)
    }

    fn run(&self, memory: &mut UploadMemory) -> Result<(), ArchiveError> {
        let (handle, identity) =
            self.node().map(|it| (it.archive.clone(), Arc::clone(&it.identity)))?;
        let (Some(archive), Some(erasable)) =
            (handle.open()?, handle.stores()?.and_then(|it| it.erasable.clone()))
        else {
            return Ok(());
        };
        // The record of a snapshot's digest must not become so old that it can be pruned.
        let pruned = self.node()?.cluster.read(|state| state.pruned().cloned());
        let before = pruned.as_ref().map_or(0, |pruned| pruned.before);
        let has_pruned = std::mem::replace(&mut memory.pruned, before) < before;
        memory.state_due.take_if(|due| has_pruned || *due <= identity.clock.moment());
        let renews = memory.state_due.is_none() || memory.secrets.is_some();
        // Neither place waits for the other: an erasure must not, and the records must not.
        let keys = self.upload_day_keys(&erasable, renews);
        let mut uploader = memory.uploader.take().map_or_else(|| Uploader::open(archive), Ok)?;
        let recorded =
            self.record_snapshots(memory, keys.as_ref().ok().and_then(|it| it.1.as_ref()));
        self.with_source(|source| uploader.upload_records(source))?;
        if let Some(progress) = &mut *identity.deliveries.upload.lock() {
            progress.records = Some(uploader.size());
        }
        // The newest of those records can have day keys that did not exist above.
        let keys = keys
            .and_then(|_| self.upload_day_keys(&erasable, false))
            .and_then(|(keys, _)| memory.put_erasable(&keys, uploader.size()));
        if let Some((state, _)) = memory.state.as_ref().filter(|it| it.1 < uploader.size()) {
            uploader.archive().put_state(state)?;
            self.record(STORED_ACTION, state.stored_query())?;
            (memory.stored, memory.state) = (state.size(), None);
        }
        if let Some(pruned) = pruned {
            uploader.put_beginning(pruned.before, &pruned.edge)?;
        }
        let damaged = self.with_source(|source| uploader.upload_payloads(source))?;
        let has_evicted = self.has_evicted_payloads()?;
        let deleted = self.with_source(|it| uploader.delete_expired_payloads(it, has_evicted));
        memory.uploader = Some(uploader);
        keys.and(recorded).and(deleted)?;
        damaged.map_or(Ok(()), |record| Err(ArchiveError::LocalPayload(record)))
    }

    /// Also returns the secrets, if they differ from the stored ones or `renews` is set.
    fn upload_day_keys(
        &self,
        erasable: &Arc<dyn ObjectStore>,
        renews: bool,
    ) -> Result<(KeyStore, Option<RowSnapshot>), ArchiveError> {
        let identity = Arc::clone(&self.node()?.identity);
        let keys = KeyStore::list(Arc::clone(erasable), &identity.config.cluster.origin)?;
        let changes = self.with_rows(|rows| keys.changes(rows, renews))?;
        keys.put_day_keys(&changes, expired_before(identity.dir.root()))?;
        Ok((keys, changes.secrets))
    }

    /// Records the digests of the state, if that is due, and of the changed secrets. Then waits for
    /// a checkpoint that covers them.
    fn record_snapshots(
        &self,
        memory: &mut UploadMemory,
        secrets: Option<&RowSnapshot>,
    ) -> Result<(), ArchiveError> {
        let now = self.node()?.identity.clock.moment();
        if memory.state_due.is_none() {
            let copy = self.node()?.cluster.read(State::clone);
            let [state, private] = RowSnapshot::of_state(&copy);
            drop(copy);
            self.record(RECORD_ACTION, private.record_query())?;
            let record = self.record(RECORD_ACTION, state.record_query())?;
            (memory.state, memory.private) = (Some((state, record)), Some((private, record)));
            memory.state_due = Some(now.after(STATE_EVERY));
        }
        let waiting = memory.secrets.take();
        if let Some(secrets) = secrets {
            let same = waiting.filter(|(it, _)| it.record_query() == secrets.record_query());
            let record = || {
                let index = self.record(RECORD_ACTION, secrets.record_query());
                index.map(|index| (secrets.clone(), index))
            };
            memory.secrets = Some(same.map_or_else(record, Ok)?);
        }
        let records = [&memory.state, &memory.secrets].into_iter().flatten();
        if let Some(last) = records.map(|(_, record)| *record).max() {
            let mut signed = self.node()?.signed.subscribe();
            let covered = async move { signed.wait_for(|size| *size > last).await.map(drop) };
            // If this takes too long, the next upload stores the snapshots.
            self.on_runtime(async { drop(tokio::time::timeout(SIGNED_WITHIN, covered).await) })?;
        }
        Ok(())
    }

    /// Whether evicted records have unexpired payloads. True if that is not known.
    fn has_evicted_payloads(&self) -> Result<bool, ArchiveError> {
        let node = self.node()?;
        node.refresh_evicted();
        let (evicted, expired) =
            (Arc::clone(&node.evicted), expired_before(node.identity.dir.root()));
        drop(node);
        Ok(!matches!(evicted.first_payload_file(expired), Ok(None)))
    }

    /// Returns the index of the record.
    fn record(&self, action: &str, query: String) -> Result<u64, ArchiveError> {
        let command =
            Command::Access { actor: GATEWAY_ACTOR.to_owned(), action: action.to_owned(), query };
        let replica = self.node()?.gateway.replica.clone();
        let why = match self.on_runtime(async move { replica.commit(&command).await })? {
            Ok(CommandResult::Recorded { first, .. }) => return Ok(first),
            Ok(other) => other.to_string(),
            Err(error) => error.to_string(),
        };
        Err(ArchiveError::Store(format!("cannot record the archived state: {why}")))
    }

    /// Waits for a task. Unlike `block_on`, that is safe while the runtime shuts down.
    fn on_runtime<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let (done, result) = tokio::sync::oneshot::channel();
        drop(self.runtime.spawn(async move { done.send(task.await).is_ok() }));
        result.blocking_recv().map_err(|_| ArchiveError::Stopped)
    }

    fn with_rows<T>(
        &self,
        read: impl FnOnce(&dyn StateRows) -> std::io::Result<T>,
    ) -> Result<T, ArchiveError> {
        let stored = self.node()?.gateway.replica.stored().clone();
        let read = stored.with_image(|image| read(&|after: &[u8], bytes| image.rows(after, bytes)));
        read.map_err(|error| ArchiveError::Store(format!("cannot read this node's state: {error}")))
    }

    fn with_source<T>(
        &self,
        upload: impl FnOnce(&UploadSource<'_>) -> Result<T, ArchiveError>,
    ) -> Result<T, ArchiveError> {
        let node = self.node()?;
        if !node.cluster.reach().borrow().whole {
            let why = "this node is still copying the audit log from the others";
            return Err(ArchiveError::Store(why.to_owned()));
        }
        let retention_us = node.cluster.read(|state| state.capture().retention_us);
        let (data, now) = (node.identity.dir.root().to_owned(), node.gateway.replica.now());
        drop(node);
        upload(&UploadSource {
            data: &data,
            now,
            payload_retention: Duration::from_micros(retention_us),
            goes_on: &|| self.node().is_ok(),
        })
    }
}
