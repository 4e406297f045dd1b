//! The strict record parser: it accepts only what the encoder can write. It rejects a field that is
//! out of order, repeated, missing, unknown or of another type, a non-canonical number or
//! character, and trailing bytes. From version 2 on, unknown fields and kinds are allowed: see
//! `newer`.

mod cursor;
#[cfg(feature = "std")]
pub mod fields;
mod kind;
mod newer;
mod payload;

use alloc::borrow::Cow;
use alloc::string::String;
use core::fmt;

use crate::limits::{
    ARGUMENTS_MAX, CENSUS_MAX, CLEAR_MAX, CREDENTIALS_MAX, FIELDS_MAX, FINDS_MAX, MEMBERS_MAX,
    RECORD_BYTES_MAX, RESERVATIONS_MAX, UNUSED_MAX,
};
use crate::record::{Micros, PayloadRef};

use self::cursor::{RecordCursor, unescape};
use self::newer::UnknownFieldState;
use crate::limits::{CHECKS_MAX, GUARDRAILS_MAX, MARKS_MAX};

pub use kind::RecordKind;

/// A string of a record, still escaped. The encoding is canonical, so equal texts are equal bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordText<'a>(pub &'a str);

impl<'a> RecordText<'a> {
    /// The text as written in the record, without quotes.
    #[must_use]
    pub const fn raw(self) -> &'a str {
        self.0
    }

    /// The text with its escapes decoded.
    #[must_use]
    pub fn decode(self) -> Cow<'a, str> {
        if !self.0.contains('\\') {
            return Cow::Borrowed(self.0);
        }
        let mut out = String::with_capacity(self.0.len());
        let mut rest = self.0;
        while let Some(at) = rest.find('\\') {
            let (plain, escape) = rest.split_at_checked(at).unwrap_or((rest, ""));
            out.push_str(plain);
            let (c, length) = unescape(escape).unwrap_or(('\u{fffd}', escape.len()));
            out.push(c);
            rest = escape.get(length..).unwrap_or("");
        }
        out.push_str(rest);
        Cow::Owned(out)
    }
}

impl PartialEq<str> for RecordText<'_> {
    fn eq(&self, other: &str) -> bool {
        self.decode() == other
    }
}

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
    /// The raw `commitments` of an intent, or the raw `grants` of a census.
    pairs: &'a str,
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

/// Why bytes are not a record. Alphabetical.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordError {
    /// A field is missing, has the wrong type, or is out of order.
    Field {
        /// The expected field.
        name: &'static str,
        /// The byte offset in the record.
        at: usize,
    },
    /// A kind that this reader does not know.
    Kind,
    /// Not UTF-8, too long, or not the beginning of a record.
    Syntax,
    /// Something follows the last field.
    Trailing {
        /// The byte offset in the record.
        at: usize,
    },
    /// A version that this reader does not know.
    Version,
}

impl RecordError {
    /// Whether a newer version may have written the record.
    #[must_use]
    pub const fn is_unsupported(self) -> bool {
        match self {
            Self::Kind | Self::Version => true,
            Self::Field { .. } | Self::Syntax | Self::Trailing { .. } => false,
        }
    }
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field { name, at } => {
                write!(f, "field `{name}` is missing or has the wrong type at byte {at}")
            }
            Self::Kind => f.write_str("a kind that this version does not know"),
            Self::Syntax => f.write_str("not a record"),
            Self::Trailing { at } => write!(f, "something follows the last field at byte {at}"),
            Self::Version => f.write_str("a record version that this version does not know"),
        }
    }
}

impl core::error::Error for RecordError {}

