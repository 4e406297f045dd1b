//! The join protocol: `tollbook join` sends a request, which any member can handle.
//!
//! 1. The joining node generates its keys and verifies the member's certificate against the CA
//!    fingerprint in the invitation. It then sends the token, its public keys and its addresses.
//! 2. The member commits `Join`, which consumes the token and assigns a node ID in one entry. The
//!    leader then adds that ID as a learner.
//! 3. The response holds a certificate and the keys that all members share.
//!
//! Repeating the same request returns the same ID. The joining node stores its keys before it asks,
//! so it can repeat a request whose response was lost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zeroize::Zeroizing;

use tollbook_audit::note::LogKey;
use tollbook_audit::{hex, unhex, unhex_all};
use tollbook_base::clock::Clock;
use tollbook_gate::token::{Token, TokenClass};
use tollbook_raft::{
    Authority, CERTIFICATE_LIFE, CertError, Fingerprint, JoinError, JoinHook, MemberChange,
    Members, NodeId, Peer, PeerIdentity, PeerKey, ProvedKey, Replica, ask_to_join, cluster_id,
};
use tollbook_state::command::{Command, Join, JoinTokenId, MAX_CLUSTER_VERSION};
use tollbook_state::{CommandResult, JoinRefusal, State};

use crate::cluster::join_token::Invitation;
use crate::cluster::secret::{self, ClusterSecret, SecretAdmission};
use crate::config::Config;
use crate::dir::{ClusterKeys, DataDirBuilder, Dir, DirError};
use crate::identity::Identity;

/// The version of the join protocol.
const VERSION: u8 = 1;
/// The timeout for the whole exchange, which includes two commits and possibly an election.
const JOINED_WITHIN: Duration = Duration::from_secs(30);
/// Ends a refusal after which the cluster may know the joining node's keys.
const ASK_AGAIN: &str = "; the node may have been admitted, so repeat the same command";

/// The request of a joining node.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinRequest {
    v: u8,
    /// The highest cluster version that the joining node supports. The first release did not send
    /// it.
    #[serde(default = "first_version")]
    speaks: u16,
    token: String,
    name: String,
    data: String,
    peer: String,
    verifier_key: String,
    public: String,
    proof: String,
}

const fn first_version() -> u16 {
    1
}

/// The response to an accepted request.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinAcceptedMessage {
    v: u8,
    node: u32,
    origin: String,
    certificate: String,
    authority: String,
    /// Empty if the member does not hold the key, which takes cluster version 26.
    log_key: String,
    session_key: String,
    /// Not sent to versions that do not know this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seal_key: Option<String>,
}

/// The response to a rejected request.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinRefusedMessage {
    refused: String,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum JoinAnswer {
    Welcomed(Box<JoinAcceptedMessage>),
    Refused(JoinRefusedMessage),
}

/// The identity and keys that a new member receives from the cluster.
pub struct Welcome {
    /// The node ID.
    pub node: u32,
    /// The log ID.
    pub origin: String,
    /// The node's certificate, in DER.
    pub certificate: Vec<u8>,
    /// The cluster CA in PEM, including its private key.
    pub authority: Zeroizing<String>,
    /// The keys that all members share.
    pub keys: ClusterKeys,
}

/// A node that asks to join a cluster.
pub struct Joiner<'a> {
    pub name: &'a str,
    /// The address for clients.
    pub data: String,
    /// The address for peers.
    pub peer: String,
    /// The public half of its cosigning key.
    pub verifier_key: String,
    /// The key for its peer certificate.
    pub key: &'a PeerKey,
}

impl std::fmt::Debug for Welcome {
    /// Omits the keys.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Welcome(node {})", self.node)
    }
}

impl std::fmt::Debug for Joiner<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Joiner({})", self.name)
    }
}

