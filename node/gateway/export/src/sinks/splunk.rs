//! Splunk's HTTP Event Collector. If its token has indexer acknowledgment enabled, a batch is
//! confirmed once it is indexed. Otherwise the response confirms it.
//!
//! Each collector counts a channel's acknowledgment IDs from 0. An ID that does not rise therefore
//! comes from another collector or a restarted one, which knows nothing of the earlier batches.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use serde::Deserialize;
use serde_json::json;
use url::Url;
use uuid::Uuid;

use tollbook_base::clock::Moment;
use tollbook_state::command::DeliveryPosition;
use tollbook_upstream::Target;
use tollbook_upstream::cookies::CookieJar;

use crate::delivery::{DeliveryError, ReceiverClient, confidential_target, secret_header};

/// A batch that is not acknowledged within this time is sent again.
const ACK_TIMEOUT: Duration = Duration::from_mins(5);
const ACK_POLL_EVERY: Duration = Duration::from_secs(1);
/// The most batches that may be waiting for an acknowledgment.
const UNACKNOWLEDGED_MAX: usize = 4096;
/// A collector can be set to forget idle channels. A channel that has been idle this long is
/// replaced, so that its IDs do not restart.
const CHANNEL_IDLE_MAX: Duration = Duration::from_mins(5);
/// Success, and two warnings that the batch was accepted into a nearly full queue.
const ACCEPTED_CODES: [u64; 3] = [0, 24, 25];

#[derive(Debug)]
pub(super) struct SplunkSink {
    events: Target,
    acks: Target,
    channel: Uuid,
    /// The channel's newest acknowledgment ID, and when the channel becomes idle.
    newest: Option<(u64, Moment)>,
    cookies: CookieJar,
    /// Oldest first: the acknowledgment's ID, the position that it confirms, and its deadline.
    pending: VecDeque<(u64, DeliveryPosition, Moment)>,
    /// Acknowledgments received so far. Splunk reports each of them only once.
    acknowledged: BTreeMap<u64, bool>,
    poll_at: Option<Moment>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CollectorResponse {
    code: Option<u64>,
    #[serde(rename = "ackId", alias = "ackID")]
    ack_id: Option<u64>,
    acks: BTreeMap<u64, bool>,
}

impl SplunkSink {
    /// `url` is the collector's base address, with or without `/services/collector`.
    pub(super) fn new(url: &str, ca: Option<&str>) -> Result<Self, DeliveryError> {
        confidential_target(url, ca)?;
        let mut url = Url::parse(url).map_err(|error| DeliveryError::new(error.to_string()))?;
        let base = url.path().split("/services/collector").next().unwrap_or("");
        let base = base.trim_end_matches('/').to_owned();
        let mut target = |endpoint: &str| {
            url.set_path(&format!("{base}/services/collector/{endpoint}"));
            confidential_target(url.as_str(), ca)
        };
        Ok(Self {
            events: target("event")?,
            acks: target("ack")?,
            channel: Uuid::new_v4(),
            newest: None,
            cookies: CookieJar::default(),
            pending: VecDeque::new(),
            acknowledged: BTreeMap::new(),
            poll_at: None,
        })
    }

    pub(super) async fn send(
        &mut self,
        client: &ReceiverClient,
        token: &[u8],
        body: Vec<u8>,
        position: DeliveryPosition,
    ) -> Result<Option<DeliveryPosition>, DeliveryError> {
        let ack_id =
            if body.is_empty() { None } else { self.submit(client, token, body.into()).await? };
        let now = client.clock.moment();
        match (ack_id, self.pending.back_mut()) {
            (Some(id), _) => self.pending.push_back((id, position, now.after(ACK_TIMEOUT))),
            (None, Some((_, last, _))) => *last = position,
            (None, None) => return Ok(Some(position)),
        }
        if Some(now) < self.poll_at {
            return Ok(None);
        }
        self.poll_at = Some(now.after(ACK_POLL_EVERY));
        self.poll(client, token).await
    }

