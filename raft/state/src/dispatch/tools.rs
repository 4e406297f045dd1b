//! Tables and command dispatch for tool inventories, label counters, approval requests, roles and
//! tasks.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::State;
use crate::apply_helpers::ApproverRuling;
use crate::audit::entry::Entry;
use crate::codec::{CodecError, decode, encode};
use crate::command::{
    Account, GrantId, Handle, Inventory, Micros, PolicyDigest, RoleAssignment, ServerId,
    TaskOrigin, TokenHash, Tool, ToolCommand, ToolVariants,
};
use crate::effects::CommandResult;
use crate::index::NameIndex;
use crate::rows::tools::{
    self as rows, ApprovalRequest, PinnedHashes, RoleTerms, TaskPolicy, ToolRow,
};
use crate::table::{InlineTable, KeyTable, StateTable};

/// The stored rows and their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ToolTables {
    pub(crate) inventories: StateTable<ServerId, Inventory>,
    /// No server has an empty map.
    pub(crate) listed: InlineTable<ServerId, StateTable<String, Tool>>,
    /// Only for tools that have further definitions. No server has an empty map.
    pub(crate) variants: InlineTable<ServerId, StateTable<String, ToolVariants>>,
    pub(crate) requests: StateTable<String, ApprovalRequest>,
    pub(crate) requests_by_grant: KeyTable<(GrantId, String)>,
    pub(crate) requests_by_end: KeyTable<(Micros, String)>,
    /// The requests that have an approver, and are not void.
    pub(crate) voted_requests: KeyTable<String>,
    pub(crate) request_bytes: usize,
    /// Label counters. They stay encoded, because there are many and most numbers are small.
    pub(crate) sums: StateTable<Account, Box<[u8]>>,
    /// An index of `sums` by each account's latest hour.
    pub(crate) sums_by_hour: KeyTable<(u64, Account)>,
    pub(crate) staff: StateTable<String, RoleAssignment>,
    pub(crate) staff_by_name: NameIndex<String>,
    pub(crate) staff_by_token: KeyTable<(TokenHash, String)>,
    pub(crate) role_terms: StateTable<String, RoleTerms>,
    pub(crate) pinned: StateTable<ServerId, PinnedHashes>,
    pub(crate) tasks: StateTable<(GrantId, Handle), TaskOrigin>,
    pub(crate) task_policies: StateTable<PolicyDigest, TaskPolicy>,
}

impl ToolTables {
    pub(crate) fn rows(&self) -> impl Iterator<Item = ToolRow> {
        let tools = self.listed.values().flat_map(StateTable::values);
        let variants = self.variants.values().flat_map(StateTable::values);
        tools
            .map(|tool| ToolRow::Tool(tool.server, tool.name.clone()))
            .chain(variants.map(|one| ToolRow::Variants(one.server, one.name.clone())))
            .chain(self.inventories.keys().copied().map(ToolRow::Inventory))
            .chain(self.requests.keys().cloned().map(ToolRow::Request))
            .chain(self.sums.keys().cloned().map(ToolRow::Sums))
            .chain(self.staff.keys().cloned().map(ToolRow::Staff))
            .chain(self.tasks.keys().map(|key| ToolRow::Task(key.0, key.1)))
            .chain(self.task_policies.keys().copied().map(ToolRow::TaskPolicy))
            .chain(self.pinned.keys().copied().map(ToolRow::Pinned))
            .chain(self.role_terms.keys().cloned().map(ToolRow::RoleTerms))
    }

