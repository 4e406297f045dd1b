//! The roles of a tool's arguments. The classifier guesses them, and facts and library entries
//! state them in the same form.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What an argument is to its tool.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum ArgumentRole {
    /// The sum of money that a call moves, as a number or a decimal string.
    Money,
    /// The code of that sum's currency.
    Currency,
    /// The path of a file that the tool changes. It changes nothing else.
    Written,
    /// The path of a file that the tool sends away.
    Uploaded,
    /// Who receives the data or the money.
    Recipient,
    /// It names the document or record that the tool edits.
    Edited,
    /// A command for a POSIX shell.
    Shell,
    /// SQL of an unknown dialect.
    Sql,
    /// SQL for `PostgreSQL`.
    Postgres,
    /// SQL for `MySQL` or `MariaDB`.
    Mysql,
    /// SQL for `SQLite`.
    Sqlite,
}

/// The arguments of one tool that have each role.
pub type ToolRoles = BTreeMap<ArgumentRole, Vec<String>>;

impl ArgumentRole {
    /// Its name in facts and output. That of a dialect is also its name in policies.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Money => "money",
            Self::Currency => "currency",
            Self::Written => "written",
            Self::Uploaded => "uploaded",
            Self::Recipient => "recipient",
            Self::Edited => "edited",
            Self::Shell => "shell",
            Self::Sql => "sql",
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
            Self::Sqlite => "sqlite",
        }
    }

    /// Whether the tool runs the argument. A tool has at most one such role.
    pub(crate) const fn is_run(self) -> bool {
        matches!(self, Self::Shell | Self::Sql | Self::Postgres | Self::Mysql | Self::Sqlite)
    }

    pub(crate) const fn takes_several(self) -> bool {
        matches!(self, Self::Written | Self::Uploaded | Self::Edited)
    }
}

/// The roles as the flag `--roles` takes them, such as `money:total,currency:unit`.
#[must_use]
pub fn role_names(roles: &ToolRoles) -> String {
    let each = roles.iter().map(|(role, names)| format!("{}:{}", role.name(), names.join("+")));
    Vec::from_iter(each).join(",")
}
