//! Writes a baseline: one record for each grant, server, policy, role, tool and setting, with the
//! texts that they name. After an upgrade, a restore or a prune, the audit log then explains itself
//! without any earlier record. Each Raft entry writes a bounded part, and changes in between have
//! their own records.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use tollbook_audit::Record;
use tollbook_audit::record::BaselineRecord;

use super::describe::{self, DescribedFields};
use super::entry::Entry;
use super::text;
use crate::command::{GrantId, Label, LockId, ServerId, SetHolder, USER_IDS, UserId, ValueHash};
use crate::effects::CommandResult;
use crate::known::table::FIRST_VALUE;
use crate::rows::Row;
use crate::rows::TeamRow;
use crate::{State, limits};

const FIRST_SERVER: ServerId = ServerId([0; 16]);

/// The object that a baseline describes next, or the one after it if it is gone. This is a stored
/// row: append variants, and never reorder them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BaselineCursor {
    Begin,
    Server(ServerId),
    Tool(ServerId, String),
    /// With the oldest revision whose text is still to be written.
    Policy(String, u64),
    Role(String),
    Grant(GrantId),
    End,
    User(UserId),
    EndedGrant(GrantId),
    Lock(LockId),
    Value((SetHolder, Label, ValueHash)),
    Suspension(String),
    Issuer(String),
    Team(TeamRow),
}

impl State {
    /// Whether a baseline is unfinished. The leader then proposes `Command::Baseline`.
    #[must_use]
    pub const fn baseline_is_due(&self) -> bool {
        self.baseline.is_some()
    }

    /// Starts a baseline, unless the log is new and its records will describe everything anyway.
    pub(crate) fn baseline_after_upgrade(&mut self, entry: &mut Entry) {
        let is_restored = self.genesis().is_some_and(|log| log.prior.is_some());
        let is_empty = self.servers.is_empty()
            && self.policies.is_empty()
            && self.staff().next().is_none()
            && self.users().next().is_none()
            && self.sign_in_rules().is_none();
        if !is_empty {
            self.baseline_begin(entry);
        } else if is_restored {
            // The restore has yet to create its objects.
            self.baseline = Some(BaselineCursor::Begin);
            entry.touch(Row::Baseline);
        }
    }

    /// Starts or restarts a baseline. In a small cluster it finishes within the same entry.
    pub(crate) fn baseline_begin(&mut self, entry: &mut Entry) {
        if self.describes_changes() {
            self.baseline = Some(BaselineCursor::Begin);
            self.baseline_continue(entry);
        }
    }

    pub(crate) fn baseline_continue(&mut self, entry: &mut Entry) -> CommandResult {
        let (first, bytes) = (self.next_index(entry), entry.pending_bytes());
        while entry.pending_bytes().saturating_sub(bytes) < limits::BASELINE_BYTES
            && let Some(cursor) = self.baseline.take()
        {
            self.baseline = self.baseline_step(entry, cursor);
            entry.touch(Row::Baseline);
        }
        self.recorded_since(entry, first)
    }

