//! The strict record parser: it accepts only what the encoder can write. It rejects a field that is
//! out of order, repeated, missing, unknown or of another type, a non-canonical number or
//! character, and trailing bytes. From version 2 on, unknown fields and kinds are allowed: see
//! `decode::newer`.

mod calls;
#[cfg(feature = "std")]
pub mod fields;

pub use self::calls::{CallRecord, IntentView, OutcomeView};
use crate::commitment::{ARGUMENTS, PARAMS, REPLY};
pub use crate::decode::{
    ParsedPair, ParsedSealed, ParsedTriple, RecordError, RecordList, RecordString, RecordText,
};
use crate::decode::{ReadFields as _, RecordCursor, UnknownFieldState};
use crate::limits::RECORD_BYTES_MAX;
pub use crate::record::RecordKind;
use crate::record::{
    Micros, ParsedAdmin, ParsedApproval, ParsedCensus, ParsedChecks, ParsedConfig,
    ParsedConnection, ParsedDenyAuth, ParsedErase, ParsedGenesis, ParsedIntent, ParsedKey,
    ParsedList, ParsedNode, ParsedOutcome, ParsedPolicy, ParsedPrune, ParsedRefusals, ParsedSeal,
    PayloadRef,
};
pub use crate::record::{ParsedDecision, ParsedPayload};
use crate::unhex;

/// The decision in an intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntentDecision {
    Allow,
    Deny,
}

/// The fields of a record that its checks need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// The whole record.
    pub text: &'a str,
    /// `k`
    pub kind: RecordKind,
    pub call: Option<RecordText<'a>>,
    pub t: Micros,
    pub node: u32,
    pub gs: Option<u64>,
    pub grant: Option<RecordText<'a>>,
    pub verdict: Option<IntentDecision>,
    /// `status` of an outcome.
    pub status: Option<RecordText<'a>>,
    /// `late` of an outcome.
    pub late: bool,
    /// `result_commitment` of an outcome.
    pub reply_commitment: Option<RecordText<'a>>,
    /// `delivered_commitment` of an outcome.
    pub delivered_commitment: Option<RecordText<'a>>,
    /// `payload` of an intent or an outcome.
    pub payload: Option<PayloadRef>,
    /// `payload_missing` of an intent or an outcome.
    pub payload_missing: Option<RecordText<'a>>,
    /// `claims_commitment` of an intent.
    pub claims_commitment: Option<RecordText<'a>>,
    /// `claims` of an intent: a ciphertext in hex.
    pub claims: Option<RecordText<'a>>,
    /// `mark_key` of an intent.
    pub mark_key: Option<RecordText<'a>>,
    /// `check_reason_commitment` and `check_reason` of an intent or an outcome.
    pub check_reason: Option<(RecordText<'a>, RecordText<'a>)>,
    /// `commitments` of an intent.
    commitments: RecordList<'a, ParsedPair<'a>>,
    /// `grants` of a census.
    counted: RecordList<'a, (RecordString<'a>, u64)>,
    /// The configuration under which an intent or a list was decided.
    pub under: Option<DecisionContextView<'a>>,
    /// The fields of an `admin` record.
    pub change: Option<ChangeView<'a>>,
    /// `before` of a `prune` record.
    pub pruned: Option<u64>,
    /// `epoch` of a record that begins an epoch.
    pub epoch: Option<u32>,
    /// `term` of a `node` record with the event `lead`.
    pub term: Option<u64>,
    /// The fields of a genesis record.
    pub genesis: Option<GenesisView<'a>>,
    /// The fields of a `key` record.
    pub key: Option<KeyView<'a>>,
    /// The fields of a seal.
    pub seal: Option<SealView<'a>>,
    /// The number of unknown fields that were skipped.
    pub newer: u32,
}

/// The server, policy and revisions under which an intent or a list was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecisionContextView<'a> {
    /// `grant_revision` and `server_revision`; a list has none.
    pub revisions: Option<(u64, u64)>,
    pub server: RecordText<'a>,
    pub policy: Option<PolicyView<'a>>,
}

/// The policy revision that decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyView<'a> {
    pub name: RecordText<'a>,
    pub revision: u64,
    pub digest: RecordText<'a>,
}

/// What the verifier needs of an `admin` record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeView<'a> {
    pub action: RecordText<'a>,
    pub target: RecordText<'a>,
    pub revision: u64,
}

/// What the verifier needs of a genesis record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GenesisView<'a> {
    pub origin: RecordText<'a>,
    pub log_key: RecordText<'a>,
    pub prior: Option<RecordText<'a>>,
}

/// What the verifier needs of a `key` record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyView<'a> {
    pub former: RecordText<'a>,
    pub log_key: RecordText<'a>,
    pub signatures: Option<RecordText<'a>>,
}

/// What the verifier needs of a seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealView<'a> {
    pub chain: RecordText<'a>,
    pub index: u64,
    pub frame: u64,
    pub term: u64,
    pub log_index: u64,
    pub config_epoch: u32,
    pub previous: Option<RecordText<'a>>,
}

