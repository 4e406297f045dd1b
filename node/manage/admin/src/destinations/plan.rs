//! Plans destinations.

use tollbook_state::command::ExportCommand;

use super::operations;
use crate::declarative::plan::Planner;

impl Planner<'_> {
    pub(crate) fn destinations(&mut self) {
        for (name, wanted) in &self.wanted.destinations {
            let put = operations::put(self.state, &self.context.actor, name, wanted);
            if let Some(Some(put)) = self.at(&["destinations", name], put) {
                self.push(put);
            }
            if let Some(credential) = &wanted.credential
                && tollbook_control::config::is_name(credential)
                && self.state.credential(None, credential).is_none()
            {
                self.warn(format!(
                    "destination `{name}` fails until its credential is stored; run `tollbook \
                     credential set {credential}`"
                ));
            }
        }
        for stored in self.state.destinations.iter() {
            if !self.wanted.destinations.contains_key(&stored.name) {
                let actor = self.actor();
                let name = stored.name.clone();
                let remove = ExportCommand::DestinationRemove { actor, name };
                self.unlisted("destination", &stored.name, remove.into());
            }
        }
    }
}
