//! `/api/v1/audit/records`: streams audit records as JSON lines, with filters, and optionally
//! follows new records.

mod pages;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Extension, RawQuery, State};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream;
use http::header::{CONTENT_TYPE, HeaderValue};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;
use uuid::Uuid;

use tollbook_audit::Micros;
use tollbook_audit::dir::{LogFolder, Records};
use tollbook_audit::users::SelectedUser;
use tollbook_control::audit_log::AuditLog;
use tollbook_evidence::fields::RecordFields;
use tollbook_state::limits::QUERY_BYTES;
use tollbook_state::{Grant, Server};

use super::{evidence, log_search};
use crate::AdminContext;
use crate::web::guard::Actor;
use crate::web::problem::AdminApiError;
use crate::web::respond::{QueryParams, unreadable_log};

pub(crate) use self::pages::page;

/// Target size of a response chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// Records to scan before checking whether the client has disconnected.
const CHUNK_RECORDS: usize = 16_384;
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

/// Reads the audit log in chunks, each continuing where the previous one ended.
struct ChunkReader {
    audit_log: Arc<AuditLog>,
    records: Records,
    /// The index at which to stop. Without it, a read of a growing log would never finish.
    end: u64,
    filter: Arc<Filter>,
    _permit: OwnedSemaphorePermit,
}

/// The result of reading one batch of records.
struct RecordBatch {
    lines: Vec<u8>,
    end: bool,
}

