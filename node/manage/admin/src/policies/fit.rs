//! Compares a policy with a server's tools wherever a change brings the two together. A new
//! restriction that would let calls pass is refused, and the other findings are warnings.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::request::Parts;

use tollbook_api::UNLISTED_HEADER;
use tollbook_control::policy_fit::{
    ToolView, compare, governed_servers, granted_servers, sentence, servers_in,
};
use tollbook_gate::health::Health;
use tollbook_policy::{Finding, FitTolerance, Severity};
use tollbook_state::State;
use tollbook_state::command::{GuardrailScope, ServerId};

use super::operations::findings;
use crate::AdminContext;
use crate::web::problem::{AdminApiError, UnmatchedRule};
use crate::web::respond;
use crate::web::route::{DescribesInput, RouteInput};

/// Further findings of one policy are only counted.
const SENTENCES_MAX: usize = 10;

/// Whether the request accepts names that no server lists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unlisted(pub(crate) bool);

impl<S: Sync> FromRequestParts<S> for Unlisted {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(parts.headers.get(UNLISTED_HEADER).is_some_and(|value| value == "true")))
    }
}

impl DescribesInput for Unlisted {
    fn describe(input: &mut RouteInput) {
        input.headers.push("Tollbook-Unlisted");
    }
}

/// What a comparison depends on besides the state.
#[derive(Clone, Debug)]
pub(crate) struct FitOptions {
    pub(crate) accepts_unlisted: bool,
    /// Knows which accepted tools their servers no longer list.
    pub(crate) health: Arc<Health>,
}

impl FitOptions {
    pub(crate) fn new(context: &AdminContext, unlisted: Unlisted) -> Self {
        Self { accepts_unlisted: unlisted.0, health: Arc::clone(&context.gateway.health) }
    }
}

/// The findings of one policy.
#[derive(Debug)]
pub(crate) struct PolicyFit {
    pub(crate) policy: String,
    pub(crate) findings: Vec<Finding>,
}

impl PolicyFit {
    fn of(
        state: &State,
        policy: &str,
        text: &str,
        servers: &BTreeSet<ServerId>,
        active: Option<&str>,
        options: &FitOptions,
    ) -> Self {
        let tolerance = FitTolerance { active, accepts_unlisted: options.accepts_unlisted };
        let findings = compare(state, text, servers, ToolView::Listed(&options.health), tolerance);
        Self { policy: policy.to_owned(), findings }
    }

    /// A policy's new text, on all servers that it governs in `state`. `active` is its former text.
    pub(crate) fn of_revision(
        state: &State,
        policy: &str,
        text: &str,
        active: Option<&str>,
        options: &FitOptions,
    ) -> Self {
        Self::of(state, policy, text, &governed_servers(state, policy), active, options)
    }

    /// A policy on those of `servers` for which nobody has it in `before`.
    pub(crate) fn of_grants(
        before: &State,
        after: &State,
        policy: &str,
        mut servers: BTreeSet<ServerId>,
        options: &FitOptions,
    ) -> Option<Self> {
        for granted in granted_servers(before, policy) {
            servers.remove(&granted);
            if servers.is_empty() {
                break;
            }
        }
        servers.first()?;
        Some(Self::of(after, policy, &after.policies.get(policy)?.text, &servers, None, options))
    }

    /// A guardrail that applies in `scopes`. `None` if it gains none of them.
    pub(crate) fn of_guardrail(
        before: &State,
        after: &State,
        policy: &str,
        scopes: &BTreeSet<GuardrailScope>,
        options: &FitOptions,
    ) -> Option<Self> {
        let former = before.teams.guardrails().remove(policy).unwrap_or_default();
        scopes.difference(&former).next()?;
        let servers = servers_in(after, scopes);
        // More servers cannot make a rule match less, so its rules are new only on other servers.
        let stays = !servers_in(before, &former).is_disjoint(&servers);
        let active = if stays { before.policies.get(policy).map(|it| &*it.text) } else { None };
        Some(Self::of(after, policy, &after.policies.get(policy)?.text, &servers, active, options))
    }

    pub(crate) fn unless_refused(self) -> Result<Self, AdminApiError> {
        let Some(first) = self.findings.iter().find(|it| it.severity == Severity::Error) else {
            return Ok(self);
        };
        let first = sentence(&self.policy, first);
        Err(UnmatchedRule { first, findings: findings(&self.findings) }.into())
    }

    pub(crate) fn sentences(&self) -> Vec<String> {
        let shown = self.findings.iter().take(SENTENCES_MAX);
        let mut all = Vec::from_iter(shown.map(|finding| sentence(&self.policy, finding)));
        all.dedup();
        if let Some(more @ 1..) = self.findings.len().checked_sub(SENTENCES_MAX) {
            let policy = &self.policy;
            all.push(format!(
                "policy `{policy}`: {more} more; see `tollbook policy check --tools`"
            ));
        }
        all
    }
}

/// Compares on another thread, with the state that the request may read.
pub(crate) async fn on_state<T: Send + 'static>(
    context: &AdminContext,
    compare: impl FnOnce(&State) -> T + Send + 'static,
) -> Result<T, AdminApiError> {
    let replica = context.replica.clone();
    respond::blocking(move || replica.read(compare)).await
}

/// Checks the policies that a change gives on these servers, and returns the warnings. Names that
/// do not exist are left to the change's own checks.
pub(crate) async fn check_grants(
    context: &AdminContext,
    given: Vec<GivenPolicy>,
    unlisted: Unlisted,
) -> Result<Vec<String>, AdminApiError> {
    let options = FitOptions::new(context, unlisted);
    let check = move |state: &State| {
        let mut by_policy: BTreeMap<&str, BTreeSet<ServerId>> = BTreeMap::new();
        for GivenPolicy { policy, server } in &given {
            by_policy.entry(policy).or_default().insert(*server);
        }
        let mut warnings = Vec::new();
        for (policy, servers) in by_policy {
            if let Some(fit) = PolicyFit::of_grants(state, state, policy, servers, &options) {
                warnings.extend(fit.unless_refused()?.sentences());
            }
        }
        Ok(warnings)
    };
    on_state(context, check).await?
}

/// A policy that a grant or an SSO rule has on a server.
#[derive(Debug)]
pub(crate) struct GivenPolicy {
    pub(crate) policy: String,
    pub(crate) server: ServerId,
}

impl GivenPolicy {
    /// `None` without a policy, and for an unknown server.
    pub(crate) fn of(state: &State, policy: Option<&str>, server: &str) -> Option<Self> {
        let server = crate::servers::operations::find(state, server).ok()?.id;
        Some(Self { policy: policy?.to_owned(), server })
    }
}
