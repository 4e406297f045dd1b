//! Files that people write, as their editors save them. The code is with the verifier, which needs
//! it too and uses no other crate of ours.

pub use tollbook_audit::text_files::{plain, value};
