//! The stored rows of tool pinning.

use alloc::string::String;

use crate::audit::entry::Entry;
use crate::command::{Inventory, ServerId, Tool, ToolVariants};
use crate::rows::encoding::raw_key;
use crate::rows::tools::PinnedHashes;
use crate::rows::{GroupedRows, Rows, row, table};

/// Each server's tools, and how their changes are handled.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ToolTables {
    pub(super) inventories: Rows<row::Inventory>,
    pub(super) listed: GroupedRows<row::Tool, ServerId, String>,
    /// Only for tools that have further definitions.
    pub(super) variants: GroupedRows<row::Variants, ServerId, String>,
    pub(super) pinned: Rows<row::Pinned>,
}

// Any caller's list can write these rows, so they have no topic. A decision adds its own.
table! {
    Inventory: ServerId => Inventory, in tools.inventories;
    key: b"I" + raw_key;
    codec: value(|inventory| inventory.server);
    kind: Inventory;
    archive: WriteOnce;
}

table! {
    Tool: (ServerId, String) => Tool, in tools.listed;
    key: b"T" + raw_key;
    codec: value(|tool| (tool.server, tool.name.clone()));
    kind: Inventory;
    archive: WriteOnce;
}

table! {
    Variants: (ServerId, String) => ToolVariants, in tools.variants;
    key: b"V" + raw_key;
    codec: value(|variants| (variants.server, variants.name.clone()));
    kind: Inventory;
    archive: WriteOnce;
}

table! {
    Pinned: ServerId => PinnedHashes, in tools.pinned;
    key: b"Q" + raw_key;
    codec: value(|pinned| pinned.server);
    kind: Inventory;
    archive: WriteOnce;
}

impl ToolTables {
    pub(super) fn remove_server(&mut self, entry: &mut Entry, server: ServerId) {
        self.inventories.remove(entry, &server);
        self.pinned.remove(entry, &server);
        self.listed.remove_group(entry, &server);
        self.variants.remove_group(entry, &server);
    }

    pub(crate) fn share(&mut self, from: &Self, server: ServerId) {
        self.inventories.share(&from.inventories, &server);
        self.listed.share(&from.listed, &server);
        self.variants.share(&from.variants, &server);
        self.pinned.share(&from.pinned, &server);
    }
}
