//! For when nodes are lost: work on a directory that no node serves.

pub mod backup;
pub mod local_store;
pub mod restore;
