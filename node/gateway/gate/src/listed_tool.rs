//! One tool in a server's list, and the stored definition that it is equivalent to.

use tollbook_policy::ToolDefinition;
use tollbook_state::State;
use tollbook_state::command::{Definition, OnChange, ServerId, ToolHashes};

#[derive(Clone, Debug)]
pub struct ListedTool {
    pub(crate) name: String,
    pub(crate) hash: [u8; 32],
    pub(crate) shape: [u8; 32],
    pub(crate) definition: ToolDefinition,
    base_hash: [u8; 32],
    directives: Option<[u8; 32]>,
    /// True if the fields above were replaced by those of an equivalent stored definition.
    pub(crate) is_replaced: bool,
}

impl ListedTool {
    pub fn read(text: String) -> Option<Self> {
        let definition = ToolDefinition::read(text)?;
        Some(Self {
            name: definition.name().into_owned(),
            hash: definition.hash(),
            base_hash: definition.base_hash(),
            directives: definition.directives(),
            shape: definition.shape(),
            definition,
            is_replaced: false,
        })
    }

    /// The stored definitions that may be equivalent, accepted ones first. Before that, it goes
    /// back to the hash without client directives if the cluster or a pin from a file knows only
    /// that.
    pub fn candidates(&mut self, state: &State, server: ServerId) -> Vec<Definition> {
        let tool = state.tools.get(server, &self.name);
        let stored = || tool.into_iter().flat_map(|tool| state.tools.definitions_of(tool));
        let is_pinned =
            |all: &ToolHashes| all.get(&self.name).is_some_and(|it| it.contains(&self.base_hash));
        let is_pinned = state.tools.pinned_hashes(server).is_some_and(is_pinned)
            && stored().all(|one| one.hash != self.base_hash);
        if is_pinned {
            self.hash = self.base_hash;
        }
        let mut accepted = tool.into_iter().flat_map(|tool| state.tools.accepted_of(tool));
        match accepted.find(|one| one.hash == self.hash) {
            // An earlier release may have stored directives under this hash, which the server now
            // omits.
            Some(same) => {
                let has_meta = same.text.as_ref().is_some_and(|text| text.contains("\"_meta\""));
                let is_pinning = state.tools.inventory(server).on_change != OnChange::Note;
                Vec::from_iter(
                    (has_meta && is_pinning && self.directives.is_none()).then(|| same.clone()),
                )
            }
            None => stored().take_while(|one| one.hash != self.hash).cloned().collect(),
        }
    }

    /// Replaces this tool by an equivalent stored definition, if any, so that pins keep their
    /// hashes. A list for a client without MCP Apps may lack directives that others get.
    pub fn adopt(&mut self, stored: Vec<Definition>, has_apps: bool) {
        if stored.is_empty() {
            return;
        }
        let own = &self.definition;
        let meaning = own.meaning();
        let of_shape = own.meaning_of_shape();
        let mut same_shape = None;
        for Definition { text, hash, shape, .. } in stored {
            let other = text.and_then(Self::read);
            let Some(other) = other.filter(|one| one.definition.meaning_of_shape() == of_shape)
            else {
                continue;
            };
            if hash == self.hash && other.directives.is_none() {
                return;
            }
            let shape = *same_shape.get_or_insert(shape);
            let may_differ = self.directives.is_none() && (!has_apps || hash == self.hash);
            if other.definition.meaning() == meaning
                && (may_differ || other.directives == self.directives)
            {
                *self = Self { hash, shape, is_replaced: true, ..other };
                return;
            }
            self.shape = shape;
        }
    }
}
