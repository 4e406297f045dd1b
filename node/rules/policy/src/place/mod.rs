//! URL and directory matching for `url_in` and `path_in`.
//!
//! A value that two common parsers would read as different locations never matches, because the
//! server uses its own parser and the check must hold for that one.

mod address;
mod directory;
mod disguise;

pub(crate) use self::address::AllowedUrls;
pub(crate) use self::directory::Directories;
