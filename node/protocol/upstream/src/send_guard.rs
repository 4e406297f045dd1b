//! A socket wrapper that decides whether a request's first byte may still be written to the kernel,
//! and records whether it was. It sits below TLS, which buffers what it is given.

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::ProtocolVersion;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use tollbook_base::clock::{Clock, Moment};

/// A plain or TLS connection to a server.
pub(crate) trait UpstreamSocket: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    fn guarded(&mut self) -> &mut GuardedSocket;

    fn is_tls_1_3(&self) -> bool {
        false
    }
}

impl UpstreamSocket for GuardedSocket {
    fn guarded(&mut self) -> &mut GuardedSocket {
        self
    }
}

impl UpstreamSocket for TlsStream<GuardedSocket> {
    fn guarded(&mut self) -> &mut GuardedSocket {
        self.get_mut().0
    }

    fn is_tls_1_3(&self) -> bool {
        self.get_ref().1.protocol_version() == Some(ProtocolVersion::TLSv1_3)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GuardState {
    /// There has been no request yet. The TLS handshake passes and is not counted.
    Open,
    /// The next byte is a request's first, which may be written only before this deadline.
    Armed(Moment),
    /// The first byte was sent.
    Sent,
    /// No byte was sent, and none will be.
    Refused,
}

/// A socket that guards the first byte of each request.
#[derive(Debug)]
pub(crate) struct GuardedSocket {
    socket: TcpStream,
    clock: Clock,
    state: GuardState,
    /// Unread data is allowed before the first request, because TLS servers send session tickets.
    may_have_spoken: bool,
}

impl GuardedSocket {
    pub(crate) fn new(socket: TcpStream, clock: Clock, tls: bool) -> Self {
        Self { socket, clock, state: GuardState::Open, may_have_spoken: tls }
    }

    pub(crate) fn peer(&self) -> io::Result<SocketAddr> {
        self.socket.peer_addr()
    }

    /// Treats the next byte as a request's first, which may be written only before `admit`.
    pub(crate) fn arm(&mut self, admit: Moment) {
        if self.state != GuardState::Refused {
            self.state = GuardState::Armed(admit);
        }
    }

    /// Whether the kernel has taken a byte since [`Self::arm`].
    pub(crate) fn has_sent(&self) -> bool {
        self.state == GuardState::Sent
    }

    /// Called before each write. The clock is read last, just before the first byte goes out.
    fn admit_write(&mut self) -> io::Result<()> {
        let refusal = match self.state {
            GuardState::Armed(_) if !is_standing(&self.socket, self.may_have_spoken) => {
                io::ErrorKind::ConnectionReset
            }
            GuardState::Armed(admit) if self.clock.moment() >= admit => io::ErrorKind::TimedOut,
            GuardState::Open | GuardState::Armed(_) | GuardState::Sent => return Ok(()),
            GuardState::Refused => io::ErrorKind::ConnectionAborted,
        };
        self.state = GuardState::Refused;
        Err(refusal.into())
    }

    /// Called after each write. After an error or with a full buffer, the kernel has taken no byte.
    fn note_write(&mut self, result: &Poll<io::Result<usize>>) {
        if let (GuardState::Armed(_), Poll::Ready(Ok(1..))) = (self.state, result) {
            self.state = GuardState::Sent;
            self.may_have_spoken = false;
        }
    }
}

/// Asks the kernel whether the server has neither closed the connection nor sent unsolicited data.
/// Nothing reads an idle connection. A request written to it would otherwise be lost but count as
/// possibly run, or would take the server's earlier data for its response.
fn is_standing(socket: &TcpStream, may_have_spoken: bool) -> bool {
    // tokio's sockets do not block.
    match SockRef::from(socket).peek(&mut [MaybeUninit::uninit()]) {
        Ok(0) => false,
        Ok(_) => may_have_spoken,
        Err(error) => {
            matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
        }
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
        self.note_write(&result);
        result
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.admit_write()?;
        let result = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.note_write(&result);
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
