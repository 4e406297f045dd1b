//! Approval of calls, and two-person approval of changes.

mod basis;
pub(crate) mod calls;
pub(crate) mod change_sets;
pub(crate) mod changes;
pub(crate) mod objects;
mod outdated;
mod room;
pub(crate) mod terms;
pub(crate) mod trial;
pub(crate) mod two_person;
pub(crate) mod votes;
