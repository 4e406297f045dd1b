//! What commands do besides their subject, found by applying them to a copy of the state. Plans,
//! approval requests, moves and the responses to removals show these lines.

use std::collections::BTreeSet;

use tollbook_audit::actions::ObjectKind;
use tollbook_base::times::time;
use tollbook_state::catalog::{GrantChange, PolicyChange, ServerChange, StateChange, TeamChange};
use tollbook_state::command::{Command, LockId, Micros, TeamObject};
use tollbook_state::{ApprovalStatus, ChangeTrial, NamedObject, State, TrialStep};

use crate::AdminContext;
use crate::teams::describe::holder;

/// The side effects of one command.
#[derive(Debug, Default)]
pub(crate) struct SideEffects {
    pub(crate) lines: Vec<String>,
    /// Whether a guardrail or a lock stops applying to something.
    pub(crate) widens: bool,
}

/// For whom commands are applied, and who reads of their effects.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EffectScope<'a> {
    pub(crate) team: Option<&'a str>,
    /// The team of a reader who has no central role.
    pub(crate) reader: Option<&'a str>,
    /// The request whose own commands these are.
    pub(crate) request: Option<&'a str>,
}

impl EffectScope<'_> {
    /// The other requests that a step voids, as far as the reader may know of them.
    fn ended_requests(
        self,
        trial: &mut ChangeTrial<'_>,
        step: &mut TrialStep,
    ) -> Vec<(String, ApprovalStatus)> {
        let mut ended = trial.ended_requests(step);
        ended.retain(|(id, _)| {
            self.request != Some(id)
                && (self.reader.is_none() || self.reader == step.before.team_of_request(id))
        });
        ended
    }

    /// A team does not see central locks, which can be about an investigation.
    pub(crate) fn shows(self, state: &State, object: &NamedObject) -> bool {
        let lock = if object.kind == ObjectKind::Lock { LockId::parse(&object.name) } else { None };
        lock.zip(self.reader)
            .is_none_or(|(id, team)| state.teams.team_of(&TeamObject::Lock(id)) == Some(team))
    }
}

/// The side effects of a command that this request is about to commit.
pub(crate) fn of_command(context: &AdminContext, command: &Command) -> Vec<String> {
    let scope = context.replica.effect_scope();
    let commands = std::slice::from_ref(command);
    let all = context.replica.whole().read(|state| of_commands(state, scope, commands));
    all.into_iter().flat_map(|effects| effects.lines).collect()
}

/// One item for each command. `whole` is not a team's view.
pub(crate) fn of_commands(
    whole: &State,
    scope: EffectScope<'_>,
    commands: &[Command],
) -> Vec<SideEffects> {
    let mut trial = ChangeTrial::new(whole, scope.team);
    let mut counted = BTreeSet::new();
    let of_one = |command| {
        let mut step = trial.apply(std::slice::from_ref(command));
        let mut ended = scope.ended_requests(&mut trial, &mut step);
        ended.retain(|(id, _)| counted.insert(id.clone()));
        let TrialStep { before, changed, .. } = step;
        let change = StateChange::of(command);
        let count = |kind| changed.iter().filter(|it| it.kind == kind).count();
        let mut effects = SideEffects::default();
        for object in changed.iter().filter(|object| scope.shows(&before, object)) {
            effects.lines.extend(ended_counters(&before, trial.state(), object));
            effects.lines.extend(kept_homes(&before, trial.state(), object));
            if !is_subject(&before, change, object, count(object.kind)) {
                effects.add(&before, trial.state(), object);
            }
        }
        effects.lines.extend(counted_requests(&ended).map(|it| format!("voids {it}")));
        effects
    };
    commands.iter().map(of_one).collect()
}

/// The requests that a command would void, such as `2 pending requests`.
pub(crate) fn voided_by(
    whole: &State,
    scope: EffectScope<'_>,
    command: &Command,
) -> Option<String> {
    let mut trial = ChangeTrial::new(whole, scope.team);
    let mut step = trial.apply(std::slice::from_ref(command));
    counted_requests(&scope.ended_requests(&mut trial, &mut step))
}

/// A warning for the author of a command that this request is about to commit.
pub(crate) fn void_warning(context: &AdminContext, command: &Command) -> Option<String> {
    let scope = context.replica.effect_scope();
    let requests = context.replica.whole().read(|state| voided_by(state, scope, command))?;
    Some(format!("this change voids {requests}, which must be made and approved again"))
}

fn counted_requests(ended: &[(String, ApprovalStatus)]) -> Option<String> {
    let approved = ended.iter().filter(|(_, status)| *status == ApprovalStatus::Approved).count();
    let counts = [(ended.len() - approved, "pending"), (approved, "approved")];
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let counts = Vec::from_iter(counts.map(|(count, status)| format!("{count} {status}")));
    let noun = if ended.len() == 1 { "request" } else { "requests" };
    (!ended.is_empty()).then(|| format!("{} {noun}", counts.join(" and ")))
}

/// Counters belong to the ID of a server or a grant, and not to its name.
fn ended_counters(before: &State, after: &State, object: &NamedObject) -> Option<String> {
    let name = &object.name;
    let server = before.servers.by_name(name)?;
    if object.kind != ObjectKind::Server {
        return None;
    }
    let has_limits = |grant| {
        let stack = before.stack_of(grant);
        stack.own.iter().chain(&stack.guardrails).any(|policy| !policy.limits.is_empty())
    };
    let has_ended = after.servers.get(&server.id).is_none()
        && before.grants.on_server(server.id).any(has_limits);
    has_ended.then(|| {
        format!("the counters of server {name} and its grants end; a successor's begin at 0")
    })
}

