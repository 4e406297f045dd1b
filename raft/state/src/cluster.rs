//! The cluster: its creation, members, versions and duplicate batches.

pub(crate) mod dedup;
pub(crate) mod genesis;
pub(crate) mod joins;
pub(crate) mod keys;
pub(crate) mod members;
pub(crate) mod nodes;
pub(crate) mod recovery;
pub(crate) mod table;
