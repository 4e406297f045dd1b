//! Sets of known values: the commands that change them, their audit records, and admission's check.

pub(crate) mod table;

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use tollbook_audit::actions::{AdminAction, ObjectKind};
use tollbook_audit::hex;

pub use self::table::KnownValue;
use crate::apply_helpers::{CommandStepResult, DONE, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::describe::BaselineObject;
use crate::audit::describe::{self, DescribedFields};
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{
    CallId, Command, GrantId, HolderKey, KnownCommand, Label, Micros, PolicyDigest, RELEASE_1_1,
    SealedValues, SetHolder, ValueFingerprint, ValueHash, ValueSource, ValueUse,
};
use crate::effects::{Bound, CommandResult};
use crate::known::table::KnownTables;
use crate::rows::Grant;
use crate::{GATEWAY_ACTOR, State, limits};

/// As many hashes as fit in one field of a record.
const HASHES_PER_RECORD: usize = 15;

impl KnownTables {
    fn holder_key_put(
        &mut self,
        entry: &mut Entry,
        holder: SetHolder,
        key: HolderKey,
    ) -> CommandStepResult {
        if self.holder_key(holder).is_some() {
            return Ok(UNCHANGED);
        }
        self.insert_key(entry, holder, key);
        Ok(DONE)
    }

    fn value_fields(
        &self,
        holder: SetHolder,
        value: &KnownValue,
        hashes: &[ValueHash],
    ) -> DescribedFields {
        Vec::from([
            ("kind", value.kind.to_string()),
            ("source", value.source.name().into()),
            ("call", value.source.call().as_ref().map(text::call).unwrap_or_default()),
            ("expires", describe::time(value.until)),
            ("key", self.holder_key(holder).map(|key| hex(&key.id)).unwrap_or_default()),
            ("values", hash_list(hashes)),
        ])
    }

    /// The commands that recreate the sets of the holders that a restore keeps.
    #[must_use]
    pub fn restore_commands(&self, actor: &str, keeps: impl Fn(SetHolder) -> bool) -> Vec<Command> {
        let full =
            |holder| KnownCommand::SuppliedRestore(holder, ValueFingerprint::all().collect());
        let mut commands = Vec::from_iter(self.erased_holders().map(full));
        for (holder, key) in self.holder_keys() {
            commands.push(KnownCommand::KeyPut(holder, key));
            commands.push(KnownCommand::SuppliedRestore(holder, self.supplied(holder).collect()));
            if keeps(holder) {
                for (set, values) in self.sets_of(holder) {
                    let mut values = Vec::from_iter(values.iter());
                    values.sort_by_key(|(_, value)| value.added);
                    let groups = values.chunk_by(|one, two| one.1.has_terms_of(two.1));
                    commands.extend(
                        groups.flat_map(|group| group.chunks(limits::VALUES_PUT)).filter_map(
                            |group| {
                                let (_, first) = group.first()?;
                                let values = SealedValues {
                                    holder,
                                    key: key.id,
                                    set: set.clone(),
                                    kind: first.kind.clone(),
                                    until: first.until,
                                    max: u32::MAX,
                                    values: group
                                        .iter()
                                        .map(|(hash, it)| (**hash, it.sealed.clone()))
                                        .collect(),
                                };
                                Some(KnownCommand::Add {
                                    actor: actor.into(),
                                    source: first.source,
                                    values,
                                })
                            },
                        ),
                    );
                }
            }
        }
        commands.into_iter().map(Command::from).collect()
    }
}

impl State {
    /// The grants and parts that use a holder's sets. Some may have ended.
    pub fn grants_of_holder(&self, holder: SetHolder) -> impl Iterator<Item = &Grant> {
        let all = (holder, GrantId([0; 12]))..=(holder, GrantId([u8::MAX; 12]));
        self.directory.by_holder.range(all).filter_map(|(_, id)| self.grants.get(id))
    }

    /// The number of values that a set with this `max` can still take from a source. Results get
    /// only the first half of the room, so that a server cannot crowd out approvals.
    #[must_use]
    pub fn room_in_set(
        &self,
        holder: SetHolder,
        set: &str,
        max: u32,
        source: ValueSource,
    ) -> usize {
        let is_learned = matches!(source, ValueSource::Result(_));
        let max = (max as usize).min(self.limit(Bound::SetValues).max);
        let of_set = if is_learned { max.div_ceil(2) } else { max };
        let in_all = self.limit(if is_learned { Bound::LearnedValues } else { Bound::KnownValues });
        let room = of_set.saturating_sub(self.known.values_of(holder, set).len());
        room.min(in_all.max.saturating_sub(self.known.count))
    }

    pub(crate) fn known_command(
        &mut self,
        entry: &mut Entry,
        command: KnownCommand,
    ) -> CommandStepResult {
        match command {
            KnownCommand::KeyPut(holder, key) => self.known.holder_key_put(entry, holder, key),
            KnownCommand::Add { actor, source, values } => {
                self.values_add(entry, &actor, source, values)
            }
            KnownCommand::Remove { actor, holder, set, values, fingerprints } => {
                within("values", values.len().max(fingerprints.len()), limits::VALUES_PUT)?;
                self.known.supply(entry, holder, &fingerprints);
                Ok(self.remove_values(entry, &actor, holder, &set, values))
            }
            KnownCommand::Learn { grant, call, policy, values, fingerprints } => {
                self.learn(entry, grant, call, policy, values, &fingerprints)
            }
            KnownCommand::Decide(review) => self.review_call(entry, review, None),
            KnownCommand::SuppliedReset { actor, holder } => {
                if self.known.holder_key(holder).is_none() && !self.known.has_supplied(holder) {
                    return Err(CommandResult::NotFound);
                }
                let fields = (
                    describe::single(
                        "filter_percent",
                        self.known.supplied_percent(holder).to_string(),
                    ),
                    Vec::new(),
                );
                self.known.clear_supplied(entry, holder);
                let event = AdminEvent {
                    actor: &actor,
                    action: AdminAction::SetReset,
                    target: &holder.target(),
                    name: "",
                };
                self.described_record(entry, event, &fields);
                Ok(DONE)
            }
            KnownCommand::SuppliedRestore(holder, fingerprints) => {
                if self.version() >= RELEASE_1_1 {
                    self.known.set_bits(entry, holder, fingerprints.into_iter());
                } else {
                    self.known.supply(entry, holder, &fingerprints);
                }
                Ok(DONE)
            }
        }
    }

    /// Whether the holder exists, and is not a removed user.
    fn holder_exists(&self, holder: SetHolder) -> bool {
        match holder {
            SetHolder::Shared => true,
            SetHolder::Marks => false,
            SetHolder::User(id) => {
                self.directory.get(&id).is_some_and(|user| !user.names.is_empty())
            }
            SetHolder::Grant(id) => self.grants.get(&id).is_some(),
        }
    }

    /// `Stale`: the holder's key was erased after the values were encrypted.
    pub(crate) fn check_values(&self, new: &SealedValues) -> Result<(), CommandResult> {
        within("values", new.values.len(), limits::VALUES_PUT)?;
        within("set", new.set.len().max(new.kind.len()), limits::NAME_BYTES)?;
        let longest = new.values.iter().map(|(_, sealed)| sealed.len()).max();
        within("value", longest.unwrap_or(0), limits::SEALED_VALUE_BYTES)?;
        if !self.holder_exists(new.holder) {
            return Err(CommandResult::NotFound);
        }
        let key = self.known.holder_key(new.holder).filter(|key| key.id == new.key);
        key.map(drop).ok_or(CommandResult::Stale)
    }

    fn values_add(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        source: ValueSource,
        new: SealedValues,
    ) -> CommandStepResult {
        self.check_values(&new)?;
        let stored = self.known.values_of(new.holder, &new.set);
        let more = new.values.iter().filter(|(hash, _)| !stored.contains_key(hash)).count();
        self.check_room(Bound::KnownValues, more)?;
        if more > self.room_in_set(new.holder, &new.set, new.max, ValueSource::Administrator) {
            return Err(self.full(Bound::SetValues));
        }
        Ok(self.store_values(entry, actor, source, new))
    }

    fn learn(
        &mut self,
        entry: &mut Entry,
        id: GrantId,
        call: CallId,
        policy: PolicyDigest,
        mut new: SealedValues,
        fingerprints: &[ValueFingerprint],
    ) -> CommandStepResult {
        self.check_values(&new)?;
        let grant = self.grants.get(&id).filter(|grant| {
            grant.revoked_at.is_none()
                && self.lock_on(grant.server, Some(&id), None, entry.t).is_none()
        });
        let active = grant.and_then(|grant| self.policies.get(grant.policy.as_ref()?));
        if active.map(|it| it.digest) != Some(policy)
            || self.directory.holder_of(&id) != Some(new.holder)
        {
            return Err(CommandResult::Stale);
        }
        let mut fingerprints = fingerprints.iter();
        new.values.retain(|_| {
            fingerprints.next().is_some_and(|it| !self.known.is_supplied(new.holder, *it))
        });
        Ok(self.add_new_values(entry, GATEWAY_ACTOR, ValueSource::Result(call), new))
    }

    /// Adds those of the checked values that are new, as far as there is room.
    pub(crate) fn add_new_values(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        source: ValueSource,
        mut new: SealedValues,
    ) -> CommandResult {
        new.values.retain(|(hash, _)| !self.known.contains(new.holder, &new.set, hash, entry.t));
        new.values.truncate(self.room_in_set(new.holder, &new.set, new.max, source));
        self.store_values(entry, actor, source, new)
    }

    fn store_values(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        source: ValueSource,
        new: SealedValues,
    ) -> CommandResult {
        let SealedValues { holder, set, kind, until, values, .. } = new;
        let until = until.map(|until| Micros(until.0.min(limits::TIME_US_MAX)));
        let terms = KnownValue { kind, source, added: entry.t, until, sealed: Vec::new() };
        let hashes = Vec::from_iter(values.iter().map(|(hash, _)| *hash));
        for (hash, sealed) in values {
            let value = KnownValue { sealed, ..terms.clone() };
            self.known.insert(entry, (holder, set.clone(), hash), value);
        }
        for hashes in hashes.chunks(HASHES_PER_RECORD) {
            let fields = (Vec::new(), self.known.value_fields(holder, &terms, hashes));
            let event = AdminEvent {
                actor,
                action: AdminAction::SetAdd,
                target: &holder.target(),
                name: &set,
            };
            self.described_record(entry, event, &fields);
        }
        if hashes.is_empty() { UNCHANGED } else { DONE }
    }

    fn remove_values(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        holder: SetHolder,
        set: &Label,
        mut values: Vec<ValueHash>,
    ) -> CommandResult {
        values.retain(|hash| self.known.remove(entry, &(holder, set.clone(), *hash)));
        for hashes in values.chunks(HASHES_PER_RECORD) {
            let fields = (describe::single("values", hash_list(hashes)), Vec::new());
            let target = &holder.target();
            let event = AdminEvent { actor, action: AdminAction::SetRemove, target, name: set };
            self.described_record(entry, event, &fields);
        }
        if values.is_empty() { UNCHANGED } else { DONE }
    }

    /// Deletes the sets with some names, of every holder.
    pub(crate) fn delete_sets_where(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        is_deleted: impl Fn(&str) -> bool,
    ) {
        let sets = self.known.set_names().filter(|(_, set)| is_deleted(set));
        for (holder, set) in Vec::from_iter(sets.cloned()) {
            let values = self.known.values_of(holder, &set).keys().copied().collect();
            self.remove_values(entry, actor, holder, &set, values);
        }
    }

    /// Writes one baseline record, for the first values from `from` on. Returns the next value.
    pub(crate) fn describe_values(
        &self,
        entry: &mut Entry,
        from: &(SetHolder, Label, ValueHash),
    ) -> Option<(SetHolder, Label, ValueHash)> {
        let mut all = self.known.starting_at(from).peekable();
        let ((holder, set, hash), first) = all.next()?;
        let mut hashes = Vec::from([hash]);
        while hashes.len() < HASHES_PER_RECORD
            && let Some(((.., hash), _)) =
                all.next_if(|(id, it)| (id.0, &id.1) == (holder, &set) && it.has_terms_of(first))
        {
            hashes.push(hash);
        }
        let object =
            BaselineObject { kind: ObjectKind::Set.name(), target: &holder.target(), name: &set };
        self.describe(entry, object, 0, &self.known.value_fields(holder, first, &hashes));
        all.next().map(|(id, _)| id)
    }

    /// Deletes all of a holder's values. The key stays, so that earlier calls can be rechecked.
    pub(crate) fn clear_sets(&mut self, entry: &mut Entry, actor: &str, holder: SetHolder) {
        let count = self.known.clear(entry, holder);
        if count > 0 {
            let fields = (describe::single("count", count.to_string()), Vec::new());
            let event = AdminEvent {
                actor,
                action: AdminAction::SetClear,
                target: &holder.target(),
                name: "",
            };
            self.described_record(entry, event, &fields);
        }
    }

    /// Deletes the key of a user's values. The filter of supplied values cannot be read without it,
    /// so it is filled: what the user's agents have supplied must not become known.
    pub(crate) fn erase_value_key(&mut self, entry: &mut Entry, holder: SetHolder) {
        let stays_restricted = self.version() >= RELEASE_1_1
            && self.holder_exists(holder)
            && self.known.has_supplied(holder);
        self.known.erase(entry, holder);
        if stays_restricted {
            self.known.set_bits(entry, holder, ValueFingerprint::all());
        }
    }

    /// Whether the values and the key that an intent relies on are still stored.
    pub(crate) fn is_use_current(&self, grant: &GrantId, used: &ValueUse, now: Micros) -> bool {
        let own = self.directory.holder_of(grant);
        let is_known = |(holder, set, hash): &(SetHolder, Label, ValueHash)| {
            (*holder == SetHolder::Shared || Some(*holder) == own)
                && self.known.contains(*holder, set, hash, now)
        };
        let key = || Some(self.known.holder_key(own?)?.id);
        used.known.iter().all(is_known)
            && used.supplied.as_ref().is_none_or(|(id, _)| key() == Some(*id))
    }

    /// Runs in the entry that admits the calls, and so before any server can echo their values.
    pub(crate) fn note_supplied(&mut self, entry: &mut Entry, grant: &GrantId, used: &ValueUse) {
        if let Some((_, fingerprints)) = &used.supplied
            && let Some(holder) = self.directory.holder_of(grant)
        {
            self.known.supply(entry, holder, fingerprints);
        }
    }
}

fn hash_list(hashes: &[ValueHash]) -> String {
    Vec::from_iter(hashes.iter().map(|hash| hex(&hash.0))).join(" ")
}
