//! Writes a baseline: one record for each grant, server, policy, role, tool and setting, with the
//! texts that they name. After an upgrade, a restore or a prune, the audit log then explains itself
//! without any earlier record. Each Raft entry writes a bounded part, and changes in between have
//! their own records.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use sha2::{Digest as _, Sha256};

use tollbook_audit::Record;
use tollbook_audit::actions::ObjectKind;
use tollbook_audit::record::BaselineRecord;

use super::baseline_cursor::BaselineCursor;
use super::describe::{self, BaselineObject, DescribedFields};
use super::entry::Entry;
use super::text;
use crate::audit::table::AuditLogTables;
use crate::catalog::kinds::{all_in_order, rules_of};
use crate::catalog::rules::BaselinePart;
use crate::command::{GrantId, LockId, ServerId, UserId};
use crate::effects::CommandResult;
use crate::{State, limits};

/// The order in which members of earlier releases write the same records.
const BASELINE_ORDER: &[ObjectKind] = &[
    ObjectKind::TwoPerson,
    ObjectKind::Capture,
    ObjectKind::Retention,
    ObjectKind::Scim,
    ObjectKind::Destination,
    ObjectKind::Check,
    ObjectKind::Hold,
    ObjectKind::SsoRules,
    ObjectKind::Issuer,
    ObjectKind::User,
    ObjectKind::Server,
    ObjectKind::Tool,
    ObjectKind::Policy,
    ObjectKind::Role,
    ObjectKind::Grant,
    ObjectKind::Lock,
    ObjectKind::Set,
    ObjectKind::Suspension,
    ObjectKind::Team,
];

impl AuditLogTables {
    /// Whether a baseline is unfinished. The leader then proposes `Command::Baseline`.
    #[must_use]
    pub fn baseline_is_due(&self) -> bool {
        self.baseline.is_some()
    }
}

impl State {
    /// Starts a baseline, unless the log is new and its records will describe everything anyway.
    pub(crate) fn baseline_after_upgrade(&mut self, entry: &mut Entry) {
        let is_restored = self.cluster.genesis().is_some_and(|log| log.prior.is_some());
        let is_empty = self.servers.rows.is_empty()
            && self.policies.rows.is_empty()
            && self.roles.iter().next().is_none()
            && self.directory.iter().next().is_none()
            && self.sso_rules.get().is_none();
        if !is_empty {
            self.baseline_begin(entry);
        } else if is_restored {
            // The restore has yet to create its objects.
            self.log.baseline.set(entry, Some(BaselineCursor::Begin));
        }
    }

    /// Starts or restarts a baseline. In a small cluster it finishes within the same entry.
    pub(crate) fn baseline_begin(&mut self, entry: &mut Entry) {
        if self.describes_changes() {
            self.log.baseline.set(entry, Some(BaselineCursor::Begin));
            self.baseline_continue(entry);
        }
    }

    pub(crate) fn baseline_continue(&mut self, entry: &mut Entry) -> CommandResult {
        let first = self.next_index(entry);
        let bytes = entry.pending.bytes();
        while entry.pending.bytes().saturating_sub(bytes) < limits::BASELINE_BYTES
            && let Some(cursor) = self.log.baseline.as_ref().cloned()
        {
            let next = self.baseline_step(entry, cursor);
            self.log.baseline.set(entry, next);
        }
        self.recorded_since(entry, first)
    }

