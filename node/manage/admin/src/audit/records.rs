//! `/api/v1/audit/records`: streams audit records as JSON lines, with filters, and optionally
//! follows new records.

mod pages;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, RawQuery, State};
use axum::response::Response;
use http::HeaderMap;
use schemars::JsonSchema;
use serde::Deserialize;
use uuid::Uuid;

use tollbook_audit::users::SelectedUser;
use tollbook_control::audit_log::AuditLog;
use tollbook_evidence::calls::{CallsError, RecordSelection};
use tollbook_evidence::fields::RecordFields;
use tollbook_state::limits::QUERY_BYTES;
use tollbook_state::{Grant, Server};

use super::scan::RecordScan;
use super::streaming::{self, Heartbeat, ResponseWriter};
use super::{evidence, log_search};
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::QueryParams;

pub(crate) use self::pages::page;

/// How long a reader waits for its access record to be committed.
const NOTED_WITHIN: Duration = Duration::from_secs(2);
/// How often a following stream polls for new records, even without a notification.
const NEW_RECORDS_CHECK_EVERY: Duration = Duration::from_millis(500);

/// What is asked for.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "RecordsWanted")]
pub(crate) struct RecordQueryParams {
    /// Name or id of a grant.
    grant: Option<String>,
    /// Name or id of a server.
    server: Option<String>,
    /// A user's ID, or a name for its present holder or only former one.
    owner: Option<String>,
    tool: Option<String>,
    verdict: Option<String>,
    rule: Option<String>,
    /// One kind of record, or several with commas between them.
    kind: Option<String>,
    call: Option<String>,
    /// In microseconds since the Unix epoch: the first instant that counts.
    since: u64,
    /// The first instant that does not any more.
    until: Option<u64>,
    /// Index of the first record that is looked at.
    from: u64,
    /// Begins so many records before the newest.
    last: Option<u64>,
    /// Goes on with records as they are written.
    follow: bool,
    /// Of a page: the index below which it begins.
    before: Option<u64>,
    /// Of a page: how many records it has at most.
    limit: Option<usize>,
}

/// Selects the records that match every field that is set in the query.
#[derive(Debug)]
struct Filter {
    asked: RecordQueryParams,
    /// IDs of the grants and servers that the query names.
    grants: Vec<String>,
    servers: Vec<String>,
    owner: Option<SelectedUser>,
    /// Set while following, when the owner can get further grants.
    followed: Option<Arc<AuditLog>>,
}

pub(crate) async fn records(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    QueryParams(asked): QueryParams<RecordQueryParams>,
) -> Result<Response, AdminApiError> {
    if asked.before.is_some() || asked.limit.is_some() {
        return Err(AdminApiError::Query {
            reason: "`before` and `limit` are for `/audit/pages`".to_owned(),
        });
    }
    let read = context.readers.open(&admin.0)?;
    let (filter, size) = Filter::of(&context, asked).await?;
    record_read_access(&context, &admin, query.unwrap_or_default()).await;
    let last = filter.asked.last.map(|last| size.saturating_sub(last));
    // While older segments are still being fetched from peers, there is a gap below this index. A
    // response that ended at the gap would look complete.
    let held = context.audit_log.cluster.reach().borrow().from;
    let from = last.unwrap_or(filter.asked.from).max(held);
    let follows = filter.asked.follow;
    // Without an end, a read of a growing log would never finish.
    let selection = filter.selection(from..if follows { u64::MAX } else { size });
    let mut scan = RecordScan::open(&context, selection, follows || last.is_some()).await?;
    let audit_log = Arc::clone(&context.audit_log);
    Ok(streaming::lines(&context, read, Heartbeat::asked_in(&headers), move |lines| {
        let mut applied = audit_log.cluster.applied();
        loop {
            // Reset before reading, so that records written during the read trigger a wake-up.
            applied.mark_unchanged();
            scan.read(&mut |index, record| send(lines, &filter, index, record))?;
            if !follows {
                return Ok(());
            }
            let new_records = async {
                let changed =
                    tokio::time::timeout(NEW_RECORDS_CHECK_EVERY, applied.changed()).await;
                if matches!(changed, Ok(Err(_))) {
                    tokio::time::sleep(NEW_RECORDS_CHECK_EVERY).await;
                }
            };
            // Following has no end of its own, so a stopping node ends it without an error.
            match lines.flush_and_wait(new_records) {
                Err(_) if audit_log.gateway.health.stopping.is_cancelled() => return Ok(()),
                waited => waited.map_err(CallsError::Output)?,
            }
        }
    }))
}

