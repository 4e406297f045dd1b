//! Tool pinning: each server's accepted tool definitions, and the ones that it currently lists.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use sha2::{Digest, Sha256};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::record::{Manifest, ManifestTool};
use tollbook_audit::{Record, hex};

use super::variants::{DROPPED, ListTrust, ToolPins, caller_digest};
use crate::apply_helpers::{CommandStepResult, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::entry::Entry;
use crate::audit::{describe, text};
use crate::command::{
    Account, CLIENT_VIEWS, Definition, GrantId, Inventory, ListCaller, ListScope, Listing, Micros,
    OnChange, RELEASE_2_0, ServerId, ServerPut, TOOL_VARIANTS, Tool, ToolHashes, ToolState,
    ToolVariants, is_text_name,
};
use crate::effects::CommandResult;
use crate::servers::tool_table::ToolTables;
use crate::table::StateTable;
use crate::topics::Topic;
use crate::{State, limits};

const TOO_LARGE: &str = "too_large: it is over 1 MiB, or its server's tools are over 16 MiB";
const FORMER_TOO_LARGE: &str = "too_large: it is over 64 KiB, or its server's tools are over 4 MiB";
/// The prefixes of informational findings, which do not quarantine a tool.
const NOTES: [&str; 3] = ["same_name:", "unchecked:", "invalid:"];

/// The hashes of two definitions that differ only in their client directives end in this many equal
/// bytes. See `ToolDefinition::hash` in the policy crate.
const SHARED_HASH_BYTES: usize = 8;

fn text_bytes(definition: &Definition) -> usize {
    definition.text.as_ref().map_or(0, String::len)
}

impl ToolTables {
    /// A server's tool pinning state. A server without a stored one only records changes.
    #[must_use]
    pub fn inventory(&self, server: ServerId) -> Inventory {
        let kept = self.inventories.get(&server).copied();
        kept.unwrap_or(Inventory {
            server,
            on_change: OnChange::Note,
            first_list_ends: None,
            decisions: 0,
        })
    }

    /// A server's tools, ordered by name.
    pub fn of_server(&self, server: ServerId) -> impl Iterator<Item = &Tool> {
        self.pins_of(server).filter(|tool| !is_text_name(&tool.name))
    }

    /// All that is pinned of a server, ordered by name: its tools, instructions and skills.
    pub fn pins_of(&self, server: ServerId) -> impl Iterator<Item = &Tool> {
        self.listed.get(&server).into_iter().flat_map(StateTable::values)
    }

    /// The tools of all servers, ordered by server and name, from this one on.
    pub(crate) fn starting_at(&self, server: ServerId, name: &str) -> impl Iterator<Item = &Tool> {
        self.listed.range(server..).flat_map(move |(id, tools)| {
            let first = if *id == server { name } else { "" };
            tools.range(String::from(first)..).map(|(_, tool)| tool)
        })
    }

    /// One tool of a server.
    #[must_use]
    pub fn get(&self, server: ServerId, name: &str) -> Option<&Tool> {
        self.listed.get(&server)?.get(name)
    }

    /// A tool's further definitions, if it has any.
    #[must_use]
    pub fn variants(&self, server: ServerId, name: &str) -> Option<&ToolVariants> {
        self.variants.get(&server)?.get(name)
    }

    /// A tool's accepted definitions.
    pub fn accepted_of<'s>(&'s self, tool: &'s Tool) -> impl Iterator<Item = &'s Definition> {
        let variants = self.variants(tool.server, &tool.name).into_iter();
        tool.accepted.iter().chain(variants.flat_map(|all| &all.accepted))
    }

    /// A tool's definitions that wait for review.
    pub fn waiting_of<'s>(&'s self, tool: &'s Tool) -> impl Iterator<Item = &'s Definition> {
        let variants = self.variants(tool.server, &tool.name).into_iter();
        tool.offered.iter().chain(variants.flat_map(|all| &all.waiting))
    }

    /// A tool's definitions, without the former ones that no caller receives any more.
    pub fn listed_of<'s>(&'s self, tool: &'s Tool) -> impl Iterator<Item = &'s Definition> {
        let variants = self.variants(tool.server, &tool.name).into_iter();
        let used = variants
            .flat_map(|all| all.accepted.iter().chain(&all.waiting).filter(|one| all.is_used(one)));
        tool.accepted.iter().chain(&tool.offered).chain(used)
    }

    /// All stored definitions of a tool, the accepted ones first.
    pub fn definitions_of<'s>(&'s self, tool: &'s Tool) -> impl Iterator<Item = &'s Definition> {
        self.accepted_of(tool).chain(self.waiting_of(tool))
    }

    /// One hash over the definitions that a reviewer sees: each tool's pending definitions, or else
    /// its accepted one. It does not depend on which caller listed the tools last.
    #[must_use]
    pub fn inventory_hash(&self, server: ServerId) -> [u8; 32] {
        let shown = self.pins_of(server).flat_map(|tool| {
            let mut hashes: BTreeSet<_> = self.waiting_of(tool).map(|one| one.hash).collect();
            if hashes.is_empty() {
                hashes.extend(tool.accepted.as_ref().map(|one| one.hash));
            }
            hashes
        });
        shown.fold(Sha256::new(), Sha256::chain_update).finalize().into()
    }

    /// A copy of a tool's rows; empty ones for a tool that is first seen now.
    pub(crate) fn copy_rows(&self, server: ServerId, name: String, now: Micros) -> ToolPins {
        let variants = self.variants(server, &name).cloned();
        let variants = variants.unwrap_or_else(|| ToolVariants::none(server, name.clone()));
        let tool = self.get(server, &name).cloned().unwrap_or(Tool {
            server,
            name,
            accepted: None,
            offered: None,
            first_seen: now,
            changed: None,
        });
        ToolPins { tool, variants }
    }
}

impl State {
    /// The definition that most needs a review: one that some caller receives, and that is not
    /// accepted.
    #[must_use]
    pub fn pending_definition<'s>(&'s self, tool: &'s Tool) -> Option<&'s Definition> {
        let variants = self.tools.variants(tool.server, &tool.name).into_iter();
        let used = variants.flat_map(|all| all.waiting.iter().filter(|one| all.is_used(one)));
        let all = tool.offered.iter().chain(used);
        all.min_by_key(|one| !self.state_of(tool, one).is_held())
    }

    /// Whether the tool is in quarantine for some or all callers.
    #[must_use]
    pub fn is_quarantined(&self, tool: &Tool) -> bool {
        let awaited = self.pending_definition(tool);
        awaited.is_some_and(|one| self.state_of(tool, one).is_held())
    }

    /// A tool's state for the callers that receive this definition.
    #[must_use]
    pub fn state_of(&self, tool: &Tool, listed: &Definition) -> ToolState {
        let listed = Some((listed.hash, listed.shape));
        self.pin_state(tool.server, Some(tool), listed).0
    }

    /// The state of a tool that is listed with this hash and shape, and the accepted definition
    /// that applies to it.
    #[must_use]
    pub fn pin_state<'s>(
        &'s self,
        server: ServerId,
        tool: Option<&'s Tool>,
        listed: Option<([u8; 32], [u8; 32])>,
    ) -> (ToolState, Option<&'s Definition>) {
        let inventory = self.tools.inventory(server);
        let has_other_directives = |one: &Definition, hash: [u8; 32]| {
            self.version() >= CLIENT_VIEWS
                && one.hash.last_chunk::<SHARED_HASH_BYTES>() == hash.last_chunk()
        };
        let nearest = tool.zip(listed).and_then(|(tool, (hash, shape))| {
            let is_reworded = |one: &&Definition| {
                (inventory.on_change == OnChange::Text && one.shape == shape)
                    || has_other_directives(one, hash)
            };
            let same = self.tools.accepted_of(tool).find(|one| one.hash == hash);
            same.or_else(|| self.tools.accepted_of(tool).find(is_reworded))
        });
        let accepted = nearest.or_else(|| tool?.accepted.as_ref());
        let state = inventory.state_of(accepted, listed);
        if state == ToolState::Changed && nearest.is_some() {
            return (ToolState::Reworded, accepted);
        }
        (state, accepted)
    }

    /// A tool's state and accepted definition for callers that have no definition of their own.
    #[must_use]
    pub fn pin(&self, server: ServerId, name: &str) -> (ToolState, Option<&Definition>) {
        let tool = self.tools.get(server, name);
        let offered = tool.and_then(|tool| tool.offered.as_ref());
        let pin = self.pin_state(server, tool, offered.map(|one| (one.hash, one.shape)));
        // If the inventory is full, the server may list a tool that is not stored.
        let has_room = || self.tools.listed.get(&server).map_or(0, StateTable::len) < limits::TOOLS;
        if tool.is_none()
            && pin.0 == ToolState::New
            && self.version() >= TOOL_VARIANTS
            && has_room()
        {
            return (ToolState::Unlisted, None);
        }
        pin
    }

    /// A tool's state for one grant, and the accepted definition that the grant's calls are checked
    /// against.
    #[must_use]
    pub fn pin_for(
        &self,
        server: ServerId,
        name: &str,
        grant: &GrantId,
    ) -> (ToolState, Option<&Definition>) {
        if is_text_name(name) && self.version() >= RELEASE_2_0 {
            return (ToolState::Unlisted, None);
        }
        let own = self.tools.variants(server, name).and_then(|variants| {
            let listed_to = |account: Account| variants.listed_to(caller_digest(&account));
            let hash = listed_to(Account::Grant(*grant))
                .or_else(|| listed_to(self.account_of(self.grants.get(grant)?)))?;
            let tool = self.tools.get(server, name)?;
            let own = self.tools.definitions_of(tool).find(|one| one.hash == *hash);
            let own = own.map_or((DROPPED, DROPPED), |own| (own.hash, own.shape));
            Some(self.pin_state(server, Some(tool), Some(own)))
        });
        own.unwrap_or_else(|| self.pin(server, name))
    }

    /// Whether a finding quarantines a tool in a first list. Other findings are informational.
    #[must_use]
    pub fn quarantines(&self, finding: &str) -> bool {
        !(self.has_informational_findings() && NOTES.iter().any(|word| finding.starts_with(word)))
    }

    /// Whether all nodes distinguish informational findings from those that quarantine.
    #[must_use]
    pub fn has_informational_findings(&self) -> bool {
        self.version() >= TOOL_VARIANTS
    }

    /// The size limits in bytes for one definition, and for all definitions of a server.
    #[must_use]
    pub fn definition_limits(&self) -> (usize, usize) {
        if self.version() >= TOOL_VARIANTS {
            (limits::TOOL_BYTES, limits::TOOLS_BYTES)
        } else {
            limits::FORMER_TOOL_BYTES
        }
    }

    /// The bytes that a tool counts towards its server's limit. Accepting the tool never increases
    /// them.
    fn tool_bytes(&self, tool: &Tool) -> usize {
        let each = self.tools.definitions_of(tool).map(text_bytes);
        if self.version() >= TOOL_VARIANTS { each.sum() } else { each.max().unwrap_or(0) }
    }

    /// How long the text of a further definition of this tool may be.
    fn text_room_for(&self, server: ServerId, name: &str) -> usize {
        let counts = |tool: &&Tool| tool.name != name || self.version() >= TOOL_VARIANTS;
        let tools = self.tools.pins_of(server).filter(counts);
        let (one, all) = self.definition_limits();
        one.min(all.saturating_sub(tools.map(|tool| self.tool_bytes(tool)).sum()))
    }

    /// Whether a definition was stored without its text, and there is room for it now.
    #[must_use]
    pub fn wants_text(&self, server: ServerId, name: &str, hash: &[u8; 32], bytes: usize) -> bool {
        let tool = self.tools.get(server, name).into_iter();
        let mut stored = tool.flat_map(|tool| self.tools.definitions_of(tool));
        stored.any(|one| one.hash == *hash && one.text.is_none())
            && self.version() >= TOOL_VARIANTS
            && bytes <= self.text_room_for(server, name)
    }

    /// Whether listing a tool with this hash would change nothing. Without a caller, the list is
    /// the gateway's own.
    #[must_use]
    pub fn is_listing_unchanged(
        &self,
        server: ServerId,
        name: &str,
        hash: &[u8; 32],
        caller: Option<&ListCaller>,
    ) -> bool {
        let Some(tool) = self.tools.get(server, name) else {
            return false;
        };
        let notes = self.tools.inventory(server).on_change == OnChange::Note;
        if notes && self.tools.waiting_of(tool).any(|one| one.hash == *hash) {
            return false;
        }
        let is_common = tool.listed().is_some_and(|one| one.hash == *hash);
        let Some(variants) = self.tools.variants(server, name) else {
            return is_common && !(notes && tool.offered.is_some());
        };
        let has_unused = variants.waiting.iter().any(|one| !variants.is_used(one));
        if has_unused && tool.is_review_over(self.now()) {
            return false;
        }
        match caller.map(|caller| variants.listed_to(caller_digest(&caller.account))) {
            Some(own) => own.map_or(is_common, |own| own == hash),
            // A definition that a client has found still has to be confirmed for all callers.
            None => is_common && !tool.offered.iter().any(|one| variants.is_used(one)),
        }
    }

    pub(crate) fn server_put_with(
        &mut self,
        entry: &mut Entry,
        put: ServerPut,
        on_change: OnChange,
    ) -> CommandStepResult {
        let server = put.server;
        let actor = put.actor.clone();
        let result = applied(self.server_put(entry, put))?;
        let inventory = self.tools.inventory(server);
        if inventory.on_change != on_change {
            let fields = (describe::pinning(inventory.on_change), describe::pinning(on_change));
            let event = AdminEvent {
                actor: &actor,
                action: AdminAction::ToolsMode,
                target: &text::server(&server),
                name: on_change.name(),
            };
            self.described_record(entry, event, &fields);
            self.store_pinning_decision(entry, Inventory { on_change, ..inventory });
        }
        Ok(result)
    }

    pub(crate) fn store_pinning_decision(&mut self, entry: &mut Entry, mut inventory: Inventory) {
        inventory.decisions = inventory.decisions.saturating_add(1);
        entry.changed.insert(Topic::Server(inventory.server));
        self.tools.inventories.insert(entry, inventory.server, inventory);
        self.void_outdated_requests(entry);
    }

    pub(crate) fn tools_listed(
        &mut self,
        entry: &mut Entry,
        listing: Listing,
        caller: Option<&ListCaller>,
        scope: Option<ListScope>,
    ) -> CommandStepResult {
        let server = listing.server;
        let first = self.next_index(entry);
        self.servers.get(&server).ok_or(CommandResult::NotFound)?;
        within("tools", listing.tools.len(), limits::TOOLS)?;
        for (name, definition) in &listing.tools {
            within("tool", name.len(), limits::TOOL_NAME_BYTES)?;
            within("findings", definition.findings.join(" ").len(), limits::FINDINGS_BYTES)?;
        }
        let mut inventory = self.tools.inventory(server);
        let is_first = match scope {
            Some(scope) => self.is_first_list(server, scope),
            None => listing.is_personal || inventory.is_in_first_list(entry.t),
        };
        let ends = if listing.is_last {
            entry.t
        } else {
            Micros(entry.t.0.saturating_add(limits::FIRST_LIST_US))
        };
        if is_first && let Some(scope) = scope {
            self.access.limit_first_list(entry, server, scope, ends);
        }
        if !matches!(scope, Some(ListScope::Instructions | ListScope::Skills)) {
            inventory.first_list_ends = Some(inventory.first_list_ends.unwrap_or(ends).min(ends));
            self.tools.inventories.insert(entry, inventory.server, inventory);
        }
        for name in listing.gone {
            if self.tools.get(server, &name).is_some_and(|tool| tool.accepted.is_none()) {
                self.tool_remove(entry, server, name);
            }
        }
        for (name, definition) in listing.tools {
            // Another user's first list does not accept what waits for a review.
            let takes_new =
                is_first && (scope.is_none() || self.tools.get(server, &name).is_none());
            self.tool_listed(entry, server, name, definition, caller, takes_new);
        }
        self.void_outdated_requests(entry);
        Ok(self.recorded_since(entry, first))
    }

    fn tool_listed(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        name: String,
        mut listed: Definition,
        caller: Option<&ListCaller>,
        takes_new: bool,
    ) {
        let hash = listed.hash;
        let brings_text =
            listed.text.is_some() && self.wants_text(server, &name, &hash, text_bytes(&listed));
        let is_known = self.is_listing_unchanged(server, &name, &hash, caller) && !brings_text;
        let others = self.tools.pins_of(server).filter(|tool| tool.name != name);
        if is_known || others.count() >= limits::TOOLS {
            return;
        }
        if listed.text.is_none() || text_bytes(&listed) > self.text_room_for(server, &name) {
            let is_former = self.version() < TOOL_VARIANTS;
            let finding = if is_former { FORMER_TOO_LARGE } else { TOO_LARGE };
            listed.text = None;
            listed.findings.push(finding.into());
        }
        // Files that pin only tools say nothing about instructions and skills.
        let is_left_out = |pinned: &ToolHashes| {
            self.version() >= RELEASE_2_0 && is_text_name(&name) && !pinned.contains_key(&name)
        };
        let pinned = self.tools.pinned_hashes(server).filter(|pinned| !is_left_out(pinned));
        let trust = if self.tools.inventory(server).on_change == OnChange::Note {
            ListTrust::Always
        } else if let Some(pinned) = pinned {
            let is_pinned = pinned.get(&name).is_some_and(|all| all.contains(&hash));
            if is_pinned && listed.text.is_some() { ListTrust::Pinned } else { ListTrust::AsStored }
        } else if takes_new && !listed.findings.iter().any(|one| self.quarantines(one)) {
            ListTrust::First
        } else {
            ListTrust::AsStored
        };
        let old = self.tools.get(server, &name);
        let was_stored =
            old.is_some_and(|old| self.tools.definitions_of(old).any(|one| one.hash == hash));
        let mut pins = self.tools.copy_rows(server, name, entry.t);
        if pins.tool.is_review_over(entry.t) {
            pins.end_review();
        }
        if brings_text {
            pins.complete(&listed);
        }
        pins.listed(listed, caller, trust);
        // Write no record if the only change is that one more caller receives a known definition.
        let is_news = !was_stored || brings_text || old != Some(&pins.tool);
        if is_news && old.is_some() {
            pins.tool.changed = Some(entry.t);
        }
        self.pins_put(entry, pins, is_news.then_some(hash));
    }

    pub(crate) fn tools_accept(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        hash: [u8; 32],
        names: &[String],
    ) -> CommandStepResult {
        self.check_reviewed_hash(server, hash)?;
        for name in names {
            let listed = self
                .tools
                .get(server, name)
                .and_then(Tool::listed)
                .ok_or(CommandResult::NotFound)?;
            within(
                "definition",
                listed.text.as_ref().map_or(usize::MAX, String::len),
                self.definition_limits().0,
            )?;
        }
        let all = || self.tools.pins_of(server).map(|tool| tool.name.clone()).collect();
        let names = if names.is_empty() { all() } else { names.to_vec() };
        Ok(self.accept_where(entry, actor, server, names, |_, _| true))
    }

    pub(crate) fn definitions_accept(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        hash: [u8; 32],
        definitions: &[[u8; 32]],
    ) -> CommandStepResult {
        self.check_reviewed_hash(server, hash)?;
        let names = self.tools.pins_of(server).map(|tool| tool.name.clone()).collect();
        Ok(self.accept_where(entry, actor, server, names, |_, one| definitions.contains(one)))
    }

    fn check_reviewed_hash(&self, server: ServerId, hash: [u8; 32]) -> Result<(), CommandResult> {
        self.servers.get(&server).ok_or(CommandResult::NotFound)?;
        let is_same = self.tools.inventory_hash(server) == hash;
        if is_same { Ok(()) } else { Err(CommandResult::Stale) }
    }

    pub(crate) fn accept_where(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        server: ServerId,
        names: Vec<String>,
        is_wanted: impl Fn(&str, &[u8; 32]) -> bool,
    ) -> CommandResult {
        let first = self.next_index(entry);
        for name in names {
            let tool = self.tools.get(server, &name).into_iter();
            // A definition whose text is not stored cannot have been reviewed.
            let seen = tool.flat_map(|tool| self.tools.waiting_of(tool));
            let seen = seen.filter(|one| one.text.is_some()).map(|one| one.hash);
            for hash in seen.filter(|hash| is_wanted(&name, hash)).collect::<Vec<_>>() {
                let mut pins = self.tools.copy_rows(server, name.clone(), entry.t);
                let old = describe::digest(pins.tool.accepted.as_ref().map(|old| &old.hash));
                pins.accept(&hash);
                let target = text::server(&server);
                let fields = (old, describe::digest(Some(&hash)));
                let event = AdminEvent {
                    actor,
                    action: AdminAction::ToolsAccept,
                    target: &target,
                    name: &name,
                };
                self.described_record(entry, event, &fields);
                self.pins_put(entry, pins, Some(hash));
            }
        }
        self.store_pinning_decision(entry, self.tools.inventory(server));
        self.recorded_since(entry, first)
    }

    pub(crate) fn variants_restore(
        &mut self,
        entry: &mut Entry,
        variants: ToolVariants,
    ) -> CommandStepResult {
        let server = variants.server;
        let first = self.next_index(entry);
        let tool = self.tools.get(server, &variants.name).cloned();
        let tool = tool.ok_or(CommandResult::NotFound)?;
        let all = || variants.accepted.iter().chain(&variants.waiting);
        within("definitions", all().map(text_bytes).sum(), limits::TOOLS_BYTES)?;
        let hashes: Vec<_> = all().map(|one| one.hash).collect();
        let name = tool.name.clone();
        let before = tool.accepted.as_ref().map(|one| one.hash);
        self.pins_put(entry, ToolPins { tool, variants }, None);
        for hash in hashes {
            self.record_definition(entry, server, &name, before, hash);
        }
        Ok(self.recorded_since(entry, first))
    }

    pub(crate) fn inventory_restore(
        &mut self,
        entry: &mut Entry,
        inventory: Inventory,
        tools: Vec<Tool>,
    ) -> CommandStepResult {
        let server = inventory.server;
        let first = self.next_index(entry);
        self.servers.get(&server).ok_or(CommandResult::NotFound)?;
        within("tools", tools.len(), limits::TOOLS)?;
        within(
            "definitions",
            tools.iter().map(|tool| self.tool_bytes(tool)).sum(),
            self.definition_limits().1,
        )?;
        self.tools.remove_server(entry, server);
        self.store_pinning_decision(entry, inventory);
        for tool in tools {
            let Some(hash) = tool.listed().map(|one| one.hash) else {
                continue;
            };
            let variants = ToolVariants::none(server, tool.name.clone());
            let tool = Tool { server, ..tool };
            self.pins_put(entry, ToolPins { tool, variants }, Some(hash));
        }
        Ok(self.recorded_since(entry, first))
    }

    fn tool_remove(&mut self, entry: &mut Entry, server: ServerId, name: String) {
        self.variants_put(entry, ToolVariants::none(server, name.clone()));
        self.tools.listed.remove(entry, (server, name));
    }

    /// Writes the row only if it has changed, and never below `TOOL_VARIANTS`, where it must not
    /// exist.
    fn variants_put(&mut self, entry: &mut Entry, variants: ToolVariants) {
        let stored = self.tools.variants(variants.server, &variants.name);
        let is_same = stored.map_or(variants.is_empty(), |stored| *stored == variants);
        if is_same || self.version() < TOOL_VARIANTS {
            return;
        }
        let key = (variants.server, variants.name.clone());
        if variants.is_empty() {
            self.tools.variants.remove(entry, key);
        } else {
            self.tools.variants.put_row(entry, key, variants);
        }
    }

    /// Stores a tool, and records the current state of the definition whose hash is `news`.
    pub(crate) fn pins_put(
        &mut self,
        entry: &mut Entry,
        mut pins: ToolPins,
        news: Option<[u8; 32]>,
    ) {
        pins.trim();
        self.record_newly_accepted(entry, &pins);
        let ToolPins { tool, variants } = pins;
        let server = tool.server;
        let name = tool.name.clone();
        let before = self.tools.get(server, &name).and_then(|old| old.accepted.as_ref());
        let before = before.map(|accepted| accepted.hash);
        self.variants_put(entry, variants);
        if let Some(hash) = news {
            self.tools.listed.put_row(entry, (server, name.clone()), tool);
            self.record_definition(entry, server, &name, before, hash);
        }
    }

    /// Records the text of each definition that these pins accept, and the stored ones do not.
    fn record_newly_accepted(&self, entry: &mut Entry, pins: &ToolPins) {
        let stored = self.tools.get(pins.tool.server, &pins.tool.name);
        for new in pins.tool.accepted.iter().chain(&pins.variants.accepted) {
            let mut old = stored.into_iter().flat_map(|tool| self.tools.accepted_of(tool));
            let is_recorded = old.any(|old| old.hash == new.hash && old.text.is_some());
            if let Some(text) = new.text.as_ref()
                && !is_recorded
            {
                self.record_text(entry, "tool", &new.hash, text);
            }
        }
    }

    fn record_definition(
        &mut self,
        entry: &mut Entry,
        server: ServerId,
        name: &str,
        before: Option<[u8; 32]>,
        hash: [u8; 32],
    ) {
        let found = self.tools.get(server, name).and_then(|tool| {
            let listed = self.tools.definitions_of(tool).find(|one| one.hash == hash)?;
            Some((self.state_of(tool, listed), listed.findings.clone()))
        });
        let Some((state, findings)) = found else {
            return;
        };
        let findings: Vec<&str> = findings.iter().map(String::as_str).collect();
        let before = before.map(|before| hex(&before));
        let record = Manifest {
            server: &text::server(&server),
            server_name: self.servers.get(&server).map_or("", |server| &server.name),
            tools: u32::try_from(self.tools.pins_of(server).count()).unwrap_or(u32::MAX),
            before: before.as_deref(),
            after: &hex(&hash),
            tool: Some(ManifestTool { name, state: state.name(), findings: &findings }),
        };
        self.write(entry, None, &Record::Manifest(record));
    }
}
