//! What a server's stored tool definitions say about each tool's state.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Definition, Inventory, Micros, OnChange, ServerId, Tool, ToolVariants};
use crate::limits;

/// A server's instructions and skills are pinned and reviewed like tools, under these names.
pub const INSTRUCTIONS_NAME: &str = "(instructions)";
/// The skill's URI follows.
pub const SKILL_PREFIX: &str = "(skill) ";

/// Whether this names instructions or a skill, and no tool.
#[must_use]
pub fn is_text_name(name: &str) -> bool {
    name == INSTRUCTIONS_NAME || name.starts_with(SKILL_PREFIX)
}

/// The pinning state of a tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToolState {
    /// The tool may be called.
    Accepted,
    /// The tool may be called, but agents get its accepted texts instead of the listed ones.
    Reworded,
    /// Quarantined: the tool was never accepted.
    New,
    /// Quarantined: the tool was accepted with another definition.
    Changed,
    /// The server does not list the tool. It may be called only if a policy names it.
    Unlisted,
}

impl ToolState {
    /// The state's name in records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Reworded => "reworded",
            Self::New => "new",
            Self::Changed => "changed",
            Self::Unlisted => "unlisted",
        }
    }

    /// Whether the tool is quarantined.
    #[must_use]
    pub fn is_held(self) -> bool {
        matches!(self, Self::New | Self::Changed)
    }
}

impl Inventory {
    /// Whether the server's first tool list is still incomplete at this time.
    #[must_use]
    pub fn is_in_first_list(&self, now: Micros) -> bool {
        self.first_list_ends.is_none_or(|end| now < end)
    }

    /// The state of a tool that is listed with this hash and shape.
    #[must_use]
    pub fn state_of(
        &self,
        accepted: Option<&Definition>,
        listed: Option<([u8; 32], [u8; 32])>,
    ) -> ToolState {
        match (self.on_change, accepted, listed) {
            (OnChange::Note, ..) | (_, Some(_), None) => ToolState::Accepted,
            // A server that has never listed its tools has nothing pinned.
            (_, None, None) if self.first_list_ends.is_none() => ToolState::Accepted,
            (_, None, _) => ToolState::New,
            (_, Some(accepted), Some((hash, _))) if accepted.hash == hash => ToolState::Accepted,
            (OnChange::Text, Some(accepted), Some((_, shape))) if accepted.shape == shape => {
                ToolState::Reworded
            }
            (OnChange::Hold | OnChange::Text, Some(_), Some(_)) => ToolState::Changed,
        }
    }
}

impl Tool {
    /// The common definition, which applies to all callers that have none of their own.
    #[must_use]
    pub fn listed(&self) -> Option<&Definition> {
        self.offered.as_ref().or(self.accepted.as_ref())
    }

    /// Whether the review period for pending definitions that are no longer listed has expired.
    #[must_use]
    pub fn is_review_over(&self, now: Micros) -> bool {
        let since = self.changed.unwrap_or(self.first_seen);
        now.0.saturating_sub(since.0) > limits::TOOL_REVIEW_US
    }
}

impl ToolVariants {
    pub fn none(server: ServerId, name: String) -> Self {
        Self { server, name, accepted: Vec::new(), waiting: Vec::new(), callers: BTreeMap::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.accepted.is_empty() && self.waiting.is_empty() && self.callers.is_empty()
    }

    /// The hash of the definition that this caller last received, if that is stored.
    pub fn listed_to(&self, caller: u64) -> Option<&[u8; 32]> {
        let mut all = self.callers.iter();
        all.find_map(|(hash, callers)| callers.contains(&caller).then_some(hash))
    }

    /// Whether some caller is known to get this definition.
    pub fn is_used(&self, definition: &Definition) -> bool {
        self.callers.contains_key(&definition.hash)
    }
}
