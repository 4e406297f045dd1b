//! Tool hashes from configuration files. A server that has them is not trusted on first use: only
//! these definitions are accepted without a review.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use tollbook_audit::actions::AdminAction;

use crate::apply_helpers::{CommandStepResult, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::{describe, text};
use crate::command::{Inventory, ServerId, ToolHashes};
use crate::effects::CommandResult;
use crate::rows::tools::PinnedHashes;
use crate::servers::tool_table::ToolTables;
use crate::{State, limits};

impl ToolTables {
    /// The hashes that were set in advance for a server, if any were.
    #[must_use]
    pub fn pinned_hashes(&self, server: ServerId) -> Option<&ToolHashes> {
        self.pinned.get(&server).map(|row| &row.hashes)
    }

    /// The hashes of all definitions that are accepted, or will be when the server lists them.
    #[must_use]
    pub fn accepted_hashes(&self, server: ServerId) -> ToolHashes {
        let mut hashes = self.pinned_hashes(server).cloned().unwrap_or_default();
        for tool in self.pins_of(server) {
            for definition in self.accepted_of(tool) {
                let of_tool = hashes.entry(tool.name.clone()).or_default();
                of_tool.insert(definition.hash);
            }
        }
        hashes
    }
}

impl State {
    pub(crate) fn tools_pin(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        hashes: ToolHashes,
    ) -> CommandStepResult {
        let name = self.servers.get(&server).map(|server| server.name.clone());
        let name = name.ok_or(CommandResult::NotFound)?;
        within("tools", hashes.len(), limits::TOOLS)?;
        for (tool, of_tool) in &hashes {
            within("tool", tool.len(), limits::TOOL_NAME_BYTES)?;
            within("hashes of a tool", of_tool.len(), limits::TOOL_HASHES)?;
        }
        let count = |all: &ToolHashes| {
            let count: usize = all.values().map(BTreeSet::len).sum();
            describe::single("hashes", count.to_string())
        };
        let fields = (count(&self.tools.accepted_hashes(server)), count(&hashes));
        let first = self.next_index(entry);
        let target = text::server(&server);
        let event =
            AdminEvent { actor, action: AdminAction::ToolsPin, target: &target, name: &name };
        self.described_record(entry, event, &fields);
        let is_pinned =
            |tool: &str, hash: &[u8; 32]| hashes.get(tool).is_some_and(|all| all.contains(hash));
        let tools = self.tools.pins_of(server).map(|tool| tool.name.clone());
        let tools: Vec<String> = tools.collect();
        self.accept_where(entry, actor, server, tools.clone(), is_pinned);
        for tool in tools {
            self.withdraw_where(entry, actor, server, &tool, |hash| !is_pinned(&tool, hash));
        }
        let old = self.tools.inventory(server);
        let first_list_ends = Some(old.first_list_ends.map_or(entry.t, |end| end.min(entry.t)));
        let inventory = Inventory { first_list_ends, ..old };
        self.store_pinning_decision(entry, inventory);
        self.tools.pinned.insert(entry, server, PinnedHashes { server, hashes });
        Ok(self.recorded_since(entry, first))
    }

    /// Puts accepted definitions of a tool back into quarantine.
    fn withdraw_where(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        name: &str,
        is_withdrawn: impl Fn(&[u8; 32]) -> bool,
    ) {
        let tool = self.tools.get(server, name).into_iter();
        let accepted = tool.flat_map(|tool| self.tools.accepted_of(tool));
        let accepted = accepted.map(|one| one.hash).filter(is_withdrawn);
        for hash in accepted.collect::<Vec<_>>() {
            let mut pins = self.tools.copy_rows(server, name.into(), entry.t);
            pins.withdraw(&hash);
            let fields = (describe::digest(Some(&hash)), describe::digest(None));
            let event = AdminEvent {
                actor,
                action: AdminAction::ToolsWithdraw,
                target: &text::server(&server),
                name,
            };
            self.described_record(entry, event, &fields);
            // Record the state of the definition that the tool's callers receive.
            let listed = pins.tool.listed().map(|one| one.hash);
            self.pins_put(entry, pins, listed);
        }
    }
}
