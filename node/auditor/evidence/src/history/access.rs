//! Reconstructs access at a point in time: each user's servers, tools and policies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use tollbook_audit::{Micros, hex};
use tollbook_policy::json::{Value, parse_syntax};
use tollbook_policy::{Cause, DefaultAction, Policy, Verdict};

use super::sso::{GroupFacts, RecordedSsoRules};
use super::{
    ANY_SIZE, History, LockSubject, LogBeginning, ObjectFields, ObjectKind, ObjectState,
    PlacedLocks, TextKind, rfc_3339,
};

/// The most unconfirmed grants that a warning lists by name.
const UNCONFIRMED_NAMED_MAX: usize = 10;

/// SSO rules by their digest.
type SsoRulesByDigest<'h> = BTreeMap<&'h str, RecordedSsoRules>;

/// The tools that a policy lets through. Its rules may still deny single calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CallableTools {
    Only(BTreeSet<String>),
    /// All of the server's tools but these.
    AllExcept(BTreeSet<String>),
}

impl fmt::Display for CallableTools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Only(names) | Self::AllExcept(names)) = self;
        let list = Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        match self {
            Self::Only(_) if names.is_empty() => f.write_str("none"),
            Self::Only(_) => f.write_str(&list),
            Self::AllExcept(_) if names.is_empty() => f.write_str("all"),
            Self::AllExcept(_) => write!(f, "all except {list}"),
        }
    }
}

/// One grant that was active.
#[derive(Clone, Debug, Serialize)]
pub struct AccessRow {
    /// The grant's owner.
    pub user: Option<String>,
    pub grant: String,
    pub grant_id: String,
    pub server: String,
    pub server_id: String,
    /// The policy's name. A grant without a policy can call nothing.
    pub policy: Option<String>,
    /// The policy's revision, if it is known.
    pub policy_revision: Option<u64>,
    /// The policy's digest, if it is known.
    pub policy_digest: Option<String>,
    /// `None` if the policy's text is not in the log.
    pub tools: Option<CallableTools>,
    /// The server's tools that were pending review, for some or all users.
    pub quarantined: Vec<String>,
    /// When the grant was to expire.
    pub expires: Option<String>,
    /// The reason that the user gave, if they requested the access.
    pub reason: Option<String>,
    /// The grant is from SSO, and the log cannot show that its user still had this policy.
    pub unconfirmed: bool,
    /// The ID of a lock that stopped all of the grant's calls.
    pub locked_by: Option<String>,
}

/// A lock that was active. It stopped the calls that matched all of its selectors.
#[derive(Clone, Debug, Serialize)]
pub struct AccessLock {
    pub id: String,
    pub server: Option<String>,
    pub tool: Option<String>,
    pub user: Option<String>,
    pub grant: Option<String>,
    pub reason: Option<String>,
    pub expires: Option<String>,
}

/// The access that existed at one point in time.
#[derive(Clone, Debug, Serialize)]
pub struct AccessTable {
    /// The time, as RFC 3339.
    pub at: String,
    /// The active grants, ordered by user, server and name.
    pub grants: Vec<AccessRow>,
    /// The active locks, ordered by ID.
    pub locks: Vec<AccessLock>,
    /// Warnings about gaps in the log's knowledge of that time. If empty, `grants` is complete.
    pub unknown: Vec<String>,
    /// The digest of the SSO rules, under which further users could have signed in.
    pub sso_rules: Option<String>,
}

