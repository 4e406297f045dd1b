//! The catalog of changes: what each command means, stated once.
//!
//! A [`Command`](crate::command::Command) is a stored format, with former and newer variants for
//! the same change. `wire` folds them into one [`StateChange`]. Each resource then states in its
//! own module what `rules` asks for. Two-person approval, teams, plans and baselines read only
//! that.

mod approvals;
mod audit_log;
mod change;
mod checks;
mod cluster;
mod credentials;
mod destinations;
mod grants;
mod issuers;
pub(crate) mod kinds;
mod locks;
mod policies;
mod reviews;
mod roles;
pub(crate) mod rules;
mod scim;
mod servers;
mod sets;
mod settings;
mod sso;
mod teams;
mod tools;
mod users;
pub(crate) mod wire;

pub use self::approvals::ApprovalChange;
pub use self::audit_log::AuditLogChange;
pub use self::change::StateChange;
pub use self::cluster::ClusterChange;
pub use self::credentials::CredentialChange;
pub use self::destinations::DestinationChange;
pub use self::grants::GrantChange;
pub use self::policies::PolicyChange;
pub use self::reviews::ReviewChange;
pub use self::roles::RoleChange;
pub use self::rules::GivenPolicies;
pub use self::servers::ServerChange;
pub use self::sets::SetChange;
pub use self::settings::SettingChange;
pub use self::sso::SsoChange;
pub use self::teams::TeamChange;
pub use self::tools::ToolChange;
pub use self::users::UserChange;
