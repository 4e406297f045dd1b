//! "Approve and remember": what it would store for a pending call, and what it has stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tollbook_api::{NewCallValue, RememberedValues};
use tollbook_base::units::write_duration;
use tollbook_gate::known::{NewValue, RememberingSet};
use tollbook_policy::ValueKind;
use tollbook_state::command::{SealedValues, ValueSource};
use tollbook_state::{ApprovalRequest, ApprovalStatus, State};

use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond;

const NO_SET: &str = "it is malformed, or its rule has only shared sets";
const CENTRAL_SET: &str = "only a central approver can add to a set that is not the team's";
const DECLINED: &str = "an earlier approver chose not to remember";

/// Reads the new values from a request's decrypted parts.
pub(super) fn parse(parts: &[String]) -> Result<Vec<NewValue>, AdminApiError> {
    let text = parts.get(2).map_or("[]", String::as_str);
    serde_json::from_str(text).map_err(|_quotes_a_value| AdminApiError::Internal)
}

fn is_declined(request: &ApprovalRequest) -> bool {
    !request.approvers.is_empty() && !request.options.remembers
}

/// Whether an approver who acts for this team, if any, may add to the set.
fn may_fill(team: Option<&str>, set: &RememberingSet) -> bool {
    team.is_none() || tollbook_policy::team_of_set(&set.name).0 == team
}

/// `team` is the one for which the approver acts.
pub(super) fn shown(
    state: &State,
    team: Option<&str>,
    request: &ApprovalRequest,
    values: &[NewValue],
) -> Vec<NewCallValue> {
    let mut by_set = BTreeMap::<_, BTreeSet<_>>::new();
    for (set, normal) in values.iter().filter_map(|value| value.remember.as_ref()) {
        by_set.entry(set).or_default().insert(normal);
    }
    let holder = state.directory.holder_of(&request.grant);
    let source = ValueSource::Approval(request.call);
    let show = |value: &NewValue| {
        let (remembered_as, note) = match &value.remember {
            None => (None, NO_SET.to_owned()),
            Some(_) if is_declined(request) => (None, DECLINED.to_owned()),
            Some((set, _)) if !may_fill(team, set) => (None, CENTRAL_SET.to_owned()),
            Some((set, normal)) => {
                let room = holder.map_or(0, |it| state.room_in_set(it, &set.name, set.max, source));
                // Room can appear before the decision, so the value is shown even for a full set.
                let all_fit = by_set.get(set).is_some_and(|all| all.len() <= room);
                (Some(normal.clone()), terms(set, (!all_fit).then_some(room)))
            }
        };
        NewCallValue { path: value.path.clone(), sent: value.sent.clone(), remembered_as, note }
    };
    values.iter().map(show).collect()
}

/// `room` is set if the set cannot take all of the call's values.
fn terms(set: &RememberingSet, room: Option<usize>) -> String {
    let lifetime = write_duration(Duration::from_secs(set.seconds.into()));
    let scope = if set.kind == ValueKind::Host.name() { "every URL on this host, " } else { "" };
    let limit = match room {
        None => String::new(),
        Some(0) => ", but that set is full".to_owned(),
        Some(room) => format!(", but that set has room for only {room} more"),
    };
    format!("{scope}in the set `{}` for {lifetime}{limit}", set.name)
}

/// The values that one approval is to remember.
pub(super) struct ValuesToRemember {
    pub(super) sealed: Vec<SealedValues>,
    warnings: Vec<String>,
}

impl ValuesToRemember {
    pub(super) async fn of(
        context: &AdminContext,
        request: &ApprovalRequest,
    ) -> Result<Self, AdminApiError> {
        let nothing = |why: &str| Self {
            sealed: Vec::new(),
            warnings: vec![format!("nothing was remembered: {why}")],
        };
        let mut values = parse(&context.vault.open_parts(request).map_err(AdminApiError::Sealed)?)?;
        if request.status != ApprovalStatus::Waiting {
            return Ok(nothing("the request was already decided"));
        } else if values.is_empty() {
            return Ok(nothing("the call has no new values"));
        } else if is_declined(request) {
            return Ok(nothing(DECLINED));
        }
        let holder = context.replica.read(|state| state.directory.holder_of(&request.grant));
        let key = context
            .gateway
            .value_keys()
            .obtain(holder.ok_or(AdminApiError::RequestUnknown)?)
            .await?;
        let mut warnings = BTreeSet::new();
        for value in &mut values {
            let central = value.remember.take_if(|(set, _)| !may_fill(context.replica.team(), set));
            if value.remember.is_none() {
                let why = if central.is_some() { CENTRAL_SET } else { NO_SET };
                warnings.insert(format!("a value of `{}` was not remembered: {why}", value.path));
            }
        }
        Ok(Self {
            sealed: key.remembered(&values, respond::now(context)),
            warnings: warnings.into_iter().collect(),
        })
    }

    /// Compares the values with the sets, after the approval was applied.
    pub(super) fn result(self, state: &State, request: &ApprovalRequest) -> RememberedValues {
        let mut count = 0;
        let mut warnings = self.warnings;
        for SealedValues { holder, set, values, .. } in &self.sealed {
            let known = values
                .iter()
                .filter(|(hash, _)| state.known.contains(*holder, set, hash, state.now()))
                .count();
            count += known;
            if known < values.len() {
                let why = if request.status == ApprovalStatus::Waiting {
                    "the remaining approvers must also choose to remember"
                } else {
                    "the set is full; remove values from it"
                };
                warnings.push(format!(
                    "{known} of {} new values were added to `{set}`: {why}",
                    values.len()
                ));
            }
        }
        RememberedValues { count, warnings }
    }
}
