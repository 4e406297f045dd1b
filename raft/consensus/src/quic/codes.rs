//! QUIC close codes for streams and connections, and their error messages.

use quinn::{ConnectionError, ReadError, VarInt, WriteError};

use super::limits::REASON_CHARS_LIMIT;

/// Why a stream or connection was closed. Numeric values are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuicCloseCode {
    /// Normal completion.
    Done,
    /// The node is stopping.
    Closing,
    /// The peer presented no certificate.
    NoCertificate,
    /// A certificate that names no node of this cluster.
    ForeignCertificate,
    /// The certificate expired after the handshake, or its CA is no longer trusted.
    LapsedCertificate,
    /// The protocol is wrong, or a certificate was presented where none is expected.
    WrongProtocol,
    /// A limit is reached.
    Busy,
    /// A newer connection from the same node replaced this one.
    Replaced,
    /// Nothing was received while a response was due.
    Silent,
    /// A message exceeds the size limit for its urgency.
    TooLong,
    /// The stream's bytes are not valid in this protocol.
    Malformed,
    /// The stream's reader or writer was dropped.
    Gone,
}

impl QuicCloseCode {
    const ALL: [Self; 12] = [
        Self::Done,
        Self::Closing,
        Self::NoCertificate,
        Self::ForeignCertificate,
        Self::LapsedCertificate,
        Self::WrongProtocol,
        Self::Busy,
        Self::Replaced,
        Self::Silent,
        Self::TooLong,
        Self::Malformed,
        Self::Gone,
    ];

    pub(super) const fn wire(self) -> VarInt {
        VarInt::from_u32(match self {
            Self::Done => 0,
            Self::Closing => 1,
            Self::NoCertificate => 2,
            Self::ForeignCertificate => 3,
            Self::LapsedCertificate => 4,
            Self::WrongProtocol => 5,
            Self::Busy => 6,
            Self::Replaced => 7,
            Self::Silent => 8,
            Self::TooLong => 9,
            Self::Malformed => 10,
            Self::Gone => 11,
        })
    }

    fn read(wire: VarInt) -> Option<Self> {
        Self::ALL.into_iter().find(|code| code.wire() == wire)
    }

    /// Whether this code guarantees that the peer did not process the stream's message.
    fn undelivered(self) -> bool {
        match self {
            Self::Busy | Self::TooLong | Self::Malformed => true,
            Self::Done
            | Self::Closing
            | Self::NoCertificate
            | Self::ForeignCertificate
            | Self::LapsedCertificate
            | Self::WrongProtocol
            | Self::Replaced
            | Self::Silent
            | Self::Gone => false,
        }
    }

    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Done => "it closed the connection",
            Self::Closing => "it is stopping",
            Self::NoCertificate => "it requires a certificate, and none was presented",
            Self::ForeignCertificate => {
                "it reports that this node's certificate is not for a node of its cluster"
            }
            Self::LapsedCertificate => {
                "it reports that this node's certificate has expired or is from an untrusted CA"
            }
            Self::WrongProtocol => "it reports that this node uses the wrong protocol",
            Self::Busy => "it has reached a limit",
            Self::Replaced => "it has a newer connection from this node",
            Self::Silent => "it timed out waiting for this node",
            Self::TooLong => "the message exceeds its size limit",
            Self::Malformed => "it cannot decode this node's message",
            Self::Gone => "it closed the stream",
        }
    }
}

/// Why a stream ended while it was in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StreamLost {
    /// The peer reports that it did not process the message.
    pub(super) undelivered: bool,
    pub(super) reason: String,
}

impl StreamLost {
    pub(super) fn new(reason: &str) -> Self {
        Self { undelivered: false, reason: reason.to_owned() }
    }

    fn code(code: VarInt) -> Self {
        let known = QuicCloseCode::read(code);
        Self {
            undelivered: known.is_some_and(QuicCloseCode::undelivered),
            reason: known.map_or_else(|| unknown(code), |code| code.text().to_owned()),
        }
    }
}

impl From<ConnectionError> for StreamLost {
    fn from(error: ConnectionError) -> Self {
        Self::new(&reason(&error))
    }
}

impl From<ReadError> for StreamLost {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Reset(code) => Self::code(code),
            ReadError::ConnectionLost(error) => error.into(),
            ReadError::ClosedStream
            | ReadError::IllegalOrderedRead
            | ReadError::ZeroRttRejected => Self::new("the stream has ended"),
        }
    }
}

impl From<WriteError> for StreamLost {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Stopped(code) => Self::code(code),
            WriteError::ConnectionLost(error) => error.into(),
            WriteError::ClosedStream | WriteError::ZeroRttRejected => {
                Self::new("the stream has ended")
            }
        }
    }
}

/// Describes why a connection failed or closed, from this node's perspective. Only numeric codes
/// from the peer are shown, because its text is untrusted.
pub(super) fn reason(error: &ConnectionError) -> String {
    match error {
        ConnectionError::VersionMismatch => "it uses a different QUIC version".to_owned(),
        ConnectionError::TransportError(error) => {
            let ours: String = error.reason.chars().take(REASON_CHARS_LIMIT).collect();
            match alert(error.code.into()) {
                Some(_) => format!("this node rejected its certificate or handshake: {ours}"),
                None => format!("it violated the protocol: {ours}"),
            }
        }
        ConnectionError::ConnectionClosed(close) => match alert(close.error_code.into()) {
            Some(alert) => refused(alert),
            None => format!("its QUIC transport closed the connection: {}", close.error_code),
        },
        ConnectionError::ApplicationClosed(close) => QuicCloseCode::read(close.error_code)
            .map_or_else(|| unknown(close.error_code), |code| code.text().to_owned()),
        ConnectionError::Reset => "it has restarted".to_owned(),
        ConnectionError::TimedOut => "it is not responding".to_owned(),
        ConnectionError::LocallyClosed => "this node closed the connection".to_owned(),
        ConnectionError::CidsExhausted => "no connection IDs are left".to_owned(),
    }
}

fn unknown(code: VarInt) -> String {
    format!("it sent the unknown error code {code}")
}

/// The TLS alert in a QUIC error code, if it is a handshake error.
fn alert(code: u64) -> Option<u8> {
    u8::try_from(code.checked_sub(0x100)?).ok()
}

/// Describes a TLS alert. The numbers are from RFC 8446.
fn refused(alert: u8) -> String {
    let why = match alert {
        42 => "it is not trusted",
        45 => "it has expired",
        48 => "the peer does not trust its CA",
        116 => "none was presented",
        120 => return "it does not support this protocol".to_owned(),
        _ => return format!("it rejected the handshake: TLS alert {alert}"),
    };
    format!("it rejected this node's certificate: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_codes_round_trip() {
        for (at, code) in (0_u32..).zip(QuicCloseCode::ALL) {
            assert_eq!(code.wire(), VarInt::from_u32(at));
            assert_eq!(QuicCloseCode::read(code.wire()), Some(code));
        }
        assert_eq!(QuicCloseCode::read(VarInt::from_u32(12)), None);
    }

    #[test]
    fn tls_alerts_are_distinguished_from_other_errors() {
        assert_eq!(alert(0x100 + 45), Some(45));
        assert_eq!(alert(0xff), None);
        assert_eq!(alert(0x200), None);
    }
}
