//! `/api/v1/access`: lists the rows of an access review, and records decisions on them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::response::Response;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use tollbook_api::{
    REVIEW_DECISIONS_MAX, ReviewChoice, ReviewPage, ReviewReceipt, ReviewSubmission, ReviewTotals,
    RowDecision, RowOutcome, RowResult,
};
use tollbook_audit::Head;
use tollbook_state::command::{
    Command, Micros, Permission, ReviewDecision, ReviewedAccess, RoleAssignment,
};
use tollbook_state::{CommandResult, Rejection, State as ClusterState};

use super::operations::{self, ReviewTally};
use super::rows::{self, ReviewItem, UsageWindow};
use crate::AdminContext;
use crate::change::checks;
use crate::web::guard;
use crate::web::problem::{self, AdminApiError};
use crate::web::respond::{self, JsonBody, QueryParams};

/// The number of grants to scan before releasing the state's read lock.
const TURN_GRANTS: usize = 50;
/// A page covers this many turns.
const PAGE_TURNS: usize = 20;
const SUBMISSION_BYTES_MAX: usize = 1 << 20;
const DECISIONS_AT_ONCE: usize = 64;
/// A request waits for the call counts to reach the end of the audit log, in this many steps.
const COUNTS_POLLS: usize = 200;
const COUNTS_POLL_EVERY: Duration = Duration::from_millis(25);

const STALE: &str = "the access has changed or ended since it was listed; list it again with \
                     `tollbook access review`";
const OWN: &str = "this is your own access; another reviewer must decide on it";
const NOT_PERMITTED: &str = "only an administrator can revoke access; ask one to decide again";

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ReviewParams {
    /// From the previous page.
    after: String,
    /// Flag the grants without a call for this long. The default is `90d`.
    unused_for: Option<String>,
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    QueryParams(asked): QueryParams<ReviewParams>,
) -> Result<Response, AdminApiError> {
    let unused_before = respond::ago(&context, asked.unused_for.as_deref().unwrap_or("90d"))?;
    respond::catch_up(&context).await?;
    let is_restored =
        |state: &ClusterState| state.cluster.genesis().is_some_and(|it| it.prior.is_some());
    let usage = UsageWindow {
        unused_before,
        is_current: wait_for_counts(&context).await,
        is_restored: context.replica.read(is_restored),
    };
    let page = respond::blocking(move || {
        let (items, after) = page(&context, asked.after, respond::now(&context))?;
        let counts = context.console.counts.lock();
        let rows = items.into_iter().map(|it| it.into_row(&counts, usage));
        let rows = rows.collect();
        Ok::<_, AdminApiError>(ReviewPage { rows, after })
    });
    respond::object(StatusCode::OK, &page.await??, None)
}

/// The rows after the grant named `after`, and the start of the next page. The first page begins
/// with the roles and rules.
fn page(
    context: &AdminContext,
    mut after: String,
    now: Micros,
) -> Result<(Vec<ReviewItem>, Option<String>), AdminApiError> {
    let mut items = Vec::new();
    if after.is_empty() {
        items = roles_and_rules(context, now)?;
    }
    for _ in 0..PAGE_TURNS {
        let next = context.replica.read(|state| {
            let mut last = None;
            for grant in state.grants.after_label(&after).take(TURN_GRANTS) {
                // A fingerprint covers terms that a team's view lacks, such as a central policy.
                items.extend(match context.replica.team() {
                    Some(_) => context
                        .replica
                        .whole()
                        .read(|whole| ReviewItem::of_grant(whole, grant, now)),
                    None => ReviewItem::of_grant(state, grant, now),
                });
                last = Some(&grant.label);
            }
            last.filter(|last| state.grants.after_label(last).next().is_some()).cloned()
        });
        match next {
            Some(next) => after = next,
            None => return Ok((items, None)),
        }
    }
    Ok((items, Some(after)))
}

fn roles_and_rules(context: &AdminContext, now: Micros) -> Result<Vec<ReviewItem>, AdminApiError> {
    let mut items = context.replica.whole().read(|state| rows::roles_and_rules(state, now))?;
    items.retain(|item| item.is_visible_to(context.replica.team()));
    Ok(items)
}

/// Returns whether the call counts have reached the records that exist now.
async fn wait_for_counts(context: &AdminContext) -> bool {
    let size = |state: &ClusterState| state.head().map_or(0, Head::size);
    let size = context.replica.read(size);
    for _ in 0..COUNTS_POLLS {
        let next = context.console.counts.try_lock().map(|counts| counts.next);
        if next.is_some_and(|next| next >= size) {
            return true;
        }
        if context.gateway.health.stops_within(COUNTS_POLL_EVERY).await {
            break;
        }
    }
    false
}