/// Why a node did not become a member.
#[derive(Debug, thiserror::Error)]
pub enum JoiningError {
    /// The request could not be sent, or no response arrived.
    #[error(transparent)]
    Asking(#[from] JoinError),
    /// This version cannot parse the response.
    #[error("this version cannot read the response of the node at `{address}`")]
    Answer { address: String },
    /// Signing with the node's own key failed.
    #[error("cannot use the node's key")]
    Key(#[from] CertError),
    #[error("the cluster rejected the request to join: {reason}")]
    Refused { reason: String },
}

impl JoiningError {
    /// Whether the cluster may have admitted the node all the same.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Asking(error) => {
                matches!(error, JoinError::Broken { .. } | JoinError::Late { .. })
            }
            Self::Answer { .. } => true,
            Self::Key(_) => false,
            Self::Refused { reason } => reason.ends_with(ASK_AGAIN),
        }
    }
}

/// Asks the node at `address` for membership.
pub async fn ask(
    address: &str,
    invitation: &Invitation,
    joiner: &Joiner<'_>,
) -> Result<Welcome, JoiningError> {
    let Invitation { token, authority } = invitation;
    ask_with(address, *authority, token.expose(), &token.id(), joiner).await
}

/// Like [`ask`], with a token or a proof of the cluster secret. The joiner's key signs `signed`.
pub(super) async fn ask_with(
    address: &str,
    authority: Fingerprint,
    token: &str,
    signed: &[u8],
    joiner: &Joiner<'_>,
) -> Result<Welcome, JoiningError> {
    let proof = joiner.key.prove(signed)?;
    let request = JoinRequest {
        v: VERSION,
        speaks: MAX_CLUSTER_VERSION,
        token: token.to_owned(),
        name: joiner.name.to_owned(),
        data: joiner.data.clone(),
        peer: joiner.peer.clone(),
        verifier_key: joiner.verifier_key.clone(),
        public: hex(&joiner.key.public()),
        proof: hex(&proof),
    };
    let clock: tollbook_raft::WallClock = Arc::new(|| Clock::default().wall());
    let asked = ask_to_join(address, authority, json_bytes(&request), &clock, JOINED_WITHIN);
    let answer = asked.await?.answer;
    let unreadable = || JoiningError::Answer { address: address.to_owned() };
    let welcomed = match serde_json::from_slice(&answer).map_err(|_| unreadable())? {
        JoinAnswer::Refused(JoinRefusedMessage { refused }) => {
            return Err(JoiningError::Refused { reason: refused });
        }
        JoinAnswer::Welcomed(welcomed) => *welcomed,
    };
    welcomed.read().ok_or_else(unreadable)
}

impl Welcome {
    /// The TLS identity that the new member presents to its peers.
    pub fn identity(&self, key: PeerKey) -> Result<PeerIdentity, CertError> {
        let cluster = cluster_id(&self.origin);
        let authority = Authority::from_pem(cluster, &self.authority)?;
        let trusted = vec![authority.certificate().clone()];
        PeerIdentity::new(cluster, self.node.into(), key, &self.certificate, trusted)
    }

    /// Writes the new member's data directory.
    pub fn store(
        &self,
        making: DataDirBuilder,
        config: &mut Config,
        identity: &PeerIdentity,
    ) -> Result<Dir, DirError> {
        config.node.id = self.node;
        config.cluster.origin.clone_from(&self.origin);
        making.dir().store_cluster_ca(&self.authority)?;
        making.dir().store_peer_identity(identity)?;
        making.finish(config, &self.keys)
    }
}

impl JoinAcceptedMessage {
    fn read(self) -> Option<Welcome> {
        let log = Some(Zeroizing::new(self.log_key)).filter(|text| !text.is_empty());
        let log = log.map(|text| LogKey::parse(&text)).transpose().ok()?;
        let session = Zeroizing::new(self.session_key);
        let seal = self.seal_key.map(Zeroizing::new);
        let seal = seal.map(|seal| Token::parse_as(TokenClass::Seal, &seal));
        Some(Welcome {
            node: self.node,
            origin: self.origin,
            certificate: unhex_all(&self.certificate)?,
            authority: Zeroizing::new(self.authority),
            keys: ClusterKeys {
                log,
                session: Zeroizing::new(unhex(&session)?),
                seal: seal.transpose().ok()?,
            },
        })
    }
}

