//! `/api/v1/grants`: creates, lists, extends, rotates and revokes grants.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use http::StatusCode;
use jiff::Timestamp;
use uuid::Uuid;

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{CONSOLE, Command, GrantId, GrantPut, GrantRotate, Micros};
use tollbook_state::{CommandResult, Grant, State as ClusterState};

use super::api::{self, GrantMade, GrantNew, GrantRotated, GrantStatus, GrantTime, GrantTurn};
use super::credentials::check_version;
use super::guard::Actor;
use super::named_change::NamedChange;
use super::problem::{self, AdminRefusal};
use super::respond::JsonBody;
use super::servers;
use super::{Plane, my_access, respond};
use crate::config::read_duration;
use crate::times;

const GRANT_LIFE_DEFAULT: Duration = Duration::from_secs(90 * 24 * 3600);
/// Longer than anyone remembers what a grant was for.
const GRANT_LIFE_MAX: Duration = Duration::from_secs(3653 * 24 * 3600);

/// How long a former token stays valid where nobody says so.
const TOKEN_OVERLAP_DEFAULT: Duration = Duration::from_secs(3600);
/// As the state bounds it.
const OVERLAP_US_MAX: u64 = tollbook_state::limits::TOKEN_OVERLAP_US;

pub(super) async fn list(State(plane): State<Arc<Plane>>) -> Result<Response, AdminRefusal> {
    let mut grants = plane.replica.read(|state| {
        state
            .grants()
            .map(|grant| shown(&plane, state, grant))
            .collect::<Vec<_>>()
    });
    grants.sort_by(|one, other| (&one.name, &one.created).cmp(&(&other.name, &other.created)));
    respond::object(StatusCode::OK, &grants, None)
}

pub(super) async fn show(
    State(plane): State<Arc<Plane>>,
    Path(name): Path<String>,
) -> Result<Response, AdminRefusal> {
    let found = |state: &ClusterState| find(state, &name).map(|grant| shown(&plane, state, grant));
    let grant = plane.replica.read(found)?;
    respond::object(StatusCode::OK, &grant, Some(grant.revision))
}

pub(super) async fn create(
    State(plane): State<Arc<Plane>>,
    Extension(admin): Extension<Actor>,
    JsonBody(new): JsonBody<GrantNew>,
) -> Result<Response, AdminRefusal> {
    respond::check_name("grant", &new.name)?;
    respond::check_user(&plane, new.owner.as_deref())?;
    if new.collect {
        plane
            .broker
            .people
            .url
            .as_ref()
            .ok_or(AdminRefusal::PeopleOff)?;
        check_version(&plane, CONSOLE)?;
    }
    respond::catch_up(&plane).await?;
    let (server, server_name) = plane.replica.read(|state| {
        let server = servers::find(state, &new.server)?;
        check_free(state, &new)?;
        Ok::<_, AdminRefusal>((server.id, server.name.clone()))
    })?;
    let expires = expires(new.expires.as_deref(), respond::now(&plane))?;
    let token = Token::generate(TokenClass::Grant).map_err(|_| AdminRefusal::Random)?;
    let put = GrantPut {
        actor: admin.0,
        grant: GrantId(token.id()),
        label: new.name.clone(),
        owner: new.owner.clone(),
        server,
        policy: new.policy.clone(),
        token: token.hash(),
        not_before: None,
        expires: Some(expires),
        expected: 0,
    };
    // A client that hangs up here leaves a grant whose token nobody has.
    let result = plane.replica.commit(&Command::GrantPut(put)).await?;
    // Another node gave the name away between the look and the commit.
    if let CommandResult::LabelTaken { .. } = result {
        return Err(AdminRefusal::GrantNameTaken { name: new.name });
    }
    // Unknown: server or policy went away between the look and the commit.
    let (revision, _) = problem::put(result, &new.server, servers::unknown, None)?;
    let link = if new.collect {
        Some(my_access::link(&plane, GrantId(token.id())).await?)
    } else {
        None
    };
    plane.probe.wait_until_applied().await;
    let made = GrantMade {
        id: token.id_text().to_owned(),
        name: new.name,
        server: server_name,
        policy: new.policy,
        owner: new.owner,
        expires: Some(times::time(expires)),
        token: if new.collect { "" } else { token.expose() }.to_owned(),
        link,
        endpoint: respond::endpoint(&plane, server),
    };
    respond::made(&format!("grants/{}", made.id), &made, revision)
}

