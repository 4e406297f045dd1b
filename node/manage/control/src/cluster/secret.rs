//! The cluster secret, by which the nodes of `bootstrap.nodes` recognise each other.
//!
//! The secret is never sent, and no key of the cluster is derived from it. It authenticates two
//! messages. A *greeting* asks a node whether it is new or a member; a member's answer vouches for
//! the fingerprint of the cluster CA. A *proof* then takes the place of a join token, on a
//! connection that is verified against that fingerprint.
//!
//! Each admission consumes one single-use join token, named after the node ID that it assigns. No
//! token is created for an ID above the length of the list, so the secret is worthless once all
//! nodes have joined.

use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use tollbook_raft::{Fingerprint, Replica};
use tollbook_state::command::{Command, JoinTokenId, JoinTokenPut, Micros, TokenHash};
use tollbook_state::{CommandResult, State, limits};

use crate::config::BootstrapSettings;
use crate::dir::{DirError, read_value};
use crate::identity::Identity;

/// The prefix of a proof in a request's `token`. The joiner's key signs these bytes.
pub(super) const PROOF_PREFIX: &str = "bootstrap:";
/// An attacker who intercepts a greeting can guess secrets offline, so a short secret is rejected.
const SECRET_CHARS_MIN: usize = 32;
const NO_ROOM: &str = "the cluster has reached its limit of join tokens";
const MISMATCH: &str = "the cluster secret, or the first entry of `bootstrap.nodes`, differs \
                        between the two nodes; give all nodes the same";

/// The secret's file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ClusterSecretError {
    /// Missing or unreadable.
    #[error(transparent)]
    Read(#[from] DirError),
    /// Too easy to guess.
    #[error(
        "the cluster secret in `{0}` has fewer than {SECRET_CHARS_MIN} characters; create one with \
         `openssl rand -hex 32`"
    )]
    Short(String),
}

/// A key derived from the secret and from the name of the node that creates the cluster. Two nodes
/// that each list themselves first therefore never agree, and cannot create two clusters.
#[derive(Clone)]
pub(super) struct ClusterSecret(Zeroizing<[u8; 32]>);

/// Asks a node whether it is a member of the cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Greeting {
    /// Random, so that an old answer cannot be replayed.
    greeting: String,
    mac: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum GreetingAnswer {
    Answered { member: bool, mac: String },
    Refused { refused: String },
}

/// A member that admits nodes by the secret.
pub(super) struct SecretAdmission<'a> {
    pub(super) secret: &'a ClusterSecret,
    pub(super) replica: &'a Replica,
    pub(super) identity: &'a Identity,
}

impl std::fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterSecret(..)")
    }
}

impl Greeting {
    /// `None` if the request is not a greeting.
    pub(super) fn parse(request: &[u8]) -> Option<Self> {
        serde_json::from_slice(request).ok()
    }
}

impl ClusterSecret {
    /// Reads the secret. `None` if the settings describe a single node. Blocks.
    pub(super) fn read(settings: &BootstrapSettings) -> Result<Option<Self>, ClusterSecretError> {
        let file = if settings.nodes.len() > 1 { settings.secret_file.as_ref() } else { None };
        let Some((file, (first, _))) = file.zip(settings.members().next()) else {
            return Ok(None);
        };
        let text = read_value(Path::new(file))?;
        if text.chars().count() < SECRET_CHARS_MIN {
            return Err(ClusterSecretError::Short(file.clone()));
        }
        let key = blake3::derive_key("tollbook cluster secret v1", text.as_bytes());
        let key = Self(Zeroizing::new(key)).mac(&[b"first", first.as_bytes()]);
        Ok(Some(Self(Zeroizing::new(key.into()))))
    }