    /// Describes at most one object, and returns the next cursor.
    fn baseline_step(&self, entry: &mut Entry, cursor: BaselineCursor) -> Option<BaselineCursor> {
        use BaselineCursor::{
            Begin, End, EndedGrant, Grant, Issuer, Lock, Policy, Role, Server, Suspension, Team,
            Tool, User, Value,
        };
        let has_teams = self.teams.described_from(&TeamRow::FIRST).next().is_some();
        let teams = if has_teams { Team(TeamRow::FIRST) } else { End };
        let last = if self.has_suspensions() { Suspension(String::new()) } else { teams.clone() };
        let values = if self.known.is_empty() { last.clone() } else { Value(FIRST_VALUE) };
        Some(match cursor {
            Begin => {
                self.describe(entry, ("begin", "log", ""), 0, &DescribedFields::new());
                self.describe_settings(entry);
                if !self.issuers.is_empty() {
                    Issuer(String::new())
                } else if self.version() >= USER_IDS {
                    User(UserId(0))
                } else {
                    Server(FIRST_SERVER)
                }
            }
            Issuer(from) => self.describe_issuer(entry, &from).map_or(User(UserId(0)), Issuer),
            User(from) => {
                self.describe_user(entry, from).map_or(EndedGrant(GrantId([0; 12])), User)
            }
            EndedGrant(from) => {
                self.describe_ended_grant(entry, from).map_or(Server(FIRST_SERVER), EndedGrant)
            }
            Server(from) => {
                let mut ids = self.servers.range(from..).map(|(id, _)| *id);
                ids.next().inspect(|id| self.describe_server(entry, *id));
                ids.next().map_or(Tool(FIRST_SERVER, String::new()), Server)
            }
            Tool(server, name) => {
                let mut tools = self.tools_from(server, &name);
                tools.next().inspect(|tool| self.describe_tool(entry, tool));
                let next = tools.next().map(|tool| Tool(tool.server, tool.name.clone()));
                next.unwrap_or(Policy(String::new(), 0))
            }
            Policy(name, revision) => {
                self.describe_policy(entry, &name, revision).unwrap_or(Role(String::new()))
            }
            Role(from) => self.describe_role(entry, &from).map_or(Grant(GrantId([0; 12])), Role),
            Grant(from) => {
                let all = self.grants.range(from..).map(|(_, grant)| grant);
                let mut all = all.filter(|grant| grant.revoked_at.is_none());
                if let Some(grant) = all.next() {
                    let object = ("grant", &*text::grant(&grant.id), &*grant.label);
                    self.describe(entry, object, grant.revision, &self.grant_fields(&grant.id));
                }
                let after = if self.has_locks() { Lock(LockId(0)) } else { values };
                all.next().map_or(after, |grant| Grant(grant.id))
            }
            Lock(from) => self.describe_lock(entry, from).map_or(values, Lock),
            Value(from) => self.describe_values(entry, &from).map_or(last, Value),
            Suspension(from) => self.describe_suspension(entry, &from).map_or(teams, Suspension),
            Team(from) => self.describe_team_row(entry, &from).map_or(End, Team),
            End => {
                self.describe(entry, ("end", "log", ""), 0, &DescribedFields::new());
                return None;
            }
        })
    }

    fn describe_settings(&self, entry: &mut Entry) {
        let two_person = self.two_person_fields();
        self.describe(entry, ("two_person", "log", ""), 0, &two_person);
        self.baseline_settings(entry);
        self.baseline_scim(entry);
        for name in self.destinations.keys() {
            let fields = self.destination_fields(name);
            self.describe(entry, ("destination", name, name), 0, &fields);
        }
        for name in self.checks.keys() {
            self.describe(entry, ("check", name, name), 0, &self.check_fields(name));
        }
        for name in self.legal_holds.keys() {
            self.describe(entry, ("hold", name, name), 0, &self.hold_fields(name));
        }
        if let Some(rules) = self.sign_in_rules() {
            let digest = Sha256::digest(&rules.text).into();
            let fields = describe::digest(Some(&digest));
            self.describe(entry, ("sso_rules", "rules", ""), rules.revision, &fields);
            self.record_text(entry, "sso_rules", &digest, &rules.text);
        }
    }

    /// Writes one record for each name of the first user from `from` on. Returns the next user.
    fn describe_user(&self, entry: &mut Entry, from: UserId) -> Option<UserId> {
        let mut all = self.directory.users.range(from..).map(|(_, user)| user);
        let user = all.next()?;
        for (status, names) in [("former", &user.former_names), ("present", &user.names)] {
            for name in names {
                let fields = describe::single("status", status);
                self.describe(entry, ("user", &user.id.to_string(), name), 0, &fields);
            }
        }
        all.next().map(|user| user.id)
    }

    /// Records the user of the first revoked or deleted grant from `from` on. Returns the next such
    /// grant.
    fn describe_ended_grant(&self, entry: &mut Entry, from: GrantId) -> Option<GrantId> {
        let all = self.directory.grants.range(from..);
        let ended = all.filter(|(id, _)| self.is_revoked(id));
        let mut ended = ended.filter_map(|(id, it)| Some((*id, &it.label, it.user?)));
        let (id, label, user) = ended.next()?;
        let fields = describe::single("owner_id", user.to_string());
        self.describe(entry, ("grant_owner", &text::grant(&id), label), 0, &fields);
        ended.next().map(|(id, ..)| id)
    }

