//! The version and the commit of this build.

/// The semantic version, such as `0.2.0`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The first 12 digits of the commit, or `unknown` for a build without git history.
pub const COMMIT: &str = env!("TOLLBOOK_BUILD_COMMIT");
/// Both, as `tollbook --version` prints them after the name.
pub const VERSION_AND_COMMIT: &str =
    concat!(env!("CARGO_PKG_VERSION"), " (", env!("TOLLBOOK_BUILD_COMMIT"), ")");
/// How the audit log and `cluster status` name this build.
pub const SOFTWARE: &str =
    concat!("tollbook ", env!("CARGO_PKG_VERSION"), " (", env!("TOLLBOOK_BUILD_COMMIT"), ")");
