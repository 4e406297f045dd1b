//! Invariants of quotas, grants and the audit log under concurrent calls and process crashes.

#[cfg(test)]
mod audit_log;
#[cfg(test)]
mod concurrency;
#[cfg(test)]
mod connection;
#[cfg(test)]
mod kill;
#[cfg(test)]
mod signers;
