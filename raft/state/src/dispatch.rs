//! Three groups of commands and rows span several subjects, because their encoding is fixed. These
//! modules hold their tables, and pass each command to the module of its subject.

pub(crate) mod console;
pub(crate) mod oauth;
pub(crate) mod tools;
