//! Preconditions for the objects whose commands have no expected revision, such as teams, roles
//! and settings. They keep a change from overwriting one that its author has not seen.

use crate::command::{Command, Precondition};
use crate::{NamedObject, Rejection, State, codec};

/// JavaScript reads numbers exactly only up to 53 bits.
const REVISION_BYTES: usize = 6;

impl State {
    /// A number that differs when the object does, and is 0 only if it does not exist.
    #[must_use]
    pub fn revision_of(&self, object: &NamedObject) -> u64 {
        self.digest_of(object).map_or(0, |digest| {
            let bytes = digest.into_iter().take(REVISION_BYTES);
            bytes.fold(0, |number: u64, byte| (number << 8) | u64::from(byte)).max(1)
        })
    }

    /// Requires that the object stays as it is now.
    #[must_use]
    pub fn unchanged(&self, object: &NamedObject) -> Precondition {
        Precondition { object: object.key(), revision: self.revision_of(object) }
    }

    /// The command within a `Command::If`, if its precondition holds.
    pub(crate) fn command_if(
        &self,
        precondition: &Precondition,
        command: &[u8],
    ) -> Result<Command, Rejection> {
        let object = NamedObject::of_key(&precondition.object).ok_or(Rejection::ChangeSet)?;
        if self.revision_of(&object) != precondition.revision {
            let is_creation = precondition.revision == 0;
            return Err(if is_creation { Rejection::Exists } else { Rejection::Changed });
        }
        // A command that an older member cannot decode has the same result on every member.
        let command = codec::decode::<Command>(command).ok();
        command.filter(|command| command.version() <= self.version()).ok_or(Rejection::ChangeSet)
    }
}
