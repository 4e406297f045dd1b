//! The editions of the `shell` condition.

/// The meaning of a rule. A correction makes a new edition, because audits repeat old decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShellEdition {
    /// Up to release 1.0.0.
    First,
    /// Up to release 1.2.0. The third edition of the policy language changed no `shell` rule.
    Second,
    /// A flag exempts a command from a blocklist only if the program certainly reads it. An unknown
    /// word that looks like a blocked flag makes the command indeterminate.
    #[default]
    Fourth,
}
