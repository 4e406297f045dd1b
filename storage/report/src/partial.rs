//! Partial exports: selects the records of some grants, and writes them with their proof.

mod select;
mod write;

pub(super) use select::select;
pub(super) use write::{PartialPlan, checkpoint_of};
