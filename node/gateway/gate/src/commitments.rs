//! The call data that the audit log records besides the decision, as set by the policy's `audit`
//! section and the capture setting: salted commitments to the arguments and the response, their
//! encrypted values, and values allowed in plain text.

use std::sync::Arc;
use std::time::Duration;

use smol_str::SmolStr;
use uuid::Uuid;

use tollbook_audit::commitment::{
    ARGUMENTS, DELIVERED, Openings, PARAMS, REPLY, commit, commit_slices,
};
use tollbook_audit::fits;
use tollbook_audit::limits::{ARGUMENT_KEY_BYTES_MAX, ARGUMENTS_MAX, CLEAR_BYTES_MAX, CLEAR_MAX};
use tollbook_mcp::{Message, ToolCall};
use tollbook_policy::{AuditLevel, Capture, CaptureRule, PolicyStack};
use tollbook_raft::Replica;
use tollbook_state::StoredDayKey;
use tollbook_state::command::{
    CallId, CaptureLevel, Captured, Ciphertext, NotCaptured, PlaintextArgument, TeamCapture,
};

use crate::answer::refusal::Refusal;
use crate::day_keys;
use crate::grants::{CallSettings, Grant};
use crate::known::ValueKeys;
use crate::payload::{PayloadCipher, PayloadSecret, PayloadSecrets};

const DAY_MS: u64 = 86_400_000;
/// A smaller payload of a denied call is always captured.
const BUDGETED_FROM_BYTES: usize = 4 << 10;
/// A larger payload counts against its grant's budget even if the call is allowed.
const LARGE_ABOVE_BYTES: usize = 256 << 10;

/// The data that the policy wants recorded for one call.
#[derive(Clone, Debug)]
pub(crate) struct WantedEvidence {
    /// Set only for tool calls. Other methods get commitments only if they are captured.
    commits: bool,
    rule: CaptureRule,
    /// The path and JSON of each value that is recorded in plain text.
    shown: Vec<(String, String)>,
    /// The arguments to capture, if the policy omits some.
    reduced: Option<String>,
}

/// Makes the [`Committer`] of each call.
#[derive(Debug)]
pub struct Committers {
    /// The source of the day keys and the capture setting.
    pub replica: Replica,
    /// The source of the payload secret.
    pub secrets: Arc<dyn PayloadSecrets>,
    /// This node has `replay.retention`: it captures tools' arguments where it can, even if the
    /// cluster's setting is `none`.
    pub captures_for_replay: bool,
    /// This node's limit on the size of a request, which is the default limit for a payload.
    pub request_bytes: usize,
}

/// Commits to one call's arguments and response, and encrypts those that are captured.
#[derive(Clone, Debug)]
pub(crate) struct Committer {
    /// None if the grant has no key for the day.
    openings: Option<Openings>,
    /// None if nothing is captured, or a key is missing.
    cipher: Option<PayloadCipher>,
    plan: CapturePlan,
}

/// The capture settings for one call.
#[derive(Clone, Copy, Debug)]
struct CapturePlan {
    level: CaptureLevel,
    limit_bytes: usize,
    /// The call is denied if its arguments cannot be stored.
    is_required: bool,
    /// The policy has the former field `required`, which not even an erasure overrules.
    is_required_by_policy: bool,
    /// Only `replay.retention` requires the capture, so the call proceeds without the payload
    /// secret.
    is_for_replay: bool,
    /// How much less than the cluster's setting the policy may capture.
    allowed: TeamCapture,
}

/// The data that an intent records about a call's arguments.
#[derive(Debug, Default)]
pub(crate) struct ArgumentEvidence {
    pub(crate) commitments: Vec<(SmolStr, [u8; 32])>,
    pub(crate) payload: Option<Captured>,
    /// Why a required capture failed.
    pub(crate) denial: Option<NotCaptured>,
    /// Whether the payload counts against the grant's budget if the call is denied.
    pub(crate) counts_if_denied: bool,
    /// Whether the policy may not lower that budget, because it is a team's.
    pub(crate) keeps_default_budget: bool,
    /// Whether it counts against the grant's budget for large payloads otherwise.
    pub(crate) is_large: bool,
}

