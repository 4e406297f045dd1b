//! The supported databases.

/// The database that will run the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlDialect {
    Postgres,
    MySql,
    Sqlite,
}

impl SqlDialect {
    /// Each dialect with its name in policies.
    pub const NAMED: [(&'static str, Self); 3] =
        [("postgres", Self::Postgres), ("mysql", Self::MySql), ("sqlite", Self::Sqlite)];
}