    pub(crate) fn value(&self, row: &ToolRow) -> Option<Vec<u8>> {
        match row {
            ToolRow::Inventory(server) => self.inventories.get(server).map(encode),
            ToolRow::Pinned(server) => self.pinned.get(server).map(encode),
            ToolRow::RoleTerms(user) => self.role_terms.get(user).map(encode),
            ToolRow::Request(id) => self.requests.get(id).map(ApprovalRequest::to_row),
            ToolRow::Staff(user) => self.staff.get(user).map(encode),
            ToolRow::Sums(account) => self.sums.get(account).map(|sums| encode(&(account, sums))),
            ToolRow::Task(grant, handle) => self.tasks.get(&(*grant, *handle)).map(encode),
            ToolRow::TaskPolicy(digest) => self.task_policies.get(digest).map(encode),
            ToolRow::Tool(server, name) => self.listed.get(server)?.get(name).map(encode),
            ToolRow::Variants(server, name) => self.variants.get(server)?.get(name).map(encode),
        }
    }

    /// Loads one row and returns its identity; `None` if the key belongs to none of these tables.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Result<Option<ToolRow>, CodecError> {
        Ok(Some(match key.first().copied() {
            Some(rows::INVENTORY) => self.insert_inventory(decode(value)?),
            Some(rows::PINNED) => self.insert_pinned(decode(value)?),
            Some(rows::ROLE_TERMS) => self.insert_role_terms(decode(value)?),
            Some(rows::REQUEST) => self.insert_request(ApprovalRequest::from_row(value)?),
            Some(rows::STAFF) => self.insert_staff(decode(value)?),
            Some(rows::SUMS) => self.insert_sums(decode(value)?)?,
            Some(rows::TASK) => self.insert_task(decode(value)?),
            Some(rows::TASK_POLICY) => self.insert_task_policy(decode(value)?),
            Some(rows::TOOL) => self.insert_tool(decode(value)?),
            Some(rows::VARIANTS) => self.insert_variants(decode(value)?),
            Some(_) | None => return Ok(None),
        }))
    }
}

impl State {
    pub(crate) fn tool_command(
        &mut self,
        entry: &mut Entry,
        command: ToolCommand,
    ) -> CommandResult {
        let (Ok(result) | Err(result)) = match command {
            ToolCommand::ServerPut(put, on_change) => self.server_put_with(entry, put, on_change),
            ToolCommand::Listed(listing) => self.tools_listed(entry, listing, None, None),
            ToolCommand::ListedTo(listing, caller) => {
                self.tools_listed(entry, listing, Some(&caller), None)
            }
            ToolCommand::ListedIn(scope, listing, caller) => {
                self.tools_listed(entry, listing, caller.as_ref(), Some(scope))
            }
            ToolCommand::AcceptDefinitions { actor, server, hash, definitions } => {
                self.definitions_accept(entry, &actor, server, hash, &definitions)
            }
            ToolCommand::VariantsRestore(variants) => self.variants_restore(entry, variants),
            ToolCommand::Accept { actor, server, hash, tools } => {
                self.tools_accept(entry, &actor, server, hash, &tools)
            }
            ToolCommand::RolePut { actor, staff, replaces } => {
                self.role_put(entry, &actor, staff, replaces)
            }
            ToolCommand::RoleRemove { actor, user } => {
                self.remove_role_by_command(entry, &actor, &user)
            }
            ToolCommand::Decide { user, request, refusal } => {
                self.decide(entry, user, &request, ApproverRuling::of(refusal.as_deref()), None)
            }
            ToolCommand::Reject { user, request, reason, message } => {
                self.decide(entry, user, &request, ApproverRuling::Reject(&reason), Some(message))
            }
            ToolCommand::Review { actor, account, label, reason } => {
                self.review(entry, &actor, account, &label, &reason)
            }
            ToolCommand::TaskPut(origin, text) => self.task_put(entry, origin, text),
            ToolCommand::InventoryRestore(inventory, tools) => {
                self.inventory_restore(entry, inventory, tools)
            }
            ToolCommand::SumsRestore(account, sums) => self.sums_restore(entry, account, &sums),
            ToolCommand::Seen { grant, labels, bytes } => {
                self.seen_early(entry, grant, &labels, bytes)
            }
        };
        result
    }
}