/// The data that an outcome records about a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplyEvidence {
    pub(crate) commitment: Option<[u8; 32]>,
    pub(crate) payload: Option<Captured>,
}

impl WantedEvidence {
    /// Reads the policy's audit settings for a call. Without a policy, the defaults apply.
    pub(crate) fn of_call(policy: Option<&PolicyStack>, tool: Option<&ToolCall<'_>>) -> Self {
        let rule = policy.map(|policy| policy.capture(tool.map(|tool| &*tool.name)));
        let rule = rule.unwrap_or_default();
        let Some(tool) = tool else {
            return Self { commits: false, rule, shown: Vec::new(), reduced: None };
        };
        let level = policy.map_or(AuditLevel::Commit, |policy| policy.audit_level(&tool.name));
        let values = policy.map(|policy| policy.audit_shown(tool.arguments));
        let values = values.into_iter().flatten();
        let short = values.filter(|(path, value)| {
            fits(path, ARGUMENT_KEY_BYTES_MAX) && fits(value.raw(), CLEAR_BYTES_MAX)
        });
        let mut shown: Vec<(String, String)> = Vec::new();
        for (path, value) in short {
            // Several policies may name a path.
            if shown.len() < CLEAR_MAX && shown.iter().all(|(known, _)| known != path) {
                shown.push((path.to_owned(), value.raw().to_owned()));
            }
        }
        Self {
            rule,
            commits: matches!(level, AuditLevel::Commit | AuditLevel::Sealed),
            shown,
            reduced: if rule.omits {
                policy.and_then(|policy| {
                    Some(policy.own().without_omitted(&tool.name, tool.arguments?))
                })
            } else {
                None
            },
        }
    }

    /// The values that are recorded in plain text.
    pub(crate) fn clear(self, call: CallId) -> impl Iterator<Item = PlaintextArgument> {
        let shown = self.shown.into_iter();
        shown.map(move |(path, value)| PlaintextArgument { call, path, value })
    }
}

impl Committers {
    /// The keys of known values depend on the same secret.
    pub(crate) fn value_keys(&self) -> ValueKeys {
        ValueKeys { replica: self.replica.clone(), secrets: Arc::clone(&self.secrets) }
    }

    /// Returns `None` if the call needs no commitments. Creates the grant's day key if it is
    /// missing.
    pub(crate) async fn of_call(
        &self,
        grant: &Grant,
        call: CallId,
        wanted: &WantedEvidence,
        within: Duration,
    ) -> Result<Option<Committer>, Refusal> {
        let day = day_of(&call);
        let settings = grant.settings(&self.replica);
        let mut plan = self.plan(&settings, wanted);
        if !wanted.commits && plan.level == CaptureLevel::None {
            return Ok(None);
        }
        let mut stored = grant.day_key(&self.replica, day);
        let grant = grant.id;
        // Get the secret first, so that a new day key can be encrypted with it.
        let secret = self.secret(plan, settings.payload_generation, within).await;
        if stored.is_none_or(|stored| stored == StoredDayKey::OnDisk) {
            let key = tokio::time::timeout(within, day_keys::obtain(&self.replica, grant, day));
            stored = Box::pin(key).await.map_err(|_late| Refusal::PastAdmit)??;
        }
        // An erasure stops no call. Its record explains why the day's later arguments are missing.
        if stored.is_none() && self.replica.read(|state| state.day_keys.has_had(&grant, day)) {
            plan.is_required = plan.is_required_by_policy;
        }
        let secret = if stored.is_some() { secret? } else { None };
        // An erased day has no key, and a sealed node can decrypt none. The call is still recorded.
        let day_key = stored
            .and_then(|stored| day_keys::open(stored, (grant, day), |of| self.secrets.secret(of)));
        let mut committer = Committer { openings: None, cipher: None, plan };
        if let Some(day_key) = day_key {
            let mut text = Uuid::encode_buffer();
            let text = Uuid::from_bytes(call.0).as_hyphenated().encode_lower(&mut text);
            committer.openings = Some(Openings::new(&day_key.0, text));
            committer.cipher = secret.map(|secret| PayloadCipher::new(&secret, &day_key, call));
        }
        Ok(Some(committer))
    }

