//! Manages this node's per-session servers: assigns them to sessions, limits their number, and
//! stops them.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Response, StatusCode};
use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use tollbook_base::clock::{Clock, Moment};
use tollbook_mcp::inspect::{ServerMessage, inspect};
use tollbook_mcp::{Era, Version};

use super::child::{Child, ChildStart, SentMessage, plain};
use super::child_table::{ChildTable, Failing};
use super::egress::RelayResources;
use super::faults::StdioFaults;
use super::launch::{Launcher, SecretFiles, ServerVariables};
use super::legacy_sse::Events;
use super::process::pid;
use super::sandbox::descendants;
use super::transport::{InputChannel, SseMessageEndpoint};
use super::{ProcessOwner, ServerRequestFilter, StdioFailure, StdioServer};
use crate::headers::{PROTOCOL_VERSION, SESSION_ID};
use crate::mask::SecretMask;
use crate::secret::{Reference, SecretError, SecretValue, Secrets, SentCredentials};
use crate::stdio::{ConnectionCounts, StdioFolders, StdioSettings};
use crate::{NotSent, Outgoing, Pool, ReplyBody};

/// The error for a client that sends a message without a session.
const UNINITIALIZED: &str = "Bad Request: Server not initialized";
/// The timeout for opening a server's event stream, which may involve starting the server. It is as
/// long as clients wait for `initialize`.
const OPENS_WITHIN: Duration = Duration::from_secs(60);
/// The interval between checks for idle processes.
pub const IDLE_CHECK_EVERY: Duration = Duration::from_secs(5);