/// Takes a grant back for good. Safe to repeat.
pub(super) async fn revoke(change: NamedChange) -> Result<Response, AdminRefusal> {
    let target =
        change.target(|state, name| find(state, name).map(|grant| (grant.id, grant.revision)));
    let (grant, held_to) = target.await?;
    let revoke = Command::GrantRevoke {
        actor: change.actor.0.clone(),
        grant,
        expected: held_to,
    };
    let revision = change.commit(&revoke, unknown, held_to).await?;
    changed(change, &grant, revision)
}

/// Says anew until when a grant is valid, also where that is over. Its tokens stay.
pub(super) async fn extend(
    change: NamedChange,
    JsonBody(time): JsonBody<GrantTime>,
) -> Result<Response, AdminRefusal> {
    let (grant, held_to) = change.target(unrevoked).await?;
    let plane = &change.plane;
    let id = grant.id;
    let put = GrantPut {
        actor: change.actor.0.clone(),
        grant: id,
        label: grant.label,
        owner: grant.owner,
        server: grant.server,
        policy: grant.policy,
        token: grant.token,
        not_before: grant.not_before,
        expires: Some(expires(time.expires.as_deref(), respond::now(plane))?),
        expected: grant.revision,
    };
    let revision = change
        .commit(&Command::GrantPut(put), unknown, held_to)
        .await?;
    plane.probe.wait_until_applied().await;
    changed(change, &id, revision)
}

/// Gives a grant a new token; the former one stays valid for the time that was asked for.
pub(super) async fn rotate(
    change: NamedChange,
    JsonBody(turn): JsonBody<GrantTurn>,
) -> Result<Response, AdminRefusal> {
    let overlap = overlap(turn.overlap.as_deref())?;
    let (grant, held_to) = change.target(unrevoked).await?;
    let plane = &change.plane;
    let token =
        Token::generate_for(TokenClass::Grant, grant.id.0).map_err(|_| AdminRefusal::Random)?;
    // The state measures its bound from the log's time, which may be behind this clock.
    let log_time = plane.replica.read(ClusterState::now);
    let latest = log_time.0.saturating_add(OVERLAP_US_MAX);
    let overlap_until = Micros(respond::now(plane).0.saturating_add(overlap).min(latest));
    // The revision that was looked at goes along: of two who rotate at once one is told so, and
    // does not hand out a token that is the former one already.
    let rotate = Command::GrantRotate(GrantRotate {
        actor: change.actor.0.clone(),
        grant: grant.id,
        token: token.hash(),
        overlap_until,
        expected: Some(grant.revision),
    });
    // A client that hangs up here has a grant whose new token nobody has, and rotates again.
    let revision = change.commit(&rotate, unknown, held_to).await?;
    plane.probe.wait_until_applied().await;
    let rotated = GrantRotated {
        id: token.id_text().to_owned(),
        name: grant.label,
        token: token.expose().to_owned(),
        former_until: (overlap > 0).then(|| times::time(overlap_until)),
        expires: grant.expires.map(times::time),
        endpoint: respond::endpoint(plane, grant.server),
        revision,
    };
    respond::object(StatusCode::OK, &rotated, Some(revision))
}

/// The grant that is to change, and its revision.
fn unrevoked(state: &ClusterState, name: &str) -> Result<(Grant, u64), AdminRefusal> {
    let grant = find(state, name)?;
    if grant.revoked_at.is_some() {
        let name = name.to_owned();
        return Err(AdminRefusal::GrantRevoked { name });
    }
    // A token of its own would outlast the account.
    if grant.is_of_sign_ins() {
        return Err(AdminRefusal::GrantOfSignIns);
    }
    Ok((grant.clone(), grant.revision))
}

/// A grant as it stands after a change.
fn changed(change: NamedChange, id: &GrantId, revision: u64) -> Result<Response, AdminRefusal> {
    let plane = &change.plane;
    let shown = |state: &ClusterState| state.grant(id).map(|grant| shown(plane, state, grant));
    let grant = plane
        .replica
        .read(shown)
        .ok_or_else(|| unknown(change.name))?;
    respond::object(StatusCode::OK, &grant, Some(revision))
}

/// How long a former token stays valid, in microseconds.
fn overlap(text: Option<&str>) -> Result<u64, AdminRefusal> {
    let time = match text {
        Some(text) => read_duration(text),
        None => Some(TOKEN_OVERLAP_DEFAULT),
    };
    let micros = time.and_then(|time| u64::try_from(time.as_micros()).ok());
    let micros = micros.filter(|micros| *micros <= OVERLAP_US_MAX);
    micros.ok_or_else(|| AdminRefusal::Overlap {
        found: text.unwrap_or_default().chars().take(64).collect(),
    })
}

