//! Opens one connection: DNS lookup, address check, TCP, TLS. There is only one lookup, so the
//! address that was checked is the address that is dialled.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use base64ct::{Base64, Encoding as _};
use ipnet::IpNet;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::Host;
use zeroize::Zeroizing;

use tollbook_base::clock::{Clock, Moment};

use super::send_guard::{GuardedSocket, UpstreamSocket};
use super::target::Origin;
use super::{ConnectFailure, ProxyCredentials};
use crate::tls::PrivateCa;

/// The most addresses of one host name that are tried.
const ADDRESSES_MAX: usize = 8;
/// The size limit for the headers of a proxy's response.
const PROXY_HEAD_BYTES_MAX: usize = 8 << 10;

/// The restrictions and proxy settings for outgoing connections.
#[derive(Clone, Debug, Default)]
pub struct ConnectRules {
    /// The ports that this process listens on. A server there would be the gateway itself.
    pub own_ports: Vec<u16>,
    /// The HTTP proxy for all connections that leave this machine, as `HOST:PORT`.
    pub proxy: Option<String>,
    /// Where the proxy's `NAME:PASSWORD` is. It is read for each connection, so it can be rotated.
    pub proxy_credentials: Option<Arc<dyn ProxyCredentials>>,
}

/// Connects by `deadline`.
pub(crate) async fn connect(
    origin: &Origin,
    config: &Arc<ClientConfig>,
    ways: &ConnectRules,
    clock: Clock,
    deadline: Moment,
) -> Result<Box<dyn UpstreamSocket>, Late<ConnectFailure>> {
    let work = async {
        let socket = match &ways.proxy {
            Some(proxy) if !origin.is_loopback() => Box::pin(through(proxy, ways, origin)).await?,
            Some(_) | None => {
                let addresses = addresses(origin).await?;
                dial(&addresses, clock, deadline).await?
            }
        };
        if socket.peer_addr().is_ok_and(|peer| is_own(peer, &ways.own_ports)) {
            return Err(ConnectFailure::Ourselves);
        }
        // Requests are small and wait for their responses, so disable Nagle's algorithm.
        socket.set_nodelay(true).map_err(ConnectFailure::Unreachable)?;
        let gated = GuardedSocket::new(socket, clock, origin.tls);
        if !origin.tls {
            return Ok(Box::new(gated) as Box<dyn UpstreamSocket>);
        }
        let config = origin.ca.as_ref().map_or(config, PrivateCa::config);
        let own = origin.identity.as_ref().map(|identity| identity.added_to(config));
        let connector = TlsConnector::from(own.unwrap_or_else(|| Arc::clone(config)));
        let stream = connector.connect(server_name(origin)?, gated).await;
        Ok(Box::new(stream.map_err(ConnectFailure::Tls)?))
    };
    match clock.within(deadline, work).await {
        Ok(Ok(wire)) => Ok(wire),
        Ok(Err(failure)) => Err(Late::No(failure)),
        Err(_passed) => Err(Late::Yes),
    }
}

/// Connects to a host on behalf of a stdio server. Its address must be public, or in `networks`.
pub(crate) async fn tunnel(
    (host, port): (&str, u16),
    networks: &[IpNet],
    ways: &ConnectRules,
    clock: Clock,
    deadline: Moment,
) -> Result<TcpStream, ConnectFailure> {
    let origin = Origin {
        host: Host::parse(host).map_err(|_invalid| ConnectFailure::NoAddress)?,
        port,
        tls: false,
        networks: networks.to_vec(),
        public: true,
        ca: None,
        identity: None,
    };
    let is_outside = |found: &[SocketAddr]| found.iter().all(|it| is_public(it.ip()));
    let socket = match (addresses(&origin).await, &ways.proxy) {
        (Ok(found), _) if found.iter().any(|it| is_own(*it, &ways.own_ports)) => {
            return Err(ConnectFailure::Ourselves);
        }
        (Ok(found), Some(proxy)) if is_outside(&found) => through(proxy, ways, &origin).await?,
        // Behind a proxy, a machine often cannot resolve outside names.
        (Err(ConnectFailure::Unresolved(_)), Some(proxy)) => through(proxy, ways, &origin).await?,
        (found, _) => dial(&found?, clock, deadline).await?,
    };
    socket.set_nodelay(true).map_err(ConnectFailure::Unreachable)?;
    Ok(socket)
}

/// Distinguishes a timeout from other failures. Only the caller knows which deadline passed.
pub(crate) enum Late<E> {
    No(E),
    Yes,
}

async fn addresses(origin: &Origin) -> Result<Vec<SocketAddr>, ConnectFailure> {
    let found: Vec<SocketAddr> = match &origin.host {
        Host::Ipv4(address) => vec![SocketAddr::from((*address, origin.port))],
        Host::Ipv6(address) => vec![SocketAddr::from((*address, origin.port))],
        Host::Domain(name) => {
            let found = tokio::net::lookup_host((name.as_str(), origin.port)).await;
            found.map_err(ConnectFailure::Unresolved)?.take(ADDRESSES_MAX).collect()
        }
    };
    // One forbidden address rejects the whole name, because its DNS cannot be trusted.
    let is_outside = |address: &&SocketAddr| !may_have(origin, address.ip());
    match found.iter().find(is_outside) {
        Some(address) => Err(ConnectFailure::AddressForbidden { address: address.ip() }),
        None => Ok(found),
    }
}

