//! The cosigner's event loop: the only place that makes promises, signs and stores checkpoints.
//!
//! A crash before a promise leaves nothing. A crash after it leaves a promise without a signature,
//! and the same size and root may still be signed. A crash after signing loses the signed
//! checkpoint, and a later one covers its records.

use std::collections::VecDeque;
use std::future::pending;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};

use tollbook_audit::key_change;
use tollbook_audit::note::{Checkpoint, Note, NoteError};

use super::round::{CosignQuorum, CosignRound, RoundStatus};
use super::seals::{SealPosition, Seals};
use super::wire::{CosignAnswer, CosignRequest};
use super::{
    COSIGN_ANSWERED_WITHIN, COSIGN_RETRY_EVERY, CosignError, CosignOptions, Divergence,
    PromiseError, QueuedRequest, Root,
};
use crate::limits::{COSIGN_SENDS_LIMIT, COSIGN_WAITING_LIMIT, NOTES_WAITING_LIMIT};
use crate::types::NodeId;

/// A node and its response, or `None` if the request failed.
type PeerCosignResponse = (NodeId, Option<CosignAnswer>);

/// A checkpoint from a peer, whose signature is verified again when this node reaches its size.
struct Claim {
    from: NodeId,
    checkpoint: Checkpoint,
    note: String,
}

enum SignerEvent {
    Again,
    Answered(PeerCosignResponse),
    Asked(QueuedRequest),
    Sealed,
    Sent(PeerCosignResponse),
}

pub(super) struct Signer {
    options: CosignOptions,
    requests: mpsc::Receiver<QueuedRequest>,
    kept: watch::Sender<u64>,
    seals: Seals,
    /// Requests that wait for this node's audit log to reach their size, oldest first.
    waiting: VecDeque<(Claim, oneshot::Sender<CosignAnswer>)>,
    /// Signed checkpoints whose size this node's audit log has not reached, oldest first.
    early: VecDeque<Claim>,
    round: Option<CosignRound>,
    /// Pending requests to the voters of the current round.
    asked: FuturesUnordered<BoxFuture<'static, PeerCosignResponse>>,
    /// In-flight deliveries of signed checkpoints to members.
    sent: FuturesUnordered<BoxFuture<'static, PeerCosignResponse>>,
    /// No signatures are needed up to this size: a checkpoint covers it, or this node has agreed to
    /// sign a larger size.
    settled: u64,
    /// The last size that this node began a round for.
    tried: u64,
    again: Option<Instant>,
    diverged: bool,
}

impl Signer {
    pub(super) fn new(
        options: CosignOptions,
        requests: mpsc::Receiver<QueuedRequest>,
        kept: watch::Sender<u64>,
    ) -> Self {
        Self {
            requests,
            kept,
            seals: Seals::default(),
            waiting: VecDeque::new(),
            early: VecDeque::new(),
            round: None,
            asked: FuturesUnordered::new(),
            sent: FuturesUnordered::new(),
            settled: options.kept,
            tried: 0,
            again: None,
            diverged: options.diverged,
            options,
        }
    }

    /// Runs until the `sealed` channel closes, which happens when the node stops.
    pub(super) async fn run(mut self) -> Result<(), CosignError> {
        // Also handle a seal that was published before this loop started.
        self.options.sealed.mark_changed();
        loop {
            let again = self.again;
            // A fixed order keeps a flood of requests from delaying a round, and makes simulations
            // deterministic.
            let event = tokio::select! {
                biased;
                changed = self.options.sealed.changed() => match changed {
                    Ok(()) => SignerEvent::Sealed,
                    Err(_) => return Ok(()),
                },
                Some(answered) = self.asked.next() => SignerEvent::Answered(answered),
                Some(sent) = self.sent.next() => SignerEvent::Sent(sent),
                () = until(again) => SignerEvent::Again,
                Some(request) = self.requests.recv() => SignerEvent::Asked(request),
            };
            match event {
                SignerEvent::Again => {
                    self.tried = 0;
                    self.begin_round().await?;
                }
                SignerEvent::Answered((node, answer)) => self.answered(node, answer).await?,
                SignerEvent::Asked(request) => self.asked_for(request).await?,
                SignerEvent::Sealed => self.sealed().await?,
                SignerEvent::Sent((node, answer)) => {
                    tracing::debug!(node, ?answer, "a cosigned checkpoint was sent to a member");
                }
            }
        }
    }

