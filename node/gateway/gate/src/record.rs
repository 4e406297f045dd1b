//! Audit logging of calls: intents before they run, outcomes afterwards, and rejected requests.

pub(crate) mod ledger;
pub(crate) mod refusals;
pub(crate) mod uncaptured;
