//! Fuzzes the reader of advisories. The input is a zip archive, a tar archive with or without gzip,
//! or one advisory.

use std::io::Write as _;

use tollbook_inventory::{Ecosystem, InventoryEntry, PackageRelease, check_advisories};

/// A file that yields no advisory is reported, and is never taken for a clean result.
///
/// # Panics
/// If that does not hold, or if no temporary file can be written.
pub fn advisories(data: &[u8]) {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
    file.write_all(data).expect("a temporary file can be written");
    let inventory = [Ecosystem::Npm, Ecosystem::PyPi].map(|ecosystem| InventoryEntry {
        server: "files".to_owned(),
        release: Ok(PackageRelease {
            ecosystem,
            name: "notes".to_owned(),
            version: "1.2.0".to_owned(),
        }),
    });
    let report = check_advisories(&inventory, &[file.path().to_owned()], &mut |_| {});
    if report.advisories == 0 {
        assert!(report.checked.is_empty() && report.matches.is_empty(), "{report:?}");
    }
    assert!(report.matches.iter().all(|found| found.version == "1.2.0"));
}