    async fn sealed(&mut self) -> Result<(), CosignError> {
        let Some(sealed) = self.options.sealed.borrow_and_update().clone() else {
            return Ok(());
        };
        let log = self.options.log_key.key_at(sealed.size);
        let Some(log) = log else {
            return Ok(());
        };
        if self.diverged {
            return Ok(());
        }
        let checkpoint =
            Checkpoint { origin: log.name().to_owned(), size: sealed.size, root: sealed.root };
        // The checkpoint to sign must be exactly the one that the state sealed.
        assert_eq!(checkpoint.body().as_bytes(), sealed.body, "our key is the sealed log's own");
        if let Err(before) = self.seals.add(checkpoint.clone()) {
            return self.diverge(self.contradicted(&checkpoint, before)).await;
        }
        for (claim, reply) in std::mem::take(&mut self.waiting) {
            if self.seals.place(claim.checkpoint.size) == SealPosition::Ahead {
                self.waiting.push_back((claim, reply));
            } else if !reply.is_closed() {
                // Skip abandoned requests: a promise would bind this node for no benefit.
                let answer = self.cosign(claim).await?;
                tell(reply, answer);
            }
        }
        for claim in std::mem::take(&mut self.early) {
            self.keep_of(claim).await?;
        }
        self.begin_round().await
    }

    async fn asked_for(&mut self, request: QueuedRequest) -> Result<(), CosignError> {
        let QueuedRequest { from, message, reply } = request;
        let (CosignRequest::Cosign { note } | CosignRequest::Keep { note }) = &message;
        let checkpoint = match self.open(note) {
            Ok(checkpoint) => checkpoint,
            Err(error) => {
                tracing::warn!(
                    from,
                    %error,
                    "a peer sent a checkpoint that is not signed by this audit log's key"
                );
                tell(reply, CosignAnswer::Refused);
                return Ok(());
            }
        };
        let place = self.seals.place(checkpoint.size);
        let claim = |note| Claim { from, checkpoint, note };
        match message {
            CosignRequest::Cosign { note } if place == SealPosition::Ahead && !self.diverged => {
                if self.waiting.len() == COSIGN_WAITING_LIMIT
                    && let Some((_, oldest)) = self.waiting.pop_front()
                {
                    tell(oldest, CosignAnswer::Behind);
                }
                self.waiting.push_back((claim(note), reply));
                Ok(())
            }
            CosignRequest::Cosign { note } => {
                let answer = self.cosign(claim(note)).await?;
                tell(reply, answer);
                Ok(())
            }
            CosignRequest::Keep { note } => {
                let answer = self.keep_of(claim(note)).await?;
                tell(reply, answer);
                // The stored checkpoint may have ended this node's own round.
                self.begin_round().await
            }
        }
    }

    /// Verifies the signature of the audit log's key. The checkpoint may be ahead of this node and
    /// follow a key change that this node has not applied; it is then only parsed.
    fn open(&self, note: &str) -> Result<Checkpoint, NoteError> {
        let note = Note::parse(note.as_bytes())?;
        let claimed = Checkpoint::parse(note.unverified_text())?;
        let is_ahead = self.seals.place(claimed.size) == SealPosition::Ahead;
        if is_ahead && key_change::is_claimed_in(&note) {
            return Ok(claimed);
        }
        let key = self.options.log_key.key_at(claimed.size);
        note.open(&key.ok_or(NoteError::Unsigned)?)
    }