impl History {
    /// The grants that were active at this time.
    #[must_use]
    pub fn access(&self, Micros(t): Micros) -> AccessTable {
        let later = self.times.get(self.times.partition_point(|(of, _)| *of <= t));
        let index = later.map_or(u64::MAX, |(_, index)| *index);
        let rules = self.state(ObjectKind::SsoRules, "rules", index).0.fields();
        let mut table = AccessTable {
            at: rfc_3339(t),
            grants: Vec::new(),
            locks: Vec::new(),
            unknown: Vec::new(),
            sso_rules: rules.and_then(|rules| rules.get("digest")).map(String::from),
        };
        let (first, last) = self.span.unwrap_or((u64::MAX, 0));
        if t < first {
            table.sso_rules = None;
            table.unknown.push(self.span.map_or_else(
                || "the audit log has no records".to_owned(),
                |_| {
                    format!(
                        "the audit log begins at {}; earlier access is unknown",
                        rfc_3339(first)
                    )
                },
            ));
            return table;
        }
        if t > last {
            let end = rfc_3339(last);
            table.unknown.push(format!("the audit log ends at {end}; later changes are unknown"));
        }
        if self.is_partial {
            table.unknown.push("this export has only some of the grants".to_owned());
        } else if !self.is_complete() {
            table.unknown.push(
                "older records are gone, and no complete baseline replaces them; grants that have \
                 no record here are missing"
                    .to_owned(),
            );
        }
        self.add_grants(&mut table, t, index);
        self.add_locks(&mut table, t, index);
        table
    }

    fn add_locks(&self, table: &mut AccessTable, t: u64, index: u64) {
        let locks = PlacedLocks::before(self, index);
        for row in &mut table.grants {
            let grant = &*row.grant_id;
            let tool = None;
            let fields = self.state(ObjectKind::Grant, grant, index).0.fields();
            let lock =
                fields.and_then(|fields| locks.stopping(LockSubject { grant, fields, tool }, t));
            row.locked_by = lock.map(String::from);
        }
        table.locks.extend(locks.active(t).map(|(id, lock)| {
            let field = |name| lock.get(name).map(String::from);
            AccessLock {
                id: id.to_owned(),
                server: field("server_name"),
                tool: field("tool"),
                user: field("user"),
                grant: field("grant_name"),
                reason: field("reason"),
                expires: field("expires"),
            }
        }));
        table.locks.sort_by(|one, other| one.id.cmp(&other.id));
    }

    fn add_grants(&self, table: &mut AccessTable, t: u64, index: u64) {
        let mut tools = BTreeMap::new();
        let mut undescribed = Vec::new();
        let rules = self.sso_rules();
        let ids = self.objects.get(&ObjectKind::Grant).into_iter();
        for id in ids.flat_map(BTreeMap::keys) {
            match self.state(ObjectKind::Grant, id, index).0 {
                // All of this grant's servers are in its parts, which have their own rows.
                ObjectState::Exists(grant)
                    if matches!(
                        ["name", "server", "policy"].map(|field| grant.get(field)),
                        [Some(_), None, None]
                    ) => {}
                ObjectState::Exists(grant) if self.is_suspended(grant.get("owner"), index) => {}
                ObjectState::Exists(grant) => match grant.is_active_at(t) {
                    Ok(true) => {
                        table.grants.extend(self.row(id, grant, index, &rules, &mut tools));
                    }
                    Ok(false) => {}
                    Err(()) => undescribed.push(id.as_str()),
                },
                ObjectState::Absent => {}
                ObjectState::Unknown => undescribed.push(id),
            }
        }
        let key = |row: &AccessRow| (row.user.clone(), row.server.clone(), row.grant.clone());
        table.grants.sort_by_cached_key(key);
        let unconfirmed = table.grants.iter().filter(|row| row.unconfirmed);
        let named = unconfirmed.clone().take(UNCONFIRMED_NAMED_MAX);
        let named: Vec<&str> = named.map(|row| &*row.grant).collect();
        if !named.is_empty() {
            table.unknown.push(format!(
                "the audit log cannot confirm {} of the grants from SSO, such as {}; their users \
                 may have had another policy, or none; check their accounts and groups at the \
                 identity provider, and use `tollbook sso test`",
                unconfirmed.count(),
                named.join(", ")
            ));
        }
        if !undescribed.is_empty() {
            table.unknown.push(format!(
                "records from before version 0.4 do not name the owner, server and policy of \
                 these grants, which may have been active: {}",
                undescribed.join(", ")
            ));
        }
        let without_text = table.grants.iter().filter(|row| row.tools.is_none());
        let policies: BTreeSet<_> = without_text.filter_map(|row| row.policy.as_deref()).collect();
        table.unknown.extend(policies.into_iter().map(|policy| {
            format!("the audit log does not have the text that policy `{policy}` had at that time")
        }));
    }