impl RecordKind {
    /// Whether a record is of this kind. Checks only its prefix, so the log must be known to be
    /// valid.
    #[must_use]
    pub fn is_of(self, record: &[u8]) -> bool {
        let rest = record.strip_prefix(b"{\"v\":");
        let rest = rest.and_then(<[u8]>::split_first);
        let rest = rest.and_then(|(_version, rest)| rest.strip_prefix(b",\"k\":\""));
        let rest = rest.and_then(|rest| rest.strip_prefix(self.name().as_bytes()));
        rest.is_some_and(|rest| rest.starts_with(b"\""))
    }
}

impl<'a> RecordView<'a> {
    /// Reads one record.
    pub fn parse(record: &'a [u8]) -> Result<Self, RecordError> {
        let (kind, mut cursor) = begin(record)?;
        let mut view = Self {
            text: cursor.text,
            kind,
            call: cursor.optional("call", RecordCursor::value_text)?,
            t: cursor.time("t")?,
            node: cursor.small("node")?,
            gs: None,
            grant: None,
            verdict: None,
            status: None,
            late: false,
            reply_commitment: None,
            delivered_commitment: None,
            payload: None,
            payload_missing: None,
            claims_commitment: None,
            claims: None,
            mark_key: None,
            check_reason: None,
            commitments: RecordList::default(),
            counted: RecordList::default(),
            under: None,
            change: None,
            pruned: None,
            epoch: None,
            term: None,
            genesis: None,
            key: None,
            seal: None,
            newer: 0,
        };
        view.read_fields(&mut cursor)?;
        view.newer = finish(cursor)?;
        Ok(view)
    }

    /// An intent's commitment to the value at this path.
    #[must_use]
    pub fn commitment_to(&self, path: &str) -> Option<RecordText<'a>> {
        Some(self.commitments.iter().find(|(found, _)| **found == *path)?.1.raw)
    }

    /// The path and the commitment of the value that this record's payload holds, or would hold.
    #[must_use]
    pub fn payload_commitment(&self) -> Option<(&'static str, [u8; 32])> {
        let of_intent = |path| Some((path, self.commitment_to(path)?));
        let (path, commitment) = match self.reply_commitment {
            Some(commitment) => (REPLY, commitment),
            None => of_intent(ARGUMENTS).or_else(|| of_intent(PARAMS))?,
        };
        Some((path, unhex(commitment.raw())?))
    }

    /// The grants of a census, each with the `gs` that the census states for its newest record.
    pub fn counted(&self) -> impl Iterator<Item = (RecordText<'a>, u64)> {
        self.counted.iter().map(|(grant, gs)| (grant.raw, gs))
    }

    /// Checks the fields of the record's kind, and keeps those that verification needs.
    fn read_fields(&mut self, cursor: &mut RecordCursor<'a>) -> Result<(), RecordError> {
        match self.kind {
            RecordKind::Admin => {
                let ParsedAdmin { action, target, revision, .. } = ParsedAdmin::read(cursor)?;
                self.change = Some(ChangeView { action: action.raw, target: target.raw, revision });
            }
            RecordKind::Approval => self.grant = Some(ParsedApproval::read(cursor)?.grant.raw),
            RecordKind::Census => self.counted = ParsedCensus::read(cursor)?.grants,
            RecordKind::Config => self.epoch = Some(ParsedConfig::read(cursor)?.epoch),
            RecordKind::Connection => self.grant = raw(ParsedConnection::read(cursor)?.grant),
            RecordKind::DenyAuth => self.grant = raw(ParsedDenyAuth::read(cursor)?.grant),
            RecordKind::Erase => self.grant = Some(ParsedErase::read(cursor)?.grant.raw),
            RecordKind::Genesis => {
                let ParsedGenesis { origin, log_key, prior, .. } = ParsedGenesis::read(cursor)?;
                self.genesis = Some(GenesisView {
                    origin: origin.raw,
                    log_key: log_key.raw,
                    prior: raw(prior),
                });
            }
            RecordKind::Intent => self.keep_intent(ParsedIntent::read(cursor)?),
            RecordKind::Key => {
                let key = ParsedKey::read(cursor)?;
                self.epoch = Some(key.epoch);
                self.key = Some(KeyView {
                    former: key.former.raw,
                    log_key: key.log_key.raw,
                    signatures: raw(key.signatures),
                });
            }
            RecordKind::List => {
                let list = ParsedList::read(cursor)?;
                self.gs = Some(list.gs);
                self.grant = Some(list.grant.raw);
                let policy = list.policy.as_ref().map(PolicyView::of);
                self.under =
                    Some(DecisionContextView { server: list.server.raw, policy, revisions: None });
            }
            RecordKind::Newer => {
                self.gs = cursor.optional("gs", RecordCursor::value_integer)?;
                self.grant = cursor.optional("grant", RecordCursor::value_text)?;
            }
            RecordKind::Node => {
                let node = ParsedNode::read(cursor)?;
                self.term = node.term;
                self.epoch = node.epoch;
            }
            RecordKind::Outcome => self.keep_outcome(ParsedOutcome::read(cursor)?),
            RecordKind::Prune => self.pruned = Some(ParsedPrune::read(cursor)?.before),
            RecordKind::Refused => {
                let refusals = ParsedRefusals::read(cursor)?;
                self.gs = Some(refusals.gs);
                self.grant = Some(refusals.grant.raw);
            }
            RecordKind::Seal => {
                let ParsedSeal {
                    chain, index, frame, term, log_index, config_epoch, previous, ..
                } = ParsedSeal::read(cursor)?;
                let previous = raw(previous);
                self.seal = Some(SealView {
                    chain: chain.raw,
                    index,
                    frame,
                    term,
                    log_index,
                    config_epoch,
                    previous,
                });
            }
            RecordKind::Access
            | RecordKind::Baseline
            | RecordKind::Clock
            | RecordKind::Manifest
            | RecordKind::Software
            | RecordKind::State
            | RecordKind::Text => self.kind.check_fields(cursor)?,
        }
        Ok(())
    }

    #[inline]
    fn keep_intent(&mut self, intent: ParsedIntent<'a>) {
        self.gs = Some(intent.gs);
        self.grant = Some(intent.grant.raw);
        self.verdict = Some(match intent.verdict {
            ParsedDecision::Allow => IntentDecision::Allow,
            ParsedDecision::Deny(_) => IntentDecision::Deny,
        });
        self.under = Some(DecisionContextView {
            server: intent.server.raw,
            policy: intent.policy.as_ref().map(PolicyView::of),
            revisions: Some((intent.grant_revision, intent.server_revision)),
        });
        self.commitments = intent.commitments;
        self.claims_commitment = intent.context.inputs.claims.commitment;
        self.claims = intent.context.inputs.claims.ciphertext;
        self.mark_key = raw(intent.context.mark_key);
        self.keep_ciphertexts(intent.payload, &intent.context.checks);
    }

    #[inline]
    fn keep_outcome(&mut self, outcome: ParsedOutcome<'a>) {
        self.gs = Some(outcome.gs);
        self.grant = Some(outcome.grant.raw);
        self.status = Some(outcome.status.raw);
        self.late = outcome.late;
        self.reply_commitment = raw(outcome.result_commitment);
        self.delivered_commitment = raw(outcome.inspection.delivered_commitment);
        self.keep_ciphertexts(outcome.payload, &outcome.checks);
    }

    fn keep_ciphertexts(&mut self, payload: ParsedPayload<'a>, checks: &ParsedChecks<'a>) {
        self.payload = payload.stored;
        self.payload_missing = raw(payload.missing);
        self.check_reason = checks.reason.commitment.zip(checks.reason.ciphertext);
    }
}

