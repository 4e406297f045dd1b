//! The inputs of a decision besides the call: the caller's name, groups and claims, and the time.
//!
//! An input that is not known makes its conditions indeterminate. A policy selects the inputs that
//! it needs, and is evaluated on exactly those, so that a record of them repeats the decision.

mod time;

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::time::LocalTime;
pub(crate) use self::time::{WEEKDAYS, minute_of_day, time_zone};
use crate::detect::DetectorSet;
use crate::edition::ConditionEdition;
use crate::json::{Json, Kind, ProfileLimits, Value, parse, push_quoted};
use crate::limits::USED_CLAIMS_BYTES;

/// What is known about the caller and the time. `None` means unknown.
#[derive(Clone, Debug, Default)]
pub struct CallInputs {
    /// The owner of the grant.
    pub name: Option<String>,
    pub groups: Option<Vec<String>>,
    pub claims: Option<CallerClaims>,
    pub time: Option<LocalTime>,
    /// Depends on the cluster's version at the time of the call.
    pub edition: ConditionEdition,
    /// Only for offline tests: whether each external check allows the call.
    pub decisions: Vec<(String, bool)>,
    /// Detectors that cannot match anywhere in this call's arguments, so that they need not search.
    pub ruled_out: DetectorSet,
}

/// Claims about the caller, as a JSON object.
#[derive(Clone)]
pub struct CallerClaims(Arc<Json>);

impl core::fmt::Debug for CallerClaims {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("CallerClaims(..)")
    }
}

impl CallerClaims {
    /// `None` unless the text is an object in strict JSON.
    pub fn parse(text: String) -> Option<Self> {
        let json = parse(text, &ProfileLimits::CALL).ok()?;
        (json.root().kind() == Kind::Object).then(|| Self(Arc::new(json)))
    }

    /// The claims with these names, whose JSON `value_of` returns. A claim stays unknown if it is
    /// not strict JSON, or does not fit into [`USED_CLAIMS_BYTES`] after those before it.
    #[expect(clippy::missing_panics_doc, reason = "it parses a text that it has parsed before")]
    pub fn select(names: &BTreeSet<&str>, value_of: &dyn Fn(&str) -> Option<String>) -> Self {
        let mut members = String::new();
        for name in names {
            let Some(value) = value_of(name) else {
                continue;
            };
            let mut more = members.clone();
            more.extend((!more.is_empty()).then_some(','));
            push_quoted(&mut more, name);
            more.push(':');
            more.push_str(&value);
            let object = format!("{{{more}}}");
            if object.len() <= USED_CLAIMS_BYTES && Self::parse(object).is_some() {
                members = more;
            }
        }
        Self::parse(format!("{{{members}}}")).expect("the members were parsed as they were added")
    }

    pub(crate) fn root(&self) -> Value<'_> {
        self.0.root()
    }

    /// The exact text that the audit log commits to.
    pub fn text(&self) -> &str {
        self.0.text()
    }
}

impl CallInputs {
    /// The decision that a test gives for an external check.
    pub fn decision_of(&self, check: &str) -> Option<bool> {
        self.decisions.iter().find_map(|(name, allows)| (name == check).then_some(*allows))
    }

    /// The same inputs, for a call whose arguments have no candidate of these detectors.
    pub fn ruling_out(&self, ruled_out: DetectorSet) -> Cow<'_, Self> {
        if ruled_out == self.ruled_out {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self { ruled_out, ..self.clone() })
    }

    /// No input is known.
    pub const UNKNOWN: &'static Self = Self::unknown(ConditionEdition::Fourth);

    /// Nothing is known about the caller or the time.
    pub const fn unknown(edition: ConditionEdition) -> &'static Self {
        const fn only(edition: ConditionEdition) -> CallInputs {
            CallInputs {
                name: None,
                groups: None,
                claims: None,
                time: None,
                edition,
                decisions: Vec::new(),
                ruled_out: DetectorSet::EMPTY,
            }
        }
        static FIRST: CallInputs = only(ConditionEdition::First);
        static SECOND: CallInputs = only(ConditionEdition::Second);
        static THIRD: CallInputs = only(ConditionEdition::Third);
        static FOURTH: CallInputs = only(ConditionEdition::Fourth);
        match edition {
            ConditionEdition::First => &FIRST,
            ConditionEdition::Second => &SECOND,
            ConditionEdition::Third => &THIRD,
            ConditionEdition::Fourth => &FOURTH,
        }
    }
}