    fn sso_rules(&self) -> SsoRulesByDigest<'_> {
        let steps = self.steps(ObjectKind::SsoRules, "rules").iter();
        let digests = steps.filter_map(|step| step.after.fields()?.get("digest"));
        let read = |digest| serde_json::from_str(self.text_of(TextKind::SsoRules, digest)?).ok();
        digests.filter_map(|digest| Some((digest, read(digest)?))).collect()
    }

    /// The policies that the rules may give the user of an SSO grant, where `None` is no access.
    /// The set is empty if the log does not say.
    fn sso_policies<'r>(
        &self,
        id: &str,
        index: u64,
        all: &'r SsoRulesByDigest<'_>,
    ) -> BTreeSet<Option<&'r str>> {
        let at = |index| {
            let rules = self.state(ObjectKind::SsoRules, "rules", index).0.fields()?;
            let grant = self.state(ObjectKind::Grant, id, index).0.fields()?;
            let names = (grant.get("owner")?, self.server_name(grant, index)?);
            Some((all.get(rules.get("digest")?)?, rules.revision, names, grant))
        };
        let Some((rules, revision, names, _)) = at(index) else {
            return BTreeSet::new();
        };
        let is_original = revision == 1 && self.beginning != LogBeginning::Restored;
        let decided = self.sso.decided_at(id, index).map(|at| at + 1);
        let mut ways = Vec::new();
        let mut may_be_refused = self.sso.is_refused(names.0, index);
        if let Some((earlier, _, names, grant)) =
            decided.or_else(|| is_original.then_some(index)).and_then(at)
        {
            may_be_refused |= !rules.has_provider_of(earlier);
            ways = earlier.explain(names, grant.get("policy").unwrap_or_default());
        }
        if ways.is_empty() || may_be_refused {
            ways.push(GroupFacts::default());
        }
        let outcomes = ways.iter().flat_map(|facts| rules.outcomes(names, facts));
        outcomes.chain(may_be_refused.then_some(None)).collect()
    }

    fn server_name<'h>(&'h self, grant: &'h ObjectFields, index: u64) -> Option<&'h str> {
        let server = self.state(ObjectKind::Server, grant.get("server")?, index).0.fields();
        let name = server.and_then(|server| server.get("name"));
        name.or_else(|| grant.get("server_name"))
    }

    /// Returns `None` for an SSO grant whose user the rules do not admit.
    fn row(
        &self,
        id: &str,
        grant: &ObjectFields,
        index: u64,
        rules: &SsoRulesByDigest<'_>,
        tools: &mut BTreeMap<String, Option<CallableTools>>,
    ) -> Option<AccessRow> {
        let field = |name| grant.get(name).map(String::from);
        let server_id = field("server").unwrap_or_default();
        let mut policy = grant.get("policy");
        let mut unconfirmed = false;
        // A name that ends in the grant's ID marks an SSO grant: only the gateway knows the ID
        // early enough to put it there.
        if grant.get("name").is_some_and(|name| name.ends_with(&format!("-{id}"))) {
            match Vec::from_iter(self.sso_policies(id, index, rules)).as_slice() {
                [only] => policy = Some((*only)?),
                _ => unconfirmed = true,
            }
        }
        let revision =
            policy.and_then(|name| self.state(ObjectKind::Policy, name, index).0.fields());
        let digest = revision.and_then(|policy| policy.get("digest"));
        let callable = digest.and_then(|digest| {
            let known = tools.entry(digest.to_owned());
            known.or_insert_with(|| self.callable(digest)).clone()
        });
        Some(AccessRow {
            user: field("owner"),
            grant: field("name").unwrap_or_default(),
            grant_id: id.to_owned(),
            server: self.server_name(grant, index).unwrap_or_default().to_owned(),
            policy: policy.map(String::from),
            policy_revision: revision.map(|policy| policy.revision),
            policy_digest: digest.map(String::from),
            tools: policy.map_or_else(|| Some(CallableTools::Only(BTreeSet::new())), |_| callable),
            quarantined: self.quarantined(&server_id, index),
            server_id,
            expires: field("expires").or_else(|| field("access_until")),
            reason: field("reason"),
            unconfirmed,
            locked_by: None,
        })
    }

    fn callable(&self, digest: &str) -> Option<CallableTools> {
        let text = self.text_of(TextKind::Policy, digest)?;
        let policy = tollbook_policy::load(text).ok();
        let policy = policy.filter(|policy| hex(&policy.digest()) == digest)?;
        let json = parse_syntax(text.to_owned(), &ANY_SIZE).ok()?;
        let named = json.root().get("tools").into_iter().flat_map(Value::entries);
        let hidden = json.root().get("hide").into_iter().flat_map(Value::elements);
        let names = named.map(|(name, _)| name).chain(hidden).filter_map(Value::as_str);
        let (allowed, denied) = names
            .filter(|name| name != "*")
            .map(String::from)
            .partition(|name| may_pass(&policy, name));
        Some(match policy.default_action() {
            DefaultAction::Allow => CallableTools::AllExcept(denied),
            DefaultAction::Deny => CallableTools::Only(allowed),
        })
    }

    fn quarantined(&self, server: &str, index: u64) -> Vec<String> {
        let prefix = format!("{server}/");
        let all = self.objects.get(&ObjectKind::Tool).into_iter();
        let keys = all.flat_map(|all| all.range(prefix.clone()..));
        keys.map_while(|(key, _)| Some((key, key.strip_prefix(&prefix)?)))
            .filter(|(key, _)| {
                self.is_pinned(server, index) != Some(false) && self.is_held(key, index)
            })
            .map(|(_, tool)| tool.to_owned())
            .collect()
    }

    /// Whether a server quarantines new and changed tools, if the log says so.
    pub(crate) fn is_pinned(&self, server: &str, index: u64) -> Option<bool> {
        match self.state(ObjectKind::Pinning, server, index).0 {
            ObjectState::Exists(pinning) => Some(pinning.get("mode") != Some("note")),
            ObjectState::Absent => Some(false),
            ObjectState::Unknown => {
                let server = self.state(ObjectKind::Server, server, index).0.fields()?;
                (server.get("transport") == Some("hooks")).then_some(false)
            }
        }
    }

    /// Whether the last record about `SERVER/TOOL` put it in quarantine.
    pub(crate) fn is_held(&self, key: &str, index: u64) -> bool {
        let tool = self.state(ObjectKind::Tool, key, index).0.fields();
        matches!(tool.and_then(|tool| tool.get("state")), Some("new" | "changed"))
    }
}

impl ObjectFields {
    /// Whether this grant is active at `t`. An error means that one of its times cannot be parsed.
    fn is_active_at(&self, t: u64) -> Result<bool, ()> {
        Ok(self.get("status") == Some("active")
            && self.time("not_before")?.is_none_or(|start| start <= t)
            && self.time("expires")?.is_none_or(|end| t < end))
    }
}

/// Whether the policy neither hides the tool nor denies all of its calls.
fn may_pass(policy: &Policy, tool: &str) -> bool {
    let Verdict::Deny(Cause::Rule { rule, .. }) = policy.decide(tool, None) else {
        return policy.shows(tool);
    };
    let row = usize::try_from(rule).ok().and_then(|at| policy.rules().get(at));
    row.is_none_or(|row| !row.pointer.ends_with("/deny"))
}
