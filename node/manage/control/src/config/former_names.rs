//! Former names of settings.
//!
//! Files and environment variables accept a setting under either name, without a warning. Text for
//! users shows the current name. JSON output and the peer protocol keep the former one, so that
//! scripts still work and nodes of different versions can compare their settings.

use super::{KEYS, Setting};

/// Renamed sections, as (current, former).
const SECTIONS: [(&str, &str); 4] =
    [("replay", "rehearsal"), ("sso", "people"), ("stdio", "programs"), ("timeouts", "deadlines")];

/// Renamed keys, as (current section, current key, former key).
const NAMES: [(&str, &str, &str); 1] = [("replay", "retention", "keep")];

/// One way to write a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Spelling {
    pub(super) section: &'static str,
    pub(super) name: &'static str,
}

impl Spelling {
    /// `section.key`.
    pub(super) fn dotted(self) -> String {
        format!("{}.{}", self.section, self.name)
    }

    /// `TOLLBOOK_<SECTION>_<KEY>`.
    pub(super) fn variable(self) -> String {
        format!("TOLLBOOK_{}_{}", self.section, self.name).to_ascii_uppercase()
    }
}

impl Setting {
    /// Its name in JSON output and between nodes: the name under which it was first released.
    pub fn stable_name(&self) -> String {
        self.former().unwrap_or_else(|| self.current()).dotted()
    }

    pub(super) fn current(&self) -> Spelling {
        Spelling { section: self.section, name: self.name }
    }

    fn former(&self) -> Option<Spelling> {
        let section = SECTIONS.iter().find(|(now, _)| *now == self.section);
        let name =
            NAMES.iter().find(|(section, now, _)| (*section, *now) == (self.section, self.name));
        let former = Spelling {
            section: section.map_or(self.section, |(_, former)| former),
            name: name.map_or(self.name, |(.., former)| former),
        };
        (former != self.current()).then_some(former)
    }

    /// The current name, then the former one if there is one.
    pub(super) fn spellings(&self) -> impl Iterator<Item = Spelling> + use<> {
        std::iter::once(self.current()).chain(self.former())
    }
}

/// The name to show users for a [`Setting::stable_name`]. A name that this version does not know,
/// as from a newer node, is returned unchanged.
pub fn current_name(stable_name: &str) -> String {
    let setting = KEYS.iter().find(|key| key.stable_name() == stable_name);
    setting.map_or_else(|| stable_name.to_owned(), ToString::to_string)
}

/// The settings that can be written under `[section]`, each with its spelling there.
pub(super) fn in_section(section: &str) -> Vec<(&'static Setting, Spelling)> {
    let all = KEYS.iter().flat_map(|key| key.spellings().map(move |spelling| (key, spelling)));
    all.filter(|(_, spelling)| spelling.section == section).collect()
}
