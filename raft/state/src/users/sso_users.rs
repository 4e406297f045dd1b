//! SSO rules, and the users who have signed in, were removed, or were allowed again.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use tollbook_audit::actions::AdminAction;

use super::names::{USER_KEYS, UserKey};
use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::{AdminChange, AdminEvent};
use crate::audit::describe;
use crate::audit::entry::Entry;
use crate::command::{OAUTH, RELEASE_1_2, ServerId, SsoUser, SsoUserPut, Subject, USER_IDS};
use crate::dispatch::oauth::GATEWAY_ACTOR;
use crate::effects::{Bound, CommandResult, Unauthorised};
use crate::index::NameIndex;
use crate::rows::encoding::raw_key;
use crate::rows::oauth::SignInRules;
use crate::rows::{Rows, row, table};
use crate::table::KeyTable;
use crate::topics::Topic;

use crate::{State, limits};

const BARRED: CommandResult = CommandResult::Unauthorised(Unauthorised::Revoked);

/// The users who have signed in, or were removed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SsoUserTable {
    rows: Rows<row::SsoUser>,
    /// Each name as it is spelled, after its key.
    by_key: KeyTable<(UserKey, String)>,
    /// The names by the claim `sub`.
    by_subject: NameIndex<String>,
    groups_bytes: usize,
}

table! {
    SsoUser: String => SsoUser, in sso_users.rows;
    key: b"P" + raw_key;
    codec: value(|user| user.owner.clone());
    kind: SsoUser;
    archive: Private(|user| {
        // Each field is named, so that a new one does not compile until it is decided here.
        let SsoUser { owner, subject, groups, confirmed, grants, removed } = user.clone();
        Some(SsoUser { owner, subject, groups, confirmed, grants, removed })
    });
    insert: |state, entry, _, user| state.sso_users.insert(entry, user);
    topics: |_, name, changed| changed.insert(Topic::owner(name));
}

impl SsoUserTable {
    pub(super) fn insert(&mut self, entry: &mut Entry, sso_user: SsoUser) {
        let owner = sso_user.owner.clone();
        self.remove(entry, &owner);
        self.groups_bytes = self.groups_bytes.saturating_add(bytes(&sso_user.groups));
        if let Some(subject) = &sso_user.subject {
            self.by_subject.set(&subject.id, owner.clone(), true);
        }
        self.by_key.insert((UserKey::of(&owner), owner.clone()));
        self.rows.insert(entry, owner, sso_user);
    }

    fn remove(&mut self, entry: &mut Entry, owner: &str) -> Option<SsoUser> {
        let old = self.rows.remove(entry, owner)?;
        self.groups_bytes = self.groups_bytes.saturating_sub(bytes(&old.groups));
        if let Some(subject) = &old.subject {
            self.by_subject.set(&subject.id, owner.into(), false);
        }
        self.by_key.remove(&(UserKey::of(owner), owner.into()));
        Some(old)
    }

    fn with_subject(&self, subject: &Subject) -> impl Iterator<Item = &SsoUser> {
        let users = self.by_subject.candidates(&subject.id).filter_map(|name| self.rows.get(name));
        users.filter(move |user| user.subject.as_ref() == Some(subject))
    }

    /// The users with this key or a later one.
    pub fn starting_at(&self, key: UserKey) -> impl Iterator<Item = &SsoUser> {
        self.by_key.range((key, String::new())..).filter_map(|(_, name)| self.rows.get(name))
    }

    /// The size of all users' groups.
    pub(crate) const fn groups_bytes(&self) -> usize {
        self.groups_bytes
    }

    /// All SSO users, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &SsoUser> {
        self.starting_at(UserKey::of(""))
    }
}

fn bytes(groups: &[String]) -> usize {
    groups.iter().map(|group| group.len().saturating_add(1)).sum()
}

