//! An administrator who adds servers to grants and removes them. The other clients then call under
//! those parts, and rotate and revoke their grants.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use tollbook_state::command::{GRANT_PARTS, NewPart, PartCommand};
use tollbook_state::{Grant, State};

use super::Gateway;
use crate::rng::Rng;
use crate::workload::{self, POLICIES, SERVERS};

impl Gateway {
    pub(super) async fn change_parts(self, numbers: Arc<AtomicU64>, mut rng: Rng) {
        loop {
            sleep(Duration::from_millis(rng.between(1, 400))).await;
            let mut grants = self.live_grants();
            grants.retain(Grant::has_token);
            let is_known = self.cluster.read(State::version) >= GRANT_PARTS;
            let Some(whole) = rng.pick(&grants) else {
                continue;
            };
            if !is_known {
                continue;
            }
            let actor = "sim".to_owned();
            let grant = whole.id;
            let server = workload::server_id(rng.below(SERVERS));
            let command = if rng.chance(200) {
                PartCommand::Remove { actor, grant, server }
            } else {
                let id = workload::part_id(grant, numbers.fetch_add(1, Ordering::Relaxed));
                let policy = Some(workload::policy_name(rng.below(POLICIES)));
                let part = NewPart { id, server, policy };
                let owner = whole.owner.clone();
                let prefix = format!("p{}", rng.below(3));
                PartCommand::Add { actor, grant, owner, part, prefix }
            };
            drop(self.commit(&command.into()).await);
        }
    }
}
