//! An endpoint during a run: its URLs, its users with their sessions, and how one call is made.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use http::{HeaderValue, StatusCode};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use tollbook_mcp::Era;
use tollbook_mcp::client::ResumePoint;

use crate::connection::{ConnectionReuse, LoadConnection, ResolvedUrl, ResponseDetails};
use crate::fault::{CallFault, check_response};
use crate::options::BearerHeader;
use crate::requests::{INITIALIZE_ID, RequestBuffers, RequestRoute, RequestWriter};

/// Connections that are opened at once before a stage: servers have short queues for new ones.
pub(crate) const OPENING_MAX: usize = 16;
/// Connections that a call is tried on, if the server closes them before a byte was sent.
const TRIES: usize = 3;
/// The timeout for ending all sessions.
const LEAVE_WITHIN: Duration = Duration::from_secs(5);

/// One endpoint, shared by all threads and stages.
pub(crate) struct LoadEndpoint {
    /// At least one. They serve the same tools, like the nodes of a cluster.
    pub(crate) urls: Vec<ResolvedUrl>,
    /// At least one. They take turns, on any connection, as behind a load balancer.
    pub(crate) users: Vec<LoadUser>,
    pub(crate) requests: RequestWriter,
    pub(crate) reuse: ConnectionReuse,
    /// The timeout for a response once the call is sent, and for sending a call once it is due.
    pub(crate) within: Duration,
}

pub(crate) struct LoadUser {
    token: Option<BearerHeader>,
    /// `None` before the handshake, and in the stateless revisions.
    session: Mutex<Option<LoadSession>>,
}

/// A server may accept the handshake without giving the session an ID.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LoadSession {
    id: Option<HeaderValue>,
}

/// The connection to one URL, which is opened again when it has closed.
pub(crate) struct LoadClient<'e> {
    endpoint: &'e LoadEndpoint,
    url: &'e ResolvedUrl,
    pub(crate) connection: Option<LoadConnection>,
    pub(crate) buffers: RequestBuffers,
}

/// A call's response, and whether it is a successful one.
pub(crate) type CheckedResponse = (ResponseDetails, Result<(), CallFault>);

impl LoadUser {
    pub(crate) fn new(token: Option<BearerHeader>) -> Self {
        Self { token, session: Mutex::default() }
    }

    pub(crate) fn secret(&self) -> Option<&str> {
        self.token.as_ref().map(BearerHeader::secret)
    }

    fn route<'r>(
        &'r self,
        url: &'r ResolvedUrl,
        session: Option<&'r LoadSession>,
    ) -> RequestRoute<'r> {
        RequestRoute {
            target: &url.target,
            authorization: self.token.as_ref().map(|token| &token.0),
            session: session.and_then(|session| session.id.as_ref()),
        }
    }
}

impl LoadEndpoint {
    /// The URLs without their queries, where some servers expect a secret.
    pub(crate) fn shown_url(&self) -> String {
        Vec::from_iter(self.urls.iter().map(|url| url.target.to_string())).join(" ")
    }

    /// The size of the first call's body.
    pub(crate) fn first_request_bytes(&self) -> usize {
        let mut client = self.client(0);
        let route = self.user_of(0).route(client.url, None);
        let written = self.requests.write_call(0, 1, route, &mut client.buffers);
        written.map_or(0, |_| client.buffers.body.len())
    }

    /// The user who makes the call with this number of the run.
    pub(crate) fn user_of(&self, number: u64) -> &LoadUser {
        let index = usize::try_from(number % self.users.len() as u64).ok();
        index.and_then(|index| self.users.get(index)).expect("there is at least one user")
    }

    /// A client of the URL with this index, counted round and round.
    pub(crate) fn client(&self, url: usize) -> LoadClient<'_> {
        let url = self.urls.get(url % self.urls.len()).expect("there is at least one URL");
        LoadClient { endpoint: self, url, connection: None, buffers: RequestBuffers::default() }
    }

    /// Opens each user's session, so that no call's latency includes a handshake. The user's first
    /// call repeats one that has failed, and reports the fault.
    pub(crate) async fn begin_sessions(&self) {
        let begun = stream::iter(self.users.iter().enumerate());
        let begun = begun.for_each_concurrent(OPENING_MAX, async |(index, user)| {
            drop(timeout(self.within, self.client(index).session_of(user)).await);
        });
        begun.await;
    }

    /// This is best effort, since servers also expire sessions.
    pub(crate) async fn end_sessions(&self) {
        let ended = stream::iter(self.users.iter().enumerate());
        let ended = ended.for_each_concurrent(OPENING_MAX, async |(index, user)| {
            let Some(session) = user.session.lock().await.take().filter(|it| it.id.is_some())
            else {
                return;
            };
            let mut client = self.client(index);
            let request = self.requests.delete_session(user.route(client.url, Some(&session)));
            drop(client.send(&request, "", ResumePoint::default()).await);
        });
        drop(timeout(LEAVE_WITHIN, ended).await);
    }
}

