//! `/api/v1/usage`: paginated grants, with their last use and the usage of their rate limits and
//! quotas.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::{GrantUsage, LimitUsage, UsagePage};
use tollbook_state::command::{Micros, Window};
use tollbook_state::limits::WEEK_US;
use tollbook_state::{Grant, State as ClusterState};

use super::handlers;
use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond::{self, QueryParams};

const PAGE: usize = 100;
/// The number of grants to scan before releasing the state's read lock.
const TURN: usize = 64;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "UsageWanted")]
pub(crate) struct UsageParams {
    /// A part of the name, the owner or the policy, in any letter case.
    find: String,
    after: String,
    /// Only those that end within a week, or have a counter above 80 %.
    attention: bool,
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<UsageParams>,
) -> Result<Response, AdminApiError> {
    respond::object(StatusCode::OK, &respond::blocking(move || page(&context, asked)).await?, None)
}

fn page(context: &AdminContext, asked: UsageParams) -> UsagePage {
    let (now, find) = (respond::now(context), asked.find.to_lowercase());
    let is_found = |grant: &Grant| {
        [&grant.label]
            .into_iter()
            .chain(&grant.owner)
            .chain(&grant.policy)
            .any(|name| name.to_lowercase().contains(&find))
    };
    let mut page = UsagePage { grants: Vec::new(), after: Some(asked.after) };
    while page.grants.len() < PAGE
        && let Some(after) = page.after.take()
    {
        context.replica.read(|state| {
            for grant in state.grants_after(&after).take(TURN.min(PAGE - page.grants.len())) {
                page.after = Some(grant.label.clone());
                if is_found(grant) && (!asked.attention || needs_attention(state, grant, now)) {
                    page.grants.push(shown(context, state, grant, now));
                }
            }
        });
    }
    let counts = context.console.counts.lock();
    for one in &mut page.grants {
        one.last_used = counts.last_used.get(&one.grant.id).copied();
    }
    page
}

fn needs_attention(state: &ClusterState, grant: &Grant, now: Micros) -> bool {
    grant.expires.is_some_and(|end| now < end && end.0 - now.0 < WEEK_US)
        || state.usage(grant, now).any(|(limit, used)| used * 5 > limit.max * 4)
}

pub(crate) fn shown(
    context: &AdminContext,
    state: &ClusterState,
    grant: &Grant,
    now: Micros,
) -> GrantUsage {
    let limits = state.usage(grant, now).map(|(limit, used)| {
        let window = match limit.window {
            Window::Minute => "minute",
            Window::Hour => "hour",
            Window::Day => "day",
            Window::Month => "month",
        };
        LimitUsage {
            counter: limit.counter.clone(),
            window: window.to_owned(),
            max: limit.max,
            used,
        }
    });
    let mut limits: Vec<_> = limits.collect();
    // Several tools may share a counter.
    limits.sort();
    limits.dedup();
    GrantUsage {
        grant: handlers::shown(context, state, grant),
        is_of_sign_ins: grant.is_of_sign_ins(),
        last_used: None,
        limits,
    }
}