/// Handles requests to join the cluster.
#[derive(Clone, Debug)]
pub struct JoinService {
    pub replica: Replica,
    pub members: Members,
    pub identity: Arc<Identity>,
    /// `None` if this node admits members by join token only.
    secret: Option<ClusterSecret>,
    /// Held during an admission by the secret, so that two requests do not compete for the same
    /// slot.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl JoinService {
    /// Reads the cluster secret, if one is configured. It may be deleted once all nodes have
    /// joined.
    pub fn new(replica: Replica, members: Members, identity: Arc<Identity>) -> Self {
        let secret = ClusterSecret::read(&identity.config.bootstrap).unwrap_or_else(|error| {
            tracing::info!(%error, "this node admits new members by join token only");
            None
        });
        Self { replica, members, identity, secret, turn: Arc::default() }
    }

    fn admission(&self) -> Result<SecretAdmission<'_>, String> {
        Ok(SecretAdmission {
            secret: self.secret.as_ref().ok_or(
                "this node has no cluster secret; set `[bootstrap]` on it, or use a join token",
            )?,
            replica: &self.replica,
            identity: &self.identity,
        })
    }
}

/// The response to join requests while this node is starting.
pub fn starting() -> Bytes {
    json_bytes(&json!({ "refused": "this node is starting; try again" }))
}

/// Answers requests to join.
pub fn hook(entrance: JoinService) -> JoinHook {
    Arc::new(move |from, request| {
        let entrance = entrance.clone();
        Box::pin(async move {
            let answer = match secret::Greeting::parse(&request) {
                Some(greeting) => entrance.admission().and_then(|by| by.greet(&greeting)),
                None => {
                    let_in(&entrance, from, &request).await.map(|welcomed| json_bytes(&welcomed))
                }
            };
            match answer {
                Ok(answer) => answer,
                Err(refused) => {
                    tracing::warn!(%from, reason = refused, "a request to join was rejected");
                    json_bytes(&json!({ "refused": refused }))
                }
            }
        })
    })
}

async fn let_in(
    entrance: &JoinService,
    from: SocketAddr,
    request: &[u8],
) -> Result<JoinAcceptedMessage, String> {
    let request: JoinRequest =
        serde_json::from_slice(request).map_err(|_| "the request cannot be read".to_owned())?;
    if request.v != VERSION {
        return Err(format!("the request has version {}", request.v));
    }
    // A node that joined during a CA rotation would trust only one of the two CAs.
    let changing = entrance.identity.dir.next_authority(&entrance.identity.config.cluster.origin);
    if !matches!(changing, Ok(None))
        || entrance.replica.read(|state| state.recovery.pending_ca()).is_some()
    {
        return Err("the cluster CA is being rotated; try again".to_owned());
    }
    // Check the version before the token is consumed.
    let speaks = request.speaks;
    let cluster = entrance.replica.read(State::version);
    if speaks < cluster {
        return Err(format!(
            "the cluster is at version {cluster}, but the joining node supports only version \
             {speaks}; upgrade the joining node"
        ));
    }
    let text = Zeroizing::new(request.token);
    let (proved, (id, hash), _turn) = if let Some(proof) = text.strip_prefix(secret::PROOF_PREFIX) {
        let proved = prove(&request.public, &request.proof, secret::PROOF_PREFIX.as_bytes())?;
        let admission = entrance.admission()?;
        let key = proved.public();
        admission.check(&request.name, &key, proof)?;
        let turn = entrance.turn.lock().await;
        (proved, admission.place(&request.name, &key).await?, Some(turn))
    } else {
        let token = Token::parse_as(TokenClass::Join, &text).map_err(|error| error.to_string())?;
        let proved = prove(&request.public, &request.proof, &token.id())?;
        (proved, (JoinTokenId(token.id()), token.hash()), None)
    };
    let join = Join {
        id,
        hash,
        name: request.name.clone(),
        peer_address: request.peer.clone(),
        data_address: request.data.clone(),
        verifier_key: request.verifier_key.clone(),
        certificate: proved.public(),
    };
    let number = commit(entrance, join).await?;
    let peer = Peer {
        name: request.name,
        data_address: request.data,
        peer_address: request.peer,
        verifier_key: request.verifier_key,
        certificate: proved.public(),
    };
    let learner = MemberChange::AddLearner { node: NodeId::from(number), peer };
    entrance.members.change(learner).await.map_err(|error| format!("{error}{ASK_AGAIN}"))?;
    tracing::info!(node = number, %from, "a node joined as a learner");
    welcome(entrance, number, &proved).map_err(|error| format!("{error}{ASK_AGAIN}"))
}

