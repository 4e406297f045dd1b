//! Applies the signed changes that take access away. Their records have all that this needs, and a
//! lock in their place would end with its removal.

use tollbook_audit::actions::AdminAction;
use tollbook_audit::unhex_all;
use tollbook_evidence::history::RecordedChange;
use tollbook_state::command::{KnownCommand, ValueHash};

use super::{ACTOR, ChangeResult, ReplayError, StateReplay};

/// A rotation is among them, because it ends the former token.
const RESTRICTIONS: [AdminAction; 17] = [
    AdminAction::CredentialRemove,
    AdminAction::DestinationRemove,
    AdminAction::GrantRevoke,
    AdminAction::GrantRotate,
    AdminAction::IssuerRemove,
    AdminAction::LockAdd,
    AdminAction::LockSet,
    AdminAction::OAuthDisconnect,
    AdminAction::OwnerRemove,
    AdminAction::PolicyRemove,
    AdminAction::RoleRemove,
    AdminAction::ScimGroupDelete,
    AdminAction::ScimMembersRemove,
    AdminAction::ScimToken,
    AdminAction::ScimUserDelete,
    AdminAction::ServerRemove,
    AdminAction::SuspensionAdd,
];

impl StateReplay<'_> {
    /// Applies a restriction, and lists any other change.
    pub(super) fn signed_change(
        &mut self,
        change: &RecordedChange,
    ) -> Result<ChangeResult, ReplayError> {
        let action = change.action();
        let deactivates =
            action == AdminAction::ScimUserPut && change.value("status") != Some("active");
        if RESTRICTIONS.contains(&action) || deactivates {
            match self.rebuild(change)? {
                ChangeResult::Done => {
                    self.applied.push(change.clone());
                    return Ok(ChangeResult::Done);
                }
                disabled @ ChangeResult::Disabled(_) => return Ok(disabled),
                ChangeResult::Missing | ChangeResult::Locked(_) => {}
            }
        } else if action == AdminAction::SetRemove {
            self.remove_values(change);
        }
        self.list(change)
    }

    /// The change stays listed, because its record lacks what keeps a result from adding the values
    /// again.
    fn remove_values(&mut self, change: &RecordedChange) {
        let mut holders = self.state.known.holder_keys().map(|(holder, _)| holder);
        let Some(holder) = holders.find(|holder| holder.target() == change.target) else {
            return;
        };
        drop(holders);
        let hashes = change.fields.iter().filter(|field| field.name == "values");
        let hashes = hashes.flat_map(|field| field.before.split(' '));
        let values = hashes.filter_map(|hash| Some(ValueHash(unhex_all(hash)?.try_into().ok()?)));
        self.run(KnownCommand::Remove {
            actor: ACTOR.to_owned(),
            holder,
            set: change.name.as_str().into(),
            values: values.collect(),
            fingerprints: Vec::new(),
        });
    }
}
