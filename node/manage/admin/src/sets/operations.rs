//! Turns the names and values in a request into commands, which hold only hashes and ciphertexts.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_api::{KnownSet, KnownValueInfo, SetAddition};
use tollbook_audit::hex;
use tollbook_base::times::time;
use tollbook_gate::known::{ValueKey, ValueKeyError};
use tollbook_policy::{ValueKind, is_label};
use tollbook_policy::{team_of_set, team_set};
use tollbook_state::command::{Command, KnownCommand, Micros, SetHolder, ValueHash, ValueSource};
use tollbook_state::{Bound, KnownValue, State, SystemLimit, limits};

use super::declared::DeclaredSets;
use crate::change::checks::shortened;
use crate::declarative::expiry::WantedExpiry;
use crate::declarative::plan::{ERRORS_MAX, error_at};
use crate::web::problem::AdminApiError;
use crate::{grants, users};

pub(super) const SET_LIMIT: SystemLimit =
    SystemLimit { bound: Bound::SetValues, max: limits::SET_VALUES };

/// A copy of a set's unexpired values, so that calls do not wait while they are decrypted.
pub(super) struct SetSnapshot {
    pub(super) holder: SetHolder,
    pub(super) name: String,
    pub(super) values: BTreeMap<ValueHash, KnownValue>,
}

/// A valid request to add values.
pub(super) struct CheckedAddition {
    pub(super) kind: ValueKind,
    pub(super) until: Option<Micros>,
    pub(super) values: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn invalid(why: impl Into<String>) -> AdminApiError {
    AdminApiError::Set(why.into())
}

/// A grant that has an owner uses the owner's sets.
pub(super) fn holder(
    state: &State,
    user: Option<&str>,
    grant: Option<&str>,
) -> Result<SetHolder, AdminApiError> {
    match (user, grant) {
        (None, None) => Ok(SetHolder::Shared),
        (Some(name), None) => match state.select_user(name) {
            Ok(user) => Ok(SetHolder::User(user.id)),
            Err(users) => Err(users::operations::not_selected(name, &users)),
        },
        (None, Some(name)) => {
            let grant = grants::operations::find(state, name)?;
            state.directory.holder_of(&grant.id).ok_or(AdminApiError::UsersMigrating)
        }
        (Some(_), Some(_)) => Err(invalid("give either a user or a grant, not both")),
    }
}

/// A team can leave its own name out of a set's.
pub(super) fn stored_name(team: Option<&str>, name: &str) -> String {
    match team {
        Some(team) if team_of_set(name).0.is_none() => team_set(team, name),
        _ => name.to_owned(),
    }
}

pub(super) fn check_name(name: &str) -> Result<(), AdminApiError> {
    let (team, own) = team_of_set(name);
    if is_label(own) && team.is_none_or(tollbook_state::is_team_name) {
        Ok(())
    } else {
        Err({
            invalid(format!(
                "`{}` is not a valid set name; use 1 to 32 characters from `a-z 0-9 _ -`",
                shortened(name)
            ))
        })
    }
}

pub(super) fn kind_named(name: &str) -> Result<ValueKind, AdminApiError> {
    ValueKind::named(name).ok_or_else(|| {
        let all = ValueKind::ALL.map(ValueKind::name).join("`, `");
        invalid(format!("`{}` is not a kind of value; use one of `{all}`", shortened(name)))
    })
}

pub(super) fn normal_form(kind: ValueKind, text: &str) -> Result<String, AdminApiError> {
    kind.normalize(text).ok_or_else(|| {
        let text = shortened(text);
        let name = kind.name();
        let expected = kind.expected();
        invalid(format!("`{text}` is not a value of the kind `{name}`; give {expected}"))
    })
}

/// Warns about the first URL with a path, which would seem to allow less than it does.
pub(super) fn path_warning<'v>(
    kind: ValueKind,
    mut texts: impl Iterator<Item = &'v String>,
) -> Option<String> {
    let has_path = |text: &str| text.replacen("://", "", 1).trim_end_matches('/').contains('/');
    let url = shortened(texts.find(|text| kind == ValueKind::Host && has_path(text))?);
    Some(format!("only the host of a URL such as `{url}` is stored, so all its paths are known"))
}

/// Audit records state an expiry in whole seconds.
pub(super) fn expiry(text: &str, now: Micros) -> Result<WantedExpiry, AdminApiError> {
    let mut expiry = WantedExpiry::read(Some(text), now)?;
    expiry.at.0 -= expiry.at.0 % 1_000_000;
    Ok(expiry)
}

impl SetSnapshot {
    pub(super) fn of(state: &State, holder: SetHolder, name: &str, now: Micros) -> Self {
        let active =
            state.known.values_of(holder, name).iter().filter(|(_, value)| value.is_active(now));
        let values = active.map(|(hash, value)| (*hash, value.clone())).collect();
        Self { holder, name: name.to_owned(), values }
    }

    /// The holder's sets that have unexpired values.
    pub(super) fn all(state: &State, holder: SetHolder, now: Micros) -> Vec<Self> {
        let all = state.known.sets_of(holder).map(|(name, _)| Self::of(state, holder, name, now));
        all.filter(|set| !set.values.is_empty()).collect()
    }

    pub(super) fn kinds(&self) -> BTreeSet<ValueKind> {
        self.values.values().filter_map(|it| ValueKind::named(&it.kind)).collect()
    }

