//! Invariants of quotas, grants and the audit log under concurrent calls and process crashes.

mod audit_log;
mod concurrency;
mod connection;
mod kill;
mod signers;