impl<'a> RecordView<'a> {
    /// Reads one record.
    pub fn parse(record: &'a [u8]) -> Result<Self, RecordError> {
        if record.len() > RECORD_BYTES_MAX {
            return Err(RecordError::Syntax);
        }
        let text = core::str::from_utf8(record).map_err(|_| RecordError::Syntax)?;
        let mut c = RecordCursor::new(text);
        let kind = kind(&mut c)?;
        let mut view = Self::common(text, kind, &mut c)?;
        match kind {
            RecordKind::Access => access(&mut c)?,
            RecordKind::Admin => admin(&mut c, &mut view)?,
            RecordKind::Approval => approval(&mut c, &mut view)?,
            RecordKind::Baseline => baseline(&mut c)?,
            RecordKind::Census => census(&mut c, &mut view)?,
            RecordKind::Clock => clock(&mut c)?,
            RecordKind::Config => config(&mut c, &mut view)?,
            RecordKind::Connection => connection(&mut c, &mut view)?,
            RecordKind::DenyAuth => deny_auth(&mut c, &mut view)?,
            RecordKind::Erase => erase(&mut c, &mut view)?,
            RecordKind::Genesis => genesis(&mut c, &mut view)?,
            RecordKind::Intent => intent(&mut c, &mut view)?,
            RecordKind::Key => key(&mut c, &mut view)?,
            RecordKind::List => list(&mut c, &mut view)?,
            RecordKind::Manifest => manifest(&mut c)?,
            RecordKind::Newer => newer(&mut c, &mut view)?,
            RecordKind::Node => node(&mut c, &mut view)?,
            RecordKind::Outcome => outcome(&mut c, &mut view)?,
            RecordKind::Prune => prune(&mut c, &mut view)?,
            RecordKind::Refused => refused(&mut c, &mut view)?,
            RecordKind::Seal => seal(&mut c, &mut view)?,
            RecordKind::Software => software(&mut c)?,
            RecordKind::State => state(&mut c)?,
            RecordKind::Text => text_part(&mut c)?,
        }
        c.pass_over();
        view.newer = c.newer.map_or(0, |newer| newer.passed);
        if c.rest == "}" { Ok(view) } else { Err(RecordError::Trailing { at: c.at() }) }
    }

    /// An intent's commitment to the value at this path.
    #[must_use]
    pub fn commitment_to(&self, path: &str) -> Option<RecordText<'a>> {
        let mut commitments = self.list("commitments", pair);
        commitments.find(|(found, _)| *found == *path).map(|found| found.1)
    }

    /// The grants of a census, each with the `gs` that the census states for its newest record.
    pub fn counted(&self) -> impl Iterator<Item = (RecordText<'a>, u64)> {
        self.list("grants", counted)
    }

    /// The items of the list in `pairs`; empty unless that list is called `name`.
    fn list<T>(
        &self,
        name: &str,
        item: fn(&mut RecordCursor<'a>) -> Option<T>,
    ) -> impl Iterator<Item = T> {
        let mut c = RecordCursor::new(self.pairs);
        let mut goes_on = c.key(name) && c.literal("[");
        core::iter::from_fn(move || {
            let found = if goes_on { item(&mut c) } else { None };
            goes_on = c.literal(",");
            found
        })
    }

    fn common(
        text: &'a str,
        kind: RecordKind,
        c: &mut RecordCursor<'a>,
    ) -> Result<Self, RecordError> {
        Ok(Self {
            text,
            kind,
            call: c.optional("call")?,
            t: Micros(c.integer("t")?),
            node: c.small("node")?,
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
            pairs: "",
            under: None,
            change: None,
            pruned: None,
            epoch: None,
            term: None,
            genesis: None,
            key: None,
            seal: None,
            newer: 0,
        })
    }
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
    c.newer = Some(UnknownFieldState::of(kind));
    Ok(kind)
}

/// Reads a record of an unknown kind: only its optional `gs` and `grant`.
fn newer<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    if c.key("gs") {
        view.gs = Some(c.expect("gs", RecordCursor::value_integer)?);
    }
    view.grant = c.optional("grant")?;
    Ok(())
}

fn access(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.text("actor")?;
    c.text("action")?;
    c.optional("query")?;
    Ok(())
}

fn approval<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.grant = Some(c.text("grant")?);
    c.text("request")?;
    c.text("person")?;
    c.text("decision")?;
    c.optional("reason")?;
    c.text("call_digest")?;
    c.text("policy_digest")?;
    c.optional("tool_definition")?;
    Ok(())
}

fn census<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    c.pass_over();
    let before = c.rest;
    c.array("grants", CENSUS_MAX, |c| counted(c).map(|_| ()))?;
    view.pairs = c.since(before);
    c.more("grants_more")?;
    if c.newer.is_some() {
        c.array("unused", UNUSED_MAX, |c| c.value_text().map(|_| ()))?;
    }
    Ok(())
}

