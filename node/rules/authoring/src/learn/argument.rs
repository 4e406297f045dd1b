//! Summarises the values seen at one path in a tool's arguments.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_policy::is_omitted;
use tollbook_policy::json::{Kind, Value};

use super::urls::{self, OriginChecks};

/// The most values in a set, and origins in a list.
pub(super) const VALUES_MAX: usize = 12;
const ORIGINS_MAX: usize = 32;
/// Longer values count as free text, not as choices.
const VALUE_BYTES_MAX: usize = 128;
const KEY_BYTES_MAX: usize = 64;
/// An object with more fields is a map of data.
const FIELDS_MAX: usize = 128;
const DEPTH_MAX: usize = 4;
/// Limits on tracked paths and argument names, across all tools.
const PLACES_MAX: usize = 20_000;
const NAMES_MAX: usize = 100_000;

/// The memory budget and the cache of origin checks, shared by all tools.
#[derive(Debug, Default)]
pub(super) struct LearningBudget {
    places: usize,
    names: usize,
    origins: OriginChecks,
}

impl LearningBudget {
    pub(super) const fn take_name(&mut self) -> bool {
        self.names += 1;
        self.names <= NAMES_MAX
    }

    fn new_place(&mut self) -> Option<SeenArgument> {
        self.places += 1;
        (self.places <= PLACES_MAX).then(SeenArgument::default)
    }
}

/// The least and the greatest number.
#[derive(Clone, Copy, Debug)]
pub(super) struct SeenRange {
    pub(super) least: f64,
    pub(super) greatest: f64,
    pub(super) has_fractions: bool,
}

/// Why an argument's values are not tracked as a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UntrackedReason {
    Many,
    Long,
    /// A number that conditions cannot compare.
    Ambiguous,
}

#[derive(Debug, Default)]
pub(super) struct SeenArgument {
    /// The number of non-null values. The next four fields count them by type.
    pub(super) count: u64,
    pub(super) strings: u64,
    pub(super) numbers: u64,
    pub(super) objects: u64,
    pub(super) arrays: u64,
    /// The distinct values, as JSON text.
    pub(super) values: BTreeSet<Box<str>>,
    pub(super) no_set: Option<UntrackedReason>,
    pub(super) range: Option<SeenRange>,
    /// The origins of the URLs, how many of the values are such URLs, and how many of those
    /// `url_in` accepts.
    pub(super) origins: BTreeSet<Box<str>>,
    pub(super) urls: [u64; 2],
    pub(super) fields: BTreeMap<Box<str>, Self>,
    /// Fields or elements are not tracked, because a limit was reached or a payload omits them.
    pub(super) is_cut: bool,
    pub(super) elements: Option<Box<Self>>,
    /// Only on the root: some calls' values are unknown, so no argument is treated as mandatory.
    pub(super) has_unread_calls: bool,
}

impl SeenArgument {
    /// Records the arguments of a call. `None` counts as an empty object.
    pub(super) fn add_arguments(
        &mut self,
        arguments: Option<Value<'_>>,
        room: &mut LearningBudget,
    ) {
        match arguments {
            Some(arguments) => self.add(arguments, 0, room),
            None => (self.count, self.objects) = (self.count + 1, self.objects + 1),
        }
    }

    pub(super) const fn add_unread(&mut self) {
        self.has_unread_calls = true;
    }

    fn add(&mut self, value: Value<'_>, depth: usize, room: &mut LearningBudget) {
        match value.kind() {
            Kind::Null => return,
            Kind::Bool => self.add_scalar(value),
            Kind::Number => self.add_number(value),
            Kind::String => self.add_string(value, room),
            Kind::Object if is_omitted(value) => {
                self.objects += 1;
                self.is_cut = true;
            }
            Kind::Object => {
                self.objects += 1;
                value.entries().for_each(|field| self.add_field(field, depth, room));
            }
            Kind::Array => {
                self.arrays += 1;
                value.elements().for_each(|element| self.add_element(element, depth, room));
            }
        }
        self.count += 1;
    }

    fn add_scalar(&mut self, value: Value<'_>) {
        let raw = value.raw();
        if self.no_set.is_some() || self.values.contains(raw) {
            return;
        }
        if raw.len() > VALUE_BYTES_MAX {
            self.give_up_set(UntrackedReason::Long);
        } else if self.values.len() == VALUES_MAX {
            self.give_up_set(UntrackedReason::Many);
        } else {
            self.values.insert(raw.into());
        }
    }

    fn give_up_set(&mut self, why: UntrackedReason) {
        (self.no_set, self.values) = (Some(why), BTreeSet::new());
    }

    fn add_number(&mut self, value: Value<'_>) {
        let number = if value.is_exact_number() { value.raw().parse::<f64>().ok() } else { None };
        let Some(number) = number else {
            return self.give_up_set(UntrackedReason::Ambiguous);
        };
        self.numbers += 1;
        self.add_scalar(value);
        let range = self.range.get_or_insert(SeenRange {
            least: number,
            greatest: number,
            has_fractions: false,
        });
        (range.least, range.greatest) = (range.least.min(number), range.greatest.max(number));
        range.has_fractions |= value.raw().contains(['.', 'e', 'E']);
    }

    fn add_string(&mut self, value: Value<'_>, room: &mut LearningBudget) {
        let [urls, accepted] = &mut self.urls;
        if *urls == self.count
            && let Some(text) = value.as_str()
            && let Some(origin) = urls::origin(&text)
            && (self.origins.contains(origin) || self.origins.len() < ORIGINS_MAX)
        {
            if !self.origins.contains(origin) {
                self.origins.insert(origin.into());
            }
            *accepted += u64::from(*accepted == *urls && room.origins.accepts(origin, value));
            *urls += 1;
        }
        self.strings += 1;
        self.add_scalar(value);
    }

    fn add_field(
        &mut self,
        field: (Value<'_>, Value<'_>),
        depth: usize,
        room: &mut LearningBudget,
    ) {
        let (key, value) = field;
        let key = key.as_str().unwrap_or_default();
        if !self.is_cut && !self.fields.contains_key(&*key) {
            let fits =
                depth < DEPTH_MAX && self.fields.len() < FIELDS_MAX && key.len() <= KEY_BYTES_MAX;
            match fits.then(|| room.new_place()).flatten() {
                Some(place) => drop(self.fields.insert((&*key).into(), place)),
                None => self.cut(room),
            }
        }
        if let Some(field) = self.fields.get_mut(&*key) {
            field.add(value, depth + 1, room);
        }
    }

    fn add_element(&mut self, value: Value<'_>, depth: usize, room: &mut LearningBudget) {
        if !self.is_cut && self.elements.is_none() {
            self.elements = (depth < DEPTH_MAX).then(|| room.new_place()).flatten().map(Box::new);
            self.is_cut = self.elements.is_none();
        }
        if let Some(elements) = &mut self.elements {
            elements.add(value, depth + 1, room);
        }
    }

    /// Stops tracking all fields and elements. An untracked field may differ from a tracked one
    /// only in case, and a condition on the tracked field would then deny the call.
    fn cut(&mut self, room: &mut LearningBudget) {
        room.places = room.places.min(PLACES_MAX).saturating_sub(self.places_below());
        (self.is_cut, self.fields, self.elements) = (true, BTreeMap::new(), None);
    }

    fn places_below(&self) -> usize {
        let below = self.fields.values().chain(self.elements.as_deref());
        below.map(|one| one.places_below() + 1).sum()
    }
}
