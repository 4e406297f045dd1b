//! URL and directory matching for `url_in` and `path_in`.
//!
//! The server uses its own parser, and the check must hold for that one. So a value that two common
//! parsers would read as different locations is in no allowlist, and may be in every denylist.

mod address;
mod directory;
mod disguise;

pub(crate) use self::address::AllowedUrls;
pub(crate) use self::directory::Directories;
