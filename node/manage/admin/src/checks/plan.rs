//! Plans external checks, and describes their changes.

use tollbook_api::PlanAction::Remove;
use tollbook_api::PlanItem;
use tollbook_state::command::CheckCommand;

use super::operations::{self, config};
use crate::declarative::describe::Describer;
use crate::declarative::items::{compared, item};
use crate::declarative::plan::Planner;

impl Planner<'_> {
    pub(crate) fn checks(&mut self) {
        let state = self.state;
        let wanted = self.wanted;
        for stored in state.checks.iter().filter(|one| !wanted.checks.contains_key(&one.name)) {
            let remove = CheckCommand::Remove { actor: self.actor(), name: stored.name.clone() };
            self.unlisted("check", &stored.name, remove.into());
        }
        for (name, check) in &wanted.checks {
            let put = operations::put(state, &self.context.actor, name, check);
            if let Some(Some(put)) = self.at(&["checks", name], put) {
                self.push(put);
            }
        }
    }
}

impl Describer<'_> {
    pub(crate) fn external_check(&self, command: &CheckCommand) -> PlanItem {
        match command {
            CheckCommand::Put { name, settings, .. } => {
                let old = self.state.checks.get(name).map(|old| config(&old.settings));
                let mut item = compared("check", name, old.as_ref(), &config(settings));
                item.widens = !self.state.checks.is_narrowed_by(command);
                let effect = match settings.is_record_only {
                    true => "this URL receives the data of calls, and its decisions stop none",
                    false => "this URL receives the data of calls, and decides on them",
                };
                item.details.extend(item.widens.then(|| effect.to_owned()));
                item
            }
            CheckCommand::Remove { name, .. } => {
                item(Remove, "check", name, vec!["the calls that need it are denied".to_owned()])
            }
        }
    }
}