/// A name with a number: a grant and the `gs` of its newest record, a credential and its version.
fn counted<'a>(c: &mut RecordCursor<'a>) -> Option<(RecordText<'a>, u64)> {
    c.token("[")?;
    let grant = c.value_text()?;
    c.token(",")?;
    let gs = c.value_integer()?;
    c.token("]")?;
    Some((grant, gs))
}

fn erase<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    c.text("actor")?;
    view.grant = Some(c.text("grant")?);
    c.integer("day")?;
    Ok(())
}

fn manifest(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.text("server")?;
    c.text("server_name")?;
    c.small("tools")?;
    c.optional("before")?;
    c.text("after")?;
    if c.newer.is_some() {
        c.optional("tool")?;
        c.optional("state")?;
        c.array("findings", FINDS_MAX, |c| c.value_text().map(|_| ()))?;
    }
    Ok(())
}

fn admin<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    c.text("actor")?;
    let action = c.text("action")?;
    let target = c.text("target")?;
    c.text("name")?;
    view.change = Some(ChangeView { action, target, revision: c.integer("revision")? });
    c.optional("before")?;
    c.optional("after")?;
    if c.newer.is_some() {
        c.array("fields", FIELDS_MAX, |c| {
            ["[", ",", ","]
                .iter()
                .try_for_each(|mark| c.token(mark).and_then(|()| c.value_text()).map(|_| ()))?;
            c.token("]")
        })?;
    }
    Ok(())
}

fn baseline(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.text("object")?;
    c.text("target")?;
    c.text("name")?;
    c.integer("revision")?;
    pairs(c, "fields", FIELDS_MAX)
}

fn text_part(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.text("of")?;
    c.text("digest")?;
    c.small("part")?;
    c.small("parts")?;
    c.text("chunk")?;
    Ok(())
}

fn clock(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.integer("stamp")?;
    c.boolean("accepted")?;
    Ok(())
}

fn config(c: &mut RecordCursor<'_>, view: &mut RecordView<'_>) -> Result<(), RecordError> {
    view.epoch = Some(c.small("epoch")?);
    members(c, |c| {
        c.value_text()?;
        c.token(",")?;
        c.value_text().map(|_| ())
    })
}

fn connection<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.grant = c.optional("grant")?;
    c.optional("label")?;
    c.optional("owner")?;
    c.text("server")?;
    c.optional("server_name")?;
    c.optional("host")?;
    if c.key("port") {
        c.expect("port", |c| u32::try_from(c.value_integer()?).ok())?;
    }
    c.text("decision")?;
    c.text("reason")?;
    c.integer("count")?;
    Ok(())
}

fn deny_auth<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    c.text("source")?;
    c.text("reason")?;
    view.grant = c.optional("grant")?;
    c.integer("count")?;
    if c.newer.is_some() {
        c.optional("issuer")?;
        c.optional("subject")?;
    }
    Ok(())
}

fn genesis<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    let origin = c.text("origin")?;
    let log_key = c.text("log_key")?;
    members(c, |c| c.value_text().map(|_| ()))?;
    c.text("software")?;
    let prior = c.optional("prior")?;
    view.genesis = Some(GenesisView { origin, log_key, prior });
    Ok(())
}

fn key<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.epoch = Some(c.small("epoch")?);
    c.text("actor")?;
    view.key = Some(KeyView {
        former: c.text("former")?,
        log_key: c.text("log_key")?,
        signatures: match c.newer {
            Some(_) => c.optional("signatures")?,
            None => None,
        },
    });
    Ok(())
}

