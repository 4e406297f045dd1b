//! Grants that cover several servers.
//!
//! Each server is a *part*: an ordinary grant with its own policy, counters and records. A grant
//! with a token is its own first part, and its further parts are named `GRANT/PREFIX`. The parts of
//! an SSO grant for all servers are the grants that its user has for each server.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use tollbook_audit::actions::AdminAction;
use tollbook_audit::hex;

use crate::apply_helpers::{CommandStepResult, DONE, applied, within};
use crate::audit::admin_records::AdminEvent;
use crate::audit::destinations::UNCHANGED;
use crate::audit::entry::Entry;
use crate::audit::{describe, text};
use crate::command::{GrantId, GrantPut, NewPart, PartCommand, RELEASE_1_2, ServerId, TokenHash};
use crate::effects::{Bound, CommandResult, Unauthorised};
use crate::errors::TeamFault;
use crate::rows::encoding::raw_key;
use crate::rows::{Grant, Rows, row, table};
use crate::table::InlineTable;
use crate::{GATEWAY_ACTOR, State, limits};

/// The placeholder token hash of a further part. No token hashes to it.
const PART_TOKEN: TokenHash = TokenHash(*b"tollbook: part of another grant\0");
const PREFIX_BYTES_MAX: usize = 16;

/// The parts of one grant. A removed part stays for its calls in flight, and after its deletion for
/// as long as its calls can be erased.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GrantParts {
    pub(crate) grant: GrantId,
    /// Ordered by prefix.
    parts: Vec<(String, GrantId)>,
}

impl GrantParts {
    /// The row with only some of its parts.
    pub(crate) fn only(&self, is_kept: impl Fn(&GrantId) -> bool) -> Self {
        let parts = self.parts.iter().filter(|(_, part)| is_kept(part));
        Self { grant: self.grant, parts: parts.cloned().collect() }
    }
}

/// The rows, and an index of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartTables {
    rows: Rows<row::Parts>,
    parent_of: InlineTable<GrantId, GrantId>,
}

table! {
    Parts: GrantId => GrantParts, in parts.rows;
    key: b"Y" + raw_key;
    codec: value(|parts| parts.grant);
    kind: Grant;
    archive: WriteOnce;
    insert: |state, entry, _, parts| state.parts.insert(entry, parts);
    topics: |state, id, changed| state.add_grant_topics(*id, changed);
}

impl PartTables {
    pub(crate) fn insert(&mut self, entry: &mut Entry, row: GrantParts) {
        let grant = row.grant;
        self.remove(entry, &grant);
        let others = row.parts.iter().filter(|(_, part)| *part != grant);
        self.parent_of.extend(others.map(|(_, part)| (*part, grant)));
        self.rows.insert(entry, grant, row);
    }

    fn remove(&mut self, entry: &mut Entry, grant: &GrantId) -> Option<GrantParts> {
        let old = self.rows.remove(entry, grant)?;
        for (_, part) in &old.parts {
            self.parent_of.remove(part);
        }
        Some(old)
    }

    pub(crate) fn get(&self, grant: &GrantId) -> Option<&GrantParts> {
        self.rows.get(grant)
    }

    /// Whether a server was ever added to the grant, or removed from it.
    #[must_use]
    pub fn has_parts(&self, grant: &GrantId) -> bool {
        self.rows.contains_key(grant)
    }
}

/// Whether a text is a valid prefix: `[a-z][a-z0-9-]{0,15}`, except `tools`, which is reserved for
/// tool search.
#[must_use]
pub fn is_prefix(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    text.starts_with(|first: char| first.is_ascii_lowercase())
        && text.len() <= PREFIX_BYTES_MAX
        && text.bytes().all(is_allowed)
        && text != "tools"
}

