//! Command dispatch for tool inventories, label counters, approval requests, roles and
//! tasks.

use crate::State;
use crate::apply_helpers::ApproverRuling;
use crate::audit::entry::Entry;
use crate::command::ToolCommand;
use crate::effects::CommandResult;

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
                self.reset_label_counter(entry, &actor, account, &label, &reason)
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
