//! Approval of calls, and two-person approval of changes.

pub(crate) mod calls;
pub(crate) mod change_sets;
pub(crate) mod changes;
mod room;
pub(crate) mod terms;
pub(crate) mod two_person;
pub(crate) mod votes;