/// The prefix of a server of this name, unless another is chosen.
#[must_use]
pub fn default_prefix(name: &str) -> Cow<'_, str> {
    if is_prefix(name) {
        return name.into();
    }
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let mut prefix = words.join("-").to_ascii_lowercase();
    if !prefix.starts_with(|first: char| first.is_ascii_lowercase()) || prefix == "tools" {
        prefix.insert_str(0, "server-");
    }
    prefix.truncate(PREFIX_BYTES_MAX);
    String::from(prefix.trim_end_matches('-')).into()
}

impl Grant {
    /// Whether this is a further part of a grant with a token, and so has no token of its own.
    #[must_use]
    pub fn is_part(&self) -> bool {
        self.token == PART_TOKEN
    }

    /// Whether this grant has a token of its own, or an issuer's JWTs in its place.
    #[must_use]
    pub fn has_token(&self) -> bool {
        !self.is_part() && !self.is_of_sign_ins()
    }
}

impl State {
    /// The grant that has this one as a further part.
    #[must_use]
    pub fn parent_of(&self, part: &GrantId) -> Option<&Grant> {
        self.grants.get(self.parts.parent_of.get(part)?)
    }

    /// The grant whose token authenticates calls under `grant`: its parent for a part, or else
    /// itself.
    #[must_use]
    pub fn token_holder<'s>(&'s self, grant: &'s Grant) -> &'s Grant {
        let parent = grant.is_part().then(|| self.parent_of(&grant.id));
        parent.flatten().unwrap_or(grant)
    }

