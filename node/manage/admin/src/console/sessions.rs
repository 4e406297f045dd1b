//! Console sessions and the one-time codes of `tollbook console`. They are held only in this node's
//! memory, so the console also opens without a quorum, when it is needed most.

use std::collections::HashMap;
use std::time::Duration;

use axum::response::Response;
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;

use tollbook_base::clock::{Clock, Moment};
use tollbook_identity::tickets::TicketPurpose;
use tollbook_oauth::random::random_text;
use tollbook_state::command::TokenHash;

use crate::web::problem::AdminApiError;

pub(crate) const SESSION_FOR: Duration = Duration::from_hours(12);
const IDLE_FOR: Duration = Duration::from_mins(30);
const LINK_FOR: Duration = Duration::from_mins(10);
/// The maximum number of sessions and links per token. The oldest is evicted.
const EACH_MAX: usize = 32;
const LINK: TicketPurpose<'_> = TicketPurpose::Console("");

/// The token behind a request or its session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCredential {
    /// The node's `admin.token`, identified by its public ID.
    Directory(String),
    /// A user's token. The role is looked up at each request, by name and hash, because the hash
    /// alone could later be assigned to another user.
    User(String, TokenHash),
    /// A token from `tollbook login`. It is looked up with its role at each request.
    Login(TokenHash),
}

#[derive(Debug)]
struct ConsoleSession {
    bearer: AdminCredential,
    /// When the session expires unless it is used. `None` once a link has been used.
    idle_end: Option<Moment>,
    end: Moment,
}

/// Sessions and sign-in links, keyed by the hashes of their secrets.
#[derive(Debug)]
pub struct ConsoleSessions {
    clock: Clock,
    all: Mutex<HashMap<[u8; 32], ConsoleSession>>,
}

impl ConsoleSessions {
    pub fn new(clock: Clock) -> Self {
        Self { clock, all: Mutex::default() }
    }

    fn insert(
        &self,
        bearer: AdminCredential,
        purpose: TicketPurpose<'_>,
        idle: Duration,
    ) -> String {
        let secret = random_text();
        let now = self.clock.moment();
        let mut all = self.all.lock();
        all.retain(|_, one| now < one.end);
        let own = all.iter().filter(|(_, one)| one.bearer == bearer);
        if own.clone().count() >= EACH_MAX
            && let Some(oldest) = own.min_by_key(|(_, one)| one.idle_end).map(|(hash, _)| *hash)
        {
            all.remove(&oldest);
        }
        all.insert(
            purpose.hash(&secret).0,
            ConsoleSession { bearer, idle_end: Some(now.after(idle)), end: now.after(SESSION_FOR) },
        );
        secret
    }

    /// Creates a sign-in link and returns its path. The code is in the fragment, which browsers
    /// never send.
    pub fn link(&self, bearer: AdminCredential) -> String {
        format!("/console/#code={}", self.insert(bearer, LINK, LINK_FOR))
    }

    pub(crate) fn use_link(&self, code: &str) -> Result<AdminCredential, AdminApiError> {
        let mut all = self.all.lock();
        let link = all.get_mut(&LINK.hash(code).0).ok_or(AdminApiError::LinkUnknown)?;
        if link.idle_end.ok_or(AdminApiError::LinkUsed)? <= self.clock.moment() {
            return Err(AdminApiError::LinkLate);
        }
        link.idle_end = None;
        Ok(link.bearer.clone())
    }

    /// Starts a session and returns the value of its cookie.
    pub(crate) fn begin(&self, bearer: AdminCredential) -> String {
        self.insert(bearer, TicketPurpose::Session, IDLE_FOR)
    }

    /// Looks up an active session. `is_activity` marks a user's action, which resets the idle
    /// timeout.
    pub(crate) fn find(
        &self,
        session: TokenHash,
        is_activity: bool,
    ) -> Result<AdminCredential, AdminApiError> {
        self.find_at(self.clock.moment(), session, is_activity)
    }

    fn find_at(
        &self,
        now: Moment,
        session: TokenHash,
        is_activity: bool,
    ) -> Result<AdminCredential, AdminApiError> {
        let mut all = self.all.lock();
        let found = all
            .get_mut(&session.0)
            .filter(|one| Some(now) < one.idle_end && now < one.end)
            .ok_or(AdminApiError::SessionOver)?;
        if is_activity {
            found.idle_end = Some(now.after(IDLE_FOR));
        }
        Ok(found.bearer.clone())
    }

    pub(crate) fn end(&self, session: TokenHash) {
        self.all.lock().remove(&session.0);
    }
}

/// The session hash from the request's cookie with this name.
pub(crate) fn of_cookie(headers: &HeaderMap, name: &str) -> Option<TokenHash> {
    let mut cookies =
        headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let value = cookies.find_map(|cookie| {
        str::from_utf8(cookie).ok()?.trim_ascii().strip_prefix(name)?.strip_prefix('=')
    })?;
    Some(TicketPurpose::Session.hash(value))
}

pub(crate) fn with_cookie(
    mut response: Response,
    name: &str,
    value: &str,
    life: Duration,
) -> Response {
    let life = life.as_secs();
    let cookie =
        format!("{name}={value}; Max-Age={life}; Path=/; Secure; HttpOnly; SameSite=Strict");
    response
        .headers_mut()
        .extend(HeaderValue::try_from(cookie).ok().map(|cookie| (SET_COOKIE, cookie)));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_expires_after_30_idle_minutes_or_12_hours() {
        let sessions = ConsoleSessions::new(Clock::default());
        for (is_activity, last_minute) in [(false, 29), (true, 719)] {
            let session = TicketPurpose::Session
                .hash(&sessions.begin(AdminCredential::Directory(String::new())));
            let begun = sessions.clock.moment();
            let is_open = |minute: &u64| {
                sessions
                    .find_at(begun.after(Duration::from_mins(*minute)), session, is_activity)
                    .is_ok()
            };
            assert_eq!((0..1000).take_while(is_open).last(), Some(last_minute));
        }
    }

    #[test]
    fn an_expired_link_is_reported_as_expired() {
        let sessions = ConsoleSessions::new(Clock::default());
        let code = sessions.insert(AdminCredential::Directory(String::new()), LINK, Duration::ZERO);
        assert!(matches!(sessions.use_link(&code), Err(AdminApiError::LinkLate)));
    }
}
