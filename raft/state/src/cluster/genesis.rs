//! The genesis command, which initializes a cluster and its audit log.

use alloc::vec::Vec;

use tollbook_audit::{self as audit, Record};

use crate::audit::entry::Entry;
use crate::command::Genesis;
use crate::effects::{CommandResult, Rejection};
use crate::rows::AuditLogOrigin;
use crate::{State, limits};

impl State {
    pub(crate) fn genesis_command(&mut self, entry: &mut Entry, genesis: Genesis) -> CommandResult {
        if self.cluster.origin.is_some() {
            return CommandResult::Rejected(Rejection::Genesis);
        }
        if let Err(rejection) = check(&genesis) {
            return CommandResult::Rejected(rejection);
        }
        let members: Vec<(u32, &str)> =
            genesis.members.iter().map(|(node, key)| (*node, key.as_str())).collect();
        let record = Record::Genesis(audit::record::GenesisRecord {
            origin: &genesis.origin,
            log_key: &genesis.log_key,
            members: &members,
            software: &genesis.software,
            prior: genesis.prior.as_deref(),
        });
        let first = self.write(entry, None, &record);
        let cluster = self.cluster.row.get_mut(entry);
        for (node, _) in &genesis.members {
            cluster.highest = cluster.highest.max(*node);
        }
        cluster.log_key = Some(genesis.log_key.clone());
        *self.cluster.origin.get_mut(entry) = Some(AuditLogOrigin {
            origin: genesis.origin,
            log_key: genesis.log_key,
            members: genesis.members,
            software: genesis.software,
            prior: genesis.prior,
            created: entry.t,
        });
        // Create the audit log's head now, so that the batch's other commands find it.
        self.close_frames(entry);
        CommandResult::Recorded { first, count: 1 }
    }
}

/// Checks that the genesis record can hold every text untruncated, because the audit log's identity
/// is derived from it.
fn check(genesis: &Genesis) -> Result<(), Rejection> {
    let Genesis { origin, log_key, members, software, prior } = genesis;
    too_large("origin", origin.len(), limits::ORIGIN_BYTES)?;
    too_large("members", members.len(), limits::GENESIS_MEMBERS)?;
    too_large("software", software.len(), limits::NAME_BYTES)?;
    let texts = [Some(log_key), prior.as_ref()];
    for text in texts.into_iter().flatten().chain(members.iter().map(|(_, key)| key)) {
        too_large("text", text.len(), limits::GENESIS_TEXT_BYTES)?;
    }
    // With line feeds in these texts, two different audit logs could have the same ID.
    let keys = members.iter().map(|(_, key)| key);
    [origin, log_key].into_iter().chain(keys).try_for_each(|text| line(text))
}

/// Rejects a text that is empty or contains a control character.
pub(crate) fn line(text: &str) -> Result<(), Rejection> {
    if text.is_empty() || text.chars().any(char::is_control) {
        Err(Rejection::Line)
    } else {
        Ok(())
    }
}

/// Rejects a `size` that exceeds `limit`.
pub(crate) fn too_large(what: &'static str, size: usize, limit: usize) -> Result<(), Rejection> {
    if size > limit { Err(Rejection::TooLarge { what, limit }) } else { Ok(()) }
}