/// Whether this is a listener of this process.
fn is_own(address: SocketAddr, own_ports: &[u16]) -> bool {
    // Only an address of this machine can be the source of a route. No packet is sent.
    let is_local = || {
        let socket = UdpSocket::bind((address.ip().to_canonical(), 0));
        socket.and_then(|it| it.connect((address.ip().to_canonical(), address.port()))).is_ok()
    };
    own_ports.contains(&address.port()) && is_local()
}

/// A connection through the proxy, which looks the name up (RFC 9110, section 9.3.6).
async fn through(
    proxy: &str,
    ways: &ConnectRules,
    origin: &Origin,
) -> Result<TcpStream, ConnectFailure> {
    let literal = match &origin.host {
        Host::Domain(_) => None,
        Host::Ipv4(address) => Some(IpAddr::V4(*address)),
        Host::Ipv6(address) => Some(IpAddr::V6(*address)),
    };
    // The proxy resolves host names, so their addresses cannot be checked here.
    match literal {
        Some(address) if may_have(origin, address) => {}
        None if origin.public || origin.networks.is_empty() => {}
        Some(_) | None => return Err(ConnectFailure::Unplaced),
    }
    let authorization = proxy_authorization(ways).await?;
    let failed = ConnectFailure::Unreachable;
    let mut socket = TcpStream::connect(proxy).await.map_err(failed)?;
    let to = format!("{}:{}", origin.host, origin.port);
    let request =
        Zeroizing::new(format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n{}\r\n", *authorization));
    socket.write_all(request.as_bytes()).await.map_err(failed)?;
    // Read byte by byte, because everything after the headers comes from the server.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() >= PROXY_HEAD_BYTES_MAX {
            return Err(ConnectFailure::Proxy { status: 0 });
        }
        head.push(socket.read_u8().await.map_err(failed)?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    match status.unwrap_or(0) {
        200..=299 => Ok(socket),
        407 => Err(ConnectFailure::ProxyCredentials(None)),
        status => Err(ConnectFailure::Proxy { status }),
    }
}

/// The header line for the proxy (RFC 7617), or nothing. Only a `CONNECT` has it, so no server
/// sees it.
async fn proxy_authorization(ways: &ConnectRules) -> Result<Zeroizing<String>, ConnectFailure> {
    let Some(credentials) = &ways.proxy_credentials else {
        return Ok(Zeroizing::default());
    };
    let value = credentials.read().await?;
    let encoded = Zeroizing::new(Base64::encode_string(value.as_bytes()));
    Ok(format!("Proxy-Authorization: Basic {}\r\n", *encoded).into())
}

/// Tries each address in turn, each with its share of the remaining time, so that one unresponsive
/// address does not use up the time of the others.
async fn dial(
    addresses: &[SocketAddr],
    clock: Clock,
    deadline: Moment,
) -> Result<TcpStream, ConnectFailure> {
    let mut failure = ConnectFailure::NoAddress;
    for (address, remaining) in addresses.iter().zip((1..=addresses.len()).rev()) {
        let now = clock.moment();
        let shares = u32::try_from(remaining).unwrap_or(u32::MAX);
        let share = deadline.left(now).checked_div(shares).unwrap_or_default();
        let attempt = TcpStream::connect(address);
        let attempt = match remaining {
            // The last address gets all the remaining time. The caller enforces that deadline.
            1 => Ok(attempt.await),
            _ => clock.within(now.after(share), attempt).await,
        };
        match attempt {
            Ok(Ok(socket)) => return Ok(socket),
            Ok(Err(error)) => failure = ConnectFailure::Unreachable(error),
            Err(_passed) => {
                failure = ConnectFailure::Unreachable(io::ErrorKind::TimedOut.into());
            }
        }
    }
    Err(failure)
}

fn server_name(origin: &Origin) -> Result<ServerName<'static>, ConnectFailure> {
    match &origin.host {
        Host::Ipv4(address) => Ok(ServerName::from(IpAddr::V4(*address))),
        Host::Ipv6(address) => Ok(ServerName::from(IpAddr::V6(*address))),
        Host::Domain(name) => ServerName::try_from(name.clone()).map_err(|error| {
            ConnectFailure::Tls(io::Error::new(io::ErrorKind::InvalidInput, error))
        }),
    }
}

fn may_have(origin: &Origin, address: IpAddr) -> bool {
    match (origin.public, origin.networks.as_slice()) {
        (true, _) if is_public(address) => true,
        (true, []) => false,
        (_, networks) => is_allowed(address, networks),
    }
}