fn prove(public: &str, proof: &str, signed: &[u8]) -> Result<ProvedKey, String> {
    let malformed = || "the request's key cannot be read".to_owned();
    let public = unhex(public).ok_or_else(malformed)?;
    let proof = unhex_all(proof).ok_or_else(malformed)?;
    ProvedKey::check(public, signed, &proof)
        .map_err(|_| "the request is not signed by the key that it names".to_owned())
}

async fn commit(entrance: &JoinService, join: Join) -> Result<u32, String> {
    match entrance.replica.commit(&Command::Join(join)).await {
        Ok(CommandResult::Joined { node }) => Ok(node),
        Ok(CommandResult::JoinRefused(refusal)) => Err(refused(refusal).to_owned()),
        Ok(other) => Err(format!("the request was not accepted: {other}")),
        Err(error) => Err(format!("{error}{ASK_AGAIN}")),
    }
}

const fn refused(refusal: JoinRefusal) -> &'static str {
    match refusal {
        JoinRefusal::Expired => {
            "the join token has expired; create another with `tollbook cluster token`"
        }
        JoinRefusal::KeyTaken { .. } => "another member has this cosigning key",
        JoinRefusal::NameTaken { .. } => "another member has this name; give one with `--name`",
        // Only the audit log distinguishes these two cases.
        JoinRefusal::Unknown | JoinRefusal::WrongHash => {
            "the join token does not belong to this cluster"
        }
        JoinRefusal::Used { .. } => {
            "the join token was already used; create another with `tollbook cluster token`"
        }
    }
}

fn welcome(
    entrance: &JoinService,
    number: u32,
    key: &ProvedKey,
) -> Result<JoinAcceptedMessage, Box<dyn std::error::Error + Send + Sync>> {
    let origin = entrance.identity.config.cluster.origin.clone();
    let authority = entrance.identity.dir.authority(&origin)?;
    let seal = entrance.identity.dir.seal_keys()?.into_iter().next();

    let now = entrance.identity.clock.wall();
    let certificate = authority.issue(number.into(), key, now, CERTIFICATE_LIFE)?;
    let log_key = entrance.replica.read(crate::log_key_store::current);
    let log_key = log_key.and_then(|current| entrance.identity.log_keys.private(&current.key));
    Ok(JoinAcceptedMessage {
        v: VERSION,
        node: number,
        origin,
        certificate: hex(&certificate),
        authority: authority.to_pem().to_string(),
        log_key: log_key.map_or_else(String::new, |key| key.to_secret_text().to_string()),
        session_key: hex(&*entrance.identity.dir.session_key()?),
        seal_key: seal.map(|key| key.expose().to_owned()),
    })
}

fn json_bytes(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("texts and numbers are JSON").into()
}