    /// The commitment to a text that a record has itself, such as the caller's claims, and its
    /// ciphertext, whatever the capture setting is. An erased day has no key, and so no such text.
    pub(crate) async fn encrypt_text(
        &self,
        ids: (&Grant, CallId),
        path: &str,
        text: &str,
        within: Duration,
    ) -> Result<Option<([u8; 32], Ciphertext)>, Refusal> {
        let (grant, call) = ids;
        let mut wanted = WantedEvidence::of_call(None, None);
        wanted.rule.capture = Some(Capture::Arguments);
        let committer = self.of_call(grant, call, &wanted, within).await?;
        Ok(committer.and_then(|committer| {
            let commitment = committer.commit(path, text.as_bytes())?;
            let cipher = committer.cipher?;
            Some((commitment, cipher.encrypt(path, &commitment, text.as_bytes())?))
        }))
    }

    fn plan(&self, settings: &CallSettings, wanted: &WantedEvidence) -> CapturePlan {
        let setting = settings.capture;
        let mut rule = wanted.rule;
        let allowed = match setting.level {
            CaptureLevel::None => TeamCapture::Any,
            CaptureLevel::Arguments | CaptureLevel::All => settings.allowed_capture,
        };
        rule.omits &= allowed > TeamCapture::Cluster;

        let level = match rule.capture {
            Some(Capture::None) => CaptureLevel::None,
            Some(Capture::Arguments) => CaptureLevel::Arguments,
            Some(Capture::All) => CaptureLevel::All,
            None if rule.required => setting.level.max(CaptureLevel::Arguments),
            None => setting.level,
        };
        let level = if allowed < TeamCapture::Any { level.max(setting.level) } else { level };
        // A result often repeats the arguments.
        let level = if rule.omits { level.min(CaptureLevel::Arguments) } else { level };
        let level = match rule.at_least {
            Some(Capture::Arguments) => level.max(CaptureLevel::Arguments),
            Some(Capture::All) => CaptureLevel::All,
            Some(Capture::None) | None => level,
        };
        let is_left_off = rule.capture.is_none() && level == CaptureLevel::None;
        let is_for_replay = is_left_off && wanted.commits && self.captures_for_replay;
        CapturePlan {
            level: if is_for_replay { CaptureLevel::Arguments } else { level },
            limit_bytes: setting.limit_under(self.request_bytes),
            is_required: rule.required || !is_for_replay,
            is_required_by_policy: rule.required,
            is_for_replay,
            allowed,
        }
    }

    /// Returns the payload secret. Rejects a call that must be captured if this node cannot
    /// encrypt.
    async fn secret(
        &self,
        plan: CapturePlan,
        mut generation: Option<u32>,
        within: Duration,
    ) -> Result<Option<PayloadSecret>, Refusal> {
        if plan.level == CaptureLevel::None {
            return Ok(None);
        }
        if generation.is_none() && !plan.is_for_replay {
            let created = Box::pin(tokio::time::timeout(within, self.secrets.create()));
            generation = created.await.ok().flatten();
        }
        match generation.and_then(|generation| self.secrets.secret(generation)) {
            None if !plan.is_for_replay => Err(Refusal::NoPayloadKey),
            secret => Ok(secret),
        }
    }
}

