//! The inventory of upstream servers: finds the package that a stdio server runs, and matches
//! packages against advisories in the OSV format.

mod advisories;
mod package;
mod resolve;

pub use advisories::{
    AdvisoryMatch, AdvisoryProblem, AdvisoryReport, InventoryEntry, UncheckedServer,
    check_advisories,
};
pub use package::{Ecosystem, Package, PackageRelease};
pub use resolve::resolve;
