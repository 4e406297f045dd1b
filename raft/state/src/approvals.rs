//! Approval of calls, and two-person approval of changes.

mod basis;
pub(crate) mod calls;
pub(crate) mod change_sets;
pub(crate) mod changes;
mod outdated;
mod room;
pub(crate) mod terms;
pub(crate) mod two_person;
pub(crate) mod votes;
