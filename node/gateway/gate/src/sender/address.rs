//! Finds a client's address behind trusted proxies.

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;
use ipnet::IpNet;

/// Reads a network such as `10.0.0.0/8`, or a single address. None for `10.0.0.1/8`, which may mean
/// either.
#[must_use]
pub fn parse_network(text: &str) -> Option<IpNet> {
    let single = || Some(IpNet::from(text.trim().parse::<IpAddr>().ok()?));
    let network = text.trim().parse::<IpNet>().ok().or_else(single)?;
    // Addresses such as `::ffff:10.0.0.1` are compared as IPv4.
    let address = network.addr().to_canonical();
    let host_bits = network.max_prefix_len() - network.prefix_len();
    let length = IpNet::from(address).max_prefix_len().checked_sub(host_bits)?;
    IpNet::new(address, length).ok().filter(|network| network.trunc() == *network)
}

/// The last address that is no trusted proxy's, going back from the connection through
/// `X-Forwarded-For`. All entries before that one are the client's own claims. None if a trusted
/// proxy wrote something that is no address.
pub(crate) fn client_address(
    peer: IpAddr,
    headers: &HeaderMap,
    proxies: &[IpNet],
) -> Option<IpAddr> {
    let is_proxy = |address: &IpAddr| proxies.iter().any(|proxy| proxy.contains(address));
    let mut address = peer.to_canonical();
    if !is_proxy(&address) {
        return Some(address);
    }
    let lines = headers.get_all("x-forwarded-for").iter().rev();
    for entry in lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')) {
        let text = str::from_utf8(entry).ok()?.trim();
        // Some load balancers add the client's port.
        let with_port = || Some(text.parse::<SocketAddr>().ok()?.ip());
        address = text.parse().ok().or_else(with_port)?.to_canonical();
        if !is_proxy(&address) {
            break;
        }
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_never_wider_than_it_looks() {
        for (text, wanted) in [
            (" 10.0.0.0/8", Some("10.0.0.0/8")),
            ("::ffff:10.0.0.1", Some("10.0.0.1/32")),
            ("::ffff:10.0.0.0/104", Some("10.0.0.0/8")),
            ("::ffff:10.0.0.0/8", None),
            ("127.0.0.1/0", None),
        ] {
            let found = parse_network(text).map(|network| network.to_string());
            assert_eq!(found.as_deref(), wanted, "{text}");
        }
    }

    #[test]
    fn only_what_trusted_proxies_wrote_counts() {
        let proxies = ["10.0.0.0/8", "2001:db8::1"].map(|text| parse_network(text).unwrap());
        for (peer, lines, wanted) in [
            ("192.0.2.1", &["198.51.100.1"][..], Some("192.0.2.1")),
            ("10.0.0.1", &[], Some("10.0.0.1")),
            ("::ffff:10.0.0.1", &["192.0.2.1"], Some("192.0.2.1")),
            ("10.0.0.1", &["198.51.100.1, 192.0.2.1"], Some("192.0.2.1")),
            ("10.0.0.1", &["198.51.100.1", "192.0.2.1,10.0.0.2"], Some("192.0.2.1")),
            ("10.0.0.1", &["forged, 192.0.2.1:4711"], Some("192.0.2.1")),
            ("2001:db8::1", &["[2001:db8::2]:80"], Some("2001:db8::2")),
            ("10.0.0.1", &["192.0.2.1, unknown"], None),
            ("10.0.0.1", &[""], None),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append("x-forwarded-for", line.parse().unwrap());
            }
            let found = client_address(peer.parse().unwrap(), &headers, &proxies);
            assert_eq!(found.map(|it| it.to_string()).as_deref(), wanted, "{lines:?}");
        }
    }
}
