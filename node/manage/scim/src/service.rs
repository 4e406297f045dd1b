//! Authenticates and routes requests. Each one first catches up with the leader, so it sees every
//! acknowledged change, and then commits one command. A refused write may commit two.

mod refused;

use std::borrow::Cow;
use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::sync::Semaphore;

use tollbook_control::cluster::status::NodeStatusProbe;
use tollbook_state::CommandResult;
use tollbook_state::command::{ScimCommand, ScimGroupChange, ScimId, ScimProfile};
use tollbook_tokens::token::{Token, TokenClass};

use crate::error::{ScimError, ScimResult, quoted};
use crate::query::{ScimQuery, ScimReader};
use crate::schema::ScimResourceKind::{Group, User};
use crate::schema::{ScimObject, ScimResourceKind};
use crate::{BASE_PATH, discovery, groups, patch, users};

/// Bytes of a request's body. Okta can send all members of a group at once.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Authenticated requests that one node handles at a time.
const REQUESTS_MAX: usize = 64;
/// Attempts to change a user despite concurrent changes of that user.
const ATTEMPTS_MAX: usize = REQUESTS_MAX;

const USER_NAME_TAKEN: &str = "this `userName` belongs to another user, or did before a rename or \
    deletion; an administrator can free it with `tollbook user rename` or `tollbook user remove`";

/// The SCIM service of one node.
#[derive(Debug)]
pub struct ScimService {
    probe: Arc<NodeStatusProbe>,
    reader: ScimReader,
    places: Semaphore,
}

/// An authenticated request about users or groups.
struct ScimRequest<'a> {
    method: &'a str,
    query: ScimQuery,
    /// Empty for a method that has no body.
    body: ScimObject,
}

