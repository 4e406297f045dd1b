//! `/api/v1/audit/changes`: the changes of the objects that belonged to a team at the time.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use axum::extract::{Extension, RawQuery, State};
use axum::response::Response;
use http::HeaderMap;
use schemars::JsonSchema;
use serde::Deserialize;
use uuid::Uuid;

use tollbook_audit::actions::{AdminAction, ObjectKind};
use tollbook_audit::read::RecordKind;
use tollbook_evidence::calls::RecordSelection;
use tollbook_evidence::history::RecordedChange;
use tollbook_policy::team_of_set;
use tollbook_state::State as ClusterState;
use tollbook_state::command::TeamObject;

use super::records;
use super::scan::RecordScan;
use super::streaming::{self, Heartbeat};
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::QueryParams;

#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TeamChangesParams {
    /// In microseconds since the Unix epoch: the first instant that counts.
    since: u64,
}

pub(crate) async fn list(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    QueryParams(asked): QueryParams<TeamChangesParams>,
) -> Result<Response, AdminApiError> {
    let why = "name a team; the changes of the whole cluster are at `/audit/records?kind=admin`";
    let team = context.replica.team().ok_or_else(|| AdminApiError::Team(why.to_owned()))?;
    let read = context.readers.open(&admin.0)?;
    let query = format!("changes={team}&{}", query.unwrap_or_default());
    records::record_read_access(&context, &admin, query).await;
    let (mut ownership, end) = context.replica.whole().read(|state| {
        (TeamOwnership::at_end(state, team), state.head().map_or(0, tollbook_audit::Head::size))
    });
    let selection = RecordSelection {
        times: asked.since..u64::MAX,
        indexes: 0..end,
        ..RecordSelection::of_kinds(&[RecordKind::Admin])
    };
    // Whose an object was shows only at its next move, so the changes are read twice.
    let mut first = RecordScan::open(&context, selection.clone(), false).await?;
    let mut second = RecordScan::open(&context, selection, false).await?;
    Ok(streaming::lines(&context, read, Heartbeat::asked_in(&headers), move |lines| {
        first.read(&mut |index, record| {
            let Some(record) = record else { return lines.reach(index) };
            if let Some(change) = change_in(index, record, asked.since)? {
                ownership.note(&change);
            }
            Ok(())
        })?;
        second.read(&mut |index, record| {
            let Some(record) = record else { return lines.reach(index) };
            match change_in(index, record, asked.since)? {
                Some(change) if ownership.covers(&change) => lines.push_record(index, record),
                Some(_) | None => Ok(()),
            }
        })
    }))
}

fn change_in(index: u64, record: &[u8], since: u64) -> io::Result<Option<RecordedChange>> {
    if !RecordKind::Admin.is_of(record) {
        return Ok(None);
    }
    let change = RecordedChange::parse(index, record).map_err(io::Error::other)?;
    Ok(Some(change).filter(|change| change.t >= since))
}

/// When objects belonged to one team. They are named as in the records of moves, such as
/// `policy/NAME`.
struct TeamOwnership {
    team: String,
    /// The time of the team's creation, if it was read. An earlier team may have had the name.
    created: u64,
    /// For each object, the times at which it left the team or joined it, and whether it left.
    moves: BTreeMap<String, Vec<(u64, bool)>>,
}

impl TeamOwnership {
    /// The team's present objects count as leaving it after the last record.
    fn at_end(state: &ClusterState, team: &str) -> Self {
        let names = state.teams.objects_of(team).map(|object| match object {
            TeamObject::Server(id) => format!("server/{}", Uuid::from_bytes(id.0)),
            TeamObject::Policy(name) => format!("policy/{name}"),
            TeamObject::Credential(name) => format!("credential/{name}"),
            TeamObject::Lock(id) => format!("lock/{id}"),
        });
        let moves = names.map(|name| (name, vec![(u64::MAX, true)])).collect();
        Self { team: team.to_owned(), created: 0, moves }
    }

    fn note(&mut self, change: &RecordedChange) {
        let field = |name| change.fields.iter().find(|field| field.name == name);
        if change.action() == AdminAction::TeamPut && change.target == self.team {
            if field("name").is_some_and(|name| name.before.is_empty()) {
                self.created = change.t;
            }
        } else if let Some(team) = field("team")
            && change.action() == AdminAction::TeamMove
            && [&team.before, &team.after].contains(&&self.team)
        {
            let moves = self.moves.entry(change.target.clone()).or_default();
            let at = moves.partition_point(|(t, _)| *t <= change.t);
            moves.insert(at, (change.t, team.before == self.team));
        }
    }

    /// An object's creation and its removal have the same time as its first and its last move.
    fn had(&self, kind: &str, name: &str, t: u64) -> bool {
        let moves = self.moves.get(&format!("{kind}/{name}")).into_iter().flatten();
        let mut later = moves.skip_while(|(moved, _)| *moved < t);
        later.next().is_some_and(|(moved, leaves)| *leaves || *moved == t)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "a team sees no kind that is not listed")]
    fn covers(&self, change: &RecordedChange) -> bool {
        let had = |kind, name| self.had(kind, name, change.t);
        let target = &*change.target;
        change.t >= self.created
            && match change.object {
                ObjectKind::Server
                | ObjectKind::Pinning
                | ObjectKind::Process
                | ObjectKind::Tool => had("server", target),
                ObjectKind::Policy | ObjectKind::Shadow => had("policy", target),
                ObjectKind::Credential => {
                    change.value("user").is_none() && had("credential", &change.name)
                }
                ObjectKind::Lock => had("lock", target),
                ObjectKind::Grant => change.value("server").is_some_and(|id| had("server", id)),
                ObjectKind::Set => team_of_set(&change.name).0 == Some(&self.team),
                ObjectKind::Proposal | ObjectKind::SsoRules => {
                    change.value("team") == Some(&self.team)
                }
                ObjectKind::TeamObject => change.fields.iter().any(|field| {
                    field.name == "team" && [&field.before, &field.after].contains(&&self.team)
                }),
                ObjectKind::Team => target == self.team,
                ObjectKind::Guardrails => match target.split_once('/') {
                    None => true,
                    Some(("team", team)) => team == self.team,
                    Some((kind, id)) => had(kind, id),
                },
                _ => false,
            }
    }
}