    /// Describes at most one object, and returns the next cursor.
    fn baseline_step(&self, entry: &mut Entry, cursor: BaselineCursor) -> Option<BaselineCursor> {
        use BaselineCursor::{
            Begin, End, EndedGrant, Grant, Issuer, Lock, Policy, Role, Server, Suspension, Team,
            Tool, User, Value,
        };
        let (kind, next) = match cursor {
            Begin => {
                let object = BaselineObject { kind: "begin", target: "log", name: "" };
                self.describe(entry, object, 0, &DescribedFields::new());
                for kind in all_in_order(BASELINE_ORDER) {
                    if let BaselinePart::Whole(describe) = rules_of(kind).baseline {
                        describe(self, entry);
                    }
                }
                return Some(self.first_cursor(all_in_order(BASELINE_ORDER)));
            }
            Issuer(from) => (ObjectKind::Issuer, self.describe_issuer(entry, &from).map(Issuer)),
            User(from) => {
                let next = self.describe_user(entry, from);
                return Some(next.map_or(EndedGrant(GrantId([0; 12])), User));
            }
            EndedGrant(from) => {
                (ObjectKind::User, self.describe_ended_grant(entry, from).map(EndedGrant))
            }
            Server(from) => {
                let mut ids = self.servers.rows.range(from..).map(|(id, _)| *id);
                ids.next().inspect(|id| self.describe_server(entry, *id));
                (ObjectKind::Server, ids.next().map(Server))
            }
            Tool(server, name) => {
                let mut tools = self.tools.starting_at(server, &name);
                tools.next().inspect(|tool| self.describe_tool(entry, tool));
                (ObjectKind::Tool, tools.next().map(|tool| Tool(tool.server, tool.name.clone())))
            }
            Policy(name, revision) => {
                (ObjectKind::Policy, self.describe_policy(entry, &name, revision))
            }
            Role(from) => (ObjectKind::Role, self.describe_role(entry, &from).map(Role)),
            Grant(from) => (ObjectKind::Grant, self.describe_grant(entry, from).map(Grant)),
            Lock(from) => (ObjectKind::Lock, self.describe_lock(entry, from).map(Lock)),
            Value(from) => (ObjectKind::Set, self.describe_values(entry, &from).map(Value)),
            Suspension(from) => {
                (ObjectKind::Suspension, self.describe_suspension(entry, &from).map(Suspension))
            }
            Team(from) => (ObjectKind::Team, self.describe_team_row(entry, &from).map(Team)),
            End => {
                let object = BaselineObject { kind: "end", target: "log", name: "" };
                self.describe(entry, object, 0, &DescribedFields::new());
                return None;
            }
        };
        let later = all_in_order(BASELINE_ORDER).skip_while(|other| *other != kind).skip(1);
        Some(next.unwrap_or_else(|| self.first_cursor(later)))
    }

    fn first_cursor(&self, mut kinds: impl Iterator<Item = ObjectKind>) -> BaselineCursor {
        let first = kinds.find_map(|kind| match rules_of(kind).baseline {
            BaselinePart::Paged(first) => first(self),
            BaselinePart::Absent | BaselinePart::Whole(_) => None,
        });
        first.unwrap_or(BaselineCursor::End)
    }

    /// Describes the first unrevoked grant from `from` on. Returns the next one.
    fn describe_grant(&self, entry: &mut Entry, from: GrantId) -> Option<GrantId> {
        let all = self.grants.rows.range(from..).map(|(_, grant)| grant);
        let mut all = all.filter(|grant| grant.revoked_at.is_none());
        let grant = all.next()?;
        let object = BaselineObject {
            kind: ObjectKind::Grant.name(),
            target: &text::grant(&grant.id),
            name: &grant.label,
        };
        self.describe(entry, object, grant.revision, &self.grant_fields(&grant.id));
        all.next().map(|grant| grant.id)
    }