    /// Describes the role of the first user from `from` on. Returns the next such user.
    fn describe_role(&self, entry: &mut Entry, from: &str) -> Option<String> {
        let mut all = self.staff().skip_while(|staff| *staff.user < *from);
        let staff = all.next()?;
        let object = ("role", &*staff.user, staff.role.name());
        self.describe(entry, object, 0, &self.role_fields(&staff.user));
        all.next().map(|staff| staff.user.clone())
    }

    /// Describes the first trusted issuer from `from` on. Returns the next one.
    fn describe_issuer(&self, entry: &mut Entry, from: &str) -> Option<String> {
        let mut all = self.issuers().skip_while(|issuer| *issuer.name < *from);
        let issuer = all.next()?;
        let (name, (text, digest)) = (&*issuer.name, issuer.text());
        let fields = self.issuer_fields(name);
        self.describe(entry, ("issuer", name, name), issuer.revision, &fields);
        self.record_text(entry, "issuer", &digest, &text);
        all.next().map(|issuer| issuer.name.clone())
    }

    /// Describes the first lock from `from` on. Returns the next one.
    fn describe_lock(&self, entry: &mut Entry, from: LockId) -> Option<LockId> {
        let mut all = self.locks.starting_at(from).map(|lock| &lock.terms);
        let terms = all.next()?;
        let (target, title) = (terms.id.to_string(), self.lock_title(&terms.target));
        self.describe(entry, ("lock", &target, &title), 0, &self.lock_fields(terms.id));
        all.next().map(|terms| terms.id)
    }

    fn describe_server(&self, entry: &mut Entry, id: ServerId) {
        let Some(server) = self.server(&id) else {
            return;
        };
        let (target, name) = (&*text::server(&id), &*server.name);
        let fields = self.server_fields(&id);
        self.describe(entry, ("server", target, name), server.revision, &fields);
        let pinning = describe::pinning(self.inventory(id).on_change);
        self.describe(entry, ("pinning", target, name), 0, &pinning);
        if self.connector(&id).is_some() {
            let fields = self.connector_fields(&id);
            self.describe(entry, ("oauth", target, name), 0, &fields);
        }
    }

    fn describe_tool(&self, entry: &mut Entry, tool: &crate::command::Tool) {
        let (state, accepted) = self.pin(tool.server, &tool.name);
        let mut fields = describe::single("state", state.name());
        fields.extend(describe::digest(accepted.map(|accepted| &accepted.hash)));
        let object = ("tool", &*text::server(&tool.server), &*tool.name);
        self.describe(entry, object, 0, &fields);
        for definition in self.accepted_of(tool) {
            if let Some(text) = &definition.text {
                self.record_text(entry, "tool", &definition.hash, text);
            }
        }
    }

    /// Writes the text of one former revision, which records that survive a prune may still name,
    /// or else the policy itself. Returns nothing after the last policy.
    fn describe_policy(
        &self,
        entry: &mut Entry,
        from: &str,
        oldest: u64,
    ) -> Option<BaselineCursor> {
        let mut policies = self.policies.range(String::from(from)..);
        let (name, policy) = policies.next()?;
        let past = policy.past.iter();
        let mut past = past.filter(|past| name != from || past.revision >= oldest);
        let former = past.find_map(|past| Some((past, self.former_text(name, past.revision)?)));
        if let Some((past, text)) = former {
            self.record_text(entry, "policy", &past.digest.0, text);
            let next = past.revision.saturating_add(1);
            return Some(BaselineCursor::Policy(name.clone(), next));
        }
        let fields = self.policy_fields(name);
        self.describe(entry, ("policy", name, name), policy.revision, &fields);
        self.record_text(entry, "policy", &policy.digest.0, &policy.text);
        if let Some(shadow) = self.shadow(name) {
            self.describe(entry, ("shadow", name, name), 0, &self.shadow_fields(name));
            self.record_text(entry, "policy", &shadow.digest.0, &shadow.text);
        }
        let (next, _) = policies.next()?;
        Some(BaselineCursor::Policy(next.clone(), 0))
    }

    pub(crate) fn describe(
        &self,
        entry: &mut Entry,
        (object, target, name): (&str, &str, &str),
        revision: u64,
        fields: &DescribedFields,
    ) {
        let set = fields.iter().filter(|(_, value)| !value.is_empty());
        let set: Vec<_> = set.map(|(name, value)| (*name, value.as_str())).collect();
        let record = BaselineRecord { object, target, name, revision, fields: &set };
        self.write(entry, None, &Record::Baseline(record));
    }
}
