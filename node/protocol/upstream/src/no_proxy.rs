//! The entries of `upstream.no_proxy`: destinations that are reached without the proxy.

use std::net::IpAddr;

use ipnet::IpNet;
use url::Host;

use crate::target::Origin;

/// The destinations that bypass the proxy.
#[derive(Clone, Debug, Default)]
pub struct NoProxy {
    /// Each includes its subdomains.
    domains: Vec<String>,
    networks: Vec<IpNet>,
}

impl NoProxy {
    /// Reads domains, addresses and networks. `None` if an entry is none of those.
    pub fn parse(entries: &[impl AsRef<str>]) -> Option<Self> {
        let mut parsed = Self::default();
        for entry in entries.iter().map(AsRef::as_ref) {
            let address = entry.parse::<IpAddr>().map(IpNet::from);
            match address.or_else(|_| entry.parse()) {
                Ok(network) => parsed.networks.push(network),
                Err(_) => parsed.domains.push(parse_domain(entry)?),
            }
        }
        Some(parsed)
    }

    /// Decides without a lookup, so that no DNS answer can lead a connection around the proxy.
    pub(crate) fn covers(&self, origin: &Origin) -> bool {
        let is_listed = |inner: &IpNet| self.networks.iter().any(|outer| outer.contains(inner));
        match &origin.host {
            Host::Ipv4(address) => is_listed(&IpAddr::V4(*address).into()),
            Host::Ipv6(address) => is_listed(&address.to_canonical().into()),
            Host::Domain(name) => {
                let is_restricted = !origin.public && !origin.networks.is_empty();
                self.covers_name(name) || (is_restricted && origin.networks.iter().all(is_listed))
            }
        }
    }

    fn covers_name(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.');
        let mut prefixes = self.domains.iter().filter_map(|domain| name.strip_suffix(domain));
        prefixes.any(|prefix| prefix.is_empty() || prefix.ends_with('.'))
    }
}

/// Accepts the leading `.` or `*.` that other programs want in `NO_PROXY`.
fn parse_domain(entry: &str) -> Option<String> {
    let name = entry.strip_prefix("*.").unwrap_or(entry).trim_matches('.');
    let Ok(Host::Domain(name)) = Host::parse(name) else {
        return None;
    };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    name.bytes().all(is_plain).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Target;

    #[test]
    fn an_entry_covers_its_subdomains_or_its_addresses() {
        let entries = ["Bank.Example", "*.a.test", ".b.test", "10.0.0.0/8", "fd00::1"];
        let list = NoProxy::parse(&entries).unwrap();
        let target = |host| Target::parse(&format!("https://{host}/")).unwrap();
        for host in
            ["bank.example", "x.bank.example.", "x.a.test", "b.test", "10.1.2.3", "[fd00::1]"]
        {
            assert!(list.covers(target(host).origin()), "{host}");
        }
        for host in ["mybank.example", "bank.example.test", "192.0.2.1", "[fd00::2]"] {
            assert!(!list.covers(target(host).origin()), "{host}");
        }
        let other = target("other.test");
        let inside: IpNet = "10.1.0.0/16".parse().unwrap();
        let outside: IpNet = "192.0.2.0/24".parse().unwrap();
        assert!(list.covers(other.within(vec![inside]).origin()));
        assert!(!list.covers(other.within(vec![inside, outside]).origin()));
        assert!(!list.covers(other.public_or_within(vec![inside]).origin()));
    }

    #[test]
    fn anything_but_a_domain_or_a_network_is_rejected() {
        for entry in ["", ".", "*", "a.test:443", "https://a.test", "a,b", "10.0.0.0/33", "10.1"] {
            assert!(NoProxy::parse(&[entry]).is_none(), "{entry}");
        }
    }
}