/// The kind of server that is held for a session.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Backend<'a> {
    /// An HTTP+SSE stream.
    Events(&'a Events),
    /// A stdio process.
    Stdio(&'a StdioServer),
}

impl<'a> Backend<'a> {
    /// The secrets that the server needs.
    fn references(self) -> Box<dyn Iterator<Item = &'a Reference> + Send + 'a> {
        match self {
            Self::Events(events) => {
                let fixed = events.fixed.iter();
                let fixed = fixed.flat_map(|one| one.value().references());
                Box::new(fixed.chain(events.target.references()).chain(events.target.certificate()))
            }
            Self::Stdio(stdio) => {
                let values = stdio.environment.iter();
                Box::new(values.flat_map(|(_, value)| value.references()))
            }
        }
    }
}

/// The result of sending a message to a per-session server.
#[derive(Debug)]
pub(crate) enum Handled {
    /// The gateway has responded on behalf of the server.
    Answered(Response<ReplyBody>),
    /// The message was sent to the server.
    Sent(SentMessage),
}

/// The shared resources for reaching and starting servers.
#[derive(Debug)]
pub struct UpstreamResources {
    /// Resolves references to credentials.
    pub secrets: Secrets,
    /// The files to hide from stdio servers.
    pub secret_files: Arc<dyn SecretFiles>,
    /// Connections to servers.
    pub pool: Pool,
    pub clock: Clock,
    /// The tasks that a shutdown waits for.
    pub tasks: TaskTracker,
}

/// The per-session servers of this node.
#[derive(Debug)]
pub(crate) struct Children {
    launcher: Launcher,
    /// The size limit for a line from a stdio server.
    line_bytes: usize,
    secrets: Secrets,
    pool: Pool,
    clock: Clock,
    tasks: TaskTracker,
    all: Mutex<ChildTable>,
    pub(crate) faults: Arc<StdioFaults>,
}

impl Children {
    pub(crate) fn new(
        settings: StdioSettings,
        line_bytes: usize,
        private: &Path,
        means: UpstreamResources,
    ) -> Self {
        let UpstreamResources { secrets, secret_files, pool, clock, tasks } = means;
        let relays = RelayResources::new(pool.clone(), tasks.clone());
        Self {
            launcher: Launcher::new(settings, private, (relays, secret_files), tasks.clone()),
            line_bytes,
            secrets,
            pool,
            clock,
            tasks,
            all: Mutex::default(),
            faults: Arc::default(),
        }
    }

    /// Whether and how this node runs stdio servers.
    pub(crate) fn settings(&self) -> &StdioSettings {
        &self.launcher.settings
    }

    pub(crate) fn folders(&self) -> &StdioFolders {
        &self.launcher.folders
    }

    pub(crate) fn connections(&self) -> &ConnectionCounts {
        &self.launcher.relays.counts
    }

    /// Why this system cannot enforce a server's limits, if it cannot.
    pub(crate) async fn check_sandbox(&self, stdio: &StdioServer) -> Option<String> {
        self.launcher.check(stdio).await
    }

    /// The processes of the holder's newest stdio server, each after its parent. Blocks.
    pub(crate) fn process_ids(&self, holder: ProcessOwner) -> Vec<u32> {
        let is_theirs = |child: &&Arc<Child>| child.holder == holder && !child.end.is_cancelled();
        let newest = self.all().running.iter().rfind(is_theirs).map(Arc::clone);
        let supervisor = newest.and_then(|child| pid((*child.supervisor.get()?)?));
        let all = supervisor.map(descendants).unwrap_or_default();
        all.iter().map(|it| it.as_raw_pid().unsigned_abs()).collect()
    }

    /// Sends a request to its per-session server, which may have to be started. `may_ask` reflects
    /// the holder's current policy.
    pub(crate) async fn send(
        &self,
        kept: Backend<'_>,
        (holder, may_ask): (ProcessOwner, ServerRequestFilter),
        outgoing: Outgoing,
        by: Moment,
        carried: &mut SentCredentials,
    ) -> Result<Handled, NotSent> {
        *carried = self.kept(kept, &holder).map_err(NotSent::Secret)?;
        let Outgoing { method, headers, body } = outgoing;
        let text = |name| headers.get(name)?.to_str().ok();
        let session = text(SESSION_ID);
        let version = text(PROTOCOL_VERSION).and_then(Version::of);
        let era = version.map_or(Era::Legacy, Version::era);
        if era == Era::Modern {
            if method != Method::POST {
                return Err(refused(StatusCode::METHOD_NOT_ALLOWED, ""));
            }
            return match kept {
                // This makes a client of both eras fall back to the legacy one.
                Backend::Events(_) => Err(refused(StatusCode::BAD_REQUEST, UNINITIALIZED)),
                Backend::Stdio(stdio) => self.ask_modern(stdio, holder, (&body, by), carried).await,
            };
        }
        let running = session.and_then(|session| self.of_session(holder, session, carried));
        // The gateway reopens a session by sending `initialize` with its ID.
        if running.is_none()
            && let ServerMessage::Request { id, method } = inspect(&body)
            && method == "initialize"
        {
            let session = session.map_or_else(new_session, str::to_owned);
            let (child, by) = self.begin(kept, (holder, session), &headers, by).await?;
            child.begun_with(carried.clone());
            child.set_request_filter(may_ask);
            return child.ask(id, &method, &body, by).await.map(Handled::Sent);
        }
        let session = session.ok_or_else(|| refused(StatusCode::BAD_REQUEST, UNINITIALIZED))?;
        let outdated = || {
            self.find(|child| {
                method == Method::DELETE && child.holder == holder && child.session == session
            })
        };
        let child = running.or_else(outdated).ok_or(NotSent::NoSession)?;
        child.set_request_filter(may_ask);
        if method == Method::DELETE {
            child.end.cancel();
            return Ok(Handled::Answered(plain(StatusCode::NO_CONTENT, Bytes::new(), self.clock)));
        }
        if method == Method::GET {
            return Ok(Handled::Answered(child.listen()));
        }
        match inspect(&body) {
            ServerMessage::Request { id, method } => {
                child.ask(id, &method, &body, by).await.map(Handled::Sent)
            }
            ServerMessage::Notification { .. }
            | ServerMessage::Response(_)
            | ServerMessage::Rubbish(_) => child.note(&body, by).await.map(Handled::Sent),
        }
    }

    /// Whether a server runs for this session.
    pub(crate) fn has_session(
        &self,
        kept: Backend<'_>,
        holder: ProcessOwner,
        session: &str,
    ) -> bool {
        let carried = self.kept(kept, &holder);
        carried.is_ok_and(|carried| self.of_session(holder, session, &carried).is_some())
    }

    /// After a credential changes, a session needs a new server that uses it.
    fn of_session(
        &self,
        holder: ProcessOwner,
        session: &str,
        carried: &[(String, u64)],
    ) -> Option<Arc<Child>> {
        self.find(|child| {
            child.holder == holder && child.session == session && child.is_current(carried)
        })
    }

    /// Begins a legacy session. Also returns the deadline for sending its first request.
    async fn begin(
        &self,
        kept: Backend<'_>,
        (holder, session): (ProcessOwner, String),
        headers: &HeaderMap,
        by: Moment,
    ) -> Result<(Arc<Child>, Moment), NotSent> {
        let events = match kept {
            Backend::Events(events) => events,
            Backend::Stdio(stdio) => {
                return Ok((self.start(stdio, (holder, session), Era::Legacy).await?, by));
            }
        };
        // No policy decision can go stale here, so extend the deadline. Only this client waits.
        let now = self.clock.moment();
        let secrets = (&self.secrets, &holder.grant);
        let mut used = Vec::new();
        let headers = events.headers(headers, secrets, &mut used).await?;
        let child = self.open(events, (headers, used), (holder, session), now.after(OPENS_WITHIN));
        Ok((child.await?, self.clock.moment().after(by.left(now))))
    }

    /// The current versions of the server's stored credentials.
    fn kept(
        &self,
        kept: Backend<'_>,
        holder: &ProcessOwner,
    ) -> Result<SentCredentials, SecretError> {
        let references = kept.references().filter(|reference| reference.is_kept());
        let versions = references.map(|reference| {
            let version = self.secrets.kept(&holder.grant, reference)?.version;
            Ok((reference.name().to_owned(), version))
        });
        versions.collect()
    }

    /// The modern era has no sessions, so use any of the holder's processes that has room.
    async fn ask_modern(
        &self,
        stdio: &StdioServer,
        holder: ProcessOwner,
        (body, by): (&[u8], Moment),
        carried: &[(String, u64)],
    ) -> Result<Handled, NotSent> {
        let ServerMessage::Request { id, method } = inspect(body) else {
            // In this era, a client sends only requests over HTTP.
            return Ok(Handled::Answered(plain(StatusCode::ACCEPTED, Bytes::new(), self.clock)));
        };
        let theirs = |child: &Child| child.holder == holder && child.era == Era::Modern;
        let may_take = |child: &Child| theirs(child) && child.is_current(carried);
        let child = match self.find(|child| may_take(child) && child.has_room()) {
            Some(child) => child,
            None => {
                let child = self.start(stdio, (holder, new_session()), Era::Modern).await?;
                child.begun_with(carried.to_vec());
                child
            }
        };
        child.ask(id, &method, body, by).await.map(Handled::Sent)
    }

    /// Stops all servers, and starts no more.
    pub(crate) fn close(&self) {
        self.launcher.closed.cancel();
        let mut all = self.all();
        all.closed = true;
        for child in all.running.drain(..) {
            child.end.cancel();
        }
    }

    /// Stops the servers that have been idle too long, and those whose grant has ended or whose
    /// definition has changed.
    pub(crate) fn look_after(&self, is_live: impl Fn(&ProcessOwner) -> bool) {
        let now = self.clock.moment();
        for child in &self.all().running {
            let since = child.idle_since();
            let is_over =
                |since: Moment| child.is_outdated() || since.after(self.settings().idle) <= now;
            let unused = since.is_some_and(is_over);
            if unused || !is_live(&child.holder) {
                child.end.cancel();
            }
        }
        self.all().forget_ended(now);
    }

    async fn start(
        &self,
        stdio: &StdioServer,
        (holder, session): (ProcessOwner, String),
        era: Era,
    ) -> Result<Arc<Child>, NotSent> {
        let started = self.spawn(stdio, (holder, session), era).await;
        if let Err(NotSent::Stdio(failure)) = &started {
            self.faults.note(holder, crate::with_causes(failure));
        }
        started
    }

    async fn spawn(
        &self,
        stdio: &StdioServer,
        (holder, session): (ProcessOwner, String),
        era: Era,
    ) -> Result<Arc<Child>, NotSent> {
        self.settings().check(stdio)?;
        let mut credentials = Vec::with_capacity(stdio.environment.len());
        let mut used = Vec::new();
        for (name, value) in &stdio.environment {
            let value = self.secrets.variable(value, &holder.grant, &mut used).await;
            credentials.push((name.as_str(), value.map_err(StdioFailure::Credential)?));
        }
        let mut secrets: Vec<String> = used.iter().flat_map(SecretValue::pieces).collect();
        // Longest first, or a short secret inside a longer one would leave the rest readable.
        secrets.sort_by_key(|secret| Reverse(secret.len()));

        // Checked first, so that a failing package is not installed again at every request.
        self.check_backoff(holder)?;
        let variables = ServerVariables { values: &credentials, secrets: &secrets };
        let supervisor = self.launcher.prepare(stdio, holder, variables);
        let supervisor = supervisor.map_err(StdioFailure::Start)?;
        let mut all = self.all();
        if all.closed {
            return Err(NotSent::Closed);
        }
        let is_process = |child: &Child| child.is_process();
        all.make_room(holder, is_process, self.settings().processes)?;
        let child = Child::start(ChildStart {
            supervisor,
            session,
            holder,
            era,
            clock: self.clock,
            line_bytes: self.line_bytes,
            secrets,
            mask: SecretMask::of(&used),
            tasks: &self.tasks,
            faults: Arc::clone(&self.faults),
        });
        let child = child.map_err(StdioFailure::Start)?;
        all.running.push(Arc::clone(&child));
        Ok(child)
    }

    /// Opens a stream for a session.
    async fn open(
        &self,
        events: &Events,
        (headers, mut used): (HeaderMap, Vec<SecretValue>),
        (holder, session): (ProcessOwner, String),
        by: Moment,
    ) -> Result<Arc<Child>, NotSent> {
        let clock = self.clock;
        let noted = (&mut Vec::new(), &mut used);
        let target = events.target.filled(&self.secrets, &holder.grant, noted);
        let target = target.map_err(NotSent::Secret)?;
        let way = (&self.pool, &*target);
        let opened = events.open(way, headers, self.line_bytes, clock, by);
        let opened = opened.await?;
        let end = CancellationToken::new();
        let way = InputChannel::Posts(Arc::new(SseMessageEndpoint {
            pool: self.pool.clone(),
            target: opened.endpoint,
            headers: opened.headers,
            clock,
            tasks: self.tasks.clone(),
            end: end.clone(),
        }));

        let child =
            Child::new(session, holder, Era::Legacy, end, (way, SecretMask::of(&used)), clock);
        let mut all = self.all();
        all.forget_ended(clock.moment());
        if all.closed {
            return Err(NotSent::Closed);
        }
        // Each stream holds a connection, so leave half of them for messages.
        let of_server = |child: &Child| !child.is_process() && child.holder.server == holder.server;
        all.make_room(holder, of_server, self.pool.connections() / 2)?;
        all.running.push(Arc::clone(&child));
        drop(all);
        self.tasks.spawn(opened.stream.follow(Arc::clone(&child)));
        Ok(child)
    }

    fn check_backoff(&self, holder: ProcessOwner) -> Result<(), StdioFailure> {
        let now = self.clock.moment();
        let mut all = self.all();
        all.forget_ended(now);
        match all.failing.get(&(holder.server, holder.revision)) {
            Some(&Failing { times, until }) if until > now => {
                let left = until.left(now);
                Err(StdioFailure::Fails { times, left })
            }
            Some(_) | None => Ok(()),
        }
    }

    fn find(&self, wanted: impl Fn(&Child) -> bool) -> Option<Arc<Child>> {
        let all = self.all();
        let mut running = all.running.iter();
        let found = running.find(|child| !child.end.is_cancelled() && wanted(child));
        found.map(Arc::clone)
    }

    fn all(&self) -> MutexGuard<'_, ChildTable> {
        self.all.lock()
    }
}

fn new_session() -> String {
    Uuid::new_v4().simple().to_string()
}

/// The error that an HTTP server would return, in the standard wording that clients recognize.
fn refused(status: StatusCode, text: &'static str) -> NotSent {
    NotSent::Refused { status: status.as_u16(), text }
}

impl From<StdioFailure> for NotSent {
    fn from(failure: StdioFailure) -> Self {
        Self::Stdio(failure)
    }
}