impl<'a> PolicyView<'a> {
    const fn of(policy: &ParsedPolicy<'a>) -> Self {
        Self { name: policy.name.raw, revision: policy.revision, digest: policy.digest.raw }
    }
}

fn raw(text: Option<RecordString<'_>>) -> Option<RecordText<'_>> {
    text.map(|text| text.raw)
}

/// Reads a record's version and kind.
fn begin(record: &[u8]) -> Result<(RecordKind, RecordCursor<'_>), RecordError> {
    if record.len() > RECORD_BYTES_MAX {
        return Err(RecordError::Syntax);
    }
    let text = core::str::from_utf8(record).map_err(|_| RecordError::Syntax)?;
    let mut cursor = RecordCursor::new(text);
    Ok((kind(&mut cursor)?, cursor))
}

/// Reads the end of a record, and returns the number of unknown fields that it had.
fn finish(mut cursor: RecordCursor<'_>) -> Result<u32, RecordError> {
    cursor.pass_over();
    if cursor.rest != "}" {
        return Err(RecordError::Trailing { at: cursor.at() });
    }
    Ok(cursor.newer.map_or(0, |newer| newer.passed))
}

fn kind(c: &mut RecordCursor<'_>) -> Result<RecordKind, RecordError> {
    if !c.literal("{\"v\":") {
        return Err(RecordError::Syntax);
    }
    let is_first = c.literal("1,\"k\":");
    if !is_first && !c.literal("2,\"k\":") {
        return Err(RecordError::Version);
    }
    let name = c.value_text().ok_or(RecordError::Kind)?.raw();
    let kind = RecordKind::parse(name);
    if is_first {
        return kind.ok_or(RecordError::Kind);
    }
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if name.is_empty() || !name.bytes().all(is_name) {
        return Err(RecordError::Kind);
    }
    let kind = kind.unwrap_or(RecordKind::Newer);
    c.newer = Some(UnknownFieldState::of(kind.is_field()));
    Ok(kind)
}
