//! Replays quarantines. A record has only the hash of a quarantined definition, and the server's
//! next tool list supplies the text.

use serde::Deserialize;

use tollbook_audit::unhex;
use tollbook_state::command::{Definition, Listing, OnChange, ToolCommand, ToolState};

use super::{StateReplay, server_id};

const FINDING: &str = "restored: its text is unknown until the server lists it again";

#[derive(Debug, Deserialize)]
pub(super) struct ReplayedManifest {
    server: String,
    after: String,
    tool: Option<String>,
    state: Option<String>,
}

impl StateReplay<'_> {
    pub(super) fn manifest(&mut self, manifest: ReplayedManifest) {
        if let Some(listing) = self.listing_of(manifest) {
            self.run(ToolCommand::Listed(listing));
        }
    }

    /// The listing that quarantines a tool, or that returns it to an accepted definition.
    fn listing_of(&self, manifest: ReplayedManifest) -> Option<Listing> {
        let server = server_id(&manifest.server)?;
        let name = manifest.tool?;
        if self.state.tools.inventory(server).on_change == OnChange::Note {
            return None;
        }
        let hash = unhex(&manifest.after)?;
        let tool = self.state.tools.get(server, &name).into_iter();
        let stored =
            tool.flat_map(|it| self.state.tools.definitions_of(it)).find(|it| it.hash == hash);
        let is_quarantined = [ToolState::New, ToolState::Changed]
            .iter()
            .any(|state| manifest.state.as_deref() == Some(state.name()));
        let definition = match stored {
            Some(stored) => stored.clone(),
            None if is_quarantined => Definition {
                hash,
                shape: hash,
                text: None,
                findings: vec![FINDING.to_owned()],
                has_headers: false,
            },
            None => return None,
        };
        let tools = vec![(name, definition)];
        Some(Listing { server, tools, gone: Vec::new(), is_last: false, is_personal: false })
    }
}
