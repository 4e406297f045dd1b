//! A response body that returns its connection to the pool once it has been read to the end.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use tokio_util::task::TaskTracker;

use tollbook_base::clock::{Clock, Moment};

use super::Lease;
use super::filter::{BodyFilter, FilteredBody};
use crate::ResponseReadError;

/// The most memory that is preallocated for a body.
const FIRST_BYTES_MAX: u64 = 64 << 10;
/// How much of an unwanted body is drained, and for how long. Most bodies end at once, and their
/// connection can then be reused.
const REST_BYTES_MAX: usize = 256 << 10;
const BODY_DRAINED_WITHIN: Duration = Duration::from_secs(1);

/// The messages of a stdio server or an HTTP+SSE stream, as a response body.
pub(crate) trait Messages: std::fmt::Debug + Send + Sync {
    /// The next bytes of the body. `None` if it has ended, possibly without the JSON-RPC response.
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, ResponseReadError>>;

    /// Whether nothing more can come.
    fn is_done(&self) -> bool;
}

/// The body of an upstream response. Dropping it before its end closes the connection, or cancels
/// the request at a stdio server.
#[derive(Debug)]
pub struct ReplyBody {
    source: BodySource,
    clock: Clock,
}

#[derive(Debug)]
enum BodySource {
    Connection {
        lease: Lease,
        server_limit: Option<Duration>,
    },
    /// The connection has returned to the pool.
    Ended,
    /// The connection has failed, and is closed.
    Broken,
    Filtered(Box<FilteredBody>),
    Stdio(Box<dyn Messages>),
}

impl ReplyBody {
    pub(super) fn new(lease: Lease, server_limit: Option<Duration>, clock: Clock) -> Self {
        let source = BodySource::Connection { lease, server_limit };
        let mut body = Self { source, clock };
        body.finish_at_end();
        body
    }

    /// A body made of a stdio server's messages.
    pub(crate) fn of_stdio(messages: impl Messages + 'static, clock: Clock) -> Self {
        let source = BodySource::Stdio(Box::new(messages));
        Self { source, clock }
    }

    /// Applies a filter to this body.
    pub(crate) fn filtered(self, filter: impl BodyFilter + 'static) -> Self {
        let clock = self.clock;
        let source = BodySource::Filtered(Box::new(FilteredBody::new(self, filter)));
        Self { source, clock }
    }

    /// The whole body, which must have at most `limit` bytes and end by `deadline`.
    pub async fn whole(
        mut self,
        limit: usize,
        deadline: Moment,
    ) -> Result<Bytes, ResponseReadError> {
        let hint = self.size_hint();
        let bound = u64::try_from(limit).unwrap_or(u64::MAX);
        if hint.lower() > bound {
            let bytes = hint.lower();
            return Err(ResponseReadError::TooLarge { limit, bytes });
        }
        let expected = hint.lower().min(FIRST_BYTES_MAX);
        let clock = self.clock;
        let read = async {
            let mut whole = BytesMut::new();
            while let Some(frame) = self.frame().await {
                let Ok(data) = frame?.into_data() else {
                    continue;
                };
                let bytes = whole.len().saturating_add(data.len());
                if bytes > limit {
                    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
                    return Err(ResponseReadError::TooLarge { limit, bytes });
                }
                // A small response arrives in one chunk, which needs no copy.
                if whole.is_empty() && self.is_end_stream() {
                    return Ok(data);
                }
                if whole.is_empty() {
                    whole.reserve(usize::try_from(expected).unwrap_or(0));
                }
                whole.extend_from_slice(&data);
            }
            Ok(whole.freeze())
        };
        clock.within(deadline, read).await.unwrap_or(Err(ResponseReadError::TimedOut))
    }

    /// Briefly drains the rest of the body in the background, so that its connection can be reused.
    pub fn read_on(mut self, tasks: &TaskTracker) {
        if let BodySource::Filtered(filtered) = self.source {
            return filtered.inner.read_on(tasks);
        }
        let BodySource::Connection { .. } = &self.source else {
            return;
        };
        let clock = self.clock;
        let mut left = REST_BYTES_MAX;
        tasks.spawn(async move {
            let rest = async {
                while let Some(Ok(frame)) = self.frame().await {
                    let bytes = frame.data_ref().map_or(0, Bytes::len);
                    match left.checked_sub(bytes) {
                        Some(fewer) => left = fewer,
                        None => return,
                    }
                }
            };
            // If the body has not ended by then, dropping it closes the connection.
            let ended = clock.within(clock.moment().after(BODY_DRAINED_WITHIN), rest).await;
            ended.unwrap_or_default();
        });
    }

    fn finish_at_end(&mut self) {
        if let BodySource::Connection { lease, .. } = &self.source
            && lease.connection.decoder.is_done()
            && let BodySource::Connection { lease, server_limit } =
                std::mem::replace(&mut self.source, BodySource::Ended)
        {
            lease.finish(server_limit);
        }
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = ResponseReadError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseReadError>>> {
        let next = match &mut self.source {
            BodySource::Connection { lease, .. } => {
                let next = ready!(lease.connection.poll_data(cx));
                match next {
                    Ok(_) => self.finish_at_end(),
                    Err(_) => self.source = BodySource::Broken,
                }
                next
            }
            BodySource::Ended => Ok(None),
            BodySource::Broken => Err(ResponseReadError::Closed),
            BodySource::Filtered(filtered) => ready!(filtered.poll_next(cx)),
            BodySource::Stdio(messages) => ready!(messages.poll_next(cx)),
        };
        Poll::Ready(next.map(|data| data.map(Frame::data)).transpose())
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            BodySource::Connection { .. } | BodySource::Broken => false,
            BodySource::Ended => true,
            BodySource::Filtered(filtered) => filtered.is_done(),
            BodySource::Stdio(messages) => messages.is_done(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        let left = match &self.source {
            BodySource::Connection { lease, .. } => lease.connection.decoder.left(),
            BodySource::Ended => Some(0),
            BodySource::Broken | BodySource::Filtered(_) | BodySource::Stdio(_) => None,
        };
        left.map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}
