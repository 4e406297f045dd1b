//! Join tokens and joining nodes. A token is single-use, and a node ID is never reused.

use alloc::string::ToString as _;

use tollbook_audit::actions::AdminAction;

use super::genesis::{line, too_large};
use crate::audit::admin_records::AdminChange;
use crate::audit::describe::{DescribedFields, single, time};
use crate::audit::entry::Entry;
use crate::audit::text;
use crate::command::{Join, JoinTokenId, JoinTokenPut};
use crate::effects::{Bound, CommandResult, JoinRefusal, Rejection};
use crate::rows::encoding::raw_key;
use crate::rows::{JoinToken, JoinedNode, Row, Rows, row, table};
use crate::{State, limits};

/// The tokens with which nodes join.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JoinTokenTable {
    rows: Rows<row::JoinToken>,
}

table! {
    JoinToken: JoinTokenId => JoinToken, in join_tokens.rows;
    key: b"j" + raw_key;
    codec: value(|token| token.id);
    kind: Cluster;
    archive: WriteOnce;
}

impl JoinTokenTable {
    pub(crate) fn fields(&self, id: &JoinTokenId) -> DescribedFields {
        let Some(token) = self.rows.get(id) else {
            return DescribedFields::new();
        };
        let mut fields = single("expires", time(Some(token.expires)));
        if let Some(joined) = &token.joined {
            fields.extend([
                ("node", joined.node.to_string()),
                ("node_name", joined.name.clone()),
                ("verifier_key", joined.verifier_key.clone()),
                ("refusals", token.refusals.to_string()),
            ]);
        }
        fields
    }

    fn forget_expired(&mut self, entry: &mut Entry) {
        let over = |token: &JoinToken| {
            token.expires.0.saturating_add(limits::JOIN_TOKEN_KEEP_US) <= entry.t.0
        };
        let tokens = self.rows.values();
        let ids: alloc::vec::Vec<JoinTokenId> =
            tokens.filter(|token| over(token)).map(|token| token.id).collect();
        for id in ids {
            self.rows.remove(entry, &id);
        }
    }

    /// All join tokens, ordered by ID. Used and expired tokens are retained for a while.
    pub fn iter(&self) -> impl Iterator<Item = &JoinToken> {
        self.rows.values()
    }
}

impl State {
    /// Safe to repeat.
    pub(crate) fn join_token_put(
        &mut self,
        entry: &mut Entry,
        put: &JoinTokenPut,
    ) -> CommandResult {
        if let Err(rejection) = too_large("actor", put.actor.len(), limits::NAME_BYTES) {
            return CommandResult::Rejected(rejection);
        }
        let now = entry.t;
        let revision = 1;
        let latest = now.0.saturating_add(limits::JOIN_TOKEN_US);
        if put.expires <= now || put.expires.0 > latest {
            return CommandResult::Rejected(Rejection::Expires);
        }
        self.join_tokens.forget_expired(entry);
        if let Some(old) = self.join_tokens.rows.get(&put.id) {
            return if (old.hash, old.expires) == (put.hash, put.expires) {
                CommandResult::Put { revision, changed: false }
            } else {
                CommandResult::Conflict { revision }
            };
        }
        if !self.room_for_join_token(entry) {
            return self.full(Bound::JoinTokens);
        }
        let token = JoinToken {
            id: put.id,
            hash: put.hash,
            expires: put.expires,
            joined: None,
            refusals: 0,
        };
        self.join_tokens.rows.insert(entry, put.id, token);
        let row = Row::JoinToken(put.id);
        let after = self.row_digest(&row);
        let change = AdminChange {
            actor: &put.actor,
            action: AdminAction::JoinTokenPut,
            target: &text::join_token(&put.id),
            name: "",
            revision,
            before: None,
            after,
        };
        let fields = (DescribedFields::new(), self.join_tokens.fields(&put.id));
        self.described_change(entry, &fields, &change);
        CommandResult::Put { revision, changed: true }
    }

