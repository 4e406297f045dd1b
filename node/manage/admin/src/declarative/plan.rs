//! The planner: compares a wanted configuration with the state, and produces the commands that
//! close the gap. It reports all errors at once, each with the place that it is about.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use tollbook_api::{Configuration, ConfigurationPlan, Finding, IssuedGrant, PlanRequest, Severity};
use tollbook_audit::hex;
use tollbook_control::config::StdioSettings;
use tollbook_gate::health::Health;
use tollbook_identity::oauth::rules::Rules;
use tollbook_state::command::TeamObject;
use tollbook_state::command::{Command, Micros, RemovedAccess, ServerId};
use tollbook_state::{State, limits};
use tollbook_upstream::with_causes;

use super::{basis, describe};
use crate::change::effects::{self, EffectScope};
use crate::change::keys::KeysNeeded;
use crate::sets::describe::ValueView;
use crate::settings;
use crate::web::problem::AdminApiError;

/// The maximum number of errors in one response.
pub(crate) const ERRORS_MAX: usize = 100;
const ID_BYTES: usize = 8;
/// The size limit of a plan's lines as JSON. An approval request contains them twice, and the CLI
/// reads at most 64 MiB.
const PLAN_BYTES_MAX: usize = 28 << 20;

/// The planner's inputs other than the state.
pub(crate) struct PlanContext {
    pub(crate) actor: String,
    /// The team whose files these are. The state is then that team's view.
    pub(crate) team: Option<String>,
    pub(crate) now: Micros,
    pub(crate) stdio: StdioSettings,
    /// This node's limit on the size of a client's request.
    pub(crate) request_bytes: usize,
    pub(crate) data_url: String,
    pub(crate) sso_url: Option<String>,
    /// The data labels that active policies assign.
    pub(crate) labels: BTreeSet<String>,
    /// Has the key of the shared sets if the files manage them.
    pub(crate) values: ValueView,
    pub(crate) health: Arc<Health>,
}

/// A plan, and what is needed to apply it.
pub(crate) struct PlannedChanges {
    pub(crate) plan: ConfigurationPlan,
    pub(crate) commands: Vec<Command>,
    /// The digest of the configuration that was planned against.
    pub(crate) basis: [u8; 32],
    /// The objects that `basis` covers.
    pub(crate) read: Vec<String>,
    pub(crate) issued: Vec<IssuedGrant>,
    pub(crate) keys: KeysNeeded,
    /// The removals that these files are the first to be known to name.
    pub(crate) named_removals: Vec<RemovedAccess>,
    /// The SSO rules, if they change.
    pub(crate) rules: Option<Rules>,
}

pub(crate) struct Planner<'a> {
    pub(crate) state: &'a State,
    /// The same, unless `state` is a team's view.
    pub(crate) whole: &'a State,
    pub(crate) context: &'a PlanContext,
    pub(crate) request: &'a PlanRequest,
    pub(crate) wanted: &'a Configuration,
    /// The IDs of the wanted servers, new ones included.
    pub(crate) server_ids: BTreeMap<&'a str, ServerId>,
    pub(crate) errors: Vec<Finding>,
    pub(crate) planned: PlannedChanges,
}

/// For a team, `state` is its view of `whole`.
pub(crate) fn plan(
    state: &State,
    whole: &State,
    scope: EffectScope<'_>,
    context: &PlanContext,
    request: &PlanRequest,
) -> Result<PlannedChanges, AdminApiError> {
    let wanted = &request.configuration;
    let objects =
        wanted.servers.len() + wanted.policies.len() + wanted.grants.len() + wanted.roles.len();
    if request.prune && objects == 0 && !request.allow_empty {
        return Err(AdminApiError::PruneAll);
    }
    let mut planner = Planner::new(state, whole, context, request);
    planner.check_team_boundary();
    planner.check_recreated();
    if !planner.errors.is_empty() {
        return Err(AdminApiError::Configuration(planner.errors.len(), planner.errors));
    }
    let is_central = context.team.is_none();
    // Approvers can be removed only after the mode is relaxed, and must exist before it is raised.
    planner.two_person(|new, old| new < old);
    planner.teams();
    planner.servers();
    let labels = planner.policies();
    planner.shadows(&labels);
    planner.guardrails();
    planner.sets();
    planner.grants();
    planner.issuers();
    planner.checks();
    planner.roles();
    planner.sso();
    planner.unlisted_policies();
    planner.unlisted_servers();
    planner.destinations();
    settings::plan(&mut planner);
    planner.unlisted_teams();
    planner.mention_locks();
    if is_central {
        planner.check_approvers();
    }
    planner.two_person(|new, old| new > old);
    if planner.errors.is_empty() {
        let commands = planner.planned.commands.len();
        if commands > limits::SET_COMMANDS {
            return Err(AdminApiError::PlanTooLarge(commands));
        }
        planner.try_commands(whole);
        planner.describe(whole, scope);
        planner.identify(whole);
    }
    let count = planner.errors.len();
    if count > 0 {
        planner.errors.truncate(ERRORS_MAX);
        return Err(AdminApiError::Configuration(count, planner.errors));
    }
    Ok(planner.planned)
}

