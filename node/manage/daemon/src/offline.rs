//! Backup and disaster recovery: operations on a directory that no running node uses.

pub mod backup;
pub mod local_store;
pub mod replay;
pub mod restore;

/// The actor of the changes that a restore or a replay makes.
const ACTOR: &str = "restore";
