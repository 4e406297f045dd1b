//! Authentication and authorization: identifies the caller and evaluates the policy.

pub mod approvals;
pub mod grants;
pub mod policies;
pub(crate) mod ruling;
pub(crate) mod tools;