impl LoadClient<'_> {
    /// Makes the call with this number of the run. An error means that no response came.
    pub(crate) async fn call(&mut self, number: u64) -> Result<CheckedResponse, CallFault> {
        let LoadEndpoint { requests, users, .. } = self.endpoint;
        let user = self.endpoint.user_of(number);
        let session = self.session_of(user).await?;
        let route = user.route(self.url, session.as_ref());
        let written = requests.write_call(number, users.len() as u64, route, &mut self.buffers);
        let id = written.map_err(|_unreadable| CallFault::CallsUnreadable)?;

        let request = std::mem::take(&mut self.buffers.bytes);
        let sent = self.send(&request, id.text(), ResumePoint::default()).await;
        self.buffers.bytes = request;
        let mut response = sent?;
        while let Some(resume) = response.resume.take() {
            sleep(resume.pause()).await;
            let request = requests.resume(route, resume.last_event_id().unwrap_or_default());
            let before = response.before;
            response = self.send(&request, id.text(), resume).await?;
            response.before += before;
        }

        if response.status == StatusCode::NOT_FOUND {
            // The server has forgotten the session. Another call may have replaced it already.
            user.session.lock().await.take_if(|now| session.as_ref() == Some(now));
        }
        let connection = self.connection.as_mut().ok_or(CallFault::Broken)?;
        let checked = connection.check_response(&response, id.text());
        Ok((response, checked))
    }

    /// The response message to the last request; empty if there was none.
    pub(crate) fn message(&self) -> &[u8] {
        self.connection.as_ref().map_or(&[], LoadConnection::message)
    }

    /// Connects, unless there is a connection on which a request can be sent.
    pub(crate) async fn connect(&mut self) -> Result<&mut LoadConnection, CallFault> {
        if !self.connection.as_mut().is_some_and(LoadConnection::is_open) {
            self.connection = None;
            self.connection = Box::pin(self.url.connect(self.endpoint.reuse)).await.ok();
        }
        self.connection.as_mut().ok_or(CallFault::NoConnection)
    }

    async fn send(
        &mut self,
        request: &[u8],
        id: &str,
        resume: ResumePoint,
    ) -> Result<ResponseDetails, CallFault> {
        for _ in 0..TRIES {
            match self.connect().await?.round_trip(request, id, resume.clone()).await {
                Err(CallFault::NoConnection) => self.connection = None,
                response => return response,
            }
        }
        Err(CallFault::NoConnection)
    }

    /// The user's session, which is opened if necessary. `None` in the stateless revisions.
    async fn session_of(&mut self, user: &LoadUser) -> Result<Option<LoadSession>, CallFault> {
        if self.endpoint.requests.revision.era() == Era::Modern {
            return Ok(None);
        }
        let mut session = user.session.lock().await;
        if session.is_none() {
            *session = Some(Box::pin(self.initialize(user)).await?);
        }
        Ok(session.clone())
    }

    async fn initialize(&mut self, user: &LoadUser) -> Result<LoadSession, CallFault> {
        let requests = &self.endpoint.requests;
        let request = requests.initialize(user.route(self.url, None));
        let response = self.send(&request, INITIALIZE_ID, ResumePoint::default()).await?;
        check_response(response.status, self.message(), INITIALIZE_ID)?;
        self.settle().await?;
        let session = LoadSession { id: response.session };
        let request = requests.initialized(user.route(self.url, Some(&session)));
        let response = self.send(&request, "", ResumePoint::default()).await?;
        if !response.status.is_success() {
            return Err(CallFault::Status(response.status));
        }
        self.settle().await?;
        Ok(session)
    }

    /// Reads the rest of the last response, so that the connection can be reused.
    pub(crate) async fn settle(&mut self) -> Result<(), CallFault> {
        match &mut self.connection {
            Some(connection) => connection.settle().await,
            None => Ok(()),
        }
    }
}