fn send(
    lines: &mut ResponseWriter,
    filter: &Filter,
    index: u64,
    record: Option<&[u8]>,
) -> io::Result<()> {
    match record {
        Some(record) if filter.wants(record) => lines.push_record(index, record),
        Some(_) => Ok(()),
        None => lines.reach(index),
    }
}

/// Records a read access in the audit log, and returns whether the record was committed. The read
/// may proceed anyway, because a cluster without a quorum most needs to be inspected.
pub(crate) async fn record_read_access(
    context: &AdminContext,
    admin: &Actor,
    mut query: String,
) -> bool {
    query.truncate(query.floor_char_boundary(QUERY_BYTES));
    let told = evidence::told(context, admin, "read", query);
    let noted = tokio::time::timeout(NOTED_WITHIN, told).await;
    let is_noted = matches!(noted, Ok(Ok(())));
    if !is_noted {
        tracing::warn!(
            admin = admin.0,
            "the audit log is being read, but the record of that access was not committed"
        );
    }
    is_noted
}

impl Filter {
    /// Returns the filter and the number of records in the audit log.
    async fn of(
        context: &AdminContext,
        asked: RecordQueryParams,
    ) -> Result<(Self, u64), AdminApiError> {
        let (mut filter, size) = context.replica.read(|state| {
            let size = state.head().map_or(0, tollbook_audit::Head::size);
            (Self::new(asked, state), size)
        });
        filter.owner = log_search::select_user(context, filter.asked.owner.as_deref()).await?;
        filter.followed = filter.asked.follow.then(|| Arc::clone(&context.audit_log));
        Ok((filter, size))
    }

    /// What the summaries can tell of this filter.
    fn selection(&self, indexes: Range<u64>) -> RecordSelection {
        let asked = &self.asked;
        let with_ids = |name: &Option<String>, ids: &[String]| [name.as_slice(), ids].concat();
        let owned = self.owner.iter().flat_map(|owner| owner.grants.iter().cloned());
        let kinds = asked.kind.iter().flat_map(|kinds| kinds.split(','));
        RecordSelection {
            kinds: kinds.map(str::to_owned).collect(),
            call: asked.call.clone(),
            grants: with_ids(&asked.grant, &self.grants).into_iter().chain(owned).collect(),
            servers: with_ids(&asked.server, &self.servers),
            tool: asked.tool.clone(),
            rule: asked.rule.clone(),
            decision: asked.verdict.clone(),
            times: asked.since..asked.until.unwrap_or(u64::MAX),
            indexes,
        }
    }

    /// Whether a record is an intent or a connection of the user whom the query names as `wanted`.
    fn is_of_owner(&self, wanted: &str, fields: &RecordFields<'_>) -> bool {
        let (Some(owner), Some(name), Some(grant)) = (&self.owner, &fields.owner, &fields.grant)
        else {
            return false;
        };
        let is_new_grant = |state: &tollbook_state::State| match log_search::owner_of(state, grant)
        {
            Some(user) if !owner.user.id.is_empty() => user.id.to_string() == owner.user.id,
            // The user was unknown when the request began, or users have no IDs yet.
            Some(_) | None => state.is_same_user(name, wanted),
        };
        owner.grants.contains(&**grant)
            || self.followed.as_ref().is_some_and(|audit_log| audit_log.cluster.read(is_new_grant))
    }

    fn new(asked: RecordQueryParams, state: &tollbook_state::State) -> Self {
        let grants = asked.grant.as_deref().map_or_else(Vec::new, |wanted| {
            let is_meant = |grant: &&Grant| {
                tollbook_audit::is_of_grant(&grant.label, wanted)
                    || grant.id.0 == *wanted.as_bytes()
            };
            let ids =
                state.grants.iter().filter(is_meant).flat_map(|grant| state.ids_under(grant.id));
            ids.map(|id| id.0.map(char::from).iter().collect()).collect()
        });
        let servers = asked.server.as_deref().map_or_else(Vec::new, |wanted| {
            let id = |server: &Server| Uuid::from_bytes(server.id.0).to_string();
            state.servers.iter().filter(|server| server.name == wanted).map(id).collect()
        });
        Self { asked, grants, servers, owner: None, followed: None }
    }

