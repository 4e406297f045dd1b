//! Fetches and caches the keys that an issuer publishes.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use jsonwebtoken::jwk::Jwk;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Semaphore;

use tollbook_base::clock::{Clock, Moment};
use tollbook_commands::command::{IssuerKeys, IssuerSettings};

use crate::fault::JwtFault;
use crate::jwt::UnverifiedJwt;
use crate::signature::{key_set, verifying_key};

/// How often a node fetches an issuer's keys.
const REFRESH_EVERY: Duration = Duration::from_mins(5);
/// The same, after a failure.
const RETRY_EVERY: Duration = Duration::from_secs(30);
/// The least time between two fetches, however many tokens have unknown keys.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// How long keys work after the last successful fetch.
const KEYS_WORK_FOR: Duration = Duration::from_hours(24);
/// The most requests that wait for one issuer's keys.
const WAITING_MAX: usize = 256;
/// The most keys of one issuer.
pub const KEYS_MAX: usize = 100;

/// Gets an issuer's documents.
pub trait KeyFetcher: Debug + Send + Sync {
    /// The JSON at `url`, under the issuer's CA and networks. The error is for administrators.
    fn fetch<'a>(
        &'a self,
        settings: &'a IssuerSettings,
        url: &'a str,
    ) -> BoxFuture<'a, Result<Value, String>>;
}

/// What this node knows of an issuer's published keys.
#[derive(Clone, Debug, Default)]
pub struct KeyStatus {
    /// How many keys work now.
    pub keys: usize,
    /// Why the last fetch failed.
    pub error: Option<String>,
}

/// The keys from one source. A change of the source gets a new cache.
#[derive(Debug)]
pub struct KeyCache {
    /// The issuer's name.
    issuer: String,
    settings: IssuerSettings,
    clock: Clock,
    fetched: Mutex<FetchedKeys>,
    /// Held during a fetch. It has the earliest time for the next one.
    turn: tokio::sync::Mutex<Moment>,
    waiting: Semaphore,
}

#[derive(Debug, Default)]
struct FetchedKeys {
    /// The keys, and until when they work.
    keys: Option<(Arc<[Jwk]>, Moment)>,
    /// When the last completed fetch began.
    began: Option<Moment>,
    error: Option<String>,
}

impl KeyCache {
    pub fn new(issuer: &str, settings: IssuerSettings, clock: Clock) -> Self {
        Self {
            issuer: issuer.to_owned(),
            settings,
            clock,
            fetched: Mutex::default(),
            turn: tokio::sync::Mutex::new(clock.moment()),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }

    pub fn has_source_of(&self, other: &IssuerSettings) -> bool {
        let own = &self.settings;
        (&own.issuer, &own.keys) == (&other.issuer, &other.keys)
            && (&own.ca, &own.networks) == (&other.ca, &other.networks)
    }

    fn keys(&self) -> Option<Arc<[Jwk]>> {
        let (keys, until) = self.fetched.lock().keys.clone()?;
        (self.clock.moment() < until).then_some(keys)
    }

    pub fn status(&self) -> KeyStatus {
        let keys = self.keys().map_or(0, |keys| keys.len());
        let error = self.fetched.lock().error.clone();
        KeyStatus { keys, error }
    }

    fn check_known(&self, jwt: &UnverifiedJwt<'_>) -> Result<(), JwtFault> {
        jwt.check_signature(&self.keys().unwrap_or_default())
    }

    /// Verifies a signature. If its key is unknown, waits for a fetch that begins after this call,
    /// and that all waiting requests share.
    pub async fn check_signature(
        &self,
        jwt: &UnverifiedJwt<'_>,
        fetcher: &dyn KeyFetcher,
    ) -> Result<(), JwtFault> {
        let asked = self.clock.moment();
        let unknown = Err(JwtFault::UnknownKey);
        let mut checked = self.check_known(jwt);
        if checked == unknown
            && let Ok(_place) = self.waiting.try_acquire()
        {
            let mut turn = self.turn.lock().await;
            checked = self.check_known(jwt);
            if checked == unknown && !self.has_fetched_since(asked) {
                self.fetch(&mut turn, fetcher).await;
                checked = self.check_known(jwt);
            }
        }
        if checked == unknown && self.fetched.lock().error.is_some() {
            return Err(JwtFault::KeysUnavailable);
        }
        checked
    }

    fn has_fetched_since(&self, time: Moment) -> bool {
        self.fetched.lock().began >= Some(time)
    }

    /// Fetches the keys if that is due.
    pub async fn refresh(&self, fetcher: &dyn KeyFetcher) {
        let mut turn = self.turn.lock().await;
        if self.is_due() {
            self.fetch(&mut turn, fetcher).await;
        }
    }

    pub fn is_due(&self) -> bool {
        let fetched = self.fetched.lock();
        let every = fetched.error.as_ref().map_or(REFRESH_EVERY, |_| RETRY_EVERY);
        let is_old = |began: Moment| began.after(every) <= self.clock.moment();
        fetched.began.is_none_or(is_old)
    }

    async fn fetch(&self, earliest: &mut Moment, fetcher: &dyn KeyFetcher) {
        tokio::time::sleep(earliest.left(self.clock.moment())).await;
        let began = self.clock.moment();
        *earliest = began.after(FETCH_INTERVAL_MIN);
        let keys = published(&self.settings, fetcher).await;
        let mut fetched = self.fetched.lock();
        fetched.began = Some(began);
        match keys {
            Ok(keys) => {
                fetched.keys = Some((keys.into(), began.after(KEYS_WORK_FOR)));
                fetched.error = None;
            }
            Err(error) => {
                if fetched.error.as_ref() != Some(&error) {
                    let issuer = &self.issuer;
                    tracing::warn!(issuer, error, "cannot fetch the keys of a trusted issuer");
                }
                fetched.error = Some(error);
            }
        }
    }
}

/// The signing keys that the issuer publishes. An empty set withdraws all earlier keys.
async fn published(
    settings: &IssuerSettings,
    fetcher: &dyn KeyFetcher,
) -> Result<Vec<Jwk>, String> {
    let url = match &settings.keys {
        IssuerKeys::Url(url) => url.clone(),
        IssuerKeys::Discovery | IssuerKeys::Inline(_) => discover(settings, fetcher).await?,
    };
    let keys = key_set(&fetcher.fetch(settings, &url).await?);
    let mut keys = keys.ok_or("the response is not a JWKS; check the URL of the keys")?;
    keys.retain(|key| verifying_key(key).is_some());
    if keys.len() > KEYS_MAX {
        return Err(format!("the JWKS has more than {KEYS_MAX} signing keys"));
    }
    Ok(keys)
}

async fn discover(settings: &IssuerSettings, fetcher: &dyn KeyFetcher) -> Result<String, String> {
    let base = settings.issuer.trim_end_matches('/');
    let url = format!("{base}/.well-known/openid-configuration");
    let document = fetcher.fetch(settings, &url).await?;
    let text = |name: &str| document.get(name).and_then(Value::as_str);
    if text("issuer") != Some(&settings.issuer) {
        let named =
            text("issuer").unwrap_or_default().chars().take(256).flat_map(char::escape_debug);
        let named = String::from_iter(named);
        return Err(format!(
            "the discovery document names another issuer, `{named}`; use that exact value"
        ));
    }
    let url = text("jwks_uri").map(str::to_owned);
    url.ok_or_else(|| "the discovery document has no `jwks_uri`; set the URL of the keys".into())
}
