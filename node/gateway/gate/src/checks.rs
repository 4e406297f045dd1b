//! Asks external checks. Each check has its own slots and deadline, so a slow one delays only the
//! calls that need it.

mod authzen;
pub(crate) mod results;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::Semaphore;
use uuid::Uuid;
use zeroize::Zeroizing;

use tollbook_base::clock::{Clock, Moment};
use tollbook_export::delivery::{DeliveryError, confidential_target};
use tollbook_export::metrics::{Scrape, table};
use tollbook_raft::Replica;
use tollbook_state::State;
use tollbook_state::command::{CallId, CheckAnswer, CheckDecision, CheckSettings};
use tollbook_upstream::mask::SecretMask;
use tollbook_upstream::secret::{Reference, SecretValue, Secrets};
use tollbook_upstream::stdio::GATEWAY_GRANT;
use tollbook_upstream::{Outgoing, Pool, ResponseReadError, Target, with_causes};

pub use self::authzen::{CheckCaller, CheckedData};
use crate::sender::parse_network;

/// The most requests that one node has open to one check. Others wait, until their deadline.
const SLOTS: usize = 64;
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The reasons of one record are cut to this size, which fits the record when it is encrypted.
const REASONS_BYTES_MAX: usize = 700;
/// In seconds.
const BUCKETS: [f64; 11] = [0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0];
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// This node's client for all external checks.
#[derive(Debug)]
pub struct CheckClient {
    replica: Replica,
    /// Separate from the pool for upstream servers.
    pool: Pool,
    secrets: Secrets,
    clock: Clock,
    /// By name.
    endpoints: Mutex<BTreeMap<String, Arc<CheckEndpoint>>>,
}

/// One revision of a check.
#[derive(Debug)]
struct CheckEndpoint {
    revision: u64,
    settings: CheckSettings,
    target: Result<Target, DeliveryError>,
    usage: Arc<CheckUsage>,
}

/// What outlasts a change of a check's settings.
#[derive(Debug)]
struct CheckUsage {
    slots: Semaphore,
    allowed: Counter,
    denied: Counter,
    failed: Counter,
    seconds: Histogram,
}

/// A check's decision, and its reason or that of the failure.
#[derive(Debug)]
pub struct CheckResponse {
    pub decision: CheckDecision,
    pub reason: Option<String>,
}

/// Where a check is asked. Its data must not cross a network in plain text.
pub fn check_target(settings: &CheckSettings) -> Result<Target, DeliveryError> {
    let networks = settings.networks.iter().map(|text| parse_network(text));
    let networks = networks.collect::<Option<_>>();
    let networks = networks.ok_or_else(|| DeliveryError::new("a network cannot be read"))?;
    Ok(confidential_target(&settings.url, settings.ca.as_deref())?.within(networks))
}

impl CheckResponse {
    /// Adds the reason for anything but an allow to the reasons of one record.
    pub(crate) fn add_reason_to(&self, reasons: &mut String) {
        if let Some(reason) = self.reason.as_ref()
            && self.decision.answer != CheckAnswer::Allow
        {
            let separator = if reasons.is_empty() { "" } else { "; " };
            reasons.extend([separator, &self.decision.check, ": ", reason]);
            reasons.truncate(reasons.floor_char_boundary(REASONS_BYTES_MAX));
        }
    }
}

impl CheckClient {
    pub fn new(replica: Replica, pool: Pool, secrets: Secrets, clock: Clock) -> Self {
        Self { replica, pool, secrets, clock, endpoints: Mutex::default() }
    }

    /// Asks a check about a call or its response, and counts the decision.
    pub(crate) async fn ask(
        &self,
        name: &str,
        call: Option<CallId>,
        body: String,
    ) -> CheckResponse {
        let endpoint = self.replica.read(|state| self.endpoint(state, name));
        let began = self.clock.moment();
        let response = self.ask_at(endpoint.as_deref(), name, call, body).await;
        if let Some(CheckEndpoint { usage, .. }) = endpoint.as_deref() {
            let took = Duration::from_micros(self.clock.moment().micros_since(began));
            usage.seconds.observe(took.as_secs_f64());
            match response.decision.answer {
                CheckAnswer::Allow => usage.allowed.inc(),
                CheckAnswer::Deny => usage.denied.inc(),
                CheckAnswer::Failed | CheckAnswer::NotAsked => usage.failed.inc(),
            };
        }
        response
    }

    /// Asks a check about a sample, which the metrics leave out.
    pub async fn test(&self, name: &str, body: String) -> CheckResponse {
        let endpoint = self.replica.read(|state| self.endpoint(state, name));
        self.ask_at(endpoint.as_deref(), name, None, body).await
    }

    async fn ask_at(
        &self,
        endpoint: Option<&CheckEndpoint>,
        name: &str,
        call: Option<CallId>,
        body: String,
    ) -> CheckResponse {
        let mut decision = CheckDecision { check: name.to_owned(), ..CheckDecision::default() };
        let answered = match endpoint {
            Some(endpoint) => {
                decision.revision = endpoint.revision;
                decision.is_record_only = endpoint.settings.is_record_only;
                self.exchange(endpoint, call, body).await
            }
            None => Err("it is not registered; see `tollbook check add`".to_owned()),
        };
        let (answer, reason) = answered.unwrap_or_else(|why| (CheckAnswer::Failed, Some(why)));
        CheckResponse { decision: CheckDecision { answer, ..decision }, reason }
    }

