//! A socket wrapper that decides whether a request's first byte may still be written to the kernel,
//! and records whether it was.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use tollbook_base::clock::{Clock, Moment};

/// The send state of one connection, shared by its socket and its current request.
#[derive(Debug)]
pub(crate) struct SendGuard {
    clock: Clock,
    state: Mutex<GuardState>,
}

#[derive(Debug)]
enum GuardState {
    /// No request is pending. TLS's own messages pass and are not counted.
    Open,
    /// A request is about to be written. `watcher` is woken after its first write.
    Armed { admit: Moment, watcher: Option<Waker> },
    /// The first write is in progress, so it is not known yet whether a byte was sent.
    Writing { admit: Moment, watcher: Option<Waker> },
    /// The first byte was sent.
    Begun,
    /// No byte was sent, and none will be, not even at shutdown: TLS may hold the encrypted request
    /// in a buffer that the shutdown would flush.
    Refused,
}

impl SendGuard {
    pub(crate) fn new(clock: Clock) -> Arc<Self> {
        Arc::new(Self { clock, state: Mutex::new(GuardState::Open) })
    }

    /// Treats the next byte as a request's first, which may be written only before `admit`.
    pub(crate) fn arm(&self, admit: Moment) {
        let mut state = self.lock();
        assert!(matches!(*state, GuardState::Open), "one request at a time");
        *state = GuardState::Armed { admit, watcher: None };
    }

    /// Resets the guard after a complete response. A guard in `Refused` stays there.
    pub(crate) fn disarm(&self) {
        let mut state = self.lock();
        if matches!(*state, GuardState::Begun) {
            *state = GuardState::Open;
        }
    }

    /// Ready when the first byte was sent, or when none will be.
    pub(crate) fn poll_decided(&self, cx: &Context<'_>) -> Poll<()> {
        match &mut *self.lock() {
            GuardState::Armed { watcher, .. } | GuardState::Writing { watcher, .. } => {
                *watcher = Some(cx.waker().clone());
                Poll::Pending
            }
            GuardState::Open | GuardState::Begun | GuardState::Refused => Poll::Ready(()),
        }
    }

    /// Blocks further writes unless the first byte was sent. Waits only for a write in progress.
    /// [`Shut::Unsent`] is certain and permanent.
    pub(crate) fn poll_shut(&self, cx: &Context<'_>) -> Poll<Shut> {
        let mut state = self.lock();
        match &mut *state {
            GuardState::Open | GuardState::Armed { .. } | GuardState::Refused => {
                *state = GuardState::Refused;
                Poll::Ready(Shut::Unsent)
            }
            GuardState::Writing { watcher, .. } => {
                *watcher = Some(cx.waker().clone());
                Poll::Pending
            }
            GuardState::Begun => Poll::Ready(Shut::Sent),
        }
    }

    /// Called before each write. A request's first write is allowed only before the deadline, and
    /// only if `standing` reports that the connection is still usable.
    fn admit_write(&self, standing: impl FnOnce() -> bool) -> io::Result<()> {
        let mut state = self.lock();
        match &mut *state {
            GuardState::Armed { admit, watcher } | GuardState::Writing { admit, watcher } => {
                let (admit, mut watcher) = (*admit, watcher.take());
                let refusal = if !standing() {
                    io::ErrorKind::ConnectionReset
                } else if self.clock.moment() >= admit {
                    io::ErrorKind::TimedOut
                } else {
                    *state = GuardState::Writing { admit, watcher };
                    return Ok(());
                };
                *state = GuardState::Refused;
                drop(state);
                wake(&mut watcher);
                Err(refusal.into())
            }
            GuardState::Open | GuardState::Begun => Ok(()),
            GuardState::Refused => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }

    /// Called after each write with its result.
    fn note_write(&self, result: &Poll<io::Result<usize>>) {
        let mut state = self.lock();
        if let GuardState::Writing { admit, watcher } = &mut *state {
            let (admit, mut watcher) = (*admit, watcher.take());
            // After an error or with a full buffer, the kernel has accepted no byte.
            *state = match result {
                Poll::Ready(Ok(taken)) if *taken > 0 => GuardState::Begun,
                Poll::Ready(Ok(_) | Err(_)) | Poll::Pending => {
                    GuardState::Armed { admit, watcher: None }
                }
            };
            drop(state);
            wake(&mut watcher);
        }
    }

    fn lock(&self) -> MutexGuard<'_, GuardState> {
        self.state.lock()
    }
}

/// The result of shutting a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shut {
    /// The first byte was sent.
    Sent,
    /// No byte was sent, and none will be.
    Unsent,
}

fn wake(watcher: &mut Option<Waker>) {
    if let Some(watcher) = watcher.take() {
        watcher.wake();
    }
}

/// A socket whose writes go through a `SendGuard`.
#[derive(Debug)]
pub(crate) struct GuardedSocket {
    socket: TcpStream,
    gateway: Arc<SendGuard>,
    /// Unread data is allowed before the first request, because TLS servers send session tickets.
    may_have_spoken: bool,
}

impl GuardedSocket {
    pub(crate) fn new(socket: TcpStream, gateway: Arc<SendGuard>, tls: bool) -> Self {
        Self { socket, gateway, may_have_spoken: tls }
    }

    fn admit_write(&mut self) -> io::Result<()> {
        let Self { socket, gateway, may_have_spoken } = self;
        gateway.admit_write(|| is_standing(socket, std::mem::take(may_have_spoken)))
    }
}

/// Asks the kernel whether the server has neither closed the connection nor sent unsolicited data.
/// tokio notices one turn of its loop later. A request written in between would be lost but count
/// as possibly run, or would take the server's earlier data for its response.
fn is_standing(socket: &TcpStream, may_have_spoken: bool) -> bool {
    let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
    match recv(socket, &mut [0_u8; 1], flags) {
        Ok((0, _)) => false,
        Ok(_) => may_have_spoken,
        Err(error) => error == Errno::WOULDBLOCK || error == Errno::INTR,
    }
}

impl AsyncRead for GuardedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for GuardedSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.admit_write()?;
        let result = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.gateway.note_write(&result);
        result
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.admit_write()?;
        let result = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.gateway.note_write(&result);
        result
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