/// Homes belong to the ID of a server too.
fn kept_homes(before: &State, after: &State, object: &NamedObject) -> Option<String> {
    let name = &object.name;
    let server = before.servers.by_name(name)?;
    if object.kind != ObjectKind::Server {
        return None;
    }
    (server.upstream.stdio().is_some() && after.servers.get(&server.id).is_none()).then(|| {
        format!(
            "each node moves the homes of server {name} that have files to `programs/kept` in its \
             data directory; a successor's homes begin empty"
        )
    })
}

/// Whether the change's own description has this object. `count` objects of its kind change.
fn is_subject(before: &State, change: StateChange<'_>, object: &NamedObject, count: usize) -> bool {
    let kind = object.kind;
    match change {
        StateChange::Team(TeamChange::Move { objects, .. }) => {
            let name_of = |moved| before.object_name(moved);
            let is_movable =
                matches!(kind, ObjectKind::Server | ObjectKind::Policy | ObjectKind::Credential);
            is_movable && objects.iter().filter_map(name_of).any(|name| name == object.name)
        }
        StateChange::Team(TeamChange::Guardrail { .. } | TeamChange::Attach { .. }) => {
            kind == ObjectKind::Guardrails
        }
        StateChange::Team(_) => kind == ObjectKind::Team,
        StateChange::Server(ServerChange::Connect(_) | ServerChange::Disconnect(_)) => {
            matches!(kind, ObjectKind::OAuth | ObjectKind::Credential)
        }
        StateChange::Server(_) | StateChange::Tool(_) => kind == ObjectKind::Server,
        StateChange::Policy(PolicyChange::PutShadow { .. } | PolicyChange::RemoveShadow(_)) => {
            kind == ObjectKind::Shadow
        }
        StateChange::Approval(_) | StateChange::Policy(_) => {
            matches!(kind, ObjectKind::Policy | ObjectKind::TwoPerson)
        }
        // A grant's further parts are named `GRANT/PREFIX`.
        StateChange::Grant(GrantChange::Put(..) | GrantChange::Revoke { .. }) => {
            kind == ObjectKind::Grant && (count == 1 || !object.name.contains('/'))
        }
        StateChange::Grant(_) => kind == ObjectKind::Grant,
        StateChange::User(_) => false,
        StateChange::AuditLog(_) => kind == ObjectKind::Hold,
        StateChange::Check(_) => kind == ObjectKind::Check,
        StateChange::Credential(_) => kind == ObjectKind::Credential,
        StateChange::Destination(_) => kind == ObjectKind::Destination,
        StateChange::Issuer(_) => kind == ObjectKind::Issuer,
        StateChange::Lock(_) => kind == ObjectKind::Lock,
        StateChange::Role(_) => kind == ObjectKind::Role,
        StateChange::Scim(_) => kind == ObjectKind::Scim,
        StateChange::Set(_) => kind == ObjectKind::Set,
        StateChange::Setting(_) => matches!(kind, ObjectKind::Capture | ObjectKind::Retention),
        StateChange::Sso(_) => kind == ObjectKind::SsoRules,
        StateChange::Cluster(_) | StateChange::Review(_) => false,
    }
}

impl SideEffects {
    fn add(&mut self, before: &State, after: &State, object: &NamedObject) {
        let lock = if object.kind == ObjectKind::Lock { LockId::parse(&object.name) } else { None };
        let line = if let Some((policy, server)) = object.guardrail_on_server() {
            self.widens = true;
            format!("guardrail {policy} no longer applies to server {server}")
        } else if let Some(lock) = lock.and_then(|id| before.locks.get(id)) {
            let id = lock.terms.id;
            let title = before.lock_title(&lock.terms.target);
            let is_ended = before.is_lock_effective(id) && !after.is_lock_effective(id);
            self.widens |= is_ended;
            if is_ended {
                format!("lock {id} ({title}) ends, and does not cover a successor of the same name")
            } else {
                format!(
                    "lock {id} ({title}) moves to {}",
                    holder(after.teams.team_of(&TeamObject::Lock(id)))
                )
            }
        } else if let Some((policy, mark)) = object.name.split_once('/')
            && object.kind == ObjectKind::Mark
        {
            let former = after.teams.former_marks(policy).find(|(name, _)| *name == mark);
            let Some(end) = former.and_then(|(_, namespaces)| namespaces.values().max()) else {
                return;
            };
            format!(
                "policy {policy} also finds the marks `{mark}` of its former team until {}",
                time(Micros(*end))
            )
        } else {
            let verb = match (before.has_object(object), after.has_object(object)) {
                (false, true) => "adds",
                (true, true) => "changes",
                (_, false) => "removes",
            };
            format!("also {verb} {}", named(object))
        };
        self.lines.push(line);
    }
}

/// An object in words, such as `server bank`.
pub(crate) fn named(NamedObject { kind, name }: &NamedObject) -> String {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other kinds' names are plain words")]
    let kind = match kind {
        ObjectKind::Capture => "the capture setting",
        ObjectKind::Guardrails => "guardrail",
        ObjectKind::Hold => "legal hold",
        ObjectKind::OAuth => "the upstream OAuth of server",
        ObjectKind::Retention => "the retention setting",
        ObjectKind::Scim => "the SCIM setting",
        ObjectKind::Shadow => "the shadow of policy",
        ObjectKind::SsoRules if name.is_empty() => "the central SSO rules",
        ObjectKind::SsoRules => "the SSO rules of team",
        ObjectKind::Tool => "the tools of server",
        ObjectKind::TwoPerson => "the two-person setting",
        other => other.name(),
    };
    format!("{kind} {name}").trim_end().to_owned()
}