impl State {
    /// The user of this name who has signed in, or who was removed. Of two accounts whose names
    /// differ only in letter case, only the exact spelling finds one.
    #[must_use]
    pub fn sso_user(&self, owner: &str) -> Option<&SsoUser> {
        self.sso_users.rows.get(owner).or_else(|| {
            let mut similar = self.sso_users_of_key(owner);
            match (similar.next(), similar.next()) {
                (Some(only), None) => Some(only),
                _ => None,
            }
        })
    }

    fn sso_users_of_key(&self, owner: &str) -> impl Iterator<Item = &SsoUser> {
        let key = UserKey::of(owner);
        let is_keyed = self.version() >= USER_KEYS;
        let later = self.sso_users.by_key.range((key.clone(), String::new())..);
        let names = later.take_while(move |(found, _)| is_keyed && *found == key);
        names.filter_map(|(_, name)| self.sso_users.rows.get(name))
    }

    pub(crate) fn rules_put(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        text: String,
    ) -> CommandStepResult {
        self.store_rules(entry, actor, None, self.with_team_rules(text))
    }

    /// `team` is the one whose part of the rules changes.
    pub(crate) fn store_rules(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        team: Option<&str>,
        text: String,
    ) -> CommandStepResult {
        within("rules", text.len(), self.limit(Bound::SsoRulesBytes).max)?;
        let digest = |text: &str| -> [u8; 32] { Sha256::digest(text).into() };
        let old = self.sso_rules.get();
        let before = old.map(|old| digest(&old.text));
        let after = Some(digest(&text));
        let changed = before != after;
        let revision = old.map_or(0, |old| old.revision).saturating_add(changed.into());
        if changed {
            let change = AdminChange {
                actor,
                action: AdminAction::SignInRules,
                target: "rules",
                name: "",
                revision,
                before,
                after,
            };
            let mut fields = (describe::digest(before.as_ref()), describe::digest(after.as_ref()));
            let team = if self.version() >= RELEASE_1_2 { team } else { None };
            fields.1.extend(team.map(|team| ("team", team.into())));
            self.described_change(entry, &fields, &change);
            self.record_text(entry, "sso_rules", &digest(&text), &text);
            self.replace_rules(entry, SignInRules { text, revision });
            self.limit_teams_to_their_groups(entry, actor);
        }
        Ok(CommandResult::Put { revision, changed })
    }

    /// `Unauthorised::Unknown`: the name belongs to another account.
    pub(crate) fn sso_user_put(&mut self, entry: &mut Entry, put: SsoUserPut) -> CommandStepResult {
        let owner = put.tokens.owner.clone().ok_or(CommandResult::NotFound)?;
        let account = self.directory.of_account(&put.subject).into_iter();
        for name in account.flat_map(|user| &user.names).chain([&owner]) {
            self.scim.check_not_suspended(name)?;
        }
        self.follow_account(entry, &owner, &put)?;
        let mut sso_user = self.sso_user_for(owner, put.subject)?;
        self.check_groups(&sso_user, &put.groups)?;
        if let Some(code) = &put.code {
            self.check_code(&sso_user, code)?;
        }
        self.check_sealed(&put.tokens)?;
        self.register_user(entry, &sso_user.owner, sso_user.subject.as_ref());
        applied(self.credential_put(entry, put.tokens))?;
        (sso_user.groups, sso_user.confirmed) = (put.groups, entry.t);
        self.sso_users.insert(entry, sso_user);
        if let Some(code) = put.code {
            self.sign_ins.insert_code(entry, code);
        }
        Ok(DONE)
    }

