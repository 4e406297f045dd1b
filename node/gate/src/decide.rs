//! Authorization: evaluates the policy.

pub mod approvals;
pub mod policies;
pub(crate) mod ruling;
pub(crate) mod tools;