    /// The check's answer and its reason. Redirects are not followed.
    async fn exchange(
        &self,
        endpoint: &CheckEndpoint,
        call: Option<CallId>,
        body: String,
    ) -> Result<(CheckAnswer, Option<String>), String> {
        let CheckEndpoint { settings, target, usage, .. } = endpoint;
        let target = target.as_ref().map_err(ToString::to_string)?;
        if body.len() > settings.max_bytes as usize {
            let size = body.len();
            let limit = settings.max_bytes;
            return Err(format!("the request has {size} bytes, and its limit is {limit}"));
        }
        let credential = self.credential(settings)?;
        let headers = headers(credential.as_ref(), call)?;
        let request = Outgoing { method: Method::POST, headers, body: body.into() };
        let timeout = Duration::from_millis(settings.timeout_ms.into());
        let deadline = self.clock.moment().after(timeout);
        let exchange = async {
            let _slot = usage.slots.acquire().await;
            Box::pin(self.send(target, request, deadline)).await
        };
        let late = |_| format!("it did not respond within {} ms", settings.timeout_ms);
        let response = tokio::time::timeout(timeout, exchange).await.map_err(late)??;
        let (answer, reason) = authzen::decision(&response)?;
        // Auditors read the reason, in which a checker may repeat its request.
        let masked = |reason: String| match SecretMask::of(credential.as_slice()) {
            Some(mask) => String::from_utf8_lossy(&mask.message(reason.into())).into_owned(),
            None => reason,
        };
        Ok((answer, reason.map(masked)))
    }

    async fn send(&self, target: &Target, request: Outgoing, by: Moment) -> Result<Bytes, String> {
        let attempt = |request| async move {
            let sent = self.pool.send(target, request, by).await;
            let sent = sent.map_err(|error| with_causes(&error))?;
            Ok::<_, String>(sent.response(by).await)
        };
        let mut response = attempt(request.clone()).await?;
        // A check only answers a question, so asking twice is safe.
        if response.as_ref().is_err_and(ResponseReadError::is_disconnect) {
            response = attempt(request).await?;
        }
        let (head, body) = response.map_err(|error| with_causes(&error))?.into_parts();
        if head.status != StatusCode::OK {
            // The body is left out, because it may repeat the credential.
            return Err(format!("it responded with {}", head.status));
        }
        body.whole(RESPONSE_BYTES_MAX, by).await.map_err(|it| with_causes(&it))
    }

    fn credential(&self, settings: &CheckSettings) -> Result<Option<SecretValue>, String> {
        let Some(name) = &settings.credential else {
            return Ok(None);
        };
        let stored = self.secrets.kept(&GATEWAY_GRANT, &Reference::Stored(name.clone()));
        Ok(Some(stored.map_err(|error| with_causes(&error))?.value))
    }

    fn endpoint(&self, state: &State, name: &str) -> Option<Arc<CheckEndpoint>> {
        let check = state.checks.get(name)?;
        let mut all = self.endpoints.lock();
        let known = all.get(name);
        if let Some(known) = known.filter(|known| known.revision == check.revision) {
            return Some(Arc::clone(known));
        }
        let endpoint = Arc::new(CheckEndpoint {
            revision: check.revision,
            settings: check.settings.clone(),
            target: check_target(&check.settings),
            usage: known.map_or_else(|| Arc::new(CheckUsage::new()), |it| Arc::clone(&it.usage)),
        });
        all.retain(|name, _| state.checks.get(name).is_some());
        all.insert(name.to_owned(), Arc::clone(&endpoint));
        Some(endpoint)
    }

    /// A check's series exist from its first scrape, so that its first failure is an increase.
    pub(crate) fn scrape(&self, state: &State, scrape: &mut Scrape) {
        for name in state.checks.iter().map(|check| &*check.name) {
            let Some(endpoint) = self.endpoint(state, name) else { continue };
            let CheckUsage { allowed, denied, failed, seconds, .. } = &*endpoint.usage;
            for (decision, count) in [("allow", allowed), ("deny", denied), ("failed", failed)] {
                scrape.count(&table::CHECK_DECISIONS, &[name, decision], count.get());
            }
            scrape.add(&table::CHECK_SECONDS, &[name], seconds.clone());
        }
    }
}

fn headers(credential: Option<&SecretValue>, call: Option<CallId>) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, JSON), (ACCEPT, JSON)]);
    // Some web application firewalls reject a request without it.
    headers.insert(USER_AGENT, HeaderValue::from_static("tollbook"));
    let id = call.and_then(|call| HeaderValue::try_from(Uuid::from_bytes(call.0).to_string()).ok());
    headers.extend(id.map(|id| (REQUEST_ID, id)));
    if let Some(credential) = credential {
        let text = Zeroizing::new([b"Bearer ", credential.as_bytes()].concat());
        let value = HeaderValue::from_bytes(&text);
        let mut value = value.map_err(|_| "its credential must be one line".to_owned())?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    Ok(headers)
}

impl CheckUsage {
    fn new() -> Self {
        Self {
            slots: Semaphore::new(SLOTS),
            allowed: Counter::default(),
            denied: Counter::default(),
            failed: Counter::default(),
            seconds: Histogram::new(BUCKETS),
        }
    }
}