    fn mac(&self, parts: &[&[u8]]) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        hasher.finalize()
    }

    fn answer_mac(&self, to: &Greeting, name: &str, member: bool, ca: Fingerprint) -> blake3::Hash {
        let nonce = to.greeting.as_bytes();
        self.mac(&[b"answer", nonce, name.as_bytes(), &[member.into()], &ca.0])
    }

    pub(super) fn greeting(&self) -> Greeting {
        let greeting = uuid::Uuid::new_v4().to_string();
        let mac = self.mac(&[b"greeting", greeting.as_bytes()]).to_string();
        Greeting { greeting, mac }
    }

    /// Builds the response of the node `name`, whose certificate is issued by `ca`.
    pub(super) fn answer(
        &self,
        to: &Greeting,
        name: &str,
        member: bool,
        ca: Fingerprint,
    ) -> Result<Bytes, String> {
        check(self.mac(&[b"greeting", to.greeting.as_bytes()]), &to.mac)?;
        let mac = self.answer_mac(to, name, member, ca).to_string();
        let json = serde_json::to_vec(&GreetingAnswer::Answered { member, mac });
        json.map(Bytes::from).map_err(|error| error.to_string())
    }

    /// Verifies the response of the node `name`, received on a connection with a certificate from
    /// `ca`. Returns whether that node is a member.
    pub(super) fn read_answer(
        &self,
        to: &Greeting,
        name: &str,
        ca: Fingerprint,
        answer: &[u8],
    ) -> Result<bool, String> {
        match serde_json::from_slice(answer).map_err(|_| "its response cannot be read")? {
            GreetingAnswer::Answered { member, mac } => {
                let checked = check(self.answer_mac(to, name, member, ca), &mac);
                checked
                    .map_err(|_| "another node answers at this address; check `bootstrap.nodes`")?;
                Ok(member)
            }
            // Not authenticated, so it is only text for the log.
            GreetingAnswer::Refused { refused } => {
                Err(refused.chars().filter(|c| !c.is_control()).take(200).collect())
            }
        }
    }

    /// Proves to the cluster of `ca` that the node with this name and public key has the secret.
    pub(super) fn proof(&self, ca: Fingerprint, name: &str, key: &[u8; 32]) -> blake3::Hash {
        self.mac(&[b"join", &ca.0, name.as_bytes(), key])
    }
}

/// Compares in constant time.
fn check(expected: blake3::Hash, given: &str) -> Result<(), String> {
    let is_equal = blake3::Hash::from_hex(given).is_ok_and(|given| given == expected);
    if is_equal { Ok(()) } else { Err(MISMATCH.to_owned()) }
}