fn intent<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.gs = Some(c.integer("gs")?);
    view.grant = Some(c.text("grant")?);
    c.text("label")?;
    c.optional("owner")?;
    c.text("client")?;
    c.optional("session")?;
    let server = c.text("server")?;
    c.text("server_name")?;
    c.text("method")?;
    c.optional("tool")?;
    c.optional("tool_definition")?;
    view.verdict = Some(verdict(c)?);
    view.under = Some(DecisionContextView {
        server,
        policy: policy(c)?,
        revisions: Some((c.integer("grant_revision")?, c.integer("server_revision")?)),
    });
    reservations(c, "reservations", "reservations_more")?;
    c.array("argument_keys", ARGUMENTS_MAX, |c| c.value_text().map(|_| ()))?;
    c.more("argument_keys_more")?;
    c.pass_over();
    let before = c.rest;
    pairs(c, "commitments", ARGUMENTS_MAX)?;
    view.pairs = c.since(before);
    c.more("commitments_more")?;
    pairs(c, "clear", CLEAR_MAX)?;
    c.more("clear_more")?;
    c.optional("traceparent")?;
    c.optional("rpc_id")?;
    if c.newer.is_some() {
        c.optional("from")?;
        c.optional("resumes")?;
        c.optional("sign_in")?;
        c.optional("request")?;
        payload::read(c, view)?;
        c.optional("shadow")?;
        c.optional("shadow_rule")?;
        c.optional("sender")?;
        c.optional("certificate")?;
        c.optional("dpop_key")?;
        c.optional("receipt_key")?;
        c.optional("conversation")?;
        c.optional("tool_call_id")?;
        c.optional("task_of")?;
        c.optional("reported")?;
        c.optional("stage")?;
        c.more("unreported")?;
        c.optional("prompt")?;
        c.optional("groups")?;
        c.optional("local_time")?;
        view.claims_commitment = c.optional("claims_commitment")?;
        view.claims = c.optional("claims")?;
        c.optional("issuer")?;
        c.optional("subject")?;
        c.optional("policy_team")?;
        pairs(c, "guardrails", GUARDRAILS_MAX)?;
        c.optional("shadow_of")?;
        view.mark_key = c.optional("mark_key")?;
        c.array("marks", MARKS_MAX, |c| counted(c).map(|_| ()))?;
        checks(c, view)?;
    }
    Ok(())
}

fn checks<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    pairs(c, "checks", CHECKS_MAX)?;
    view.check_reason = c.optional("check_reason_commitment")?.zip(c.optional("check_reason")?);
    Ok(())
}

/// Reads a list of string pairs.
fn pairs(c: &mut RecordCursor<'_>, name: &'static str, limit: usize) -> Result<(), RecordError> {
    c.array(name, limit, |c| pair(c).map(|_| ()))
}

fn pair<'a>(c: &mut RecordCursor<'a>) -> Option<(RecordText<'a>, RecordText<'a>)> {
    c.token("[")?;
    let path = c.value_text()?;
    c.token(",")?;
    let value = c.value_text()?;
    c.token("]")?;
    Some((path, value))
}

fn verdict(c: &mut RecordCursor<'_>) -> Result<IntentDecision, RecordError> {
    let before = c.at();
    match c.text("verdict")?.raw() {
        "allow" => Ok(IntentDecision::Allow),
        "deny" => {
            c.know("rule pointer reason message");
            c.text("rule")?;
            c.optional("pointer")?;
            c.optional("reason")?;
            c.optional("message")?;
            Ok(IntentDecision::Deny)
        }
        _ => Err(RecordError::Field { name: "verdict", at: before }),
    }
}

fn list<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.gs = Some(c.integer("gs")?);
    view.grant = Some(c.text("grant")?);
    let server = c.text("server")?;
    c.small("offered")?;
    c.small("shown")?;
    c.text("offered_hash")?;
    c.text("shown_hash")?;
    view.under = Some(DecisionContextView { server, policy: policy(c)?, revisions: None });
    if c.newer.is_some() {
        c.optional("issuer")?;
        c.optional("subject")?;
    }
    Ok(())
}

fn node(c: &mut RecordCursor<'_>, view: &mut RecordView<'_>) -> Result<(), RecordError> {
    match c.text("event")?.raw() {
        "lead" => {
            c.know("term");
            view.term = Some(c.integer("term")?);
        }
        "recovered" => {
            c.know("boot epoch");
            c.text("boot")?;
            view.epoch = Some(c.small("epoch")?);
        }
        "refused" | "start" => {
            c.know("boot software start");
            c.text("boot")?;
            c.text("software")?;
            c.integer("start")?;
        }
        _ => {
            c.know("boot software");
            c.text("boot")?;
            c.text("software")?;
        }
    }
    Ok(())
}