    async fn cosign(&mut self, claim: Claim) -> Result<CosignAnswer, CosignError> {
        if self.diverged {
            return Ok(CosignAnswer::Stopped);
        }
        match self.seals.place(claim.checkpoint.size) {
            SealPosition::Ahead => Ok(CosignAnswer::Behind),
            SealPosition::Gone => Ok(CosignAnswer::Passed),
            SealPosition::Sealed(_) if self.open(&claim.note).is_err() => Ok(CosignAnswer::Refused),
            SealPosition::Sealed(_) if !self.vouches() => Ok(CosignAnswer::Behind),
            SealPosition::Sealed(root) if root != claim.checkpoint.root => {
                let Claim { from, checkpoint, .. } = claim;
                tracing::error!(
                    from,
                    size = checkpoint.size,
                    own = tollbook_audit::hex(&root),
                    other = tollbook_audit::hex(&checkpoint.root),
                    "the leader's checkpoint has a different root than this node's audit log; a \
                     majority of the voters will decide which is correct"
                );
                Ok(CosignAnswer::Differs { root })
            }
            SealPosition::Sealed(_) => Ok(match self.promise(&claim.checkpoint).await? {
                PromiseResult::Kept => {
                    CosignAnswer::Signed { line: self.own_line(&claim.checkpoint) }
                }
                PromiseResult::Past => CosignAnswer::Passed,
                PromiseResult::Otherwise => CosignAnswer::Stopped,
            }),
        }
    }

    /// Whether this node's roots are known to be the cluster's.
    fn vouches(&self) -> bool {
        let reach = *self.options.reach.borrow();
        reach.whole || *self.kept.borrow() > reach.from
    }

    /// Stores a checkpoint from a peer if a majority has cosigned it. If this node's root at that
    /// size differs, this node has diverged.
    async fn keep_of(&mut self, claim: Claim) -> Result<CosignAnswer, CosignError> {
        if self.diverged {
            return Ok(CosignAnswer::Stopped);
        }
        let size = claim.checkpoint.size;
        match self.seals.place(size) {
            SealPosition::Ahead => {
                if self.early.len() == NOTES_WAITING_LIMIT {
                    self.early.pop_front();
                }
                self.early.push_back(claim);
                Ok(CosignAnswer::Later)
            }
            SealPosition::Gone => Ok(CosignAnswer::Passed),
            SealPosition::Sealed(root) => {
                let agrees = root == claim.checkpoint.root;
                if agrees && size <= *self.kept.borrow() {
                    return Ok(CosignAnswer::Kept);
                }
                let log = self.options.log_key.key_at(size);
                let view = (self.options.view)();
                let rule = log.and_then(|log| CosignQuorum::new(&log, view.voters).ok());
                if !rule.is_some_and(|rule| rule.holds(&claim.checkpoint, &claim.note)) {
                    let from = claim.from;
                    tracing::warn!(
                        from,
                        size,
                        "a peer sent a checkpoint that is not cosigned by a majority of the voters"
                    );
                    return Ok(CosignAnswer::Refused);
                }
                if agrees {
                    self.keep(size, claim.note).await?;
                    Ok(CosignAnswer::Kept)
                } else {
                    self.diverge(claim.against(root)).await?;
                    Ok(CosignAnswer::Differs { root })
                }
            }
        }
    }

