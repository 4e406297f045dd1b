//! The call data that the audit log records besides the decision, as set by the policy's `audit`
//! section: salted commitments to the arguments and the response, and values allowed in plain text.

use std::time::Duration;

use uuid::Uuid;

use tollbook_audit::commitment::{ARGUMENTS, DELIVERED, Openings, REPLY, commit};
use tollbook_audit::fits;
use tollbook_audit::limits::{ARGUMENT_KEY_BYTES_MAX, ARGUMENTS_MAX, CLEAR_BYTES_MAX, CLEAR_MAX};
use tollbook_mcp::ToolCall;
use tollbook_policy::{AuditLevel, Policy};
use tollbook_raft::Replica;
use tollbook_state::CommandResult;
use tollbook_state::command::{CallId, Clear, Command, DayKey, EVIDENCE, GrantId};

use crate::answer::refusal::Refusal;

/// Milliseconds of a day.
const DAY_MS: u64 = 86_400_000;

/// What the policy wants kept of one call.
#[derive(Clone, Debug)]
pub(crate) struct WantedEvidence {
    commits: bool,
    /// Path and JSON.
    shown: Vec<(String, String)>,
}

/// Commits to what one call says.
#[derive(Debug)]
pub(crate) struct Committer(Openings);

/// Commits to one call's reply, once it is there.
#[derive(Clone)]
pub(crate) struct ReplyKey(Openings);

impl std::fmt::Debug for ReplyKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ReplyKey(..)")
    }
}

impl WantedEvidence {
    /// By the policy that decides; without one, as if it said nothing of it.
    pub(crate) fn by(policy: Option<&Policy>, tool: Option<&ToolCall<'_>>) -> Self {
        let Some(tool) = tool else {
            let shown = Vec::new();
            return Self {
                commits: false,
                shown,
            };
        };
        let level = policy.map_or(AuditLevel::Commit, |policy| policy.audit_level(&tool.name));
        let values = policy.map(|policy| policy.audit_shown(tool.arguments));
        let values = values.into_iter().flatten();
        let short = values.filter(|(path, value)| {
            fits(path, ARGUMENT_KEY_BYTES_MAX) && fits(value.raw(), CLEAR_BYTES_MAX)
        });
        let shown = short.map(|(path, value)| (path.to_owned(), value.raw().to_owned()));
        Self {
            // Nobody's key is there to encrypt for: what cannot be sealed is committed to.
            commits: matches!(level, AuditLevel::Commit | AuditLevel::Sealed),
            shown: shown.take(CLEAR_MAX).collect(),
        }
    }

    /// The values that its record shows.
    pub(crate) fn clear(self, call: CallId) -> impl Iterator<Item = Clear> {
        let shown = self.shown.into_iter();
        shown.map(move |(path, value)| Clear { call, path, value })
    }
}

impl Committer {
    /// Of each call that wants one. Gives the grant its key of the day where it has none yet.
    pub(crate) async fn of_calls(
        replica: &Replica,
        grant: GrantId,
        calls: &[(CallId, &WantedEvidence)],
        within: Duration,
    ) -> Result<Vec<Option<Self>>, Refusal> {
        let mut committers = Vec::with_capacity(calls.len());
        for (call, kept) in calls {
            let known = replica.read(|state| state.version() >= EVIDENCE);
            if !kept.commits || !known {
                committers.push(None);
                continue;
            }
            let day = day_of(call);
            let (mut day_key, is_new) = replica.read(|state| {
                let key = state.day_key(&grant, day).copied();
                (key, state.takes_day_key(&grant, day))
            });
            if is_new {
                let made = tokio::time::timeout(within, make_day_key(replica, grant, day)).await;
                day_key = made.map_err(|_late| Refusal::PastAdmit)??;
            }
            // None of an erased day, or where the state has no room for one: a call is recorded all
            // the same.
            let call = Uuid::from_bytes(call.0).to_string();
            committers.push(day_key.map(|day_key| Self(Openings::new(&day_key.0, &call))));
        }
        Ok(committers)
    }

    /// To all arguments together, and to each of them that a record can name.
    pub(crate) fn arguments(&self, tool: Option<&ToolCall<'_>>) -> Vec<(String, [u8; 32])> {
        let Some(arguments) = tool.and_then(|tool| tool.arguments) else {
            return Vec::new();
        };
        let of = |path: String, value: &str| {
            let commitment = commit(&self.0.of(&path), value.as_bytes());
            (path, commitment)
        };
        let each = arguments.entries().filter_map(|(key, value)| {
            let path = format!("{ARGUMENTS}.{}", key.as_plain_str()?);
            let is_named = path.len() <= ARGUMENT_KEY_BYTES_MAX && !path.contains(['"', '\\']);
            is_named.then(|| of(path, value.raw()))
        });
        let all = of(ARGUMENTS.to_owned(), arguments.raw());
        std::iter::once(all)
            .chain(each)
            .take(ARGUMENTS_MAX)
            .collect()
    }

    /// What the reply will be committed to with.
    pub(crate) fn reply_key(&self) -> ReplyKey {
        ReplyKey(self.0.clone())
    }
}

impl ReplyKey {
    /// To the message that answers the call, byte for byte.
    pub(crate) fn commit(&self, message: &[u8]) -> [u8; 32] {
        commit(&self.0.of(REPLY), message)
    }

    /// To what the client gets in its place.
    pub(crate) fn commit_delivered(&self, message: &[u8]) -> [u8; 32] {
        commit(&self.0.of(DELIVERED), message)
    }
}

/// The first that any node makes is the one; a call waits for it once a day.
async fn make_day_key(
    replica: &Replica,
    grant: GrantId,
    day: u32,
) -> Result<Option<DayKey>, Refusal> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|error| {
        tracing::error!(%error, "cannot generate a grant's day key: no random bytes are available");
        Refusal::NoQuorum
    })?;
    let key = DayKey(key);
    match replica
        .commit(&Command::DayKeyPut { grant, day, key })
        .await
    {
        // Another may have been the first, or the last that there was room for.
        Ok(CommandResult::Put { .. } | CommandResult::Full(_)) => {
            Ok(replica.read(|state| state.day_key(&grant, day).copied()))
        }
        Ok(other) => {
            tracing::error!(
                ?other,
                "cannot create a grant's day key; its calls are rejected"
            );
            Err(Refusal::NoQuorum)
        }
        Err(error) => {
            tracing::warn!(%error, "a grant's day key was not committed");
            Err(Refusal::NoQuorum)
        }
    }
}

/// Days since the Unix epoch, by the call's own id: a `UUIDv7` begins with its milliseconds.
pub fn day_of(call: &CallId) -> u32 {
    let millis = call
        .0
        .iter()
        .take(6)
        .fold(0_u64, |millis, byte| millis << 8 | u64::from(*byte));
    u32::try_from(millis / DAY_MS).unwrap_or(u32::MAX)
}
