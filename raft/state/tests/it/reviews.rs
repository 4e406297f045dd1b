//! The records of access reviews.

use tollbook_state::CommandResult;
use tollbook_state::command::{Command, ReviewDecision, ReviewSummary, ReviewedAccess};

use crate::world::{GRANT, World};

fn keep(fingerprint: [u8; 8]) -> Command {
    Command::ReviewDecide(Box::new(ReviewDecision {
        actor: "rita".into(),
        review: "Q4".into(),
        access: ReviewedAccess::Grant(GRANT),
        fingerprint,
        revokes: false,
        reason: "needed".into(),
    }))
}

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let summary = ReviewSummary {
        actor: "rita".into(),
        review: "Q4".into(),
        reviewers: "rita".into(),
        kept: 1,
        revoked: 2,
        not_revoked: 3,
        undecided: 4,
    };
    vec![("review_decide", keep([7; 8])), ("review_totals", Command::ReviewTotals(summary.into()))]
}

#[test]
fn a_decision_is_recorded_only_for_the_access_as_it_was_seen() {
    let mut world = World::newest();
    let access = ReviewedAccess::Grant(GRANT);
    let seen = world.state.review_fingerprint(&access).unwrap();
    assert_eq!(world.one(keep([7; 8])), CommandResult::Stale);
    world.one(keep(seen));
    assert_eq!(world.last()["action"], "review_decide");
    world.one(Command::GrantRevoke { actor: "admin".into(), grant: GRANT, expected: None });
    assert_eq!(world.one(keep(seen)), CommandResult::Stale);
}
