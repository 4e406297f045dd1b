//! Encrypted server credentials and their wrapped keys. The state can decrypt neither.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use tollbook_audit::actions::AdminAction;

use crate::audit::admin_records::AdminChange;
use crate::audit::describe::{self, BeforeAndAfter};
use crate::audit::entry::Entry;
use crate::cluster::genesis::too_large;
use crate::command::TeamObject;
use crate::command::{
    CHANGE_SETS, CredentialId, CredentialPut, GrantId, Micros, OAUTH_OPTIONS, RELEASE_1_1,
    RELEASE_1_2, Resealed, SetHolder, VaultCommand, VaultKeyPut, signing_key_name,
};
use crate::effects::{Bound, CommandResult, Rejection};
use crate::index::NameIndex;
use crate::rows::encoding::raw_key;
use crate::rows::oauth::is_oauth;
use crate::rows::{Credential, OptionalRow, Rows, VaultRow, row, table};
use crate::table::InlineTable;
use crate::topics::Topic;
use crate::users::names::UserKey;
use crate::{State, limits};

/// The owner that records show for a shared credential. No user has credentials under this name.
pub const SHARED: &str = "shared";

/// The owner's key, the credential's name, and the owner as spelled.
type CredentialName = (Option<UserKey>, String, Option<String>);

fn credential_name(owner: Option<&str>, name: &str) -> CredentialName {
    (owner.map(UserKey::of), name.into(), owner.map(Into::into))
}

/// All credentials and their indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CredentialTables {
    rows: Rows<row::Credential>,
    vault: OptionalRow<row::Vault>,
    names: InlineTable<CredentialName, CredentialId>,
    by_name: NameIndex<CredentialId>,
    /// `names` misses a row after a rename has merged two spellings of its owner.
    by_owner: NameIndex<CredentialId>,
    /// The usage of credentials that were not obtained by OAuth.
    pub(crate) set: Usage,
    /// The usage of credentials that were obtained by OAuth.
    pub(crate) oauth: Usage,
    /// The newest generation of the payload secret. Generations are never removed.
    payload_generation: Option<u32>,
}

table! {
    Credential: CredentialId => Credential, in credentials.rows;
    key: b"x" + raw_key;
    codec: value(|credential| credential.id);
    kind: Credential;
    archive: Private(|credential| Some(without_value(credential)));
    insert: |state, entry, _, credential| state.credentials.insert(entry, credential);
    topics: |state, id, changed| {
        changed.insert(Topic::Credential(*id));
        if let Some(stored) = state.credentials.get(id) {
            changed.insert(stored.owner.as_deref().map_or(Topic::SharedCredentials, Topic::owner));
        }
    };
}

table! {
    Vault: () => VaultRow, in credentials.vault;
    key: b"y" + raw_key;
    codec: value(|_| ());
    kind: Credential;
    archive: Private(|_| None);
    topics: |_, _, changed| changed.insert(Topic::Vault);
}

/// With its name, a restore can say which credential is lost.
fn without_value(credential: &Credential) -> Credential {
    let Credential { id, name, owner, version, set, actor, sealed: _ } = credential.clone();
    Credential { id, name, owner, version, set, actor, sealed: Vec::new() }
}

/// A number of credentials, and the total bytes of their encrypted values.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Usage {
    pub(crate) count: usize,
    pub(crate) bytes: usize,
}

impl CredentialTables {
    #[must_use]
    pub fn get(&self, id: &CredentialId) -> Option<&Credential> {
        self.rows.get(id)
    }

    pub(crate) fn find(&self, owner: Option<&str>, name: &str) -> Option<&Credential> {
        self.get(self.names.get(&credential_name(owner, name))?)
    }

    /// The credentials of this name whose owner has the same key as `user`.
    pub(crate) fn of_key(&self, user: &str, name: &str) -> impl Iterator<Item = &Credential> {
        let first = (Some(UserKey::of(user)), name.into(), None);
        let from = self.names.range(first.clone()..);
        from.take_while(move |(found, _)| (&found.0, &found.1) == (&first.0, &first.1))
            .filter_map(|(_, id)| self.get(id))
    }