    fn wants(&self, record: &[u8]) -> bool {
        let mut copy = Vec::new();
        let Some(fields) = RecordFields::read(record, &mut copy) else {
            return false;
        };
        let is = |wanted: Option<&str>, found: Option<&str>| wanted.is_none() || wanted == found;
        let any = |wanted: Option<&str>, ids: &[String], found: &[Option<&str>]| {
            wanted.is_none_or(|wanted| {
                found.iter().flatten().any(|f| *f == wanted || ids.iter().any(|id| id == f))
            })
        };
        let RecordQueryParams {
            grant,
            server,
            owner,
            tool,
            verdict,
            rule,
            kind,
            call,
            since,
            until,
            from: _,
            last: _,
            follow: _,
            before: _,
            limit: _,
        } = &self.asked;
        let target = fields.target.as_deref();
        // A search for denials finds calls, unless it names the kinds.
        let of_connection = kind.as_ref().and(fields.decision.as_deref());
        fields.t >= *since
            && until.is_none_or(|until| fields.t < until)
            && owner.as_ref().is_none_or(|wanted| self.is_of_owner(wanted, &fields))
            && is(rule.as_deref(), fields.rule.as_deref())
            && (kind.as_ref()).is_none_or(|kinds| kinds.split(',').any(|kind| kind == &*fields.k))
            && is(tool.as_deref(), fields.tool.as_deref())
            && is(verdict.as_deref(), fields.verdict.as_deref().or(of_connection))
            && is(call.as_deref(), fields.call.as_deref())
            && any(
                grant.as_deref(),
                &self.grants,
                &[fields.grant.as_deref(), fields.label.as_deref(), target],
            )
            && any(
                server.as_deref(),
                &self.servers,
                &[fields.server.as_deref(), fields.server_name.as_deref(), target],
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTENT: &[u8] = br#"{"v":1,"k":"intent","call":"c","t":1,"node":1,"grant":"gid",
        "label":"bot","owner":"o","server":"sid","server_name":"gh","tool":"x","verdict":"deny",
        "rule":"/default"}"#;
    const OUTCOME: &[u8] = br#"{"v":1,"k":"outcome","call":"c","t":2,"node":1,"grant":"gid"}"#;
    const ADMIN: &[u8] = br#"{"v":1,"k":"admin","t":1,"node":1,"target":"gid","name":"bot"}"#;

    fn filter(asked: RecordQueryParams) -> Filter {
        Filter {
            asked,
            grants: vec!["gid".to_owned()],
            servers: vec!["sid".to_owned()],
            owner: Some(SelectedUser {
                grants: ["gid".to_owned()].into(),
                ..SelectedUser::default()
            }),
            followed: None,
        }
    }

    #[test]
    fn a_record_matches_only_if_every_filter_matches() {
        let cases = [
            ("", [true, true, true]),
            ("kind=intent", [true, false, false]),
            ("grant=bot", [true, true, true]),
            ("grant=gid", [true, true, true]),
            ("owner=o", [true, false, false]),
            ("server=gh", [true, false, false]),
            ("tool=x", [true, false, false]),
            ("tool=X", [false, false, false]),
            ("call=c", [true, true, false]),
            ("verdict=deny", [true, false, false]),
            ("verdict=allow", [false, false, false]),
            ("rule=/default", [true, false, false]),
            ("since=2", [false, true, false]),
            ("until=2", [true, false, true]),
            ("call=c&kind=outcome", [false, true, false]),
        ];
        for (asked, wanted) in cases {
            let uri = format!("/?{asked}").parse().unwrap();
            let axum::extract::Query(filtered) = axum::extract::Query::try_from_uri(&uri).unwrap();
            let filter = filter(filtered);
            let found = [INTENT, OUTCOME, ADMIN].map(|record| filter.wants(record));
            assert_eq!(found, wanted, "{asked}");
        }
    }
}
