//! Keeps the version inventory up to date: resolves the package of each stdio server's process, and
//! commits the handshakes that change what the replicated state knows.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;

use tollbook_gate::gateway::Gateway;
use tollbook_gate::sessions::handshakes::HandshakeEvent;
use tollbook_state::command::{Command, ObservedSoftware, ResolvedPackage, SoftwareReport};
use tollbook_upstream::stdio::ProcessOwner;

/// The most packages that are read and hashed at once.
const RESOLVED_AT_ONCE: usize = 4;
/// The most processes whose package is remembered.
const RESOLVED_PROCESSES_MAX: usize = 4096;

/// A process's package, once its one resolution has ended.
type PackageCell = Arc<OnceLock<Option<ResolvedPackage>>>;

struct SoftwareWatcher {
    gateway: Arc<Gateway>,
    /// By owner and process ID, oldest first.
    packages: Mutex<VecDeque<((ProcessOwner, u32), PackageCell)>>,
}

/// Subscribes at once. The future runs until the node stops.
pub fn watch(gateway: Arc<Gateway>) -> impl Future<Output = ()> {
    let mut events = gateway.sessions.handshakes.subscribe();
    let stopping = gateway.health.stopping.clone();
    let watcher = Arc::new(SoftwareWatcher { gateway, packages: Mutex::default() });
    let watching = async move {
        let events = stream::poll_fn(move |context| events.poll_recv(context));
        let reports = events.map(|event| Arc::clone(&watcher).report(event));
        // Reports stay in the order of their handshakes, which decides the current version.
        let mut reports = pin!(reports.buffered(RESOLVED_AT_ONCE));
        while let Some((_event, report)) = reports.next().await {
            if let Some(report) = report {
                watcher.commit(report).await;
            }
        }
    };
    async move {
        stopping.run_until_cancelled(watching).await;
    }
}

impl SoftwareWatcher {
    /// Returns the event too, because dropping a flush ends the wait for it.
    async fn report(
        self: Arc<Self>,
        event: HandshakeEvent,
    ) -> (HandshakeEvent, Option<SoftwareReport>) {
        let HandshakeEvent::Seen(owner, info) = &event else {
            return (event, None);
        };
        let owner = *owner;
        let (command, is_granted) = self.gateway.replica.read(|state| {
            let server = state.servers.get(&owner.server);
            let stdio = server.and_then(|server| server.upstream.stdio());
            let command = stdio.map(|stdio| stdio.command.to_vec());
            (command, state.grants.get(&owner.grant).is_some())
        });
        let package = match command {
            Some(command) => {
                let resolved = tokio::task::spawn_blocking(move || self.package(owner, &command));
                resolved.await.ok().flatten()
            }
            None => None,
        };
        let report = SoftwareReport {
            server: owner.server,
            revision: owner.revision,
            grant: is_granted.then_some(owner.grant),
            software: ObservedSoftware {
                reported_name: info.name.clone(),
                reported_version: info.version.clone(),
                package,
            },
        };
        (event, Some(report))
    }

    /// The package of the owner's newest process. Blocks.
    fn package(&self, owner: ProcessOwner, command: &[String]) -> Option<ResolvedPackage> {
        let processes = self.gateway.servers.process_ids(owner);
        let cell = self.cell((owner, *processes.first()?));
        let resolve = || {
            let package = tollbook_inventory::resolve(&processes, command)?;
            Some(ResolvedPackage {
                ecosystem: package.ecosystem.name().to_owned(),
                name: package.name,
                version: package.version,
                sha256: package.sha256,
            })
        };
        cell.get_or_init(resolve).clone()
    }

    fn cell(&self, process: (ProcessOwner, u32)) -> PackageCell {
        let mut packages = self.packages.lock();
        if let Some((_, cell)) = packages.iter().rfind(|(known, _)| *known == process) {
            return Arc::clone(cell);
        }
        if packages.len() >= RESOLVED_PROCESSES_MAX {
            packages.pop_front();
        }
        let cell = PackageCell::default();
        packages.push_back((process, Arc::clone(&cell)));
        cell
    }

    async fn commit(&self, report: SoftwareReport) {
        let replica = &self.gateway.replica;
        let node = self.gateway.sessions.node;
        let now = replica.now();
        if !replica.read(|state| state.is_software_news(&report, node, now)) {
            return;
        }
        let server = uuid::Uuid::from_bytes(report.server.0);
        let committing = replica.commit(&Command::SoftwareSeen(Box::new(report)));
        let committed = tokio::time::timeout(self.gateway.deadlines().admit, committing).await;
        if !matches!(committed, Ok(Ok(_))) {
            tracing::warn!(%server, "cannot record a server's version until its next handshake");
        }
    }
}