fn outcome<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.gs = Some(c.integer("gs")?);
    view.grant = Some(c.text("grant")?);
    view.status = Some(c.text("status")?);
    c.optional("cause")?;
    c.integer("bytes")?;
    c.integer("duration_us")?;
    reservations(c, "refunds", "refunds_more")?;
    view.late = c.key("late");
    if view.late {
        c.expect("late", |c| c.token("true"))?;
    }
    view.reply_commitment = c.optional("result_commitment")?;
    if c.newer.is_some() {
        c.array("credentials", CREDENTIALS_MAX, |c| counted(c).map(|_| ()))?;
        c.more("credentials_more")?;
        c.optional("inspected")?;
        c.array("finds", FINDS_MAX, |c| counted(c).map(|_| ()))?;
        view.delivered_commitment = c.optional("delivered_commitment")?;
        c.array("seen", FINDS_MAX, |c| counted(c).map(|_| ()))?;
        payload::read(c, view)?;
        checks(c, view)?;
    }
    Ok(())
}

fn prune(c: &mut RecordCursor<'_>, view: &mut RecordView<'_>) -> Result<(), RecordError> {
    c.text("actor")?;
    view.pruned = Some(c.integer("before")?);
    c.text("objects")?;
    Ok(())
}

fn refused<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.gs = Some(c.integer("gs")?);
    view.grant = Some(c.text("grant")?);
    c.text("reason")?;
    c.integer("count")?;
    if c.newer.is_some() {
        c.optional("tool")?;
        c.optional("rule")?;
    }
    Ok(())
}

fn seal<'a>(c: &mut RecordCursor<'a>, view: &mut RecordView<'a>) -> Result<(), RecordError> {
    view.seal = Some(SealView {
        chain: c.text("chain")?,
        index: c.integer("index")?,
        frame: c.integer("frame")?,
        term: c.integer("term")?,
        log_index: c.integer("log_index")?,
        config_epoch: c.small("config_epoch")?,
        previous: c.optional("previous")?,
    });
    c.optional("beacon")?;
    Ok(())
}

fn software(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.text("server")?;
    c.text("server_name")?;
    c.text("change")?;
    c.optional("reported_name")?;
    c.optional("reported_version")?;
    c.optional("ecosystem")?;
    c.optional("package")?;
    c.optional("package_version")?;
    c.optional("sha256")?;
    c.optional("previous")?;
    c.more("skipped")
}

fn state(c: &mut RecordCursor<'_>) -> Result<(), RecordError> {
    c.text("digest")?;
    Ok(())
}

fn policy<'a>(c: &mut RecordCursor<'a>) -> Result<Option<PolicyView<'a>>, RecordError> {
    if !c.key("policy") {
        return Ok(None);
    }
    let policy = c.expect("policy", |c| {
        c.inside("name revision digest", |c| {
            c.token("{\"name\":")?;
            Some(PolicyView {
                name: c.value_text()?,
                revision: c.integer("revision").ok()?,
                digest: c.text("digest").ok()?,
            })
        })
    });
    policy.map(Some)
}

fn members(
    c: &mut RecordCursor<'_>,
    texts: fn(&mut RecordCursor<'_>) -> Option<()>,
) -> Result<(), RecordError> {
    c.array("members", MEMBERS_MAX, |c| {
        c.token("[")?;
        u32::try_from(c.value_integer()?).ok()?;
        c.token(",")?;
        texts(c)?;
        c.token("]")
    })?;
    c.more("members_more")
}

fn reservations(
    c: &mut RecordCursor<'_>,
    name: &'static str,
    more: &'static str,
) -> Result<(), RecordError> {
    c.array(name, RESERVATIONS_MAX, |c| {
        c.inside("counter window scope window_start amount", |c| {
            c.token("{\"counter\":")?;
            c.value_text()?;
            c.text("window").ok()?;
            c.text("scope").ok()?;
            c.integer("window_start").ok()?;
            c.integer("amount").ok().map(|_| ())
        })
    })?;
    c.more(more)
}