    /// Begins a round for the newest size, if this node leads and has not tried it already.
    async fn begin_round(&mut self) -> Result<(), CosignError> {
        self.again = None;
        let Some(newest) = self.seals.newest().cloned() else {
            return Ok(());
        };
        if self.diverged || self.round.is_some() || newest.size <= self.settled {
            return Ok(());
        }
        // No checkpoint covers this size yet. Check again later, when this node may be the leader.
        self.again = Some(Instant::now() + COSIGN_RETRY_EVERY);
        let view = (self.options.view)();
        if !view.leads || newest.size <= self.tried {
            return Ok(());
        }
        self.tried = newest.size;
        let Some(log) = self.options.log_key.key_at(newest.size) else {
            return Ok(());
        };
        let rule = match CosignQuorum::new(&log, view.voters) {
            Ok(rule) => rule,
            Err(error) => {
                tracing::error!(
                    %error,
                    "cannot cosign checkpoints: the voters' keys do not form a valid trust file"
                );
                return Ok(());
            }
        };
        match self.promise(&newest).await? {
            PromiseResult::Kept => {}
            // This happens in a replay after a crash. Later seals will reach the promised size.
            PromiseResult::Past | PromiseResult::Otherwise => return Ok(()),
        }
        let Some(note) = self.options.log_key.sign_note(&newest).await else {
            self.again = Some(Instant::now() + COSIGN_RETRY_EVERY);
            return Ok(());
        };
        let message = CosignRequest::Cosign { note: note.clone() }.encode();
        let voters: Vec<NodeId> = rule.voters().collect();
        let mut round = CosignRound::new(newest.clone(), note, rule);
        for voter in voters {
            if voter == self.options.node {
                if !self.vouches() {
                    // The other voters must form a majority without this node.
                } else if let Err(error) = round.signed(voter, self.own_line(&newest)) {
                    tracing::error!(
                        %error,
                        "this node's cosigning key differs from the one registered with the cluster"
                    );
                }
            } else {
                self.asked.push(self.ask(voter, message.clone()));
            }
        }
        self.round = Some(round);
        self.settle_round().await
    }

    async fn answered(
        &mut self,
        node: NodeId,
        answer: Option<CosignAnswer>,
    ) -> Result<(), CosignError> {
        let Some(round) = &mut self.round else {
            return Ok(());
        };
        let size = round.size();
        match answer {
            Some(CosignAnswer::Signed { line }) => {
                if let Err(error) = round.signed(node, line) {
                    tracing::error!(
                        node,
                        size,
                        %error,
                        "a voter's cosignature of a checkpoint is not valid"
                    );
                }
            }
            Some(CosignAnswer::Differs { root }) => {
                let root_hex = tollbook_audit::hex(&root);
                tracing::error!(
                    node,
                    size,
                    root = root_hex,
                    "a voter's audit log has a different root than this node's at the same size"
                );
                round.differs(node, root);
            }
            Some(
                other @ (CosignAnswer::Behind
                | CosignAnswer::Kept
                | CosignAnswer::Later
                | CosignAnswer::Passed
                | CosignAnswer::Refused
                | CosignAnswer::Stopped),
            ) => {
                tracing::debug!(node, size, answer = ?other, "a voter did not cosign a checkpoint");
            }
            None => {}
        }
        self.settle_round().await
    }

    /// Ends the round if it is decided, or if no requests are pending.
    async fn settle_round(&mut self) -> Result<(), CosignError> {
        let Some(round) = &self.round else {
            return Ok(());
        };
        let size = round.size();
        match round.standing() {
            RoundStatus::Contradicted(divergence) => self.diverge(divergence).await,
            RoundStatus::Open if !self.asked.is_empty() => Ok(()),
            RoundStatus::Open => {
                tracing::warn!(
                    size,
                    "a checkpoint was not cosigned by a majority of the voters; a later one will \
                     cover its records"
                );
                self.end_round();
                Box::pin(self.begin_round()).await
            }
            RoundStatus::Signed { note } => {
                // Store the checkpoint first, so that members only receive durable checkpoints.
                self.keep(size, note.clone()).await?;
                self.send(&note);
                Box::pin(self.begin_round()).await
            }
        }
    }

    /// Drops the round and its pending requests. Those voters may still sign, which is harmless.
    fn end_round(&mut self) {
        self.round = None;
        self.asked.clear();
    }

    fn send(&self, note: &str) {
        let note = note.to_owned();
        let message = CosignRequest::Keep { note }.encode();
        for member in (self.options.view)().members {
            if member != self.options.node && self.sent.len() < COSIGN_SENDS_LIMIT {
                self.sent.push(self.ask(member, message.clone()));
            }
        }
    }

