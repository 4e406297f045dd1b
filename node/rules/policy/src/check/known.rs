//! Validates the fields for known values: `sets`, `not_known` and `remember`.

use alloc::format;
use alloc::vec::Vec;

use super::control::{duration_seconds, is_label};
use super::fields::{Checker, quoted};
use crate::constant::number;
use crate::finding::code;
use crate::json::{Kind, Value};
use crate::known::{SetDefinition, ValueKind};
use crate::limits::{LABEL_BYTES, SET_VALUES, SETS, TRUSTED_FIELDS};
use crate::model::{Predicate, TrustedField};
use crate::path::ARGUMENTS_ROOT;

const DAY_SECONDS: u32 = 86_400;
const DEFAULT_EXPIRY_SECONDS: u32 = 90 * DAY_SECONDS;

impl<'d> Checker<'d> {
    pub(super) fn declare_sets(&mut self, value: Value<'d>) {
        self.needs_known_values();
        if value.kind() != Kind::Object {
            return self.wrong_type(value, "`sets`", "an object of set names and their settings");
        }
        if value.len() > SETS {
            self.findings.error(code::SET, value, format!("a policy can have at most {SETS} sets"));
        }
        for (key, fields) in value.entries().take(SETS) {
            let name = key.as_str().unwrap_or_default();
            if !is_label(&name) {
                let message = format!(
                    "{} is not a valid set name: use 1 to {LABEL_BYTES} characters from \
                     `a-z 0-9 _ -`",
                    quoted(&name)
                );
                self.findings.error(code::SET, key, message);
            }
            let set = self.set(&name, fields);
            self.sets.insert(name.into_owned(), set);
        }
    }

    fn set(&mut self, name: &str, value: Value<'d>) -> Option<SetDefinition> {
        let [kind, shared, expires, max] =
            self.fields(value, "a set", ["kind", "shared", "expires", "max"])?;
        if value.get("kind").is_none() {
            self.missing(value, "a set", "kind");
        }
        let is_shared = self.flag(shared, "`shared`") == Some(true);
        if let Some(place) = expires.or(max)
            && is_shared
        {
            let message =
                "only administrators add to a shared set, so it has no `expires` or `max`";
            self.findings.error(code::SET, place, message.into());
        }
        let expires_seconds = expires.map_or(Some(DEFAULT_EXPIRY_SECONDS), |time| {
            let seconds = duration_seconds(time, 60..=3_650 * DAY_SECONDS);
            let fault = "`expires` must be a duration from \"1m\" to \"3650d\", such as \"90d\"";
            self.or_error(seconds, code::SET, time, fault)
        });
        let max = max.map_or(Some(SET_VALUES), |max| {
            let count = number(max).and_then(|it| u32::try_from(it.as_whole()?).ok());
            let fault = format!("`max` must be a whole number from 1 to {SET_VALUES}");
            self.or_error(count.filter(|it| (1..=SET_VALUES).contains(it)), code::SET, max, &fault)
        });
        let kinds = ValueKind::ALL.map(|kind| (kind.name(), kind));
        Some(SetDefinition {
            name: name.into(),
            kind: self.word(kind?, "`kind`", code::WORD, &kinds)?,
            is_shared,
            expires_seconds: expires_seconds?,
            max: max?,
        })
    }

    fn declared_set(&mut self, name: Value<'d>) -> Option<SetDefinition> {
        let text = self.text(name, "a set's name")?;
        let fault =
            format!("there is no set {}; declare it under `sets`, with its `kind`", quoted(&text));
        self.or_error(self.sets.get(&*text).cloned(), code::SET, name, &fault)?
    }

    /// The `value` of `not_known`: a set's name, or a list of names.
    pub(super) fn not_known(&mut self, value: Value<'d>) -> Option<Predicate> {
        let names = match value.kind() == Kind::Array {
            true => self.filled_list(value, "a `value`"),
            false => Vec::from([value]),
        };
        let mut sets = Vec::new();
        for name in names {
            let set = self.declared_set(name).filter(|set| !sets.contains(set));
            sets.extend(set);
        }
        let kind = sets.first()?.kind;
        let test =
            sets.iter().all(|set| set.kind == kind).then(|| Predicate::NotKnown(sets.into()));
        self.or_error(test, code::SET, value, "the sets of one condition must have the same `kind`")
    }

    pub(super) fn remember(&mut self, value: Value<'d>) -> Vec<TrustedField> {
        self.needs_known_values();
        let entries = self.list(value, "`remember`");
        if entries.len() > TRUSTED_FIELDS {
            let message = format!("`remember` can have at most {TRUSTED_FIELDS} entries");
            self.findings.error(code::SET, value, message);
        }
        let fields = entries.into_iter().filter_map(|it| self.trusted_field(it)).collect();
        self.path_root = ARGUMENTS_ROOT;
        fields
    }

    fn trusted_field(&mut self, value: Value<'d>) -> Option<TrustedField> {
        let what = "an entry of `remember`";
        let [set, rows, conditions, path, keys] =
            self.fields(value, what, ["set", "rows", "where", "field", "keys"])?;
        for name in ["set", "rows", "field"] {
            if value.get(name).is_none() {
                self.missing(value, what, name);
            }
        }
        let set = set.and_then(|name| {
            let set = Some(self.declared_set(name)?).filter(|set| !set.is_shared);
            self.or_error(set, code::SET, name, "results cannot add to a shared set; name another")
        });
        self.path_root = "result";
        let rows = rows.and_then(|rows| self.path(rows));
        self.path_root = "row";
        let mut filter = Vec::new();
        let mut owner_fields = Vec::new();
        for condition in conditions.map(|it| self.filled_list(it, "`where`")).unwrap_or_default() {
            if condition.get("op").is_some_and(|op| op.is_str("is_owner")) {
                let [path, _] =
                    self.fields(condition, "an `is_owner` condition", ["path", "op"])?;
                let path = path.and_then(|path| self.path(path)).filter(|path| !path.has_every());
                let fault = "`is_owner` needs the `path` of one field, such as `row.sender`";
                owner_fields.extend(self.or_error(path, code::SET, condition, fault));
            } else {
                filter.extend(self.condition(condition, false));
            }
        }
        Some(TrustedField {
            takes_keys: self.flag(keys, "`keys`") == Some(true),
            path: self.path(path?)?,
            set: set?,
            rows: rows?,
            filter,
            owner_fields,
        })
    }
}
