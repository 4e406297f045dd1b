//! One cosigning round: tracks which voters have signed a checkpoint and which have another root.

use std::collections::{BTreeMap, BTreeSet};

use tollbook_audit::note::{Checkpoint, Note, NoteError, VerifierKey, join_signatures};
use tollbook_audit::trust::{Trust, TrustError, cluster_text};

use super::{Divergence, Root};
use crate::types::NodeId;

/// Which cosignatures count and how many are needed, as in an auditor's trust file for these
/// voters.
#[derive(Clone, Debug)]
pub(super) struct CosignQuorum {
    voters: BTreeMap<NodeId, VerifierKey>,
    trust: Trust,
    majority: usize,
}

impl CosignQuorum {
    /// Fails if there are no voters, two voters share a key, or there are too many for a trust
    /// file.
    pub(super) fn new(
        log: &VerifierKey,
        voters: BTreeMap<NodeId, VerifierKey>,
    ) -> Result<Self, TrustError> {
        let majority = voters.len() / 2 + 1;
        let nodes: Vec<(String, VerifierKey)> =
            voters.iter().map(|(node, key)| (format!("n{node}"), key.clone())).collect();
        let text = cluster_text(std::slice::from_ref(log), &nodes, majority)?;
        Ok(Self { trust: Trust::parse(text.as_bytes())?, voters, majority })
    }

    /// Whether `note` is this checkpoint, signed by the audit log's key and cosigned by a majority.
    pub(super) fn holds(&self, checkpoint: &Checkpoint, note: &str) -> bool {
        let checked = Note::parse(note.as_bytes()).and_then(|note| {
            let opened = self.trust.open(&note)?;
            Ok(opened == *checkpoint && self.trust.is_quorate(&note)?)
        });
        checked == Ok(true)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.voters.keys().copied()
    }
}

/// The result of a round so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RoundStatus {
    /// So many voters have another root that no majority can sign this one. Holds the first
    /// conflicting response.
    Contradicted(Divergence),
    /// Not decided yet.
    Open,
    /// A majority has cosigned the checkpoint.
    Signed { note: String },
}

/// A checkpoint that this node has promised and signed, and what the voters answered.
#[derive(Clone, Debug)]
pub(super) struct CosignRound {
    checkpoint: Checkpoint,
    /// The checkpoint, signed by the audit log's key.
    note: String,
    rule: CosignQuorum,
    lines: BTreeMap<NodeId, String>,
    differing: BTreeSet<NodeId>,
    other: Option<(NodeId, Root)>,
}

impl CosignRound {
    pub(super) fn new(checkpoint: Checkpoint, note: String, rule: CosignQuorum) -> Self {
        Self {
            checkpoint,
            note,
            rule,
            lines: BTreeMap::new(),
            differing: BTreeSet::new(),
            other: None,
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.checkpoint.size
    }

    /// Adds a node's cosignature. Fails if the node is not a voter or the signature is invalid.
    pub(super) fn signed(&mut self, node: NodeId, line: String) -> Result<(), NoteError> {
        let key = self.rule.voters.get(&node).ok_or(NoteError::Unsigned)?;
        key.check_cosignature(&self.checkpoint, &line)?;
        self.lines.insert(node, line);
        Ok(())
    }

    /// Records that a voter has another root at this size.
    pub(super) fn differs(&mut self, node: NodeId, root: Root) {
        if root != self.checkpoint.root && self.rule.voters.contains_key(&node) {
            self.differing.insert(node);
            self.other.get_or_insert((node, root));
        }
    }

    pub(super) fn standing(&self) -> RoundStatus {
        if let Some((node, root)) = self.other
            && self.rule.voters.len() - self.differing.len() < self.rule.majority
        {
            return RoundStatus::Contradicted(Divergence {
                size: self.checkpoint.size,
                own: self.checkpoint.root,
                other: root,
                node,
                note: None,
            });
        }
        if self.lines.len() < self.rule.majority {
            return RoundStatus::Open;
        }
        match join_signatures(&self.note, self.lines.values().map(String::as_str)) {
            Ok(note) if self.rule.holds(&self.checkpoint, &note) => RoundStatus::Signed { note },
            // Verified signatures of distinct keys form a quorum, unless there are too many for one
            // checkpoint. Never publish a checkpoint that an auditor would reject.
            Ok(_) | Err(_) => RoundStatus::Open,
        }
    }
}

#[cfg(test)]
mod tests {
    use tollbook_audit::note::{LogKey, NodeKey};