    /// Renames the user of a known account that signs in under a new name. The tokens in `put` were
    /// encrypted without regard to the user's stored ones, so this returns `Stale` to have them
    /// sent again.
    fn follow_account(
        &mut self,
        entry: &mut Entry,
        name: &str,
        put: &SsoUserPut,
    ) -> CommandStepResult {
        let user = self.directory.of_account(&put.subject);
        let user = user.filter(|user| !user.names.iter().any(|it| UserKey::matches(it, name)));
        let Some(former) = user.and_then(|user| user.names.last()).cloned() else {
            return Ok(DONE);
        };
        if self.knows_user(name) || self.sso_users_of_key(name).next().is_some() {
            return Err(CommandResult::Unauthorised(Unauthorised::Unknown));
        }
        if let Some((sso_user, code)) = self.sso_user(&former).zip(put.code.as_ref()) {
            self.check_code(sso_user, code)?;
        }
        self.user_rename(entry, GATEWAY_ACTOR, &former, name)?;
        Err(CommandResult::Stale)
    }

    /// The stored or new user with this name, unless the name is removed or another account's.
    pub(super) fn sso_user_for(
        &self,
        owner: String,
        subject: Subject,
    ) -> Result<SsoUser, CommandResult> {
        match self.sso_user(&owner) {
            Some(known) if known.removed => Err(BARRED),
            Some(known) if known.subject.as_ref() == Some(&subject) => Ok(known.clone()),
            // A restore from the archive knew the user's grants, but not their account.
            Some(known) if known.subject.is_none() => {
                let subject = self.new_sso_user(owner, subject)?.subject;
                Ok(SsoUser { subject, ..known.clone() })
            }
            None if self.sso_users_of_key(&owner).next().is_none() => {
                self.new_sso_user(owner, subject)
            }
            Some(_) | None => Err(CommandResult::Unauthorised(Unauthorised::Unknown)),
        }
    }

    fn new_sso_user(&self, owner: String, subject: Subject) -> Result<SsoUser, CommandResult> {
        within("issuer", subject.issuer.len(), limits::URL_BYTES)?;
        within("subject", subject.id.len(), limits::ADDRESS_BYTES)?;
        self.check_room(Bound::SsoUsers, 1)?;
        // A blocked account must not return under another name.
        let is_blocked = |other: &SsoUser| {
            other.removed || other.grants.values().any(|id| self.grants.is_revoked(id))
        };
        if self.sso_users.with_subject(&subject).any(is_blocked) {
            return Err(BARRED);
        }
        Ok(SsoUser { owner, subject: Some(subject), ..SsoUser::default() })
    }

    pub(super) fn check_groups(
        &self,
        sso_user: &SsoUser,
        groups: &[String],
    ) -> Result<(), CommandResult> {
        within("groups", bytes(groups), limits::GROUPS_BYTES)?;
        // A user who joins a group must not lose their access to a full table.
        if self.version() >= RELEASE_1_2 && self.sso_user(&sso_user.owner).is_some() {
            return Ok(());
        }
        self.check_room(Bound::Groups, bytes(groups).saturating_sub(bytes(&sso_user.groups)))
    }

    /// Rejects a user who was removed, or whose grant for this server was revoked.
    pub(crate) fn check_not_blocked(
        &self,
        sso_user: &SsoUser,
        server: &ServerId,
    ) -> Result<(), CommandResult> {
        let grant = sso_user.grants.get(server);
        if sso_user.removed || grant.is_some_and(|grant| self.grants.is_revoked(grant)) {
            return Err(BARRED);
        }
        Ok(())
    }

    /// Updates a user's groups and confirmation time. Does nothing if the groups exceed a size
    /// limit.
    pub(crate) fn sso_user_confirm(&mut self, entry: &mut Entry, owner: &str, groups: Vec<String>) {
        if let Some(mut sso_user) = self.sso_user(owner).cloned()
            && self.check_groups(&sso_user, &groups).is_ok()
        {
            (sso_user.groups, sso_user.confirmed) = (groups, entry.t);
            self.sso_users.insert(entry, sso_user);
        }
    }

