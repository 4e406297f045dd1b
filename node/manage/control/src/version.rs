//! The version and the commit of this build.
//!
//! The binary passes the commit in when it starts, so that no library is compiled again for it.

use std::sync::OnceLock;

/// The semantic version, such as `0.2.0`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets what [`commit`] returns. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The first 12 digits of the commit. It is `dev` for a debug build, and `unknown` for a build
/// without git history.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("dev")
}

/// Both, as `tollbook --version` prints them after the name.
pub fn version_and_commit() -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    TEXT.get_or_init(|| format!("{VERSION} ({})", commit()))
}

/// How the audit log and `cluster status` name this build.
pub fn software() -> String {
    format!("tollbook {}", version_and_commit())
}
