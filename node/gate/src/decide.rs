//! Who asks, and whether the policy allows it.

pub mod approvals;
pub mod grants;
pub mod policies;
pub(crate) mod ruling;
pub(crate) mod tools;
