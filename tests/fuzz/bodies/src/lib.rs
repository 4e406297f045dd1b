//! The bodies of the fuzz targets: properties that must hold for any input. Not shipped.
//!
//! `make fuzz` searches for inputs that break a property. `cargo test` runs every saved input.

mod advisories;
mod audit_log;
mod call;
mod documents;
mod framing;
mod head;
mod hook;
mod jwt;
mod naive;
mod outcome;
mod peer;
mod policy;
mod regex;
mod response;
mod rng;
mod s3_listing;
mod scim_filter;
mod server;
mod shell;
mod skim;
mod sql;
mod tools;
mod tree;

#[path = "../../../../node/manage/scim/src/error.rs"]
#[expect(dead_code, reason = "only the parsers are fuzzed")]
mod error;
#[path = "../../../../node/manage/scim/src/filter.rs"]
mod filter;
#[path = "../../../../node/gateway/export/src/bucket/listing.rs"]
mod listing;
#[path = "../../../../node/manage/scim/src/schema.rs"]
#[expect(dead_code, reason = "only the parsers are fuzzed")]
mod schema;

pub use self::advisories::advisories;
pub use self::audit_log::audit_log;
pub use self::call::call;
pub use self::documents::document;
pub use self::framing::framing;
pub use self::head::head;
pub use self::hook::hook;
pub use self::jwt::jwt;
pub use self::outcome::Outcome;
pub use self::peer::peer;
pub use self::policy::policy;
pub use self::regex::regex;
pub use self::response::response;
pub use self::rng::SeededRng;
pub use self::s3_listing::s3_listing;
pub use self::scim_filter::scim_filter;
pub use self::server::server;
pub use self::shell::shell;
pub use self::skim::skims_alike;
pub use self::sql::sql;
pub use self::tools::tools;
pub use self::tree::{EncodingStyle, Tree};

/// A fuzz target. Panics if its property does not hold for the input.
pub type Body = fn(&[u8]);

/// The targets by their names.
pub const TARGETS: [(&str, Body); 17] = [
    ("advisories", advisories),
    ("audit_log", audit_log),
    ("call", call),
    ("framing", framing),
    ("head", head),
    ("hook", hook),
    ("jwt", jwt),
    ("peer", peer),
    ("policy", policy),
    ("regex", regex),
    ("response", response),
    ("s3_listing", s3_listing),
    ("scim_filter", scim_filter),
    ("server", server),
    ("shell", shell),
    ("sql", sql),
    ("tools", tools),
];