    /// All credentials, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = &Credential> {
        self.rows.values()
    }

    /// The start of a team's view: the keys, and no credential.
    pub(crate) fn without_credentials(&self) -> Self {
        Self { vault: self.vault.clone(), ..Self::default() }
    }

    /// The newest generation of the payload secret; none before the first.
    #[must_use]
    pub const fn payload_generation(&self) -> Option<u32> {
        self.payload_generation
    }

    pub(crate) fn insert(&mut self, entry: &mut Entry, credential: Credential) {
        self.remove(entry, &credential.id);
        self.payload_generation = self.payload_generation.max(credential.payload_generation());
        let usage = self.usage(&credential);
        usage.count = usage.count.saturating_add(1);
        usage.bytes = usage.bytes.saturating_add(credential.sealed.len());
        let name = credential_name(credential.owner.as_deref(), &credential.name);
        self.names.insert(name, credential.id);
        self.by_name.set(&credential.name, credential.id, true);
        if let Some(owner) = &credential.owner {
            self.by_owner.set(owner, credential.id, true);
        }
        self.rows.insert(entry, credential.id, credential);
    }

    fn usage(&mut self, of: &Credential) -> &mut Usage {
        if of.is_oauth() { &mut self.oauth } else { &mut self.set }
    }

    pub(crate) fn remove(&mut self, entry: &mut Entry, id: &CredentialId) -> Option<Credential> {
        let old = self.rows.remove(entry, id)?;
        let usage = self.usage(&old);
        usage.count = usage.count.saturating_sub(1);
        usage.bytes = usage.bytes.saturating_sub(old.sealed.len());
        self.names.remove(&credential_name(old.owner.as_deref(), &old.name));
        self.by_name.set(&old.name, old.id, false);
        if let Some(owner) = &old.owner {
            self.by_owner.set(owner, old.id, false);
        }
        Some(old)
    }

    /// The keys that encrypt credentials; `None` before the first key is added.
    #[must_use]
    pub fn vault(&self) -> Option<&VaultRow> {
        self.vault.as_ref()
    }

    /// The later credentials, by their owner's key and then by name. Shared ones come first.
    pub fn after(&self, owner: Option<String>, name: String) -> impl Iterator<Item = &Credential> {
        let key = (owner.as_deref().map(UserKey::of), name, owner);
        let later = self.names.range((Excluded(key), Unbounded));
        later.filter_map(|(_, id)| self.get(id))
    }

    /// All users' credentials of this name, and the shared one, ordered by ID.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Credential> {
        let ids = self.by_name.candidates(name);
        ids.filter_map(|id| self.get(id)).filter(move |found| found.name == name)
    }

    /// The credentials that hold signing keys, each with the time from which it signs, in that
    /// order.
    pub fn signing_keys(&self) -> impl Iterator<Item = (Micros, &Credential)> {
        let first = (None, signing_key_name(Micros(0)), None);
        self.names.range(first..).map_while(|(_, id)| {
            let credential = self.get(id)?;
            Some((credential.signs_from()?, credential))
        })
    }
}

/// The number of the data key that encrypted a value, read from the value's plaintext header.
#[must_use]
pub fn sealed_by(sealed: &[u8]) -> Option<u32> {
    let number = sealed.get(2..6)?.try_into().ok()?;
    Some(u32::from_le_bytes(number))
}

impl State {
    /// A user's credentials, ordered by ID.
    pub fn credentials_of(&self, owner: &str) -> impl Iterator<Item = &Credential> {
        let ids = self.credentials.by_owner.candidates(owner);
        let similar = ids.filter_map(|id| self.credentials.get(id));
        similar.filter(move |credential| self.is_owned_by(credential.owner.as_deref(), owner))
    }

    /// Checks that there is room for `count` more credentials with `bytes` more bytes. `name`
    /// selects the kind of credential.
    pub(crate) fn check_credential_room(
        &self,
        name: &str,
        count: usize,
        bytes: usize,
    ) -> Result<(), CommandResult> {
        if !is_oauth(name) {
            self.check_room(Bound::Credentials, count)?;
            return self.check_room(Bound::CredentialsBytes, bytes);
        }
        // Renewed tokens may be longer, and their issuer has already ended the former ones.
        if count == 0 && self.version() >= RELEASE_1_2 {
            return Ok(());
        }
        self.check_room(Bound::TokenRows, count)?;
        self.check_room(Bound::TokenRowsBytes, bytes)
    }

