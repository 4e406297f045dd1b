//! Health checks for `tollbook status` and `tollbook doctor`. Each finding says what is wrong and
//! what to do. A healthy node has none.

mod cluster;
mod disk;
mod expiry;
mod files;
mod limits;
mod policies;
mod production;
pub mod recovery;
mod scim;
mod servers;
pub mod teams;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;

use tollbook_api::Diagnosis;
use tollbook_gate::ingress::IngressSettings;
use tollbook_raft::NodeId;
use tollbook_upstream::with_causes;

pub use self::files::{check_bootstrap, check_config, check_directory};
pub use self::production::checklist;
pub use self::servers::unreachable;
use crate::cluster::status::{NodeReport, NodeStatusProbe};
use crate::log_key_store;
use crate::reload::Reloader;

const DAY_SECONDS: u64 = 86_400;

/// The checks that need only what the nodes report: cheap enough for every `status`.
pub fn quick(probe: &NodeStatusProbe, reports: &BTreeMap<NodeId, NodeReport>) -> Vec<Diagnosis> {
    let mut found = cluster::check(probe, reports);
    let now = probe.identity.clock.wall();
    found.extend(probe.gateway.door.tls().and_then(|tls| files::check_dates(&tls, now)));
    found.extend(check_url(&probe.gateway.door));
    found.extend(probe.cluster.read(|state| recovery::check(state, now)));
    found.sort_by_key(|one| one.level);
    found
}

/// The URL is chosen at startup, perhaps from a certificate that has since been replaced.
fn check_url(door: &IngressSettings) -> Option<Diagnosis> {
    let url = url::Url::parse(&door.base_url).ok()?;
    let message = format!(
        "endpoint URLs begin with {}, which the new certificate does not cover; restart the node, \
         or set `http.public_url`",
        door.base_url
    );
    (!door.names().knows_name(url.domain()?)).then(|| Diagnosis::warning("certificate", message))
}

/// Signs a test message, so that a node learns of a fault before it has to lead.
async fn check_log_key(probe: &NodeStatusProbe) -> Option<Diagnosis> {
    let key = probe.gateway.replica.read(log_key_store::current)?;
    let error = probe.identity.log_keys.test(&key).await.err()?;
    let message = format!(
        "this node cannot sign checkpoints, so new records stay unsigned while it leads: {}",
        with_causes(&error)
    );
    Some(Diagnosis::error("log_key", message))
}

/// All checks, on a running node.
pub async fn thorough(probe: &NodeStatusProbe, reloader: &Arc<Reloader>) -> Vec<Diagnosis> {
    let reports = probe.ask_all().await;
    let mut found = quick(probe, &reports);
    for check in [users::check, scim::check, policies::check] {
        found.extend(probe.cluster.read(check));
    }
    found.extend(expiry::check(&probe.gateway));
    let last_backup = reports.values().filter_map(|node| node.last_backup_us).max();
    let reloader = Arc::clone(reloader);
    let gateway = Arc::clone(&probe.gateway);
    let local = tokio::task::spawn_blocking(move || {
        let identity = &reloader.identity;
        let mut found = check_directory(&identity.dir);
        found.extend(files::check_pending(&reloader));
        found.extend(files::check_descriptors(&identity.config));
        found.extend(limits::check(&gateway));
        found.extend(disk::check_backup(&identity.dir, last_backup, identity.clock.wall()));
        found
    });
    let (local, servers, log_key) =
        tokio::join!(local, servers::check(&probe.gateway), check_log_key(probe));
    found.extend(log_key);
    let role = probe.identity.config.archive.assumed_role();
    found.extend(probe.cluster.read(|state| servers::check_role(state, role)));
    let failed = "the checks of files and disk failed; see the process log";
    let local = local.unwrap_or_else(|_panicked| vec![Diagnosis::error("node", failed)]);
    for one in local.into_iter().chain(servers) {
        // The certificate in use and the one in the file are usually the same.
        if !found.contains(&one) {
            found.push(one);
        }
    }
    found.sort_by_key(|one| one.level);
    found
}
