//! Creates signed checkpoints. The leader commits a `seal` record over new audit records, and the
//! cosigner signs the checkpoint with a majority of the voters. `tollbook_raft::cosigner` describes
//! the protocol and crash recovery; this module provides its files, its transport and its
//! notifications.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use tollbook_audit::dir::{self, RecordsError, TileWriter};
use tollbook_audit::head::Head;
use tollbook_audit::note::VerifierKey;
use tollbook_audit::trust;
use tollbook_raft::{ClusterView, CosignOptions, LinkError, NodeId, cosigner};
use tollbook_state::command::{Command, EVIDENCE};
use tollbook_state::{CommandResult, MemberRole, Pruned, Sealed, State};

use crate::audit_log::Book;
use crate::background;
use crate::cluster::rpc::{self, Asks};
use crate::dir::DirError;

/// The minimum interval between checkpoints, except after a change of leader or members.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(1);
/// How often a node checks whether it has become the leader, and whether the members have changed.
const LEADER_CHECK_EVERY: Duration = Duration::from_millis(100);
/// Parts of a baseline that are committed between two checkpoints.
const BASELINE_ENTRIES_AT_ONCE: usize = 16;
/// The number of records to write tiles for between checks for shutdown.
const TILED_AT_ONCE: u64 = 16_384;
/// Tiles are written at low priority until they lag by this many records, which slows proofs.
const TILES_BEHIND_MAX: u64 = 262_144;
/// How long startup or shutdown waits for its checkpoint.
const CHECKPOINT_KEPT_WITHIN: Duration = Duration::from_secs(10);

/// While this node is the leader, commits a `seal` record once a second if there are new records,
/// and immediately after it becomes the leader or the members change. Runs until the node stops.
pub(crate) async fn seal_regularly(book: Arc<Book>) {
    let mut waited = Duration::ZERO;
    let mut before = None;
    loop {
        tokio::select! {
            () = tokio::time::sleep(LEADER_CHECK_EVERY) => {
                waited = waited.saturating_add(LEADER_CHECK_EVERY);
            }
            () = book.gate.health.stopping.cancelled() => return,
        }
        let status = book.cluster.status();
        let led = (status.leads).then(|| (status.term, book.cluster.read(State::config_epoch)));
        if waited >= CHECKPOINT_EVERY || led != before {
            waited = Duration::ZERO;
            before = led;
            count_records(&book).await;
            write_baseline(&book).await;
            seal(&book).await;
        }
    }
}

/// Once a day, records how many audit records each grant has.
async fn count_records(book: &Book) {
    let due = |state: &State| state.version() >= EVIDENCE && state.census_is_due();
    while book.cluster.status().leads && book.cluster.read(due) {
        if let Err(error) = book.cluster.commit(&Command::Census).await {
            tracing::warn!(%error, "cannot commit the per-grant record counts");
            return;
        }
    }
}

/// Continues an unfinished baseline, but not for so long that checkpoints are delayed.
async fn write_baseline(book: &Book) {
    for _ in 0..BASELINE_ENTRIES_AT_ONCE {
        if !book.cluster.status().leads || !book.cluster.read(State::baseline_is_due) {
            return;
        }
        if let Err(error) = book.cluster.commit(&Command::Baseline).await {
            tracing::warn!(%error, "cannot commit a part of the audit log's baseline");
            return;
        }
    }
}

