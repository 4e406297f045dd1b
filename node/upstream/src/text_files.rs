//! Decodes hand-edited text files as editors save them. The implementation is in the verifier's
//! crate, which needs it too and depends on no other Tollbook crate.

pub use tollbook_audit::text_files::{plain, value};
