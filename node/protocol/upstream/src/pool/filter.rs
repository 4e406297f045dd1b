//! A response body that is transformed as it streams in.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use bytes::Bytes;
use http_body::Body as _;

use super::ReplyBody;
use crate::ResponseReadError;

/// Changes a body, chunk by chunk.
pub(crate) trait BodyFilter: Send + Sync {
    /// Consumes some or all of `input`, and returns the output. If `is_last` is set, nothing
    /// follows `input`, so the step that empties it must return all remaining output.
    fn step(&mut self, input: &mut Bytes, is_last: bool) -> io::Result<Bytes>;
}

/// A body with its filter.
pub(super) struct FilteredBody {
    pub(super) inner: ReplyBody,
    filter: Box<dyn BodyFilter>,
    /// The input that the filter has not consumed yet.
    input: Bytes,
    is_last: bool,
    /// The filter has input left, so yield to other tasks before the next step.
    yields: bool,
}

impl FilteredBody {
    pub(super) fn new(inner: ReplyBody, filter: impl BodyFilter + 'static) -> Self {
        Self { inner, filter: Box::new(filter), input: Bytes::new(), is_last: false, yields: false }
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_last && self.input.is_empty()
    }

    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, ResponseReadError>> {
        while !self.is_done() {
            if std::mem::take(&mut self.yields) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if self.input.is_empty() {
                let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx)).transpose()?;
                self.is_last = frame.is_none() || self.inner.is_end_stream();
                let data = frame.and_then(|frame| frame.into_data().ok());
                self.input = data.unwrap_or_default();
            }
            let made = self.filter.step(&mut self.input, self.is_last);
            let made = made.map_err(ResponseReadError::Undecodable)?;
            self.yields = !self.input.is_empty();
            if !made.is_empty() {
                return Poll::Ready(Ok(Some(made)));
            }
        }
        Poll::Ready(Ok(None))
    }
}

impl fmt::Debug for FilteredBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FilteredBody(..)")
    }
}