    pub(super) fn decrypt(&self, key: Option<&ValueKey>) -> Result<KnownSet, AdminApiError> {
        let values = self.values.iter().map(|(hash, stored)| {
            Some(KnownValueInfo {
                id: hex(&hash.0),
                value: key?.decrypt(hash, &stored.sealed)?,
                kind: stored.kind.to_string(),
                source: stored.source.name().to_owned(),
                added: time(stored.added),
                expires: stored.until.map(time),
            })
        });
        let mut values = values.collect::<Option<Vec<_>>>().ok_or(ValueKeyError::Sealed)?;
        values.sort_by(|one, other| one.value.cmp(&other.value));
        Ok(KnownSet { name: self.name.clone(), values })
    }

    pub(super) fn check_addition(
        &self,
        declared: &DeclaredSets,
        asked: &SetAddition,
        now: Micros,
    ) -> Result<CheckedAddition, AdminApiError> {
        if asked.values.is_empty() {
            return Err(invalid("there are no values to add; give at least one"));
        } else if asked.values.len() > limits::SET_VALUES {
            return Err(AdminApiError::Full(SET_LIMIT));
        }
        let kind = self.kind_to_add(declared, asked.kind.as_deref())?;
        let until = asked.expires.as_deref().map(|text| {
            let future = Some(expiry(text, now)?.at).filter(|at| now < *at);
            future.ok_or_else(|| AdminApiError::Expires { found: shortened(text) })
        });
        let mut values = BTreeSet::new();
        let mut errors = Vec::new();
        for (at, text) in asked.values.iter().enumerate() {
            match normal_form(kind, text) {
                Ok(normal) => drop(values.insert(normal)),
                Err(_) if errors.len() == ERRORS_MAX => break,
                Err(why) => {
                    errors.push(error_at("value", &["values", &at.to_string()], why.to_string()));
                }
            }
        }
        if !errors.is_empty() {
            return Err(AdminApiError::SetValues(errors));
        }
        let unused =
            declared.missing(&self.name).map(|why| why + ", so its values have no effect yet");
        let warnings = unused.into_iter().chain(path_warning(kind, asked.values.iter())).collect();
        Ok(CheckedAddition { kind, until: until.transpose()?, values, warnings })
    }

    fn kind_to_add(
        &self,
        declared: &DeclaredSets,
        asked: Option<&str>,
    ) -> Result<ValueKind, AdminApiError> {
        let name = &self.name;
        let is_shared = self.holder == SetHolder::Shared;
        let asked = asked.map(kind_named).transpose()?;
        let kinds = declared.kinds(name, is_shared);
        let stored = self.kinds();
        if let Some(conflict) = declared.conflict(name, is_shared, asked) {
            let advice = match (kinds.is_empty(), is_shared) {
                (true, true) => "add `--user` or `--grant`",
                (true, false) => "leave out `--user` and `--grant`",
                (false, _) => "use that kind",
            };
            return Err(invalid(format!("nothing was added, because {conflict}; {advice}")));
        }
        let only =
            |all: &BTreeSet<ValueKind>| if all.len() == 1 { all.first().copied() } else { None };
        let of_values = only(&stored).filter(|kind| kinds.is_empty() || kinds.contains(kind));
        let kind = asked.or_else(|| only(&kinds)).or(of_values).ok_or_else(|| {
            let why = declared.missing(name).unwrap_or_else(|| {
                format!("policies declare the set `{name}` with different kinds")
            });
            invalid(format!("{why}; give the values' kind with `--kind`"))
        })?;
        // Configuration files give a shared set one kind.
        match stored.iter().find(|other| is_shared && **other != kind) {
            None => Ok(kind),
            Some(other) => Err(invalid(format!(
                "the shared set `{name}` has values of the kind `{}`; remove them first",
                other.name()
            ))),
        }
    }

    /// A policy's `max` does not bind administrators.
    pub(super) fn add(
        &self,
        actor: &str,
        key: &ValueKey,
        kind: ValueKind,
        until: Option<Micros>,
        values: &[String],
    ) -> Vec<Command> {
        let add = |values: &[String]| KnownCommand::Add {
            actor: actor.to_owned(),
            source: ValueSource::Administrator,
            values: key.seal(&self.name, kind, until, u32::MAX, values.iter().map(String::as_str)),
        };
        values.chunks(limits::VALUES_PUT).map(add).map(Command::from).collect()
    }

    /// The hashes under which the set has this text.
    pub(super) fn find(&self, key: &ValueKey, text: &str) -> Vec<ValueHash> {
        let hashes = ValueKind::ALL
            .into_iter()
            .filter_map(|kind| Some(key.hash(kind, &kind.normalize(text)?)));
        hashes.filter(|hash| self.values.contains_key(hash)).collect()
    }

    /// The commands have the values' fingerprints, so that no result adds the values again.
    pub(super) fn remove(&self, actor: &str, key: &ValueKey, hashes: &[ValueHash]) -> Vec<Command> {
        let fingerprint =
            |hash| {
                let stored = self.values.get(hash)?;
                if self.holder == SetHolder::Shared {
                    return None;
                }
                Some(key.fingerprint(
                    ValueKind::named(&stored.kind)?,
                    &key.decrypt(hash, &stored.sealed)?,
                ))
            };
        let commands = hashes.chunks(limits::VALUES_PUT).map(|hashes| KnownCommand::Remove {
            actor: actor.to_owned(),
            holder: self.holder,
            set: self.name.as_str().into(),
            values: hashes.to_vec(),
            fingerprints: hashes.iter().filter_map(fingerprint).collect(),
        });
        commands.map(Command::from).collect()
    }
}
