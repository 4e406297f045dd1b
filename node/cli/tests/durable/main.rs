//! Invariants of quotas, grants and the audit log under concurrent calls and process crashes.

#[path = "../binary/mod.rs"]
mod binary;
#[cfg(test)]
mod book;
#[cfg(test)]
mod crowd;
#[cfg(test)]
mod kill;
#[cfg(test)]
mod line;
#[cfg(test)]
mod signers;