/// By id; else the live one of that name; else the newest that had it.
pub(super) fn find<'b>(state: &'b ClusterState, text: &str) -> Result<&'b Grant, AdminRefusal> {
    let id = text.as_bytes().try_into().ok().map(GrantId);
    let by_id = id.and_then(|id| state.grant(&id));
    let by_name = || {
        let named = state.grants().filter(|grant| grant.label == text);
        named.max_by_key(|grant| (grant.revoked_at.is_none(), grant.created))
    };
    by_id
        .or_else(by_name)
        .ok_or_else(|| unknown(text.to_owned()))
}

fn unknown(name: String) -> AdminRefusal {
    AdminRefusal::GrantUnknown { name }
}

fn check_free(state: &ClusterState, new: &GrantNew) -> Result<(), AdminRefusal> {
    let named = |grant: &Grant| grant.label == new.name && grant.revoked_at.is_none();
    if state.grants().any(named) {
        return Err(AdminRefusal::GrantNameTaken {
            name: new.name.clone(),
        });
    }
    match &new.policy {
        Some(name) if state.policy(name).is_none() => {
            Err(AdminRefusal::PolicyUnknown { name: name.clone() })
        }
        Some(_) | None => Ok(()),
    }
}

/// A time from now, or a moment. Always to come, never out of sight.
pub(super) fn expires(text: Option<&str>, now: Micros) -> Result<Micros, AdminRefusal> {
    let wrong = || AdminRefusal::Expires {
        found: text.unwrap_or_default().chars().take(64).collect(),
    };
    let after = |time: Duration| {
        u64::try_from(time.as_micros())
            .ok()
            .and_then(|micros| now.0.checked_add(micros))
    };
    let moment = match text {
        None => after(GRANT_LIFE_DEFAULT),
        Some(text) => match read_duration(text) {
            Some(time) => after(time),
            None => {
                let stamp = text.parse::<Timestamp>().map_err(|_| wrong())?;
                u64::try_from(stamp.as_microsecond()).ok()
            }
        },
    };
    let latest = after(GRANT_LIFE_MAX).ok_or_else(wrong)?;
    moment
        .filter(|at| *at > now.0 && *at <= latest)
        .map(Micros)
        .ok_or_else(wrong)
}

pub(super) fn shown(plane: &Plane, state: &ClusterState, grant: &Grant) -> api::Grant {
    let now = plane.replica.now().max(state.now());
    let server = Uuid::from_bytes(grant.server.0).to_string();
    let status = if grant.revoked_at.is_some() {
        GrantStatus::Revoked
    } else if grant.expires.is_some_and(|expires| now >= expires) {
        GrantStatus::Expired
    } else if grant.not_before.is_some_and(|from| now < from) {
        GrantStatus::NotYet
    } else {
        GrantStatus::Live
    };
    api::Grant {
        id: grant.id.0.iter().copied().map(char::from).collect(),
        name: grant.label.clone(),
        server: state
            .server(&grant.server)
            .map_or_else(|| server.clone(), |s| s.name.clone()),
        policy: grant.policy.clone(),
        owner: grant.owner.clone(),
        expires: grant.expires.map(times::time),
        endpoint: respond::endpoint(plane, grant.server),
        server_id: server,
        status,
        created: times::time(grant.created),
        revoked: grant.revoked_at.map(times::time),
        former_until: grant
            .former
            .filter(|former| now < former.until)
            .map(|former| times::time(former.until)),
        revision: grant.revision,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overlap_is_a_duration_of_at_most_thirty_days() {
        const DAY_US: u64 = 86_400_000_000;
        let cases = [
            (None, Some(3_600_000_000)),
            (Some("0s"), Some(0)),
            (Some("30d"), Some(30 * DAY_US)),
            (Some("31d"), None),
            (Some("99999999999999d"), None),
            (Some("2027-01-01T00:00:00Z"), None),
            (Some("-1s"), None),
            (Some(""), None),
        ];
        for (text, wanted) in cases {
            assert_eq!(overlap(text).ok(), wanted, "{text:?}");
        }
    }

    #[test]
    fn expiry_is_a_time_from_now_or_a_moment_to_come() {
        let now = Micros(1_700_000_000_000_000);
        let cases = [
            (None, Some(1_707_776_000_000_000)),
            (Some("1s"), Some(1_700_000_001_000_000)),
            (Some("2024-01-01T00:00:00Z"), Some(1_704_067_200_000_000)),
            (Some("2023-01-01T00:00:00Z"), None),
            (Some("0s"), None),
            (Some("90"), None),
            (Some("never"), None),
            (Some("4000d"), None),
            (Some("9999-01-01T00:00:00Z"), None),
            (Some("99999999999999d"), None),
            (Some("-1d"), None),
        ];
        for (text, wanted) in cases {
            let found = expires(text, now).ok().map(|at| at.0);
            assert_eq!(found, wanted, "{text:?}");
        }
    }
}
