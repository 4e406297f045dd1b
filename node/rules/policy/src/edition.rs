//! The editions of the conditions.

/// The meaning of conditions. A correction makes a new edition, because audits repeat old
/// decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionEdition {
    /// Up to release 1.0.0.
    First,
    /// Release 1.1.0.
    Second,
    /// The digits of a valid IBAN are no card number.
    Third,
    /// Each detector has its newest list, sees the names of fields, and looks through invisible
    /// characters. A restriction also matches the spellings that a server could take for its value.
    #[default]
    Fourth,
}

impl ConditionEdition {
    /// The first cluster version that evaluates by the second edition.
    pub const SECOND_FROM: u16 = 28;
    pub const THIRD_FROM: u16 = 29;
    pub const FOURTH_FROM: u16 = 30;
    pub const ALL: [Self; 4] = [Self::First, Self::Second, Self::Third, Self::Fourth];

    pub const fn of_cluster_version(version: u16) -> Self {
        match version {
            ..Self::SECOND_FROM => Self::First,
            Self::SECOND_FROM => Self::Second,
            Self::THIRD_FROM => Self::Third,
            Self::FOURTH_FROM.. => Self::Fourth,
        }
    }
}