    pub(crate) fn join(&mut self, entry: &mut Entry, join: Join) -> CommandResult {
        if let Err(rejection) = check(&join) {
            return CommandResult::Rejected(rejection);
        }
        self.join_tokens.forget_expired(entry);
        let Some(token) = self.join_tokens.rows.get(&join.id) else {
            return CommandResult::JoinRefused(JoinRefusal::Unknown);
        };
        // Check the hash first, so that a caller without the token learns nothing about its state.
        if token.hash != join.hash {
            return CommandResult::JoinRefused(JoinRefusal::WrongHash);
        }
        if let Some(joined) = &token.joined {
            let node = joined.node;
            let same = (&joined.verifier_key, &joined.certificate)
                == (&join.verifier_key, &join.certificate);
            // The same node is retrying, because it did not get the response.
            return if same && !self.cluster.is_removed(node) {
                CommandResult::Joined { node }
            } else {
                self.join_refused(entry, &join);
                CommandResult::JoinRefused(JoinRefusal::Used { node })
            };
        }
        if entry.t >= token.expires {
            return CommandResult::JoinRefused(JoinRefusal::Expired);
        }
        if let Some(refusal) = self.find_name_or_key_conflict(entry, &join) {
            return CommandResult::JoinRefused(refusal);
        }
        let Some(node) = self.cluster.row.highest.checked_add(1) else {
            return self.full(Bound::Nodes);
        };
        self.cluster.row.get_mut(entry).highest = node;
        self.complete_join(entry, node, join);
        CommandResult::Joined { node }
    }

    fn complete_join(&mut self, entry: &mut Entry, node: u32, join: Join) {
        let row = Row::JoinToken(join.id);
        let before = self.row_digest(&row);
        let old = self.join_tokens.fields(&join.id);
        let token = self.join_tokens.rows.get_mut(entry, &join.id);
        token.expect("the caller has seen it").joined = Some(JoinedNode {
            node,
            name: join.name.clone(),
            verifier_key: join.verifier_key,
            certificate: join.certificate,
        });
        let after = self.row_digest(&row);
        // Using the token creates its second revision.
        let id = &text::join_token(&join.id);
        let revision = 2;
        let change = AdminChange {
            actor: id,
            action: AdminAction::Join,
            target: &alloc::format!("node {node}"),
            name: &join.name,
            revision,
            before,
            after,
        };
        self.described_change(entry, &(old, self.join_tokens.fields(&join.id)), &change);
    }

    /// Records that another node presented a used token, at most `limits::JOIN_REFUSALS` times.
    fn join_refused(&mut self, entry: &mut Entry, join: &Join) {
        let old = self.join_tokens.fields(&join.id);
        let Some(mut token) = self.join_tokens.rows.get(&join.id).cloned() else {
            return;
        };
        if token.refusals >= limits::JOIN_REFUSALS {
            return;
        }
        token.refusals = token.refusals.saturating_add(1);
        self.join_tokens.rows.insert(entry, join.id, token);
        let id = &text::join_token(&join.id);
        let change = AdminChange {
            actor: id,
            action: AdminAction::JoinRefused,
            target: id,
            name: &join.name,
            revision: 2,
            before: None,
            after: None,
        };
        self.described_change(entry, &(old, self.join_tokens.fields(&join.id)), &change);
    }

    /// Checks whether the name or key is in use. A node that has joined but is not a member yet
    /// reserves them only until its token expires, because it may never become one.
    fn find_name_or_key_conflict(&self, entry: &Entry, join: &Join) -> Option<JoinRefusal> {
        let members = self.cluster.row.members.nodes.iter();
        let members = members.map(|member| (member.node, &member.name, &member.key));
        let joined = self
            .join_tokens
            .rows
            .values()
            .filter(|token| entry.t < token.expires)
            .filter_map(|token| token.joined.as_ref())
            .filter(|joined| !self.cluster.is_removed(joined.node))
            .map(|joined| (joined.node, &joined.name, &joined.verifier_key));
        members.chain(joined).find_map(|(node, name, key)| {
            if *name == join.name {
                Some(JoinRefusal::NameTaken { node })
            } else if *key == join.verifier_key {
                Some(JoinRefusal::KeyTaken { node })
            } else {
                None
            }
        })
    }

    fn room_for_join_token(&mut self, entry: &mut Entry) -> bool {
        if !self.is_full(Bound::JoinTokens) {
            return true;
        }
        let oldest = self.join_tokens.rows.values().map(|t| (t.expires, t.id)).min();
        let Some((_, id)) = oldest.filter(|(expires, _)| *expires <= entry.t) else {
            return false;
        };
        self.join_tokens.rows.remove(entry, &id);
        true
    }
}

fn check(join: &Join) -> Result<(), Rejection> {
    for (what, text, limit) in [
        ("name", &join.name, limits::NAME_BYTES),
        ("peer_address", &join.peer_address, limits::ADDRESS_BYTES),
        ("data_address", &join.data_address, limits::ADDRESS_BYTES),
        ("verifier_key", &join.verifier_key, limits::GENESIS_TEXT_BYTES),
    ] {
        too_large(what, text.len(), limit)?;
        line(text)?;
    }
    Ok(())
}
