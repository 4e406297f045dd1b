//! The bodies of the fuzz targets: properties that must hold for any input. Not shipped.
//!
//! `make fuzz` searches for inputs that break a property. `cargo test` runs every saved input.

mod audit_log;
mod call;
mod documents;
mod head;
mod naive;
mod outcome;
mod peer;
mod policy;
mod regex;
mod rng;
mod server;
mod shell;
mod skim;
mod sql;
mod tools;
mod tree;

pub use self::audit_log::audit_log;
pub use self::call::call;
pub use self::documents::document;
pub use self::head::head;
pub use self::outcome::Outcome;
pub use self::peer::peer;
pub use self::policy::policy;
pub use self::regex::regex;
pub use self::rng::SeededRng;
pub use self::server::server;
pub use self::shell::shell;
pub use self::skim::skims_alike;
pub use self::sql::sql;
pub use self::tools::tools;
pub use self::tree::{EncodingStyle, Tree};

/// A fuzz target. Panics if its property does not hold for the input.
pub type Body = fn(&[u8]);

/// The targets by their names.
pub const TARGETS: [(&str, Body); 10] = [
    ("audit_log", audit_log),
    ("call", call),
    ("head", head),
    ("peer", peer),
    ("policy", policy),
    ("regex", regex),
    ("server", server),
    ("shell", shell),
    ("sql", sql),
    ("tools", tools),
];
