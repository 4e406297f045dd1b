//! A vote request as the peer protocol carries it.
//!
//! A leadership transfer overrides only the lease of the leader that began it. openraft names that
//! leader in the request, but the protocol has only a flag, so the voter infers it from the term.

use openraft::raft::VoteRequest;

use crate::types::{LogId, TypeConfig, Vote};

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// The candidate's leader asked it to start this election.
    pub(crate) is_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// The request for a voter whose own vote is `current`.
    pub(crate) fn into_request(self, current: Vote) -> VoteRequest<TypeConfig> {
        // A transfer's election is in the term after its leader's. If that term had two leaders,
        // the wrong one may lose its lease, which only causes an election.
        let is_next_term = current.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: (self.is_transfer && is_next_term).then_some(current),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_previous_term() {
        let overridden = |is_transfer, current| {
            let candidacy = Candidacy { vote: Vote::new(6, 3), last_log_id: None, is_transfer };
            candidacy.into_request(current).leadership_transfer_from
        };
        let leader = Vote::new_committed(5, 1);
        assert_eq!(overridden(true, leader), Some(leader));
        assert_eq!(overridden(false, leader), None);
        // The request was delayed, and another node has won the term meanwhile.
        assert_eq!(overridden(true, Vote::new_committed(6, 2)), None);
    }
}
