//! A responder who places short locks on servers, users and grants, and removes some early.

use std::time::Duration;

use tokio::time::sleep;

use tollbook_state::command::{
    LOCKS, LockCommand, LockId, LockSource, LockTarget, LockTerms, Micros,
};

use super::Gateway;
use crate::rng::Rng;
use crate::workload::{self, SERVERS};

impl Gateway {
    pub(super) async fn change_locks(self, mut rng: Rng) {
        loop {
            sleep(Duration::from_millis(rng.between(1, 900))).await;
            let (version, now) = self.cluster.read(|state| (state.version(), state.now()));
            let grants = self.live_grants();
            let Some(grant) = rng.pick(&grants) else {
                continue;
            };
            if version < LOCKS {
                continue;
            }
            // The run's last grant has no user, and only calls server 0, so no lock matches it.
            let user = self.cluster.read(|state| state.directory.grant_history(&grant.id)?.user);
            let mut target = match rng.below(3) {
                0 => LockTarget {
                    server: Some(workload::server_id(SERVERS - 1)),
                    ..LockTarget::default()
                },
                1 if user.is_some() => LockTarget { user, ..LockTarget::default() },
                _ => LockTarget { grant: Some(grant.id), ..LockTarget::default() },
            };
            target.tool =
                rng.chance(300).then(|| if rng.chance(500) { "post" } else { "other" }.to_owned());
            let actor = "sim".to_owned();
            let id = LockId(u32::try_from(rng.below(1 << 32)).unwrap_or(0));
            let terms = LockTerms {
                id,
                target,
                reason: actor.clone(),
                source: LockSource::Responder,
                author: actor.clone(),
                until: Some(Micros(now.0 + rng.between(100_000, 2_000_000))),
            };
            let add = LockCommand::Add { actor: actor.clone(), terms };
            drop(self.commit(&add.into()).await);
            if rng.chance(500) {
                sleep(Duration::from_millis(rng.between(1, 500))).await;
                drop(self.commit(&LockCommand::Remove { actor, id }.into()).await);
            }
        }
    }
}