pub(crate) async fn decide(
    State(context): State<Arc<AdminContext>>,
    Extension(staff): Extension<Option<RoleAssignment>>,
    JsonBody(asked): JsonBody<ReviewSubmission, SUBMISSION_BYTES_MAX>,
) -> Result<Response, AdminApiError> {
    let reviewer = staff.ok_or(AdminApiError::NoReviewer)?;
    checks::name("review", &asked.review)?;
    crate::teams::operations::check_new_name(context.replica.team(), &asked.review)?;
    if asked.decisions.len() > REVIEW_DECISIONS_MAX {
        let what = "decisions";
        let limit = REVIEW_DECISIONS_MAX;
        return Err(AdminApiError::Rejected(Rejection::TooLarge { what, limit }));
    }
    let mut reasons = asked.decisions.iter().filter_map(|it| it.reason.as_deref());
    reasons.try_for_each(checks::reason)?;
    let now = respond::now(&context);
    let shared = Arc::clone(&context);
    let others = move || roles_and_rules(&shared, now);
    let others = respond::blocking(others).await??.into_iter();
    let session = ReviewSession {
        context: &context,
        reviewer: &reviewer,
        review: &asked.review,
        others: others.map(|it| (it.shown.row.clone(), it)).collect(),
    };
    let results: Vec<RowResult> = stream::iter(asked.decisions)
        .map(|decision| Box::pin(session.decide(decision)))
        .buffered(DECISIONS_AT_ONCE)
        .try_collect()
        .await?;
    let mut totals = None;
    if !asked.more && wait_for_counts(&context).await {
        totals = Some(record_totals(&context, reviewer.user.clone(), asked.review.clone()).await?);
    }
    respond::object(StatusCode::OK, &ReviewReceipt { results, totals }, None)
}

/// What the decisions of one request share.
struct ReviewSession<'a> {
    context: &'a AdminContext,
    reviewer: &'a RoleAssignment,
    review: &'a str,
    /// The roles and rules, by their `row`.
    others: HashMap<String, ReviewItem>,
}

impl ReviewSession<'_> {
    async fn decide(&self, asked: RowDecision) -> Result<RowResult, AdminApiError> {
        let replica = &self.context.replica;
        let user = &self.reviewer.user;
        let result = |result, detail: Option<&str>| RowResult {
            row: checks::shortened(&asked.row),
            result,
            detail: detail.map(str::to_owned),
        };
        let now = respond::now(self.context);
        let found =
            replica.whole().read(|state| operations::find(state, &self.others, &asked.row, now));
        let Some(item) = found.filter(|item| item.is_visible_to(replica.team())) else {
            return Ok(result(RowOutcome::Stale, Some(STALE)));
        };
        if replica.whole().read(|state| item.benefits(state, user)) {
            return Ok(result(RowOutcome::OwnAccess, Some(OWN)));
        }
        let revokes = asked.decision == ReviewChoice::Revoke;
        let command = Command::ReviewDecide(Box::new(ReviewDecision {
            actor: user.clone(),
            review: self.review.to_owned(),
            access: item.access.clone(),
            fingerprint: item.fingerprint,
            revokes,
            reason: asked.reason.clone().unwrap_or_default(),
        }));
        let recorded = replica.commit(&command).await?;
        if recorded == CommandResult::Stale {
            return Ok(result(RowOutcome::Stale, Some(STALE)));
        }
        problem::done(recorded)?;
        if !revokes {
            return Ok(result(RowOutcome::Kept, None));
        }
        // If the node stops here, the row has the flag `not_revoked` until it is decided again.
        Ok(match self.revoke(&item.access).await? {
            None => result(RowOutcome::Revoked, None),
            Some(why) => {
                let detail = format!("the decision is recorded, but the access remains: {why}");
                result(RowOutcome::NotRevoked, Some(&detail))
            }
        })
    }

    /// Removes the access, or else returns why it remains.
    async fn revoke(&self, access: &ReviewedAccess) -> Result<Option<String>, AdminApiError> {
        let replica = &self.context.replica;
        let user = &self.reviewer.user;
        if guard::require(self.context, Some(self.reviewer), Permission::Administer).is_err() {
            return Ok(Some(NOT_PERMITTED.to_owned()));
        }
        let command = match replica.whole().read(|state| operations::removal(state, user, access)) {
            Ok(command) => command,
            Err(advice) => return Ok(Some(advice.to_owned())),
        };
        let result = replica.commit(&command).await?;
        // Another administrator may have been faster.
        if result == CommandResult::NotFound {
            return Ok(None);
        }
        Ok(problem::done(result).err().map(|error| error.to_string()))
    }
}

async fn record_totals(
    context: &Arc<AdminContext>,
    actor: String,
    review: String,
) -> Result<ReviewTotals, AdminApiError> {
    let shared = Arc::clone(context);
    let counted = respond::blocking(move || {
        let decisions = shared.console.counts.lock().decisions.of_review(&review);
        let mut tally = ReviewTally::new(decisions);
        let now = respond::now(&shared);
        let mut next = Some(String::new());
        while let Some(after) = next {
            let (items, after) = page(&shared, after, now)?;
            items.iter().for_each(|item| tally.add(item));
            next = after;
        }
        Ok::<_, AdminApiError>(tally.finish(&actor, &review))
    });
    let (totals, command) = counted.await??;
    if let Some(command) = command {
        problem::done(context.replica.commit(&command).await?)?;
    }
    Ok(totals)
}