/// Starts the cosigner, which runs until the node has shut down.
pub(crate) fn cosign(
    book: &Arc<Book>,
    asks: &Asks,
    background: &TaskTracker,
) -> Result<(), DirError> {
    let (offer, sealed) = watch::channel(None);
    let (seen, failing) = (Arc::clone(&book.cluster), Arc::clone(book));
    let clock = book.identity.clock;
    let diverged = book.identity.dir.divergence();
    let (cosigner, run) = cosigner(CosignOptions {
        node: NodeId::from(book.identity.config.node.id),
        log_key: Arc::clone(&book.identity.log_key),
        node_key: Arc::new(book.identity.dir.node_key()?),
        notebook: Arc::new(book.identity.dir.clone()),
        clock: Arc::new(move || clock.wall()),
        sealed,
        reach: book.cluster.reach(),
        view: Arc::new(move || ClusterView::of(&seen.status())),
        ask: way(book),
        kept: book.identity.dir.newest_note()?,
        // A node that has diverged does not start.
        diverged: false,
        on_diverged: Arc::new(move |_| {
            let path = diverged.clone();
            failing.gate.health.fail(&DirError::Diverged { path });
        }),
    });
    let kept = cosigner.kept();
    let answer = move |from, message| cosigner.answer(from, &message);
    asks.bind(rpc::COSIGNER, Arc::new(answer));
    background.spawn(offer_sealed(Arc::clone(book), offer));
    background.spawn(tell_kept(Arc::clone(book), kept));
    background.spawn(write_tiles(Arc::clone(book)));
    let book = Arc::clone(book);
    background.spawn(async move {
        // Fail the node: a cosigner that cannot store what it has signed must not sign anything
        // else.
        if let Err(error) = run.await {
            book.gate.health.fail(&error);
        }
    });
    Ok(())
}

/// The cosigner's transport to the other nodes.
fn way(book: &Book) -> tollbook_raft::AskPeer {
    let cluster = Arc::clone(&book.cluster);
    Arc::new(move |to, message, within| {
        let cluster = Arc::clone(&cluster);
        Box::pin(async move {
            let marked = rpc::marked(rpc::COSIGNER, &message);
            let answer = cluster.ask(to, marked, within).await?;
            if answer.is_empty() {
                let reason = "it does not cosign yet".to_owned();
                return Err(LinkError::Broken { node: to, reason });
            }
            Ok(answer)
        })
    })
}

/// Passes each new tree head to the cosigner for signing, until the node has shut down.
async fn offer_sealed(book: Arc<Book>, offer: watch::Sender<Option<Sealed>>) {
    let mut sealed = book.cluster.sealed();
    loop {
        let newest = sealed.borrow_and_update().clone();
        if newest.is_some() {
            offer.send_replace(newest);
        }
        tokio::select! {
            changed = sealed.changed() => if changed.is_err() { return },
            () = book.ended.cancelled() => return,
        }
    }
}

/// Publishes the size of each stored checkpoint, until the cosigner stops.
async fn tell_kept(book: Arc<Book>, mut kept: watch::Receiver<u64>) {
    loop {
        let size = *kept.borrow_and_update();
        book.signed.send_replace(size);
        if kept.changed().await.is_err() {
            return;
        }
    }
}

/// Writes the audit log's tiles up to each stored checkpoint, until the node has shut down. Tiles
/// are derived from the audit log, so a failure is harmless: the next checkpoint retries.
async fn write_tiles(book: Arc<Book>) {
    let mut signed = book.signed.subscribe();
    let (mut tiles, mut reached) = (None, 0);
    loop {
        let size = *signed.borrow_and_update();
        // Skip this while the node's audit log has gaps.
        if book.cluster.reach().borrow().whole {
            let log = book.identity.dir.log();
            let pruned = book.cluster.read(|state| state.pruned().cloned());
            let extend = move || extend_tiles(tiles, &log, size, pruned);
            let extended = if size.saturating_sub(reached) > TILES_BEHIND_MAX {
                let extended = tokio::task::spawn_blocking(extend).await;
                extended.map_err(io::Error::other)
            } else {
                background::run("tiles", extend).await
            };
            tiles = match extended {
                Ok(Ok(tiles)) => Some(tiles),
                Ok(Err(error)) => {
                    tracing::debug!(%error, "cannot write the audit log's tiles");
                    None
                }
                Err(_) => None,
            };
        }
        let now = tiles.as_ref().map_or(0, TileWriter::size);
        let goes_on = now > reached && now < size;
        if !goes_on && now < size {
            // The next records were pruned before this node had them. Reopen the tiles after the
            // gap.
            tiles = None;
        }
        reached = tiles.as_ref().map_or(0, TileWriter::size);
        if goes_on && !book.ended.is_cancelled() {
            continue;
        }
        tokio::select! {
            changed = signed.changed() => if changed.is_err() { return },
            () = book.ended.cancelled() => return,
        }
    }
}