/// Whether an address is publicly routable, by IANA's special-purpose registries (RFC 6890).
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            let is_special = matches!(
                address.octets(),
                [0 | 127 | 224.., ..] | [100, 64..=127, ..] | [192, 0, 0, _] | [198, 18 | 19, ..]
            );
            !(is_special
                || address.is_private()
                || address.is_link_local()
                || address.is_documentation())
        }
        IpAddr::V6(address) => match (embedded_v4(address), address.segments()) {
            (Some(inside), _) => is_public(inside.into()),
            (None, [0x2001, 0..0x200 | 0xdb8, ..]) => false,
            (None, [first, ..]) => (0x2000..0x3fff).contains(&first),
        },
    }
}

fn is_allowed(address: IpAddr, networks: &[IpNet]) -> bool {
    let inside = |network: &IpNet| network.contains(&address.to_canonical());
    !is_forbidden(address) && (networks.is_empty() || networks.iter().any(inside))
}

/// Addresses that no server may have: they reach the machine's cloud metadata service, or many
/// machines at once. Private networks are allowed, because servers often run there.
fn is_forbidden(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_forbidden_v4(address),
        IpAddr::V6(address) => match embedded_v4(address) {
            Some(address) => is_forbidden_v4(address),
            None => {
                address.is_unspecified()
                    || address.is_multicast()
                    || address.is_unicast_link_local()
                    || address == Ipv6Addr::new(0xfd00, 0x0ec2, 0, 0, 0, 0, 0, 0x0254)
            }
        },
    }
}

fn is_forbidden_v4(address: Ipv4Addr) -> bool {
    address.is_unspecified()
        || address.is_multicast()
        || address.is_link_local()
        || address.is_broadcast()
}

/// The IPv4 address inside an IPv4-mapped, 6to4 or NAT64 one.
fn embedded_v4(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let from = |high: u16, low: u16| Ipv4Addr::from((u32::from(high) << 16) | u32::from(low));
    match address.segments() {
        [0, 0, 0, 0, 0, 0xffff, high, low] => Some(from(high, low)),
        [0x0064, 0xff9b, 0, 0, 0, 0, high, low] => Some(from(high, low)),
        [0x2002, high, low, _, _, _, _, _] => Some(from(high, low)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_untrusted_address_must_be_public_or_in_a_named_network() {
        let target = crate::Target::parse("https://issuer.example/").unwrap();
        let none = target.public_or_within(Vec::new());
        let named = target.public_or_within(vec!["10.0.0.0/8".parse().unwrap()]);
        for (addresses, wanted) in [
            ("8.8.8.8 100.128.0.1 172.32.0.1 2600::1 ::ffff:8.8.8.8", [true, true]),
            ("10.1.2.3 ::ffff:10.1.2.3", [false, true]),
            ("127.0.0.1 0.1.2.3 100.64.0.1 169.254.1.1 172.16.0.1 192.168.1.1", [false, false]),
            (
                "::1 ::127.0.0.1 fd00::1 fe80::1 2001::1 2002:7f00:1:: 64:ff9b::c0a8:1",
                [false, false],
            ),
        ] {
            for address in addresses.split(' ') {
                let found =
                    [&none, &named].map(|to| may_have(to.origin(), address.parse().unwrap()));
                assert_eq!(found, wanted, "{address}");
            }
        }
    }

    #[test]
    fn a_server_restricted_to_networks_is_rejected_elsewhere() {
        let networks = ["10.0.0.0/8", "2001:db8::/32"].map(|text| text.parse().expect(text));
        for (text, allowed) in [
            ("10.1.2.3", true),
            ("::ffff:10.1.2.3", true),
            ("2001:db8::1", true),
            ("11.0.0.1", false),
            ("127.0.0.1", false),
            ("2001:db9::1", false),
        ] {
            let address: IpAddr = text.parse().expect(text);
            assert_eq!(is_allowed(address, &networks), allowed, "{text}");
            assert!(is_allowed(address, &[]), "{text}");
        }
        let metadata = IpAddr::from([169, 254, 169, 254]);
        assert!(!is_allowed(metadata, &["0.0.0.0/0".parse().expect("a network")]));
    }

    #[test]
    fn metadata_and_multicast_are_forbidden_in_every_spelling() {
        let cases = [
            ("169.254.169.254", true),
            ("::ffff:169.254.169.254", true),
            ("64:ff9b::a9fe:a9fe", true),
            ("2002:a9fe:a9fe::1", true),
            ("fd00:ec2::254", true),
            ("fe80::1", true),
            ("0.0.0.0", true),
            ("::", true),
            ("255.255.255.255", true),
            ("224.0.0.1", true),
            ("ff02::1", true),
            ("127.0.0.1", false),
            ("::1", false),
            ("10.0.0.7", false),
            ("192.168.1.1", false),
            ("fd00::1", false),
            ("93.184.216.34", false),
            ("::ffff:10.0.0.7", false),
        ];
        for (text, forbidden) in cases {
            let address: IpAddr = text.parse().expect(text);
            assert_eq!(is_forbidden(address), forbidden, "{text}");
        }
    }
}