    /// Applies a command about credentials or their keys.
    pub(crate) fn vault_command(
        &mut self,
        entry: &mut Entry,
        command: VaultCommand,
    ) -> CommandResult {
        match command {
            VaultCommand::CredentialPut(put) => self.credential_put(entry, put),
            VaultCommand::CredentialRemove { actor, name, owner } => {
                self.credential_remove(entry, &actor, &name, owner.as_deref())
            }
            VaultCommand::OwnerRemove { actor, owner } => self.owner_remove(entry, &actor, &owner),
            VaultCommand::KeyPut(put) => self.vault_key_put(entry, put),
            VaultCommand::Reseal { values } => self.reseal(entry, values),
            VaultCommand::Forget => self.vault_forget(entry),
            VaultCommand::RecoveryShown { actor } => self.recovery_shown(entry, &actor),
        }
    }

    /// Fails if the value was encrypted for another version of the credential, or with a data key
    /// that is no longer the newest. The proposer then encrypts it again.
    pub(crate) fn credential_put(
        &mut self,
        entry: &mut Entry,
        put: CredentialPut,
    ) -> CommandResult {
        if let Err(refused) = self.check_sealed(&put) {
            return refused;
        }
        // A new id under another spelling is a restore of two credentials that were separate.
        let old = self.credential(put.owner.as_deref(), &put.name);
        let old = old.filter(|old| old.owner == put.owner || old.id == put.credential);
        let revision = old.map_or(0, |old| old.version);
        let is_same = match old {
            Some(old) => old.id == put.credential,
            None => !self.credentials.rows.contains_key(&put.credential),
        };
        // Replacing a payload secret would make its payloads unreadable.
        let is_fixed = old.is_some_and(|old| old.payload_generation().is_some());
        if put.expected != revision || !is_same || is_fixed {
            return CommandResult::Conflict { revision };
        }
        let more = put.sealed.len().saturating_sub(old.map_or(0, |old| old.sealed.len()));
        if let Err(full) = self.check_credential_room(&put.name, old.is_none().into(), more) {
            return full;
        }
        let revision = revision.saturating_add(1);
        let credential = Credential {
            id: put.credential,
            name: put.name.clone(),
            owner: old.map_or(&put.owner, |old| &old.owner).clone(),
            version: revision,
            sealed: put.sealed,
            set: entry.t,
            actor: put.actor.clone(),
        };
        if let Some(owner) = &put.owner {
            self.register_user(entry, owner, None);
        }
        self.credentials.insert(entry, credential);
        let first = self.next_index(entry);

        self.credential_record(
            entry,
            put.credential,
            revision,
            AdminAction::CredentialSet,
            &put.actor,
            put.owner.as_deref(),
            &put.name,
        );
        self.recorded_since(entry, first)
    }

    /// The maximum size of the encrypted value of a credential with this name.
    #[must_use]
    pub fn sealed_bytes_max(&self, name: &str) -> usize {
        if is_oauth(name) && self.version() >= OAUTH_OPTIONS {
            limits::SEALED_TOKENS_BYTES
        } else {
            limits::SEALED_BYTES
        }
    }

    /// Checks that a value is within its limits, and is encrypted with the newest data key.
    pub(crate) fn check_sealed(&self, put: &CredentialPut) -> Result<(), CommandResult> {
        check(put, self.sealed_bytes_max(&put.name)).map_err(CommandResult::Rejected)?;
        let newest = self.credentials.vault.as_ref().and_then(VaultRow::newest);
        if newest.is_none() || newest != sealed_by(&put.sealed) {
            return Err(CommandResult::Stale);
        }
        Ok(())
    }