impl<'a> Planner<'a> {
    fn new(
        state: &'a State,
        whole: &'a State,
        context: &'a PlanContext,
        request: &'a PlanRequest,
    ) -> Self {
        let plan = ConfigurationPlan {
            id: String::new(),
            changes: Vec::new(),
            unmanaged: Vec::new(),
            warnings: Vec::new(),
            conflicts: Vec::new(),
        };
        Self {
            state,
            whole,
            context,
            request,
            wanted: &request.configuration,
            server_ids: BTreeMap::new(),
            errors: Vec::new(),
            planned: PlannedChanges {
                plan,
                commands: Vec::new(),
                basis: [0; 32],
                read: Vec::new(),
                named_removals: Vec::new(),
                issued: Vec::new(),
                keys: KeysNeeded::default(),
                rules: None,
            },
        }
    }

    /// Describes the commands. A plan is never truncated, so a plan that is too large for a client
    /// is rejected.
    fn describe(&mut self, whole: &State, scope: EffectScope<'_>) {
        let commands = &self.planned.commands;
        let effects = effects::of_commands(whole, scope, commands);
        let changes = describe::plan(self.state, commands, effects, &self.context.values);
        let bytes =
            changes.iter().map(|one| serde_json::to_vec(&one.lines()).map_or(0, |json| json.len()));
        if bytes.sum::<usize>() > PLAN_BYTES_MAX {
            let message = format!(
                "the plan and its policies exceed the limit of {} MiB; apply the files in parts",
                PLAN_BYTES_MAX >> 20
            );
            self.error(&["policies"], message);
        }
        self.planned.plan.changes = changes;
    }

    /// Gives the plan its basis and its ID.
    fn identify(&mut self, whole: &State) {
        let team = self.context.team.as_deref();
        self.planned.read = basis::objects(whole, team, self.wanted, &self.planned.commands);
        self.planned.basis = whole.basis_of_plan(&self.planned.read);
        let files = (self.wanted, self.request.prune, &self.request.recreate);
        let files = serde_json::to_vec(&files).unwrap_or_default();
        let id = Sha256::new_with_prefix(self.planned.basis).chain_update(files).finalize();
        self.planned.plan.id = hex(id.get(..ID_BYTES).unwrap_or_default());
    }

    pub(crate) fn actor(&self) -> String {
        self.context.actor.clone()
    }

    pub(crate) fn push(&mut self, command: impl Into<Command>) {
        self.planned.commands.push(command.into());
    }

    pub(crate) fn warn(&mut self, warning: String) {
        self.planned.plan.warnings.push(warning);
    }

    pub(crate) fn error(&mut self, path: &[&str], message: String) {
        self.errors.push(error_at("configuration", path, message));
    }

    /// Returns the value, or records the error at `path`.
    pub(crate) fn at<T>(&mut self, path: &[&str], result: Result<T, AdminApiError>) -> Option<T> {
        result.map_err(|refusal| self.error(path, with_causes(&refusal))).ok()
    }

    /// The ID of a server that exists after the change.
    pub(crate) fn server(&mut self, path: &[&str], name: &str) -> Option<ServerId> {
        let stored = self.state.servers.by_name(name).map(|server| server.id);
        let id = self.server_ids.get(name).copied();
        let id = id.or_else(|| {
            stored.filter(|id| !self.request.prune || self.is_foreign(&TeamObject::Server(*id)))
        });
        if id.is_none() {
            self.missing(path, "server", "servers", name, stored.is_some());
        }
        id
    }

    /// Checks that a policy exists after the change.
    pub(crate) fn policy(&mut self, path: &[&str], name: &str) {
        let is_stored = self.state.policies.get(name).is_some();
        let is_pruned =
            self.request.prune && !self.is_foreign(&TeamObject::Policy(name.to_owned()));
        if !self.wanted.policies.contains_key(name) && (is_pruned || !is_stored) {
            self.missing(path, "policy", "policies", name, is_stored);
        }
    }

    /// An object that the files do not have is removed only with `prune`.
    pub(crate) fn unlisted(&mut self, kind: &str, name: &str, remove: Command) {
        if self.request.prune {
            self.push(remove);
        } else {
            self.planned.plan.unmanaged.push(format!("{kind} {name}"));
        }
    }

    fn missing(&mut self, path: &[&str], kind: &str, list: &str, name: &str, is_stored: bool) {
        let why = if is_stored {
            "is not in the files, so `--prune` would remove it"
        } else {
            "is neither in the files nor in the cluster"
        };
        self.error(path, format!("{kind} `{name}` {why}; add it under `{list}`"));
    }
}

/// An error about the field at `path` of a request.
pub(crate) fn error_at(code: &str, path: &[&str], message: String) -> Finding {
    Finding {
        code: code.to_owned(),
        severity: Severity::Error,
        line: 0,
        column: 0,
        end_line: 0,
        end_column: 0,
        pointer: pointer(path),
        message,
        help: None,
    }
}

/// Builds a JSON Pointer (RFC 6901).
pub(crate) fn pointer(path: &[&str]) -> String {
    let escaped = |name: &&str| format!("/{}", name.replace('~', "~0").replace('/', "~1"));
    path.iter().map(escaped).collect()
}
