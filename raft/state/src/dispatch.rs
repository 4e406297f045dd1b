//! Three groups of commands span several subjects, because their encoding is fixed. These modules
//! pass each command to the module of its subject.

pub(crate) mod console;
pub(crate) mod oauth;
pub(crate) mod tools;