impl ScimService {
    /// `sso_url` is the public URL of the SSO listener.
    pub fn new(probe: Arc<NodeStatusProbe>, sso_url: &str) -> Self {
        Self {
            reader: ScimReader {
                replica: probe.cluster.replica().clone(),
                url: format!("{sso_url}{BASE_PATH}"),
            },
            probe,
            places: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// Whether a path of the SSO listener belongs to this service.
    pub fn serves(path: &str) -> bool {
        let rest = path.strip_prefix(BASE_PATH);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    pub async fn answer<B>(self: Arc<Self>, head: Parts, body: B) -> Response<Bytes>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>>,
    {
        let answered = Box::pin(self.handle(&head, body)).await;
        answered.unwrap_or_else(|error| {
            let mut response = respond(error.status, Some(&error.document()));
            let header = match error.status.as_u16() {
                401 => Some((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))),
                429 | 503 => Some((RETRY_AFTER, HeaderValue::from_static("1"))),
                _ => None,
            };
            response.headers_mut().extend(header);
            response
        })
    }

    async fn handle<B>(&self, head: &Parts, body: B) -> ScimResult<Response<Bytes>>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>>,
    {
        // Check locally first, so that unauthenticated requests never cause a query to the leader.
        self.authenticate(&head.headers)?;
        let _place = self.places.try_acquire().map_err(|_| {
            let detail = "too many SCIM requests are in progress; try again later";
            ScimError::new(StatusCode::TOO_MANY_REQUESTS, detail)
        })?;
        let whole = Limited::new(body, BODY_BYTES_MAX).collect();
        let body = tokio::time::timeout(self.probe.gateway.deadlines().body, whole).await;
        let body = body.ok().and_then(Result::ok).ok_or_else(|| {
            let detail = "the request body exceeds 8 MiB or arrived too slowly";
            ScimError::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
        })?;
        self.probe.catch_up().await?;
        self.authenticate(&head.headers)?;
        let body = body.to_bytes();
        let response = self.route(head, &body).await;
        if let Err(error) = &response {
            Box::pin(self.after_refusal(head, &body, error)).await?;
        }
        response
    }

    fn authenticate(&self, headers: &HeaderMap) -> ScimResult<()> {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        let value = match (values.next(), values.next()) {
            (Some(only), None) => Some(only),
            _ => None,
        };
        let parts = value.and_then(|value| value.to_str().ok()?.split_once(' '));
        let parts = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token = parts.and_then(|(_, it)| Token::parse_as(TokenClass::Scim, it.trim()).ok());
        let replica = &self.reader.replica;
        let stored = replica.read(|state| state.scim.setting()?.token);
        if token.zip(stored).is_some_and(|(it, hash)| it.matches(&hash)) {
            return Ok(());
        }
        tracing::warn!("a SCIM request was rejected: its token is wrong, or SCIM is off");
        Err(unauthorized())
    }

    async fn route(&self, head: &Parts, body: &[u8]) -> ScimResult<Response<Bytes>> {
        let path = path_of(head);
        let path = Vec::from_iter(path.split('/').filter(|it| !it.is_empty()));
        let method = head.method.as_str();
        if let Some(document) = discovery::document(&self.reader.url, &path) {
            return match method {
                "GET" => Ok(respond(StatusCode::OK, Some(&document))),
                _ => Err(wrong_method()),
            };
        }
        let (kinds, rest): (&'static [ScimResourceKind], _) = match path.split_first() {
            Some((&"Users", rest)) => (&[User], rest),
            Some((&"Groups", rest)) => (&[Group], rest),
            Some((&".search", [])) => (&ScimResourceKind::ALL, &*path),
            Some((&("Bulk" | "Me"), _)) => {
                let detail = "`/Bulk` and `/Me` are not supported";
                return Err(ScimError::new(StatusCode::NOT_IMPLEMENTED, detail));
            }
            Some(_) | None => return Err(ScimError::not_found()),
        };
        let request = ScimRequest::parse(method, head.uri.query().unwrap_or_default(), body)?;
        match (method, kinds, rest) {
            ("GET", _, []) => self.list(kinds, request.query).await,
            ("POST", _, [".search"]) => self.list(kinds, ScimQuery::parse(&request.body)?).await,
            ("POST", [kind], []) => self.create(*kind, request).await,
            (_, _, [] | [".search"]) => Err(wrong_method()),
            (_, [kind], [id]) => {
                let id = ScimId::parse(id).ok_or_else(ScimError::not_found)?;
                self.resource(*kind, id, request).await
            }
            _ => Err(ScimError::not_found()),
        }
    }

    async fn create(
        &self,
        kind: ScimResourceKind,
        request: ScimRequest<'_>,
    ) -> ScimResult<Response<Bytes>> {
        // IDs begin with the time, so that new resources come last and move no page.
        let random = getrandom::u64().map_err(|_| ScimError::later("no random ID is available"))?;
        let time = u128::from(self.reader.replica.now().0);
        let id = ScimId((time << 64 | u128::from(random)).to_be_bytes());
        match kind {
            User => {
                let profile = users::profile(&request.body, None)?;
                let is_active = profile.is_active;
                self.put_user(id, 0, profile).await?;
                self.announce_if(!is_active).await;
            }
            Group => {
                self.put_group(id, true, groups::replaced(&request.body)?).await?;
            }
        }
        let mut response = self.show(kind, id, request.query).await?;
        *response.status_mut() = StatusCode::CREATED;
        let location = HeaderValue::try_from(self.reader.location(kind, id)).ok();
        let headers = response.headers_mut();
        headers.extend(location.map(|location| (LOCATION, location)));
        Ok(response)
    }

    async fn resource(
        &self,
        kind: ScimResourceKind,
        id: ScimId,
        request: ScimRequest<'_>,
    ) -> ScimResult<Response<Bytes>> {
        let body = &request.body;
        match (request.method, kind) {
            ("GET", _) => {}
            ("DELETE", _) => {
                let command = match kind {
                    User => ScimCommand::UserDelete(id),
                    Group => ScimCommand::GroupDelete(id),
                };
                self.commit(command, "").await?;
                self.announce_if(kind == User).await;
                return Ok(respond(StatusCode::NO_CONTENT, None));
            }
            ("PUT", User) => {
                self.update_user(id, |old| users::profile(body, Some(old))).await?;
            }
            ("PATCH", User) => {
                let operations = patch::operations(kind, body)?;
                self.update_user(id, |old| users::patched(old, &operations)).await?;
            }
            ("PUT", Group) => self.put_group(id, false, groups::replaced(body)?).await?,
            ("PATCH", Group) => {
                let change = groups::patched(&patch::operations(kind, body)?)?;
                self.put_group(id, false, change).await?;
                // Returning all members each time would make filling a group quadratic.
                if !request.query.names_attributes() {
                    return Ok(respond(StatusCode::NO_CONTENT, None));
                }
            }
            _ => return Err(wrong_method()),
        }
        self.show(kind, id, request.query).await
    }

    async fn update_user(
        &self,
        id: ScimId,
        change: impl Fn(&ScimProfile) -> ScimResult<ScimProfile>,
    ) -> ScimResult<()> {
        for _ in 0..ATTEMPTS_MAX {
            let replica = &self.reader.replica;
            let old = replica.read(|state| state.scim.user(id).cloned());
            let old = old.ok_or_else(ScimError::not_found)?;
            let profile = change(&old.profile)?;
            let involves_suspension = !(profile.is_active && old.profile.is_active);
            if self.put_user(id, old.revision, profile).await? {
                self.announce_if(involves_suspension).await;
                return Ok(());
            }
        }
        Err(ScimError::later("other requests keep changing this user"))
    }

    async fn put_user(&self, id: ScimId, expected: u64, profile: ScimProfile) -> ScimResult<bool> {
        let command = ScimCommand::UserPut { id, expected, profile };
        self.commit(command, USER_NAME_TAKEN).await
    }

    async fn put_group(&self, id: ScimId, is_new: bool, change: ScimGroupChange) -> ScimResult<()> {
        let added = change.members.iter().filter(|(_, is_added)| **is_added);
        let added = Vec::from_iter(added.map(|(user, _)| *user));
        let command = ScimCommand::GroupPut { id, is_new, change };
        let taken = "another group has this `displayName`";
        if self.commit(command, taken).await? {
            return Ok(());
        }
        let replica = &self.reader.replica;
        let unknown = replica.read(|state| added.iter().find(|it| state.scim.user(**it).is_none()));
        let unknown = unknown.map(ScimId::to_string).unwrap_or_default();
        Err(groups::unknown_member(&unknown))
    }

    /// Returns false if the command was stale. `taken` is the error for a name that is not free.
    async fn commit(&self, command: ScimCommand, taken: &str) -> ScimResult<bool> {
        #[expect(clippy::wildcard_enum_match_arm, reason = "any other result is a rejection")]
        match self.reader.replica.commit(&command.into()).await? {
            CommandResult::Put { .. } => Ok(true),
            CommandResult::Stale => Ok(false),
            CommandResult::Conflict { .. } => Err(ScimError::taken(taken)),
            CommandResult::NotFound => Err(ScimError::not_found()),
            CommandResult::Unauthorised(_) => Err(unauthorized()),
            other => Err(ScimError::value(other.to_string())),
        }
    }

    /// Admission needs no wait. This is for streams and processes, which each node ends itself.
    async fn announce_if(&self, involves_suspension: bool) {
        if involves_suspension {
            self.probe.wait_until_applied().await;
        }
    }

    async fn show(
        &self,
        kind: ScimResourceKind,
        id: ScimId,
        query: ScimQuery,
    ) -> ScimResult<Response<Bytes>> {
        self.read(move |reader| reader.one(kind, id, &query).ok_or_else(ScimError::not_found)).await
    }

    async fn list(
        &self,
        kinds: &'static [ScimResourceKind],
        query: ScimQuery,
    ) -> ScimResult<Response<Bytes>> {
        self.read(move |reader| reader.list(kinds, &query)).await
    }

    /// A search, or a large group, takes too long for a thread that also serves calls.
    async fn read(
        &self,
        read: impl FnOnce(&ScimReader) -> ScimResult<Value> + Send + 'static,
    ) -> ScimResult<Response<Bytes>> {
        let reader = self.reader.clone();
        let work = move || Ok(respond(StatusCode::OK, Some(&read(&reader)?)));
        let done = tokio::task::spawn_blocking(work).await;
        done.map_err(|_| ScimError::later("the node is stopping"))?
    }
}

impl<'a> ScimRequest<'a> {
    fn parse(method: &'a str, query: &str, body: &[u8]) -> ScimResult<Self> {
        let mut parameters = ScimObject::new();
        for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
            if parameters.insert(name.to_string(), value.into()).is_some() {
                let detail = format!("the parameter {} is given twice", quoted(&name));
                return Err(ScimError::value(detail));
            }
        }
        let body = match method {
            // The parser's own message could repeat a password.
            "POST" | "PUT" | "PATCH" => serde_json::from_slice(body).map_err(|error| {
                let line = error.line();
                let column = error.column();
                ScimError::syntax(format!(
                    "the body is not a JSON object; see line {line}, column {column}"
                ))
            })?,
            _ => ScimObject::new(),
        };
        Ok(Self { method, query: ScimQuery::parse(&parameters)?, body })
    }
}

fn path_of(head: &Parts) -> Cow<'_, str> {
    let path = head.uri.path().strip_prefix(BASE_PATH).unwrap_or_default();
    percent_decode_str(path).decode_utf8_lossy()
}

fn respond(status: StatusCode, document: Option<&Value>) -> Response<Bytes> {
    let mut response = Response::new(document.map(Value::to_string).unwrap_or_default().into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/scim+json"));
    response
}

fn unauthorized() -> ScimError {
    let detail = "the bearer token is missing or wrong, or SCIM is off; see `tollbook scim show`";
    ScimError::new(StatusCode::UNAUTHORIZED, detail)
}

fn wrong_method() -> ScimError {
    let detail = "this address does not take this method";
    ScimError::new(StatusCode::METHOD_NOT_ALLOWED, detail)
}