    use super::*;

    fn log() -> LogKey {
        LogKey::from_seed("o.example", &[7; 32]).unwrap()
    }

    fn key(node: u8) -> NodeKey {
        NodeKey::from_seed(&format!("o.example/n{node}"), &[node; 32]).unwrap()
    }

    fn checkpoint() -> Checkpoint {
        Checkpoint { origin: "o.example".to_owned(), size: 3, root: [1; 32] }
    }

    fn round(voters: u8) -> CosignRound {
        let voters = (1..=voters).map(|node| (u64::from(node), key(node).verifier()));
        let rule = CosignQuorum::new(&log().verifier(), voters.collect()).unwrap();
        CosignRound::new(checkpoint(), log().sign(&checkpoint()), rule)
    }

    #[test]
    fn a_checkpoint_is_signed_exactly_when_a_majority_cosigns() {
        for (voters, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (64, 33)] {
            let mut round = round(voters);
            for node in 1..=majority {
                assert_eq!(round.standing(), RoundStatus::Open, "{node} of {voters}");
                let line = key(node).cosign(&checkpoint(), 5);
                assert_eq!(round.signed(u64::from(node), line), Ok(()));
            }
            let RoundStatus::Signed { note } = round.standing() else {
                panic!("{majority} of {voters} are enough");
            };
            assert!(round.rule.holds(&checkpoint(), &note));
            let other = Checkpoint { size: 4, ..checkpoint() };
            assert!(!round.rule.holds(&other, &note));
        }
    }

    #[test]
    fn cosignatures_of_other_nodes_or_checkpoints_do_not_count() {
        let mut round = round(3);
        let good = key(1).cosign(&checkpoint(), 5);
        assert_eq!(round.signed(1, good.clone()), Ok(()));
        assert_eq!(round.signed(1, key(1).cosign(&checkpoint(), 6)), Ok(()));
        let other = Checkpoint { root: [2; 32], ..checkpoint() };
        for (node, line, error) in [
            (2, good, NoteError::Unsigned),
            (2, key(2).cosign(&other, 5), NoteError::Signature),
            (9, key(9).cosign(&checkpoint(), 5), NoteError::Unsigned),
            (2, "x".to_owned(), NoteError::Syntax),
        ] {
            assert_eq!(round.signed(node, line), Err(error));
        }
        assert_eq!(round.standing(), RoundStatus::Open);
    }

    #[test]
    fn a_majority_with_another_root_contradicts_and_one_does_not() {
        let mut round = round(3);
        round.differs(2, [1; 32]);
        round.differs(9, [2; 32]);
        round.differs(2, [2; 32]);
        round.differs(2, [3; 32]);
        assert_eq!(round.standing(), RoundStatus::Open);
        round.differs(3, [2; 32]);
        let divergence = Divergence { size: 3, own: [1; 32], other: [2; 32], node: 2, note: None };
        assert_eq!(round.standing(), RoundStatus::Contradicted(divergence));
    }

    #[test]
    fn a_round_is_contradicted_once_no_majority_is_possible() {
        for (voters, differing) in [(2, 1), (4, 2), (5, 3)] {
            let mut round = round(voters);
            for node in 1..=differing {
                assert_eq!(round.standing(), RoundStatus::Open, "{node} of {voters}");
                round.differs(node, [2; 32]);
            }
            let standing = round.standing();
            assert!(matches!(standing, RoundStatus::Contradicted(_)), "{voters}");
        }
    }

    #[test]
    fn a_quorum_needs_voters_with_distinct_keys() {
        let log = log().verifier();
        assert!(CosignQuorum::new(&log, BTreeMap::new()).is_err());
        let twice = BTreeMap::from([(1, key(1).verifier()), (2, key(1).verifier())]);
        assert!(CosignQuorum::new(&log, twice).is_err());
    }
}
