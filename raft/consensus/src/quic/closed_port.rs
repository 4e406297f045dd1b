//! Asks a peer's host whether the peer's UDP port is closed.
//!
//! The host responds to a datagram for a closed port with an ICMP error. QUIC ignores those, and
//! only a connected socket receives them, so the question is sent from a socket of its own.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

use super::limits::DIAL_ADDRESSES_LIMIT;

/// An open port sends no response, so this time always passes if the peer is alive.
const REPORTED_WITHIN: Duration = Duration::from_millis(100);

/// Whether all addresses of the name are reported as closed.
pub(super) async fn is_closed(address: &str) -> bool {
    let asked = async {
        let addresses = lookup_host(address).await.ok()?.take(DIAL_ADDRESSES_LIMIT);
        let closed = join_all(addresses.map(is_refused)).await;
        Some(!closed.is_empty() && closed.iter().all(|closed| *closed))
    };
    timeout(REPORTED_WITHIN, asked).await == Ok(Some(true))
}

async fn is_refused(address: SocketAddr) -> bool {
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let asked = async {
        let socket = UdpSocket::bind(any).await?;
        socket.connect(address).await?;
        // Too short for a QUIC packet, so a live peer discards it.
        socket.send(&[0]).await?;
        socket.recv(&mut [0]).await
    };
    let asked: io::Result<usize> = asked.await;
    asked.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_port_is_not_closed_until_its_socket_is() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        assert!(!is_closed(&address).await);
        drop(socket);
        assert!(is_closed(&address).await);
        assert!(!is_closed("an address without a port").await);
    }
}