    pub(crate) fn baseline_sso_rules(&self, entry: &mut Entry) {
        if let Some(rules) = self.sso_rules.get() {
            let digest = Sha256::digest(&rules.text).into();
            let fields = describe::digest(Some(&digest));
            let object = BaselineObject::setting(ObjectKind::SsoRules, "rules");
            self.describe(entry, object, rules.revision, &fields);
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
                let object = BaselineObject {
                    kind: ObjectKind::User.name(),
                    target: &user.id.to_string(),
                    name,
                };
                self.describe(entry, object, 0, &fields);
            }
        }
        all.next().map(|user| user.id)
    }

    /// Records the user of the first revoked or deleted grant from `from` on. Returns the next such
    /// grant.
    fn describe_ended_grant(&self, entry: &mut Entry, from: GrantId) -> Option<GrantId> {
        let all = self.directory.grants.range(from..);
        let ended = all.filter(|(id, _)| self.grants.is_revoked(id));
        let mut ended = ended.filter_map(|(id, it)| Some((*id, &it.label, it.user?)));
        let (id, label, user) = ended.next()?;
        let fields = describe::single("owner_id", user.to_string());
        let object = BaselineObject { kind: "grant_owner", target: &text::grant(&id), name: label };
        self.describe(entry, object, 0, &fields);
        ended.next().map(|(id, ..)| id)
    }

    /// Describes the role of the first user from `from` on. Returns the next such user.
    fn describe_role(&self, entry: &mut Entry, from: &str) -> Option<String> {
        let mut all = self.roles.rows.range(String::from(from)..).map(|(_, staff)| staff);
        let staff = all.next()?;
        let object = BaselineObject {
            kind: ObjectKind::Role.name(),
            target: &staff.user,
            name: staff.role.name(),
        };
        self.describe(entry, object, 0, &self.role_fields(&staff.user));
        all.next().map(|staff| staff.user.clone())
    }

    /// Describes the first trusted issuer from `from` on. Returns the next one.
    fn describe_issuer(&self, entry: &mut Entry, from: &str) -> Option<String> {
        let mut all = self.issuers.iter().skip_while(|issuer| *issuer.name < *from);
        let issuer = all.next()?;
        let name = &*issuer.name;
        let (text, digest) = issuer.text();
        let fields = self.issuers.fields(name);
        let object = BaselineObject::named(ObjectKind::Issuer, name);
        self.describe(entry, object, issuer.revision, &fields);
        self.record_text(entry, "issuer", &digest, &text);
        all.next().map(|issuer| issuer.name.clone())
    }

    /// Describes the first lock from `from` on. Returns the next one.
    fn describe_lock(&self, entry: &mut Entry, from: LockId) -> Option<LockId> {
        let mut all = self.locks.starting_at(from).map(|lock| &lock.terms);
        let terms = all.next()?;
        let target = terms.id.to_string();
        let title = self.lock_title(&terms.target);
        let object =
            BaselineObject { kind: ObjectKind::Lock.name(), target: &target, name: &title };
        self.describe(entry, object, 0, &self.lock_fields(terms.id));
        all.next().map(|terms| terms.id)
    }

    fn describe_server(&self, entry: &mut Entry, id: ServerId) {
        let Some(server) = self.servers.get(&id) else {
            return;
        };
        let target = &*text::server(&id);
        let name = &*server.name;
        let fields = self.servers.fields(&id);
        let object = BaselineObject { kind: ObjectKind::Server.name(), target, name };
        self.describe(entry, object, server.revision, &fields);
        let pinning = describe::pinning(self.tools.inventory(id).on_change);
        let object = BaselineObject { kind: ObjectKind::Pinning.name(), target, name };
        self.describe(entry, object, 0, &pinning);
        if self.connectors.get(&id).is_some() {
            let fields = self.connectors.fields(&id);
            let object = BaselineObject { kind: ObjectKind::OAuth.name(), target, name };
            self.describe(entry, object, 0, &fields);
        }
    }

    fn describe_tool(&self, entry: &mut Entry, tool: &crate::command::Tool) {
        let (state, accepted) = self.pin(tool.server, &tool.name);
        let mut fields = describe::single("state", state.name());
        fields.extend(describe::digest(accepted.map(|accepted| &accepted.hash)));
        let object = BaselineObject {
            kind: ObjectKind::Tool.name(),
            target: &text::server(&tool.server),
            name: &tool.name,
        };
        self.describe(entry, object, 0, &fields);
        for definition in self.tools.accepted_of(tool) {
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
        let mut policies = self.policies.rows.range(String::from(from)..);
        let (name, policy) = policies.next()?;
        let past = policy.past.iter();
        let mut past = past.filter(|past| name != from || past.revision >= oldest);
        let former = past
            .find_map(|past| Some((past, self.policy_history.former_text(name, past.revision)?)));
        if let Some((past, text)) = former {
            self.record_text(entry, "policy", &past.digest.0, text);
            let next = past.revision.saturating_add(1);
            return Some(BaselineCursor::Policy(name.clone(), next));
        }
        let fields = self.policies.fields(name);
        let object = BaselineObject::named(ObjectKind::Policy, name);
        self.describe(entry, object, policy.revision, &fields);
        self.record_text(entry, "policy", &policy.digest.0, &policy.text);
        if let Some(shadow) = self.shadows.get(name) {
            let object = BaselineObject::named(ObjectKind::Shadow, name);
            self.describe(entry, object, 0, &self.shadows.fields(name));
            self.record_text(entry, "policy", &shadow.digest.0, &shadow.text);
        }
        let (next, _) = policies.next()?;
        Some(BaselineCursor::Policy(next.clone(), 0))
    }

    pub(crate) fn describe(
        &self,
        entry: &mut Entry,
        object: BaselineObject<'_>,
        revision: u64,
        fields: &DescribedFields,
    ) {
        let set = fields.iter().filter(|(_, value)| !value.is_empty());
        let set: Vec<_> = set.map(|(name, value)| (*name, value.as_str())).collect();
        let BaselineObject { kind, target, name } = object;
        let record = BaselineRecord { object: kind, target, name, revision, fields: &set };
        self.write(entry, None, &Record::Baseline(record));
    }
}
