//! Rebuilds the sets of known values from their records, and looks a call's values up in them.

use std::collections::{HashMap, HashSet};
use std::fmt;

use serde::Deserialize;

use tollbook_audit::actions::AdminAction;
use tollbook_audit::commitment::{value_hash, value_key_id};
use tollbook_audit::dir::LogOutline;
use tollbook_audit::read::RecordKind;
use tollbook_audit::{unhex, unhex_all};
use tollbook_policy::{SetDefinition, ValueTest};

use super::records::parse;
use super::report::UncheckedReason;
use crate::history::{HistoryError, RecordedChange, micros_of};

/// If the records name more values than this, the sets are not rebuilt.
const VALUES_MAX: usize = 1 << 24;
/// The holder of the shared sets.
const SHARED: &str = "shared";

/// A value's hash, or a key's ID.
pub(super) type ShortHash = [u8; 16];

/// The values of one `set_add` or baseline record.
#[derive(Debug)]
pub(super) struct AddedValues<'a> {
    pub(super) holder: &'a str,
    pub(super) set: &'a str,
    pub(super) kind: &'a str,
    key: Option<ShortHash>,
    pub(super) until: u64,
    pub(super) hashes: Vec<ShortHash>,
}

impl<'a> AddedValues<'a> {
    pub(super) fn of(change: &'a RecordedChange) -> Self {
        Self::read(&change.target, &change.name, |name| change.value(name))
    }

    fn read(holder: &'a str, set: &'a str, field: impl Fn(&str) -> Option<&'a str>) -> Self {
        Self {
            holder,
            set,
            kind: field("kind").unwrap_or_default(),
            key: hashes(field("key")).next(),
            until: field("expires").map_or(u64::MAX, |time| micros_of(time).unwrap_or(0)),
            hashes: hashes(field("values")).collect(),
        }
    }
}

fn hashes(list: Option<&str>) -> impl Iterator<Item = ShortHash> {
    let texts = list.unwrap_or_default().split(' ');
    texts.filter_map(|text| unhex_all(text)?.try_into().ok())
}

/// Whether a value is known. The variants are ordered from yes to no.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValueStatus {
    Known,
    Uncertain(UncheckedReason),
    /// The record with this index added it without a valid source, so it counts as unknown.
    InvalidSource(u64),
    Unknown,
}

#[derive(Debug, Default)]
struct RebuiltSet {
    /// The ID of the key of its hashes. A holder's key changes only when their sets are empty.
    key: Option<ShortHash>,
    /// Each value's expiry, and its status until then.
    values: HashMap<ShortHash, (u64, ValueStatus)>,
}

#[derive(Default)]
pub(super) struct SetLedger {
    /// By holder and name.
    sets: HashMap<String, HashMap<String, RebuiltSet>>,
    /// The name of each set that has had values, and whether it is shared.
    names: HashSet<(bool, String)>,
    /// By their IDs, which are computed here. So a key is used only if a signed record names it.
    keys: HashMap<ShortHash, [u8; 32]>,
    /// Before this index, a set may have had values that no record shows.
    complete_from: Option<u64>,
    /// The export is partial, and so may lack removals, or it has too many values.
    is_disabled: bool,
}

impl fmt::Debug for SetLedger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SetLedger").finish_non_exhaustive()
    }
}

impl SetLedger {
    /// Takes the keys from a line of the payload file.
    pub(super) fn add_keys(&mut self, keys: &[String]) {
        let room = VALUES_MAX.saturating_sub(self.keys.len());
        let keys = keys.iter().filter_map(|key| unhex(key)).take(room);
        self.keys.extend(keys.map(|key| (value_key_id(&key), key)));
    }

    pub(super) fn key_of(&self, added: &AddedValues<'_>) -> Option<&[u8; 32]> {
        self.key(added.key)
    }

    pub(super) fn key(&self, id: Option<ShortHash>) -> Option<&[u8; 32]> {
        self.keys.get(&id?)
    }

    /// Whether the records begin with the log's first one.
    pub(super) fn is_from_the_start(&self) -> bool {
        self.complete_from == Some(0)
    }

    pub(super) fn add(&mut self, added: &AddedValues<'_>, status: ValueStatus) {
        if self.is_disabled || added.hashes.is_empty() {
            return;
        }
        self.names.insert((added.holder == SHARED, added.set.to_owned()));
        let sets = self.sets.entry(added.holder.to_owned()).or_default();
        let set = sets.entry(added.set.to_owned()).or_default();
        set.key = added.key;
        set.values.extend(added.hashes.iter().map(|hash| (*hash, (added.until, status))));
    }

    /// Follows a `set_remove` record.
    pub(super) fn remove(&mut self, change: &RecordedChange) {
        let sets = self.sets.get_mut(&change.target);
        if let Some(set) = sets.and_then(|sets| sets.get_mut(&change.name)) {
            // An entry stays, because it proves the value's absence even after a prune.
            let removed = hashes(change.value("values"));
            set.values.extend(removed.map(|hash| (hash, (0, ValueStatus::Unknown))));
        }
    }

    pub(super) fn clear(&mut self, holder: &str) {
        self.sets.remove(holder);
    }

    /// The status of a test's least known value, at this index and time. `holder` is `None` if the
    /// records do not say whose sets the grant uses.
    pub(super) fn status(
        &self,
        test: &ValueTest,
        holder: Option<&str>,
        at: (u64, u64),
    ) -> ValueStatus {
        let in_any_set =
            |value: &str| test.sets.iter().map(|set| self.look_up(holder, set, value, at)).min();
        let each = test.values.iter().map(|value| value.normal.as_deref().and_then(in_any_set));
        let each = each.map(|status| status.unwrap_or(ValueStatus::Unknown));
        each.max().unwrap_or(ValueStatus::Known)
    }