    /// Sends a batch, and returns its acknowledgment ID if it gets one.
    async fn submit(
        &mut self,
        client: &ReceiverClient,
        token: &[u8],
        body: Bytes,
    ) -> Result<Option<u64>, DeliveryError> {
        let now = client.clock.moment();
        if self.pending.is_empty() && self.newest.is_some_and(|(_, idle_at)| idle_at < now) {
            (self.channel, self.newest) = (Uuid::new_v4(), None);
        }
        let response = self.post(client, |sink| &sink.events, token, body).await?;
        // A proxy or a sign-in page can respond with 200, too.
        if !response.code.is_some_and(|code| ACCEPTED_CODES.contains(&code)) {
            let message = "the response is not that of an HTTP Event Collector; check the URL";
            return Err(DeliveryError::new(message));
        }
        if let Some((newest, _)) = self.newest
            && response.ack_id.is_none_or(|id| id <= newest)
        {
            return Err(DeliveryError::new(
                "the collector has changed or restarted, so unconfirmed events are sent again; if \
                 this repeats, turn on sticky sessions in the load balancer",
            ));
        }
        self.newest = response.ack_id.map(|id| (id, now.after(CHANNEL_IDLE_MAX)));
        Ok(response.ack_id)
    }

    async fn poll(
        &mut self,
        client: &ReceiverClient,
        token: &[u8],
    ) -> Result<Option<DeliveryPosition>, DeliveryError> {
        let ids = self.pending.iter().map(|(id, ..)| *id);
        let ids: Vec<u64> = ids.filter(|id| !self.acknowledged.contains_key(id)).collect();
        let request = json!({ "acks": ids }).to_string().into();
        let mut acks = self.post(client, |sink| &sink.acks, token, request).await?.acks;
        acks.retain(|id, is_indexed| *is_indexed && ids.contains(id));
        self.acknowledged.append(&mut acks);
        let mut confirmed = None;
        while let Some((id, position, deadline)) = self.pending.front().copied() {
            if self.acknowledged.remove(&id).is_some() {
                self.pending.pop_front();
                confirmed = Some(position);
            } else if confirmed.is_none()
                && (deadline < client.clock.moment() || self.pending.len() > UNACKNOWLEDGED_MAX)
            {
                return Err(DeliveryError::new(
                    "Splunk has not acknowledged the events in time; check its indexers, and that \
                     a load balancer keeps each channel on one collector",
                ));
            } else {
                break;
            }
        }
        Ok(confirmed)
    }

    async fn post(
        &mut self,
        client: &ReceiverClient,
        target: fn(&Self) -> &Target,
        token: &[u8],
        body: Bytes,
    ) -> Result<CollectorResponse, DeliveryError> {
        let token = token.strip_prefix(b"Splunk ").unwrap_or(token);
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, secret_header(&[b"Splunk ", token])?);
        let channel = secret_header(&[self.channel.to_string().as_bytes()])?;
        headers.insert("x-splunk-request-channel", channel);
        headers.extend(self.cookies.header().map(|cookies| (http::header::COOKIE, cookies)));
        let response = client.post(target(self), ("application/json", headers), body);
        let response = response.await?;
        let stored = self.cookies.store(&response.headers, client.clock.wall());
        stored.map_err(|error| DeliveryError::new(error.to_string()))?;
        let parsed: CollectorResponse = serde_json::from_slice(&response.body).unwrap_or_default();
        let code = if response.status.is_success() { None } else { parsed.code };
        let advice = match code {
            Some(1) => "the token is disabled in Splunk",
            Some(2..=4) => "Splunk does not accept the token; check the credential",
            Some(7) => "the token has no usable index; set its default index in Splunk",
            Some(_) | None => return response.accepted().and(Ok(parsed)),
        };
        Err(response.refusal(advice))
    }
}