impl SecretAdmission<'_> {
    fn ca(&self) -> Result<Fingerprint, String> {
        let Identity { dir, config, .. } = self.identity;
        let authority = dir.authority(&config.cluster.origin);
        let authority = authority.map_err(|_| "this node cannot read the cluster CA")?;
        Ok(authority.certificate().fingerprint())
    }

    /// Answers as a member.
    pub(super) fn greet(&self, greeting: &Greeting) -> Result<Bytes, String> {
        let name = &self.identity.config.node.name;
        self.secret.answer(greeting, name, true, self.ca()?)
    }

    /// Checks that the joiner has the secret and is listed.
    pub(super) fn check(&self, name: &str, key: &[u8; 32], proof: &str) -> Result<(), String> {
        check(self.secret.proof(self.ca()?, name, key), proof)?;
        let listed = self.identity.config.bootstrap.address_of(name);
        let unlisted = "the member's `bootstrap.nodes` does not list this node; add it on all \
                        nodes and restart them, or use a join token";
        listed.map(drop).ok_or_else(|| unlisted.to_owned())
    }

    /// The join token for the next node id, or the one that this key has used before.
    pub(super) async fn place(
        &self,
        name: &str,
        key: &[u8; 32],
    ) -> Result<(JoinTokenId, TokenHash), String> {
        self.replica.catch_up().await.map_err(|error| error.to_string())?;
        let (id, exists) = self.replica.read(|state| self.next(state, name, key))?;
        // Use a key that only members have, so that the joiner cannot present this token by itself.
        let members_key = self.identity.dir.session_key();
        let members_key = members_key.map_err(|_| "this node cannot read its session key")?;
        let members_key = blake3::derive_key("tollbook bootstrap token v1", &*members_key);
        let hash = TokenHash(blake3::keyed_hash(&members_key, &id.0).into());
        if exists {
            return Ok((id, hash));
        }
        let put = JoinTokenPut {
            actor: "bootstrap".to_owned(),
            id,
            hash,
            expires: Micros(self.replica.now().0.saturating_add(limits::JOIN_TOKEN_US / 2)),
        };
        match self.replica.commit(&Command::JoinTokenPut(put)).await {
            // A conflict means that another member has just created the same token.
            Ok(CommandResult::Put { .. } | CommandResult::Conflict { .. }) => Ok((id, hash)),
            Ok(CommandResult::NotDecided(_)) => Err(
                "two-person control of everything is on, so the cluster secret admits no node; use \
                 an approved token from `tollbook cluster token`"
                    .to_owned(),
            ),
            Ok(_) => Err(NO_ROOM.to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the token's ID, and whether the cluster already has that token.
    fn next(
        &self,
        state: &State,
        name: &str,
        key: &[u8; 32],
    ) -> Result<(JoinTokenId, bool), String> {
        let mut tokens = state.join_tokens.iter();
        let used = tokens.find(|token| {
            let joined = token.joined.as_ref();
            joined.is_some_and(|node| node.certificate == *key && node.name == name)
        });
        if let Some(token) = used {
            return Ok((token.id, true));
        }
        let admitted = state.cluster.highest_node();
        let listed = self.identity.config.bootstrap.nodes.len();
        if !usize::try_from(admitted).is_ok_and(|admitted| admitted < listed) {
            return Err(format!(
                "the cluster has already admitted the {listed} nodes of `bootstrap.nodes`; to \
                 replace one, run `tollbook cluster remove NAME` and `tollbook cluster token` on a \
                 member, and put the token into this node's `bootstrap.join_token_file`"
            ));
        }
        // A token that expired unused cannot be renewed, so each node ID has several possible
        // tokens.
        let ids = (0..10).filter_map(|attempt| {
            let id = format!("bootstr{:04}{attempt}", admitted.saturating_add(1));
            id.as_bytes().try_into().ok().map(JoinTokenId)
        });
        let stored = |id| state.join_tokens.iter().find(|token| token.id == id);
        let is_valid =
            |id: &JoinTokenId| stored(*id).is_some_and(|token| state.now() < token.expires);
        let valid = ids.clone().find(is_valid).map(|id| (id, true));
        let unused = || ids.clone().find(|id| stored(*id).is_none()).map(|id| (id, false));
        valid.or_else(unused).ok_or_else(|| NO_ROOM.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_valid_only_for_its_greeting_node_and_ca() {
        let secret = ClusterSecret(Zeroizing::new([1; 32]));
        let greeting = secret.greeting();
        let ca = Fingerprint([7; 32]);
        let answer = secret.answer(&greeting, "a", false, ca).unwrap();
        assert_eq!(secret.read_answer(&greeting, "a", ca, &answer), Ok(false));
        // A replay, another node, a relay with its own certificate, and a changed answer.
        let flipped = String::from_utf8_lossy(&answer).replace("false", "true");
        for forged in [
            secret.read_answer(&secret.greeting(), "a", ca, &answer),
            secret.read_answer(&greeting, "b", ca, &answer),
            secret.read_answer(&greeting, "a", Fingerprint([8; 32]), &answer),
            secret.read_answer(&greeting, "a", ca, flipped.as_bytes()),
        ] {
            assert!(forged.is_err(), "{forged:?}");
        }
        let other = ClusterSecret(Zeroizing::new([2; 32]));
        assert_eq!(other.answer(&greeting, "a", true, ca), Err(MISMATCH.to_owned()));
    }
}