    /// Whether the records so far have shown a set of this name.
    pub(super) fn has_had(&self, set: &SetDefinition) -> bool {
        self.names.contains(&(set.is_shared, set.name.clone()))
    }

    pub(super) fn look_up(
        &self,
        holder: Option<&str>,
        set: &SetDefinition,
        value: &str,
        position: (u64, u64),
    ) -> ValueStatus {
        let (index, t) = position;
        let Some(holder) = set.is_shared.then_some(SHARED).or(holder) else {
            return ValueStatus::Uncertain(UncheckedReason::Grant);
        };
        if let Some(rebuilt) = self.sets.get(holder).and_then(|sets| sets.get(&set.name)) {
            let Some(key) = rebuilt.key.and_then(|id| self.keys.get(&id)) else {
                return ValueStatus::Uncertain(UncheckedReason::SetKey);
            };
            match rebuilt.values.get(&value_hash(key, set.kind.name(), value)) {
                Some((until, status)) if t < *until => return *status,
                Some(_) => return ValueStatus::Unknown,
                None => {}
            }
        }
        if !self.is_disabled && self.complete_from.is_some_and(|from| from <= index) {
            ValueStatus::Unknown
        } else {
            ValueStatus::Uncertain(UncheckedReason::SetRecords)
        }
    }
}

#[derive(Deserialize)]
struct CheckedBaseline {
    object: String,
    target: String,
    name: String,
    #[serde(default)]
    fields: Vec<(String, String)>,
}

/// The first pass over the records. After a prune, a value that a baseline has, and that no record
/// before it adds, has been in its set since the first record.
#[derive(Debug, Default)]
pub(super) struct SetSurvey {
    /// The sets at the first record.
    pub(super) ledger: SetLedger,
    /// The calls that additions name as their source.
    pub(super) source_calls: HashSet<String>,
    /// By holder and set: the values that were added before the first whole baseline ended.
    added: HashMap<(String, String), HashSet<ShortHash>>,
    has_baseline_begun: bool,
    values: usize,
}

impl SetSurvey {
    pub(super) fn new(log: LogOutline) -> Self {
        let ledger = SetLedger {
            complete_from: (log.first_record == 0).then_some(0),
            is_disabled: log.is_partial,
            ..SetLedger::default()
        };
        Self { ledger, ..Self::default() }
    }

    pub(super) fn note(&mut self, index: u64, record: &[u8]) -> Result<(), HistoryError> {
        if self.ledger.is_disabled {
            return Ok(());
        }
        if RecordKind::Admin.is_of(record) {
            self.change(RecordedChange::parse(index, record)?);
        } else if self.ledger.complete_from.is_none() && RecordKind::Baseline.is_of(record) {
            self.baseline(index, &parse(index, record)?);
        }
        if self.values > VALUES_MAX {
            *self = Self::default();
            self.ledger.is_disabled = true;
        }
        Ok(())
    }

    fn change(&mut self, change: RecordedChange) {
        let values = Vec::from_iter(hashes(change.value("values")));
        self.values += values.len();
        if change.action() == AdminAction::SetAdd && !values.is_empty() {
            self.source_calls.extend(change.value("call").map(String::from));
            if self.ledger.complete_from.is_none() {
                self.added.entry((change.target, change.name)).or_default().extend(values);
            }
        }
    }

    fn baseline(&mut self, index: u64, record: &CheckedBaseline) {
        match &*record.object {
            "begin" => self.has_baseline_begun = true,
            "end" if self.has_baseline_begun => self.ledger.complete_from = Some(index),
            "set" => {
                let mut old = AddedValues::read(&record.target, &record.name, |name| {
                    let field = record.fields.iter().find(|(known, _)| known == name);
                    field.map(|(_, value)| &**value).filter(|value| !value.is_empty())
                });
                if let Some(new) = self.added.get(&(record.target.clone(), record.name.clone())) {
                    old.hashes.retain(|hash| !new.contains(hash));
                }
                self.values += old.hashes.len();
                self.ledger.add(&old, ValueStatus::Known);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use tollbook_audit::hex;
    use tollbook_policy::ValueKind;

    use super::*;

    #[test]
    fn a_baseline_proves_old_values_before_it_and_absence_only_after_it() {
        let key = [1; 32];
        let [old, new] = ["old", "new"].map(|value| hex(&value_hash(&key, "id", value)));
        let both = json!([["key", hex(&value_key_id(&key))], ["values", format!("{old} {new}")]]);
        let mut survey = SetSurvey::default();
        for (index, kind, what, fields) in [
            (10, "baseline", "end", json!([])),
            (20, "admin", "set_add", json!([["values", "", new]])),
            (30, "baseline", "begin", json!([])),
            (31, "baseline", "set", both),
            (32, "baseline", "end", json!([])),
        ] {
            let record = format!(
                r#"{{"v":2,"k":"{kind}","t":1,"actor":"a","action":"{what}","object":"{what}",
                "target":"shared","name":"ids","revision":0,"fields":{fields}}}"#
            );
            survey.note(index, record.as_bytes()).unwrap();
        }
        survey.ledger.add_keys(&[hex(&key)]);
        let set = SetDefinition {
            name: "ids".into(),
            kind: ValueKind::Id,
            is_shared: true,
            expires_seconds: 1,
            max: 1,
        };
        let status = |value, index| survey.ledger.look_up(None, &set, value, (index, 1));
        let uncertain = ValueStatus::Uncertain(UncheckedReason::SetRecords);
        assert_eq!(status("old", 15), ValueStatus::Known);
        assert_eq!(status("new", 15), uncertain);
        assert_eq!(status("other", 15), uncertain);
        assert_eq!(status("other", 33), ValueStatus::Unknown);
    }
}