    /// Safe to repeat: a missing credential gives `NotFound`, and nothing changes.
    pub(crate) fn credential_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        name: &str,
        owner: Option<&str>,
    ) -> CommandResult {
        let old = self.credential(owner, name);
        let Some(old) = old.filter(|old| old.payload_generation().is_none()) else {
            return CommandResult::NotFound;
        };
        let first = self.next_index(entry);
        let id = old.id;
        let revision = old.version;
        if owner.is_none() {
            self.set_team(entry, actor, TeamObject::Credential(name.into()), None);
        }
        self.credentials.remove(entry, &id);

        self.credential_record(
            entry,
            id,
            revision,
            AdminAction::CredentialRemove,
            actor,
            owner,
            name,
        );
        self.recorded_since(entry, first)
    }

    /// Revokes all grants of a user and removes the user's credentials, in this entry.
    fn owner_remove(&mut self, entry: &mut Entry, actor: &str, owner: &str) -> CommandResult {
        if let Err(rejection) = too_large("actor", actor.len(), limits::NAME_BYTES) {
            return CommandResult::Rejected(rejection);
        }
        let first = self.next_index(entry);
        if let Some(id) = self.user_named(owner).map(|user| user.id) {
            self.clear_sets(entry, actor, SetHolder::User(id));
        }
        let names = self.user_named(owner).map(|user| user.names.clone());
        for name in names.unwrap_or_else(|| Vec::from([owner.into()])) {
            self.remove_access_of(entry, actor, &name);
        }
        self.recorded_since(entry, first)
    }

    fn remove_access_of(&mut self, entry: &mut Entry, actor: &str, owner: &str) {
        let old = self.user_fields(owner);
        let live = self.grants_of_owner(owner).filter(|grant| grant.revoked_at.is_none());
        let live = live.map(|grant| grant.id).take(limits::OWNER_GRANTS);
        let live: Vec<GrantId> = live.collect();
        for grant in live {
            self.grant_revoke(entry, actor, grant, None);
        }
        let theirs = self.credentials_of(owner);
        let theirs: Vec<String> = theirs.map(|credential| credential.name.clone()).collect();
        for name in theirs {
            self.credential_remove(entry, actor, &name, Some(owner));
        }
        self.sso_user_remove(entry, owner);
        self.role_remove(entry, actor, owner);
        if self.version() >= CHANGE_SETS {
            self.void_changes_of(entry, owner);
        }
        let fields = (old, self.user_fields(owner));
        self.vault_record(entry, actor, AdminAction::OwnerRemove, owner, 0, &fields);
        self.release_name(entry, owner);
        self.release_scim_name(entry, actor, owner);
    }

    pub(crate) fn rename_credentials(&mut self, entry: &mut Entry, from: &str, to: &str) {
        for mut credential in self.credentials_of(from).cloned().collect::<Vec<_>>() {
            credential.owner = Some(to.into());
            self.credentials.insert(entry, credential);
        }
    }

    /// Adds the next data key. There are at most two: the newest encrypts, and the previous one
    /// still decrypts.
    fn vault_key_put(&mut self, entry: &mut Entry, put: VaultKeyPut) -> CommandResult {
        let texts = [&put.key.wrapped, &put.key.recoverable, &put.recovery];
        let long = texts.into_iter().map(Vec::len).max().unwrap_or_default();
        let checked = too_large("actor", put.actor.len(), limits::NAME_BYTES)
            .and_then(|()| too_large("wrapped key", long, limits::WRAPPED_KEY_BYTES));
        if let Err(rejection) = checked {
            return CommandResult::Rejected(rejection);
        }
        let newest = self.credentials.vault.as_ref().and_then(VaultRow::newest).unwrap_or(0);
        let revision = u64::from(newest);
        let keys = self.credentials.vault.as_ref().map_or(0, |vault| vault.keys.len());
        let is_same = self.credentials.vault.as_ref().is_none_or(|vault| vault.id == put.vault);
        if keys > 1 || !is_same || newest.checked_add(1) != Some(put.key.number) {
            return CommandResult::Conflict { revision };
        }
        let old = describe::vault(self.credentials.vault.as_ref());
        let vault = self.credentials.vault.get_mut(entry).get_or_insert_with(|| VaultRow {
            id: put.vault,
            keys: Vec::new(),
            recovery: Vec::new(),
            shown: false,
        });
        vault.keys.push(put.key);
        vault.recovery = put.recovery;
        vault.shown &= !put.leaked;
        let revision = revision.saturating_add(1);
        let mut new = describe::vault(self.credentials.vault.as_ref());
        new.extend(put.leaked.then(|| ("reason", "leaked".into())));
        self.vault_record(entry, &put.actor, AdminAction::VaultRotate, "", revision, &(old, new));
        CommandResult::Put { revision, changed: true }
    }

    /// Stores values that were re-encrypted with the newest data key. Skips any value that has
    /// changed meanwhile.
    fn reseal(&mut self, entry: &mut Entry, values: Vec<Resealed>) -> CommandResult {
        if let Err(rejection) = too_large("values", values.len(), limits::RESEALED) {
            return CommandResult::Rejected(rejection);
        }
        let newest = self.credentials.vault.as_ref().and_then(VaultRow::newest);
        for value in values {
            let old = self.credentials.get(&value.credential);
            let most = match old {
                None if self.version() >= RELEASE_1_1 => limits::GRANT_REQUESTS_BYTES,
                _ => self.sealed_bytes_max(old.map_or("", |old| &old.name)),
            };
            let fits = value.sealed.len() <= most && sealed_by(&value.sealed) == newest;
            if old.is_none() && fits {
                self.requests.reseal(entry, value);
                continue;
            }
            let old = old.filter(|old| fits && old.version == value.version);
            let Some(old) = old.filter(|old| sealed_by(&old.sealed) != newest).cloned() else {
                continue;
            };
            self.credentials.insert(entry, Credential { sealed: value.sealed, ..old });
        }
        let revision = u64::from(newest.unwrap_or(0));
        CommandResult::Put { revision, changed: true }
    }

    /// Removes the older data keys, if no value is encrypted with them any more.
    fn vault_forget(&mut self, entry: &mut Entry) -> CommandResult {
        let Some(newest) = self.credentials.vault.as_ref().and_then(VaultRow::newest) else {
            return CommandResult::NotFound;
        };
        if self.sealed_values().any(|(.., sealed)| sealed_by(sealed) != Some(newest)) {
            return CommandResult::Stale;
        }
        if let Some(vault) = self.credentials.vault.get_mut(entry) {
            vault.keys.retain(|key| key.number == newest);
        }
        CommandResult::Put { revision: newest.into(), changed: true }
    }

    /// Marks the recovery key as shown, so that it is never shown again.
    fn recovery_shown(&mut self, entry: &mut Entry, actor: &str) -> CommandResult {
        let old = describe::vault(self.credentials.vault.as_ref());
        let Some(mut vault) = self.credentials.vault.as_ref().cloned() else {
            return CommandResult::NotFound;
        };
        let revision = vault.newest().map_or(0, u64::from);
        if vault.shown {
            return CommandResult::Put { revision, changed: false };
        }
        vault.shown = true;
        self.credentials.vault.set(entry, Some(vault));
        let fields = (old, describe::vault(self.credentials.vault.as_ref()));
        self.vault_record(entry, actor, AdminAction::RecoveryShown, "", revision, &fields);
        CommandResult::Put { revision, changed: true }
    }

    fn credential_record(
        &mut self,
        entry: &mut Entry,
        id: CredentialId,
        revision: u64,
        action: AdminAction,
        actor: &str,
        owner: Option<&str>,
        name: &str,
    ) {
        self.connectors.forget_lease(entry, id);
        if !is_oauth(name) {
            self.void_requests_with_credential(entry, owner);
        }
        // Record no digest of the row, because it would be a digest of the secret value.
        let target = owner.unwrap_or(SHARED);
        let before = None;
        let after = None;
        let (old, new) = match self.credentials.get(&id) {
            Some(_) => (revision.saturating_sub(1), revision),
            None => (revision, 0),
        };
        let side = |version| describe::credential(owner, version);
        self.described_change(
            entry,
            &(side(old), side(new)),
            &AdminChange { actor, action, target, name, revision, before, after },
        );
    }

    fn vault_record(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        action: AdminAction,
        name: &str,
        revision: u64,
        fields: &BeforeAndAfter,
    ) {
        let target = "vault";
        let before = None;
        let after = None;
        self.described_change(
            entry,
            fields,
            &AdminChange { actor, action, target, name, revision, before, after },
        );
    }
}

fn check(put: &CredentialPut, sealed_bytes_max: usize) -> Result<(), Rejection> {
    too_large("actor", put.actor.len(), limits::NAME_BYTES)?;
    too_large("name", put.name.len(), limits::NAME_BYTES)?;
    let owner = put.owner.as_ref().map_or(0, |owner| owner.len());
    too_large("owner", owner, limits::NAME_BYTES)?;
    too_large("value", put.sealed.len(), sealed_bytes_max)
}
