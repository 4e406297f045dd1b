//! The replicated state as one request may use it: all of it, or only one team's part.
//!
//! Handlers read and commit through [`ScopedReplica`], and need not know for whom they run. For a
//! team, every read is answered from its view, and the state machine checks every command.
//! No read holds the lock that calls wait for: each has a copy of the state.

use std::sync::Arc;

use parking_lot::Mutex;

use tollbook_raft::{CommitError, Replica};
use tollbook_state::command::{Command, Precondition, TeamCommand};
use tollbook_state::{CommandResult, Micros, State, codec};

use crate::change::effects::EffectScope;

#[derive(Clone, Debug)]
pub(crate) struct ScopedReplica {
    whole: Replica,
    team: Option<Arc<TeamScope>>,
    precondition: Option<Precondition>,
}

#[derive(Debug)]
struct TeamScope {
    name: String,
    /// The caller is a central administrator too.
    is_central: bool,
    /// Built at the first read, and again after the request has changed or awaited the state.
    view: Mutex<Option<Arc<State>>>,
}

pub(crate) struct WholeState<'a>(&'a Replica);

impl WholeState<'_> {
    pub(crate) fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        self.0.read_copy(look)
    }
}

impl ScopedReplica {
    pub(crate) const fn new(whole: Replica) -> Self {
        Self { whole, team: None, precondition: None }
    }

    pub(crate) fn for_team(&self, name: String, is_central: bool) -> Self {
        let team = TeamScope { name, is_central, view: Mutex::default() };
        Self { team: Some(Arc::new(team)), ..self.clone() }
    }

    /// The same replica, whose commands apply only while the precondition holds.
    pub(crate) fn with_precondition(&self, precondition: Precondition) -> Self {
        Self { precondition: Some(precondition), ..self.clone() }
    }

    /// The team for which the request acts.
    pub(crate) fn team(&self) -> Option<&str> {
        self.team.as_ref().map(|team| &*team.name)
    }

    /// For whom the request's commands are applied, and whether it may read of central objects.
    pub(crate) fn effect_scope(&self) -> EffectScope<'_> {
        let reader = self.team.as_ref().filter(|team| !team.is_central);
        EffectScope { team: self.team(), reader: reader.map(|team| &*team.name), request: None }
    }

    /// Reads the request's view, and the whole state of the same moment.
    pub(crate) fn read_with_whole<T>(&self, look: impl FnOnce(&State, &State) -> T) -> T {
        self.whole().read(|whole| match self.team() {
            Some(team) => look(&whole.team_view(team), whole),
            None => look(whole, whole),
        })
    }

    /// The whole state, whoever asks. Find the object with [`Self::read`] first.
    pub(crate) const fn whole(&self) -> WholeState<'_> {
        WholeState(&self.whole)
    }

    /// For the parts of a node that commit by themselves, or read the disk.
    pub(crate) const fn unscoped(&self) -> &Replica {
        &self.whole
    }

    pub(crate) fn now(&self) -> Micros {
        self.whole.now()
    }

    pub(crate) fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        let Some(team) = &self.team else {
            return self.whole().read(look);
        };
        let build = || Arc::new(self.whole().read(|state| state.team_view(&team.name)));
        let view = Arc::clone(team.view.lock().get_or_insert_with(build));
        look(&view)
    }

    /// Makes the next read see what has been applied since the last one.
    pub(crate) fn refresh(&self) {
        if let Some(team) = &self.team {
            team.view.lock().take();
        }
    }

    pub(crate) async fn commit(&self, command: &Command) -> Result<CommandResult, CommitError> {
        let mut command = match &self.team {
            Some(team) => Command::from(TeamCommand::OnBehalf {
                team: team.name.clone(),
                is_central: team.is_central,
                command: codec::encode(command),
            }),
            None => command.clone(),
        };
        if let Some(precondition) = &self.precondition {
            command = Command::If(precondition.clone(), codec::encode(&command));
        }
        let result = self.whole.commit_owned(command).await;
        self.refresh();
        result
    }

    /// Whether these commands of a team must wait for a central administrator.
    pub(crate) fn needs_central(&self, commands: &[Command]) -> bool {
        self.team.as_ref().is_some_and(|team| {
            let checked =
                self.whole().read(|state| state.check_team_commands(&team.name, commands));
            checked == Ok(true) && !team.is_central
        })
    }

    /// Whether these commands must wait for an approver.
    pub(crate) fn needs_approval(&self, commands: &[Command]) -> bool {
        self.needs_central(commands)
            || self.whole().read(|state| commands.iter().any(|one| state.needs_approval(one)))
    }
}
