//! Turns the decisions of an access review into commands, and counts them.

use std::collections::{BTreeSet, HashMap};

use tollbook_api::ReviewTotals;
use tollbook_audit::hex;
use tollbook_control::counts::decisions::LoggedDecision;
use tollbook_state::command::{
    Command, GrantId, Micros, PartCommand, ReviewSummary, ReviewedAccess, ToolCommand,
};
use tollbook_state::{State, limits};

use super::rows::ReviewItem;

/// Room for the end of a list of reviewers that is too long, such as ` and 1000 more`.
const MORE_REVIEWERS_BYTES: usize = 20;

/// The present row with exactly this `row`. `others` has the roles and rules by their `row`.
pub(super) fn find(
    state: &State,
    others: &HashMap<String, ReviewItem>,
    row: &str,
    now: Micros,
) -> Option<ReviewItem> {
    let Some(rest) = row.strip_prefix("grant-") else {
        return others.get(row).cloned();
    };
    let id = GrantId(*rest.as_bytes().first_chunk()?);
    ReviewItem::of_grant(state, state.grants.get(&id)?, now).filter(|item| item.shown.row == row)
}

/// The command that removes this row's access and no other. The error says what to do instead.
pub(super) fn removal(
    state: &State,
    actor: &str,
    access: &ReviewedAccess,
) -> Result<Command, &'static str> {
    let actor = actor.to_owned();
    let command = match access {
        ReviewedAccess::Grant(id) => match state.grants.get(id) {
            Some(grant) if grant.has_token() && state.parts_of(grant).nth(1).is_some() => {
                let server = grant.server;
                let grant = grant.id;
                Command::from(PartCommand::Remove { actor, grant, server })
            }
            Some(_) | None => Command::GrantRevoke { actor, grant: *id, expected: None },
        },
        ReviewedAccess::Role(user) if state.is_sso_role(user) => {
            return Err("the SSO rules give this role; change them or the user's groups");
        }
        ReviewedAccess::Role(user) => {
            let user = user.clone();
            Command::from(ToolCommand::RoleRemove { actor, user })
        }
        ReviewedAccess::SsoRule { .. } => {
            return Err("remove the rule from the SSO rules, and run `tollbook sso apply`");
        }
    };
    if state.needs_approval(&command) {
        return Err("removing this role needs two-person approval; run `tollbook role remove`");
    }
    Ok(command)
}

/// Counts the present rows against the decisions of one review.
#[derive(Debug)]
pub(super) struct ReviewTally {
    /// The decisions whose row has not been added.
    decisions: HashMap<String, LoggedDecision>,
    reviewers: BTreeSet<String>,
    totals: ReviewTotals,
}

impl ReviewTally {
    pub(super) fn new(decisions: HashMap<String, LoggedDecision>) -> Self {
        Self {
            reviewers: decisions.values().map(|it| it.reviewer.clone()).collect(),
            decisions,
            totals: ReviewTotals::default(),
        }
    }

    pub(super) fn add(&mut self, item: &ReviewItem) {
        match self.decisions.remove(&item.id) {
            Some(it) if it.revokes => self.totals.not_revoked += 1,
            Some(it) if it.fingerprint == hex(&item.fingerprint) => self.totals.kept += 1,
            Some(_) | None => self.totals.undecided += 1,
        }
    }

    /// Returns the totals, and the command that records them unless the review has no decision.
    pub(super) fn finish(self, actor: &str, review: &str) -> (ReviewTotals, Option<Command>) {
        let revoked = self.decisions.values().filter(|it| it.revokes).count() as u64;
        let totals = ReviewTotals { revoked, ..self.totals };
        let summary = ReviewSummary {
            actor: actor.to_owned(),
            review: review.to_owned(),
            reviewers: listed(&self.reviewers),
            kept: totals.kept,
            revoked,
            not_revoked: totals.not_revoked,
            undecided: totals.undecided,
        };
        let command = Command::ReviewTotals(Box::new(summary));
        (totals, (!self.reviewers.is_empty()).then_some(command))
    }
}

fn listed(names: &BTreeSet<String>) -> String {
    let mut text = String::new();
    for (at, name) in names.iter().enumerate() {
        if text.len() + name.len() + MORE_REVIEWERS_BYTES > limits::REASON_BYTES {
            return format!("{text} and {} more", names.len() - at);
        }
        text.extend([if at > 0 { ", " } else { "" }, name]);
    }
    text
}