pub(crate) async fn records(
    State(context): State<Arc<AdminContext>>,
    Extension(admin): Extension<Actor>,
    RawQuery(query): RawQuery,
    QueryParams(asked): QueryParams<RecordQueryParams>,
) -> Result<Response, AdminApiError> {
    if asked.before.is_some() || asked.limit.is_some() {
        return Err(AdminApiError::Query {
            reason: "`before` and `limit` are for `/audit/pages`".to_owned(),
        });
    }
    let permit = Arc::clone(&context.readers).try_acquire_owned();
    let permit = permit.map_err(|_| AdminApiError::ReadersBusy)?;
    let (filter, size) = Filter::of(&context, asked).await?;
    record_read_access(&context, &admin, query.unwrap_or_default()).await;
    let last = filter.asked.last.map(|last| size.saturating_sub(last));
    // While older segments are still being fetched from peers, there is a gap below this index. A
    // response that ended at the gap would look complete.
    let held = context.audit_log.cluster.reach().borrow().from;
    let from = last.unwrap_or(filter.asked.from).max(held);
    let log = filter.log(&context);
    let since = Some(Micros(filter.asked.since)).filter(|since| since.0 > 0);
    let opened = tokio::task::spawn_blocking(move || match since {
        // Seek by index if one is given, else by time. The filter drops records that are too old.
        Some(since) if from == 0 => Records::since(&log, since),
        Some(_) | None => Records::open(&log, from),
    });
    let opened = opened.await;
    let records = opened
        .map_err(|_panicked| AdminApiError::Internal)?
        .map_err(|error| unreadable_log(&error))?;
    let reader = ChunkReader {
        audit_log: Arc::clone(&context.audit_log),
        records,
        end: if filter.asked.follow { u64::MAX } else { size },
        filter: Arc::new(filter),
        _permit: permit,
    };
    let chunks = stream::unfold(Some(reader), |reader| async move {
        match reader?.chunk().await {
            Ok(next) => next.map(|(bytes, reader)| (Ok(bytes), reader)),
            // Abort the body, so that the client does not mistake a partial response for a complete
            // one.
            Err(error) => Some((Err(error), None)),
        }
    });
    let mut response = Body::from_stream(chunks).into_response();
    let kind = HeaderValue::from_static("application/x-ndjson");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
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

impl ChunkReader {
    /// Returns the next lines, with the reader if more may follow. `None` at the end.
    async fn chunk(mut self) -> Result<Option<(Bytes, Option<Self>)>, io::Error> {
        let mut progress = self.audit_log.cluster.applied();
        loop {
            // Reset before reading, so that records written during the read trigger a wake-up.
            progress.mark_unchanged();
            let (reader, turn) = self.turn().await?;
            self = reader;
            let follow = self.filter.asked.follow;
            if !turn.lines.is_empty() {
                let rest = if turn.end && !follow { None } else { Some(self) };
                return Ok(Some((turn.lines.into(), rest)));
            }
            if !turn.end {
                continue;
            }
            if !follow {
                return Ok(None);
            }
            tokio::select! {
                () = self.audit_log.gateway.health.stopping.cancelled() => return Ok(None),
                () = tokio::time::sleep(NEW_RECORDS_CHECK_EVERY) => {}
                changed = progress.changed() => if changed.is_err() { return Ok(None) },
            }
        }
    }

    async fn turn(mut self) -> Result<(Self, RecordBatch), io::Error> {
        let read = move || {
            let turn = read(&mut self.records, self.end, &self.filter)?;
            Ok((self, turn))
        };
        tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
    }
}

fn read(records: &mut Records, end: u64, filter: &Filter) -> Result<RecordBatch, io::Error> {
    let mut lines = Vec::new();
    for _ in 0..CHUNK_RECORDS {
        match records.next() {
            None => return Ok(RecordBatch { lines, end: true }),
            Some(Ok((index, _))) if index >= end => return Ok(RecordBatch { lines, end: true }),
            Some(Ok((index, record))) => {
                if filter.wants(&record) {
                    push_line(index, &record, &mut lines);
                }
            }
            Some(Err(error)) => {
                tracing::error!(%error, "reading the audit log failed partway through a response");
                return Err(io::Error::other(error));
            }
        }
        if lines.len() >= CHUNK_BYTES {
            break;
        }
    }
    Ok(RecordBatch { lines, end: false })
}

/// Appends a record as a line, with `index` inserted before its own fields. Those stay byte for
/// byte as they were hashed. A `seal` record already has an index.
pub(super) fn push_line(index: u64, record: &[u8], lines: &mut Vec<u8>) {
    let has_index = RecordFields::read(record, &mut Vec::new()).is_some_and(|f| &*f.k == "seal");
    match record.strip_prefix(b"{") {
        Some(fields) if !has_index => {
            lines.extend_from_slice(format!("{{\"index\":{index},").as_bytes());
            lines.extend_from_slice(fields);
        }
        Some(_) | None => lines.extend_from_slice(record),
    }
    lines.push(b'\n');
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

    /// The audit log, without the archived blocks that have none of the wanted kinds.
    fn log(&self, context: &AdminContext) -> LogFolder {
        let kinds = self.asked.kind.as_ref();
        let kinds = kinds.map(|kinds| kinds.split(',').map(str::to_owned).collect());
        context.audit_log.whole_log_for(kinds)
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
            let ids = state.grants().filter(is_meant).flat_map(|grant| state.ids_under(grant.id));
            ids.map(|id| id.0.map(char::from).iter().collect()).collect()
        });
        let servers = asked.server.as_deref().map_or_else(Vec::new, |wanted| {
            let id = |server: &Server| Uuid::from_bytes(server.id.0).to_string();
            state.servers().filter(|server| server.name == wanted).map(id).collect()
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
    const SEAL: &[u8] = br#"{"v":1,"k":"seal","t":1,"node":1,"index":9}"#;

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

    #[test]
    fn a_line_has_one_index_and_the_records_own_bytes() {
        let mut lines = Vec::new();
        push_line(7, OUTCOME, &mut lines);
        let text = String::from_utf8(lines).unwrap();
        let own = str::from_utf8(OUTCOME).unwrap();
        assert_eq!(text, format!("{{\"index\":7,{}\n", own.strip_prefix('{').unwrap()));
        let mut lines = Vec::new();
        push_line(9, SEAL, &mut lines);
        assert_eq!(lines, [SEAL, b"\n"].concat());
    }
}
