//! A policy's `audit` section: what the audit log records and captures of each call.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::path::Path;

/// What the audit log records of a call's arguments and response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditLevel {
    /// Only the names of arguments.
    Keys,
    /// A salted commitment to each argument, and to the response.
    #[default]
    Commit,
    /// Also the arguments and the response themselves, encrypted.
    Sealed,
}

impl AuditLevel {
    pub(crate) const ALL: [Self; 3] = [Self::Keys, Self::Commit, Self::Sealed];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::Commit => "commit",
            Self::Sealed => "sealed",
        }
    }
}

/// Which payloads of a call are stored. Each value includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capture {
    /// Nothing.
    None,
    /// The arguments.
    Arguments,
    /// The arguments and the result.
    All,
}

impl Capture {
    pub(crate) const ALL: [Self; 3] = [Self::None, Self::Arguments, Self::All];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Arguments => "arguments",
            Self::All => "all",
        }
    }
}

/// What a policy says about capturing the calls of one tool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CaptureRule {
    /// `None` leaves it to the cluster's setting.
    pub capture: Option<Capture>,
    /// The former field `required`: the arguments are captured whatever that setting says, and a
    /// call is denied even after its day's key was erased.
    pub required: bool,
    /// Some arguments are left out of the payload, and the result is not captured.
    pub omits: bool,
    /// What a guardrail captures, whatever the other fields and the setting say.
    pub at_least: Option<Capture>,
}

/// The fields that `audit` and each entry of `audit.tools` have in common, as written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AuditFields {
    pub(crate) level: Option<AuditLevel>,
    pub(crate) capture: Option<Capture>,
    pub(crate) required: Option<bool>,
}

impl AuditFields {
    pub(crate) fn level_under(self, section: Self) -> AuditLevel {
        self.level.or(section.level).unwrap_or_default()
    }

    /// A tool's own fields take precedence over the section's. Within each, `capture` takes
    /// precedence over `level`.
    pub(crate) fn rule_under(self, section: Self) -> CaptureRule {
        let level = self.level_under(section);
        let sealed = |level| (level == Some(AuditLevel::Sealed)).then_some(Capture::All);
        let capture = match level {
            // Without a commitment, nothing would bind a payload to its record.
            AuditLevel::Keys => Some(Capture::None),
            AuditLevel::Commit | AuditLevel::Sealed => {
                let own = sealed(self.level);
                let inherited = sealed(Some(level));
                self.capture.or(own).or(section.capture).or(inherited)
            }
        };
        let required = self.required.or(section.required) == Some(true);
        let required = required && capture != Some(Capture::None);
        CaptureRule { capture, required, omits: false, at_least: None }
    }
}

/// The folded keys in each tool's `omit`.
pub(crate) type OmittedKeys = BTreeMap<Box<str>, BTreeSet<Box<str>>>;

/// The section `audit`.
#[derive(Debug, Default)]
pub(crate) struct AuditSection {
    pub(crate) fields: AuditFields,
    /// Paths whose values may be recorded in the audit log in plaintext.
    pub(crate) clear: Vec<Path>,
    /// `denied_bytes_per_day`, as written.
    pub(crate) denied_bytes: Option<u64>,
    /// `large_bytes_per_day`, as written.
    pub(crate) large_bytes: Option<u64>,
    /// Sorted by tool.
    pub(crate) tools: Vec<(Box<str>, AuditFields)>,
    pub(crate) omitted: OmittedKeys,
}

impl AuditSection {
    /// The tool's entry; an empty one if it has none.
    pub(crate) fn of_tool(&self, tool: &str) -> AuditFields {
        let at = self.tools.binary_search_by(|(name, _)| (**name).cmp(tool));
        let own = at.ok().and_then(|at| self.tools.get(at));
        own.map(|(_, fields)| *fields).unwrap_or_default()
    }

    /// The section's own fields, and those of each tool.
    pub(crate) fn all_fields(&self) -> impl Iterator<Item = AuditFields> {
        let tools = self.tools.iter().map(|(_, fields)| *fields);
        tools.chain([self.fields])
    }
}
