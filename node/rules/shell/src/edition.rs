//! The editions of the `shell` condition.

/// The meaning of a rule. A correction makes a new edition, because audits repeat old decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShellEdition {
    /// Up to release 1.0.0.
    First,
    #[default]
    Second,
}