    pub(crate) fn sso_user_restore(
        &mut self,
        entry: &mut Entry,
        sso_user: &SsoUser,
    ) -> CommandStepResult {
        if self.sso_users.rows.contains_key(&sso_user.owner) {
            return Err(CommandResult::Conflict { revision: 0 });
        }
        self.sso_users.insert(entry, sso_user.clone());
        if !sso_user.removed || self.directory.ever_named(&sso_user.owner).is_empty() {
            self.register_sso_user(entry, sso_user);
        }
        Ok(DONE)
    }

    /// Blocks the name from signing in, even if it has never been used.
    pub(crate) fn sso_user_remove(&mut self, entry: &mut Entry, owner: &str) {
        if self.version() < OAUTH {
            return;
        }
        let known = self.sso_user(owner);
        let sso_user = SsoUser {
            owner: known.map_or(owner, |known| &known.owner).into(),
            subject: known.and_then(|known| known.subject.clone()),
            removed: true,
            ..SsoUser::default()
        };
        self.sso_users.insert(entry, sso_user);
        self.remove_codes_of(entry, owner);
    }

    pub(crate) fn rename_sso_user(&mut self, entry: &mut Entry, from: &str, to: &str) {
        self.remove_codes_of(entry, from);
        let stored = self.sso_user(from).map(|sso_user| sso_user.owner.clone());
        if let Some(mut sso_user) = stored.and_then(|name| self.sso_users.remove(entry, &name)) {
            sso_user.owner = to.into();
            self.sso_users.insert(entry, sso_user);
        }
    }

    /// Removes a user's authorization codes, because the name may go to another account before they
    /// expire.
    fn remove_codes_of(&mut self, entry: &mut Entry, owner: &str) {
        let codes = self.sign_ins.codes.values();
        let codes = codes.filter(|code| self.is_same_user(&code.owner, owner));
        for id in codes.map(|code| code.id).collect::<Vec<_>>() {
            self.sign_ins.remove_code(entry, id);
        }
    }

    /// Lifts a user's removal and blocked grants. A removed name is then free for any account.
    pub(crate) fn owner_allow(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        owner: &str,
    ) -> CommandStepResult {
        let mut sso_user = self.sso_user(owner).ok_or(CommandResult::NotFound)?.clone();
        let old = self.user_fields(owner);
        let removed = sso_user.removed;
        let stored = sso_user.owner.clone();
        if removed
            && self.version() >= USER_IDS
            && let Some(subject) = &sso_user.subject
        {
            // An account that was stored under several names was removed under all of them.
            let same = self.sso_users.with_subject(subject).filter(|other| other.removed);
            for name in Vec::from_iter(same.map(|other| other.owner.clone())) {
                self.sso_users.remove(entry, &name);
            }
        }
        sso_user.grants.retain(|_, grant| !self.grants.is_revoked(grant));
        if removed {
            sso_user.groups.clear();
        }
        self.sso_users.insert(entry, sso_user);
        if removed {
            self.sso_users.remove(entry, &stored);
        }
        let fields = (old, self.user_fields(owner));
        let event =
            AdminEvent { actor, action: AdminAction::OwnerAllow, target: "people", name: owner };
        Ok(self.described_record(entry, event, &fields))
    }

    pub(crate) fn user_fields(&self, owner: &str) -> describe::DescribedFields {
        let sso_user = self.sso_user(owner);
        let is_removed = sso_user.is_some_and(|sso_user| sso_user.removed);
        let status = if is_removed { "removed" } else { "allowed" };
        let grants = self.grants_of_owner(owner).filter(|grant| grant.revoked_at.is_none());
        let credentials = self.credentials_of(owner);
        let by_sso = sso_user.into_iter().flat_map(|sso_user| sso_user.grants.values());
        let blocked = by_sso.filter(|grant| self.grants.is_revoked(grant));
        Vec::from([
            ("status", status.into()),
            ("grants", grants.count().to_string()),
            ("credentials", credentials.count().to_string()),
            ("blocked_servers", blocked.count().to_string()),
            self.user_id_field(owner),
        ])
    }
}