fn extend_tiles(
    tiles: Option<TileWriter>,
    log: &Path,
    size: u64,
    pruned: Option<Pruned>,
) -> Result<TileWriter, RecordsError> {
    let open = || open_tiles(log, pruned);
    let mut tiles = tiles.map_or_else(open, Ok).map_err(RecordsError::Io)?;
    tiles.extend(size, TILED_AT_ONCE)?;
    Ok(tiles)
}

/// Opens the tile writer. A node that joined or caught up after pruning lacks the earlier tiles, so
/// it continues from the tree edge that the state stores.
fn open_tiles(log: &Path, pruned: Option<Pruned>) -> io::Result<TileWriter> {
    TileWriter::open(log).or_else(|error| match pruned {
        Some(Pruned { before, edge }) if dir::segments(log)?.contains(&before) => {
            TileWriter::begin(log, before, edge)
        }
        Some(_) | None => Err(error),
    })
}

/// On the leader, commits a `seal` record over any new records and waits until the checkpoint is
/// stored. Called at startup and at graceful shutdown.
pub(crate) async fn make(book: &Book) {
    let Some(size) = seal(book).await else {
        return;
    };
    let mut signed = book.signed.subscribe();
    let kept = signed.wait_for(|signed| *signed >= size);
    if tokio::time::timeout(CHECKPOINT_KEPT_WITHIN, kept)
        .await
        .is_err()
    {
        tracing::warn!(
            size,
            "a checkpoint was not signed in time; the next one covers it"
        );
    }
}

async fn seal(book: &Book) -> Option<u64> {
    if !book.cluster.status().leads {
        return None;
    }
    let due = book
        .cluster
        .read(|state| state.head().is_some_and(Head::seal_is_due));
    // Another `seal` record may already cover everything, but not be signed yet.
    let sealed = || {
        book.cluster
            .read(|state| state.head().map(Head::sealed_size))
    };
    if !due {
        return sealed();
    }
    match book.cluster.commit(&Command::Seal).await {
        Ok(CommandResult::Sealed(sealed)) => Some(sealed.size),
        Ok(CommandResult::NothingToSeal) => sealed(),
        Ok(other) => {
            tracing::error!(
                result = %other,
                "cannot create a checkpoint: the state machine returned the result of a different \
                 command"
            );
            None
        }
        Err(error) => {
            tracing::warn!(%error, "cannot create a checkpoint");
            None
        }
    }
}

/// Keeps the node's copy of the trust file in sync with the voters, until the node stops.
pub(crate) async fn name_voters(book: Arc<Book>) {
    let mut changes = book.cluster.replica().changes();
    loop {
        changes.mark_unchanged();
        if let Some(text) = trust_text(&book) {
            let dir = book.identity.dir.clone();
            let written = tokio::task::spawn_blocking(move || dir.write_trust(&text)).await;
            if let Ok(Err(error)) = written {
                tracing::warn!(%error, "cannot update the trust file with the current members");
            }
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = book.gate.health.stopping.cancelled() => return,
        }
    }
}

/// `None` while a voter's key is unknown, because a file without it would require too few
/// signatures.
fn trust_text(book: &Book) -> Option<String> {
    let voters: Option<Vec<(String, VerifierKey)>> = book.cluster.read(|state| {
        let members = state.members().nodes.iter();
        members
            .filter(|member| member.role == MemberRole::Voter)
            .map(|member| {
                let key = VerifierKey::parse(&member.key).ok()?;
                Some((format!("n{}", member.node), key))
            })
            .collect()
    });
    let (voters, log) = (voters?, book.identity.log_key.verifier());
    match voters.len() {
        0 => None,
        // The log key and the node key are on one machine, and an auditor's report must say so.
        1 => Some(trust::single_signer_text(&log)),
        of => trust::cluster_text(&[log], &voters, of / 2 + 1)
            .inspect_err(
                |error| tracing::error!(%error, "cannot build a trust file from the voters' keys"),
            )
            .ok(),
    }
}