    async fn keep(&mut self, size: u64, note: String) -> Result<(), CosignError> {
        let kept = self.options.notebook.keep(size, note).await;
        kept.map_err(CosignError::Notebook)?;
        self.settled = self.settled.max(size);
        self.kept.send_replace(size);
        if self.round.as_ref().is_some_and(|round| round.size() <= size) {
            self.end_round();
        }
        Ok(())
    }

    /// Persists a promise to sign a checkpoint of this node's own audit log.
    async fn promise(&mut self, checkpoint: &Checkpoint) -> Result<PromiseResult, CosignError> {
        let size = checkpoint.size;
        let root = checkpoint.root;
        match self.options.notebook.promise(size, root).await {
            Ok(()) => Ok(PromiseResult::Kept),
            Err(PromiseError::Failed(error)) => Err(CosignError::Notebook(error)),
            Err(PromiseError::OtherRoot { promised }) => {
                let divergence = self.contradicted(checkpoint, promised);
                self.diverge(divergence).await?;
                Ok(PromiseResult::Otherwise)
            }
            Err(PromiseError::Smaller { .. }) => {
                self.settled = self.settled.max(size);
                Ok(PromiseResult::Past)
            }
        }
    }

    /// The divergence of this node's audit log from its own earlier root or promise.
    fn contradicted(&self, checkpoint: &Checkpoint, before: Root) -> Divergence {
        Divergence {
            size: checkpoint.size,
            own: checkpoint.root,
            other: before,
            node: self.options.node,
            note: None,
        }
    }

    /// Stops signing permanently, then persists and reports the divergence.
    async fn diverge(&mut self, divergence: Divergence) -> Result<(), CosignError> {
        self.diverged = true;
        self.end_round();
        self.again = None;
        self.early.clear();
        for (_, reply) in self.waiting.drain(..) {
            tell(reply, CosignAnswer::Stopped);
        }
        tracing::error!(
            size = divergence.size,
            own = tollbook_audit::hex(&divergence.own),
            other = tollbook_audit::hex(&divergence.other),
            node = divergence.node,
            "two checkpoints of the same size have different roots; this node stops signing"
        );
        let written = self.options.notebook.diverged(divergence.clone()).await;
        (self.options.on_diverged)(&divergence);
        written.map_err(CosignError::Notebook)
    }

    fn own_line(&self, checkpoint: &Checkpoint) -> String {
        let now = (self.options.clock)();
        self.options.node_key.cosign(checkpoint, now.0 / 1_000_000)
    }

    fn ask(&self, node: NodeId, message: Bytes) -> BoxFuture<'static, PeerCosignResponse> {
        let asked = (self.options.ask)(node, message, COSIGN_ANSWERED_WITHIN);
        Box::pin(async move {
            let answer = match timeout(COSIGN_ANSWERED_WITHIN, asked).await {
                Ok(Ok(bytes)) => CosignAnswer::decode(&bytes)
                    .inspect_err(|error| {
                        tracing::warn!(
                            node,
                            %error,
                            "cannot decode a peer's response to a cosignature request"
                        );
                    })
                    .ok(),
                Ok(Err(error)) => {
                    tracing::debug!(
                        node, %error,
                        "a peer did not respond to a cosignature request"
                    );
                    None
                }
                Err(_) => None,
            };
            (node, answer)
        })
    }
}

impl Claim {
    /// The divergence between this claim and this node's root at the same size.
    fn against(self, own: Root) -> Divergence {
        Divergence {
            size: self.checkpoint.size,
            own,
            other: self.checkpoint.root,
            node: self.from,
            note: Some(self.note),
        }
    }
}

enum PromiseResult {
    /// The promise is persisted.
    Kept,
    /// Another root was promised at this size, so this node has stopped signing.
    Otherwise,
    /// A larger size has been promised.
    Past,
}

/// Sends a response, which is dropped if the requester has gone.
fn tell(reply: oneshot::Sender<CosignAnswer>, answer: CosignAnswer) {
    drop(reply.send(answer));
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}
