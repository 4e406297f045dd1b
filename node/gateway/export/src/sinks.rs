//! Sends batches of events to a receiver, and reports which of them the receiver has confirmed.

mod file;
mod splunk;
mod syslog;

use std::path::Path;

use http::HeaderMap;
use http::header::AUTHORIZATION;

use tollbook_state::command::{
    DeliveryPosition, DestinationKind, DestinationSettings, EventFormat,
};
use tollbook_upstream::Target;

use self::splunk::SplunkSink;
use self::syslog::SyslogSink;
pub use self::syslog::syslog_address;
use crate::delivery::{DeliveryError, ReceiverClient, confidential_target, secret_header};
use crate::events::EventBatch;

/// The size at which a batch is closed. With its last event, a batch stays below 1 MB, which is the
/// default limit of nginx and of older Splunk releases.
pub const BATCH_BYTES: usize = 768 << 10;

const NDJSON: &str = "application/x-ndjson";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// One export's connection to its receiver. After an error, drop it and send again from the last
/// confirmed position.
#[derive(Debug)]
pub struct EventSink {
    client: ReceiverClient,
    protocol: SinkProtocol,
}

#[derive(Debug)]
enum SinkProtocol {
    File(std::path::PathBuf),
    Http {
        /// `None` if the credential is the URL.
        target: Option<Target>,
        ca: Option<String>,
        content_type: &'static str,
    },
    Splunk(Box<SplunkSink>),
    Syslog(Box<SyslogSink>),
}

impl EventSink {
    /// Validates the settings without connecting. `folder` is where this node writes export files.
    pub fn new(
        client: &ReceiverClient,
        name: &str,
        settings: &DestinationSettings,
        folder: Option<&Path>,
    ) -> Result<Self, DeliveryError> {
        let url = settings.url.as_deref().unwrap_or("");
        let ca = settings.ca.as_deref();
        let protocol = match settings.kind {
            DestinationKind::File => {
                let unset = "this node has no folder for exports; set `dir` under `[export]`";
                let folder = folder.ok_or_else(|| DeliveryError::new(unset))?;
                SinkProtocol::File(folder.join(format!("{name}.log")))
            }
            DestinationKind::Http => {
                let is_text = settings.format == Some(EventFormat::Cef);
                let target = settings.url.as_ref().map(|_| confidential_target(url, ca));
                SinkProtocol::Http {
                    target: target.transpose()?,
                    ca: settings.ca.clone(),
                    content_type: if is_text { PLAIN_TEXT } else { NDJSON },
                }
            }
            DestinationKind::Splunk => SinkProtocol::Splunk(SplunkSink::new(url, ca)?.into()),
            DestinationKind::Syslog => {
                SinkProtocol::Syslog(SyslogSink::new(client, url, ca)?.into())
            }
            DestinationKind::Webhook
            | DestinationKind::Slack
            | DestinationKind::Teams
            | DestinationKind::Witness => return Err(DeliveryError::new("it takes no events")),
        };
        let client = client.clone();
        Ok(Self { client, protocol })
    }

    /// Sends a batch, and returns the newest position that is confirmed now, if any. Some receivers
    /// confirm later, so call it regularly, with an empty batch if there is nothing new.
    pub async fn send(
        &mut self,
        EventBatch { body, position }: EventBatch,
        credential: Option<&[u8]>,
    ) -> Result<Option<DeliveryPosition>, DeliveryError> {
        match &mut self.protocol {
            SinkProtocol::Splunk(sink) => {
                let token = credential.unwrap_or_default();
                return Box::pin(sink.send(&self.client, token, body, position)).await;
            }
            SinkProtocol::Syslog(sink) => {
                return Box::pin(sink.send(credential, &body, position)).await;
            }
            SinkProtocol::File(_) | SinkProtocol::Http { .. } if body.is_empty() => {}
            SinkProtocol::File(path) => file::append(path.clone(), body).await?,
            SinkProtocol::Http { target: None, ca, content_type } => {
                let url = str::from_utf8(credential.unwrap_or_default()).unwrap_or_default();
                let target = confidential_target(url, ca.as_deref())?;
                let head = (*content_type, HeaderMap::new());
                self.client.post(&target, head, body.into()).await?.accepted()?;
            }
            SinkProtocol::Http { target: Some(target), content_type, .. } => {
                let mut headers = HeaderMap::new();
                if let Some(credential) = credential {
                    // A value such as `Basic dXNlcg==` names its own scheme.
                    let scheme: &[u8] = if credential.contains(&b' ') { b"" } else { b"Bearer " };
                    headers.insert(AUTHORIZATION, secret_header(&[scheme, credential])?);
                }
                let response = self.client.post(target, (content_type, headers), body.into());
                response.await?.accepted()?;
            }
        }
        Ok(Some(position))
    }
}