    /// A grant's servers, ordered by prefix, each as its prefix and its part. Those of a revoked
    /// grant are the ones that it had until then.
    pub fn parts_of<'s>(
        &'s self,
        grant: &'s Grant,
    ) -> impl Iterator<Item = (Cow<'s, str>, &'s Grant)> {
        let row = self.parts.rows.get(&grant.id);
        let server = if row.is_none() { self.servers.get(&grant.server) } else { None };
        let own = server.map(|server| (default_prefix(&server.name), grant));
        let listed = row.into_iter().flat_map(|row| &row.parts);
        let listed = listed.filter_map(|(prefix, id)| Some((prefix.into(), self.grants.get(id)?)));
        own.into_iter().chain(listed.filter(|(_, part)| part.revoked_at == grant.revoked_at))
    }

    /// The active part of a grant that has this prefix.
    #[must_use]
    pub fn part_named<'s>(&'s self, grant: &'s Grant, prefix: &str) -> Option<&'s Grant> {
        let Some(row) = self.parts.rows.get(&grant.id) else {
            let server = self.servers.get(&grant.server)?;
            return (default_prefix(&server.name) == prefix).then_some(grant);
        };
        let named = row.parts.iter().filter(|(name, _)| name == prefix);
        let mut named = named.filter_map(|(_, id)| self.grants.get(id));
        named.find(|part| part.revoked_at.is_none())
    }

    /// The IDs in the audit records of a grant with a token: its own, and those of its present and
    /// former parts.
    pub fn ids_under(&self, grant: GrantId) -> impl Iterator<Item = GrantId> {
        let has_token = self.grants.get(&grant).is_some_and(Grant::has_token);
        let row = if has_token { self.parts.rows.get(&grant) } else { None };
        let parts = row.into_iter().flat_map(|row| &row.parts).map(|(_, id)| *id);
        core::iter::once(grant).chain(parts.filter(move |id| *id != grant))
    }

    /// The most servers that one grant has.
    pub(crate) fn highest_part_count(&self) -> usize {
        self.parts.rows.values().fold(0, |most, row| {
            // A row also lists removed parts, but only a longer one can have more present ones.
            let grant = (row.parts.len() > most).then(|| self.grants.get(&row.grant)).flatten();
            grant.map_or(most, |grant| self.parts_of(grant).count().max(most))
        })
    }

    fn has_day_keys(&self, grant: GrantId) -> bool {
        self.day_keys.days_with_keys(grant).next().is_some()
    }

    pub(crate) fn part_command(
        &mut self,
        entry: &mut Entry,
        command: PartCommand,
    ) -> CommandResult {
        let (Ok(result) | Err(result)) = match command {
            PartCommand::Add { actor, grant, owner, part, prefix } => {
                self.part_add(entry, &actor, grant, owner.as_deref(), prefix, part)
            }
            PartCommand::Remove { actor, grant, server } => {
                self.part_remove(entry, &actor, grant, server)
            }
            PartCommand::SsoServers { owner, rules, grant, parts } => {
                self.sso_servers(entry, &owner, rules, grant, parts)
            }
        };
        result
    }

    /// Returns the grant and its parts row, if an administrator can change the grant's servers.
    fn parts_to_change(&self, id: GrantId) -> Result<(Grant, GrantParts), CommandResult> {
        let grant = self.grants.get(&id).ok_or(CommandResult::NotFound)?;
        if grant.revoked_at.is_some() || !grant.has_token() {
            return Err(conflict(grant));
        }
        let own = || GrantParts {
            grant: id,
            parts: self.parts_of(grant).map(|(name, _)| (name.into(), id)).collect(),
        };
        let mut row = self.parts.rows.get(&id).cloned().unwrap_or_else(own);
        row.parts.retain(|(_, part)| self.grants.get(part).is_some() || self.has_day_keys(*part));
        Ok((grant.clone(), row))
    }

    /// `Conflict`: the grant has that server or prefix already, or another owner.
    fn part_add(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: GrantId,
        owner: Option<&str>,
        prefix: String,
        new: NewPart,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        if self.version() >= RELEASE_1_2 && self.is_full(Bound::Grants) {
            self.forget_grants(entry, entry.t, 1);
        }
        let (grant, mut row) = self.parts_to_change(id)?;
        let is_own = new.id == id;
        let others = self.parts_of(&grant).filter(|(_, part)| part.id != new.id);
        let others: Vec<_> = others.collect();
        let is_taken =
            |(name, part): &(Cow<'_, str>, &Grant)| *name == prefix || part.server == new.server;
        let fits = if is_own {
            grant.server == new.server
        } else {
            self.grants.get(&new.id).is_none() && !self.parts.parent_of.contains_key(&new.id)
        };
        if !fits
            || !is_prefix(&prefix)
            || others.iter().any(is_taken)
            || grant.owner.as_deref() != owner
        {
            return Err(conflict(&grant));
        }
        let has_policy = new.policy.iter().all(|name| self.policies.get(name).is_some());
        if !has_policy || self.servers.get(&new.server).is_none() {
            return Err(CommandResult::NotFound);
        }
        if new.policy.as_ref().is_some_and(|name| !self.teams.may_use_policy(new.server, name)) {
            return Err(TeamFault::ForeignPolicy.into());
        }
        if others.len() >= self.limit(Bound::GrantServers).max
            || row.parts.len() >= 4 * limits::GRANT_SERVERS
        {
            return Err(self.full(Bound::GrantServers));
        }
        let label = format!("{}/{prefix}", grant.label);
        let before = self.endpoint_fields(&grant);
        if !is_own {
            within("label", label.len(), limits::NAME_BYTES)?;
            if let Some(holder) = self.grants.by_label(&label) {
                return Err(CommandResult::LabelTaken { grant: holder.id });
            }
            if self.is_full(Bound::Grants) {
                return Err(self.full(Bound::Grants));
            }
        }
        row.parts.retain(|(_, part)| *part != new.id);
        row.parts.push((prefix, new.id));
        row.parts.sort();
        self.parts.insert(entry, row);
        self.forget_server_removal(entry, &grant, new.server);
        if is_own {
            return Ok(self.record_endpoint(entry, actor, &grant, before));
        }
        let part = Grant {
            id: new.id,
            label,
            server: new.server,
            policy: new.policy,
            token: PART_TOKEN,
            former: None,
            created: entry.t,
            revision: 1,
            options: Vec::new(),
            ..grant
        };
        Ok(self.grant_change(entry, actor, AdminAction::GrantPut, part))
    }

    fn part_remove(
        &mut self,
        entry: &mut Entry,
        actor: &str,
        id: GrantId,
        server: ServerId,
    ) -> CommandStepResult {
        within("actor", actor.len(), limits::NAME_BYTES)?;
        let (mut grant, mut row) = self.parts_to_change(id)?;
        let part = self.parts_of(&grant).find(|(_, one)| one.server == server);
        let part = part.ok_or(CommandResult::NotFound)?.1.id;
        self.remember_server_removal(entry, &grant, server);
        if part != id {
            return Ok(self.grant_revoke(entry, actor, part, None));
        }
        // The grant keeps its token, and only stops being a part.
        row.parts.retain(|(_, part)| *part != id);
        self.parts.insert(entry, row);
        (grant.server, grant.policy) = (ServerId::ALL, None);
        grant.revision = grant.revision.saturating_add(1);
        Ok(self.grant_change(entry, actor, AdminAction::GrantPut, grant))
    }

    pub(crate) fn sso_servers(
        &mut self,
        entry: &mut Entry,
        owner: &str,
        rules: u64,
        new: GrantId,
        allowed: Vec<NewPart>,
    ) -> CommandStepResult {
        within("servers", allowed.len(), self.limit(Bound::GrantServers).max)?;
        if !self.sso_rules.has_revision(rules) {
            return Err(CommandResult::Stale);
        }
        let id = self.sso_user_grant(entry, owner, ServerId::ALL, new, None)?;
        let grant = self.grants.get(&id).ok_or(CommandResult::NotFound)?.clone();
        let mut ids = Vec::new();
        let mut refusal = None;
        for part in allowed {
            match self.sso_user_grant(entry, owner, part.server, part.id, part.policy) {
                Ok(id) => ids.push((id, part.server)),
                Err(
                    CommandResult::Unauthorised(Unauthorised::Revoked) | CommandResult::NotFound,
                ) => {}
                Err(full @ CommandResult::Full(_)) if self.version() >= RELEASE_1_2 => {
                    refusal = Some(full);
                }
                Err(failure) => return Err(failure),
            }
        }
        // A user who gains a server for which there is no room keeps their other servers.
        if let Some(full) = refusal
            && ids.is_empty()
        {
            return Err(full);
        }
        self.set_sso_parts(entry, &grant, ids)
    }

    /// Adds a server to the user's SSO grant for all servers, if there is one, or removes it.
    pub(crate) fn set_sso_part(
        &mut self,
        entry: &mut Entry,
        user: &str,
        server: ServerId,
        is_part: bool,
    ) {
        let of = |server| self.grants.get(self.sso_user(user)?.grants.get(&server)?);
        let Some(all) = of(ServerId::ALL).filter(|it| it.revoked_at.is_none()).cloned() else {
            return;
        };
        let others = self.parts_of(&all).map(|(_, part)| part).filter(|it| it.server != server);
        // A hooks server needs a sign-in of its own.
        let is_mcp = self.servers.get(&server).is_some_and(|it| !it.upstream.is_hooks());
        let parts = others.chain(if is_part && is_mcp { of(server) } else { None });
        let most = self.limit(Bound::GrantServers).max;
        let ids = parts.take(most).map(|it| (it.id, it.server)).collect();
        drop(self.set_sso_parts(entry, &all, ids));
    }

    fn set_sso_parts(
        &mut self,
        entry: &mut Entry,
        grant: &Grant,
        ids: Vec<(GrantId, ServerId)>,
    ) -> CommandStepResult {
        let id = grant.id;
        let old = self.parts.rows.get(&id).map(|row| row.parts.clone());
        let mut parts = old.clone().unwrap_or_default();
        parts.retain(|(_, part)| ids.iter().any(|(id, _)| id == part));
        for (id, server) in ids {
            if !parts.iter().any(|(_, part)| *part == id) {
                parts.extend(self.free_prefix(&parts, server).map(|prefix| (prefix, id)));
            }
        }
        parts.sort();
        if old.as_ref() == Some(&parts) {
            return Ok(UNCHANGED);
        }
        let before = self.endpoint_fields(grant);
        self.parts.insert(entry, GrantParts { grant: id, parts });
        applied(self.record_endpoint(entry, GATEWAY_ACTOR, grant, before))?;
        Ok(DONE)
    }

    /// Picks an unused prefix. An SSO grant's prefixes are automatic, so on a collision the end of
    /// the server's ID is appended.
    fn free_prefix(&self, taken: &[(String, GrantId)], server: ServerId) -> Option<String> {
        let usual = default_prefix(&self.servers.get(&server)?.name).into_owned();
        let head = usual.get(..9).unwrap_or(&usual);
        let other = format!("{head}-{}", hex(server.0.last_chunk::<3>()?));
        let is_free = |prefix: &String| taken.iter().all(|(name, _)| name != prefix);
        [usual, other].into_iter().find(is_free)
    }

    fn endpoint_fields(&self, grant: &Grant) -> describe::DescribedFields {
        let prefixes: Vec<_> = self.parts_of(grant).map(|(prefix, _)| prefix).collect();
        describe::single("prefixes", prefixes.join(", "))
    }

    fn record_endpoint(
        &self,
        entry: &mut Entry,
        actor: &str,
        grant: &Grant,
        before: describe::DescribedFields,
    ) -> CommandResult {
        let fields = (before, self.endpoint_fields(grant));
        let target = text::grant(&grant.id);
        let event = AdminEvent {
            actor,
            action: AdminAction::EndpointSet,
            target: &target,
            name: &grant.label,
        };
        self.described_record(entry, event, &fields)
    }

    /// Whether `put` would separate a part from its grant. Of a part only the policy can change.
    pub(crate) fn breaks_parts(&self, put: &GrantPut) -> bool {
        let Some(old) = self.grants.get(&put.grant) else {
            return put.token == PART_TOKEN;
        };
        let is_moved = (&old.label, old.server) != (&put.label, put.server);
        if old.is_part() || put.token == PART_TOKEN {
            return is_moved
                || (old.token, &old.owner) != (put.token, &put.owner)
                || (old.not_before, old.expires) != (put.not_before, put.expires);
        }
        is_moved && old.has_token() && self.parts.has_parts(&old.id)
    }

    /// Propagates a grant's revocation, owner, expiry or new token to its parts. Their new
    /// revisions make calls that were evaluated earlier stale.
    pub(crate) fn update_parts(&mut self, entry: &mut Entry, actor: &str, old: &Grant) {
        let Some(grant) = self.grants.get(&old.id).cloned() else {
            return;
        };
        let terms = |one: &Grant| (one.token, one.owner.clone(), one.not_before, one.expires);
        let parts = self.parts_of(old).map(|(_, part)| part);
        let parts: Vec<Grant> = parts.filter(|part| part.id != old.id).cloned().collect();
        for mut part in parts {
            if grant.revoked_at.is_some() {
                self.grant_revoke(entry, actor, part.id, None);
            } else if part.is_part() && terms(old) != terms(&grant) {
                (_, part.owner, part.not_before, part.expires) = terms(&grant);
                part.revision = part.revision.saturating_add(1);
                self.grant_change(entry, actor, AdminAction::GrantPut, part);
            }
        }
    }

    /// Removes a deleted grant from the parts tables.
    pub(crate) fn forget_parts(&mut self, entry: &mut Entry, id: GrantId) {
        self.parts.remove(entry, &id);
        let parent = self.parts.parent_of.get(&id).copied();
        if let Some(parent) = parent
            && !self.has_day_keys(id)
            && let Some(mut row) = self.parts.remove(entry, &parent)
        {
            row.parts.retain(|(_, part)| *part != id);
            self.parts.insert(entry, row);
        }
    }
}

const fn conflict(grant: &Grant) -> CommandResult {
    CommandResult::Conflict { revision: grant.revision }
}
