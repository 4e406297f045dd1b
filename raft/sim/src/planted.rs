//! Deliberately planted bugs, and how many seeds it takes to find each.

use tollbook_state::planted::{Bug, plant};

use crate::{Setting, Violation, run};

/// Seeds within which each bug must be found.
pub const SEEDS_LIMIT: u64 = 100;

/// The result of searching for a planted bug.
#[derive(Clone, Debug)]
pub struct PlantedBugResult {
    pub bug: Bug,
    /// The violation, and the number of seeds tried. `None` if not found within the limit.
    pub found: Option<(Violation, u64)>,
}

/// Plants each bug whose name contains `part`, and runs seeds from 0 on until one finds it.
pub fn find(part: &str) -> impl Iterator<Item = PlantedBugResult> {
    let is_wanted = move |bug: &Bug| format!("{bug:?}").contains(part);
    Bug::ALL.into_iter().filter(is_wanted).map(|bug| {
        plant(Some(bug));
        let found = (0..SEEDS_LIMIT).find_map(|seed| {
            let violation = run(seed, &Setting::default(), None).violation?;
            Some((violation, seed + 1))
        });
        plant(None);
        PlantedBugResult { bug, found }
    })
}