impl Committer {
    /// Commits to all arguments together and to each that a record can name, or to the `params` of
    /// another method. `room` is the remaining payload budget of the intent, in bytes.
    pub(crate) fn arguments(
        &self,
        message: Option<&Message>,
        wanted: &WantedEvidence,
        room: &mut usize,
    ) -> ArgumentEvidence {
        let (path, value) = match message.and_then(Message::tool_call) {
            Some(tool) => (ARGUMENTS, tool.arguments),
            None => (PARAMS, message.and_then(Message::params)),
        };
        let Some(value) = value else {
            return ArgumentEvidence::default();
        };
        let captures = self.plan.level >= CaptureLevel::Arguments;
        // This commitment binds the payload. Those to single arguments cover omitted ones too.
        let reduced = if captures && self.plan.allowed > TeamCapture::Cluster {
            wanted.reduced.as_deref()
        } else {
            None
        };
        let whole = reduced.unwrap_or_else(|| value.raw()).as_bytes();
        let commitment = self.commit(path, whole);
        let mut payload = captures.then(|| self.capture(path, commitment, &[whole], *room));
        // The record of a call that runs must not say that a capture was due and left out.
        let is_optional = self.plan.is_for_replay && !self.plan.is_required;
        payload.take_if(|it| is_optional && *it == Captured::Missing(NotCaptured::TooLarge));
        let mut denial = None;
        match &payload {
            Some(Captured::Stored(_)) => *room -= whole.len(),
            Some(Captured::Missing(why)) if self.plan.is_required => denial = Some(*why),
            Some(Captured::Missing(_)) | None => {}
        }
        let each = value.entries().take_while(|_| path == ARGUMENTS);
        let each = each.filter_map(|(key, value)| {
            let path = SmolStr::from_iter([ARGUMENTS, ".", key.as_plain_str()?]);
            if path.len() > ARGUMENT_KEY_BYTES_MAX || path.contains(['"', '\\']) {
                return None;
            }
            let commitment = self.commit(&path, value.raw().as_bytes())?;
            Some((path, commitment))
        });
        let all = commitment.map(|commitment| (SmolStr::new_static(path), commitment));
        let mut commitments = Vec::with_capacity(ARGUMENTS_MAX.min(value.len() + 1));
        commitments.extend(all.into_iter().chain(each).take(ARGUMENTS_MAX));
        let is_stored = matches!(payload, Some(Captured::Stored(_)));
        let is_large = is_stored && whole.len() > LARGE_ABOVE_BYTES;
        let is_budgeted = whole.len() >= BUDGETED_FROM_BYTES && !self.plan.is_required_by_policy;
        ArgumentEvidence {
            counts_if_denied: is_large || (is_stored && is_budgeted),
            keeps_default_budget: self.plan.allowed < TeamCapture::Any,
            is_large,
            commitments,
            payload,
            denial,
        }
    }

    /// Commits to the message that the client receives in place of the server's response.
    pub(crate) fn delivered(&self, message: &[u8]) -> Option<[u8; 32]> {
        self.commit(DELIVERED, message)
    }

    fn commit(&self, path: &str, value: &[u8]) -> Option<[u8; 32]> {
        Some(commit(&self.openings.as_ref()?.of(path), value))
    }

    fn capture(
        &self,
        path: &str,
        commitment: Option<[u8; 32]>,
        slices: &[&[u8]],
        room: usize,
    ) -> Captured {
        let Some((cipher, commitment)) = self.cipher.as_ref().zip(commitment) else {
            return Captured::Missing(NotCaptured::NoKey);
        };
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        if bytes > self.plan.limit_bytes.min(room) {
            return Captured::Missing(NotCaptured::TooLarge);
        }
        let ciphertext = cipher.encrypt_slices(path, &commitment, slices);
        ciphertext.map_or(Captured::Missing(NotCaptured::TooLarge), Captured::Stored)
    }
}

impl ReplyEvidence {
    /// Commits to the exact bytes of a call's response, and captures them if required.
    pub(crate) fn of(committer: Option<&Committer>, message: &[u8]) -> Self {
        Self::of_slices(committer, &[message])
    }

    /// The same for a response that is not in one piece.
    pub(crate) fn of_slices(committer: Option<&Committer>, slices: &[&[u8]]) -> Self {
        let Some(committer) = committer else {
            return Self::default();
        };
        let commitment = committer.openings.as_ref().map(|it| commit_slices(&it.of(REPLY), slices));
        let capture = || committer.capture(REPLY, commitment, slices, usize::MAX);
        Self { commitment, payload: (committer.plan.level == CaptureLevel::All).then(capture) }
    }
}

/// Days since the Unix epoch, by the call's own id: a `UUIDv7` begins with its milliseconds.
pub fn day_of(call: &CallId) -> u32 {
    let millis = call.0.iter().take(6).fold(0_u64, |millis, byte| millis << 8 | u64::from(*byte));
    u32::try_from(millis / DAY_MS).unwrap_or(u32::MAX)
}
