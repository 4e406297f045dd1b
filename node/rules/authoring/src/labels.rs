//! The data labels of generated policies. All policies use the same names, so that data read from
//! one server restricts sending through another.

pub(crate) const UNTRUSTED: &str = "untrusted";
pub(crate) const PRIVATE: &str = "private";
pub(crate) const SENSITIVE: &str = "sensitive";
