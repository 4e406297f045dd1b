//! The hosts that a stdio server may reach.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use url::Host;

use tollbook_commands::command::NetworkLimit;

/// The port of a host that is listed without one.
pub(in crate::stdio) const HTTPS: u16 = 443;
/// The ports that are relayed to any host while observing: SSH, the web and common databases.
const OBSERVED_PORTS: [u16; 9] = [22, 80, HTTPS, 1433, 3306, 5432, 6379, 9200, 27017];
/// The name of 127.0.0.1, however the server or its list writes it.
pub(super) const LOCALHOST: &str = "localhost";
/// The longest name in DNS.
pub(super) const NAME_BYTES_MAX: usize = 253;

/// A server's network limit, parsed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::stdio) struct HostList {
    hosts: Vec<ListedHost>,
    private_networks: Vec<IpNet>,
    /// Whether hosts that are not listed are reachable too.
    pub(in crate::stdio) observes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ListedHost {
    /// A name in lower case, a suffix that starts with a dot, or an IPv4 address.
    name: String,
    port: u16,
    /// Whether the host may have any address.
    may_be_private: bool,
}

/// Why a network limit is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostListError {
    /// Not a host.
    #[error(
        "`{}` is not a host; write a name such as `api.example.com`, `*.example.com` or \
         `db.example.com:5432`, without a scheme or path",
        found.escape_debug()
    )]
    Host { found: String },
    /// Not a network.
    #[error("`{}` is not a network; use CIDR notation, such as `10.0.0.0/8`", found.escape_debug())]
    Network { found: String },
}

impl HostList {
    pub(in crate::stdio) fn parse(limit: &NetworkLimit) -> Result<Self, HostListError> {
        let host = |found: &String| {
            let found = found.clone();
            ListedHost::parse(&found).ok_or(HostListError::Host { found })
        };
        let network = |found: &String| {
            let found = found.clone();
            found.parse().ok().ok_or(HostListError::Network { found })
        };
        let networks = limit.private_networks.iter().map(network);
        Ok(Self {
            hosts: limit.hosts.iter().map(host).collect::<Result<_, _>>()?,
            private_networks: networks.collect::<Result<_, _>>()?,
            observes: limit.observe,
        })
    }

    /// This list with an installer's registries, which are often a company's private mirrors.
    /// Those that are invalid are left out.
    pub(in crate::stdio) fn with(&self, registries: &[String]) -> Self {
        let mut list = self.clone();
        let registries = registries.iter().filter_map(|text| ListedHost::parse(text));
        list.hosts.extend(registries.map(|host| ListedHost { may_be_private: true, ..host }));
        list
    }

    /// The networks in which a host may have an address that is not public.
    pub(super) fn private_networks(&self, name: &str, port: u16) -> Vec<IpNet> {
        let is_it =
            |host: &ListedHost| host.may_be_private && host.name == name && host.port == port;
        if self.hosts.iter().any(is_it) {
            return vec![Ipv4Net::default().into(), Ipv6Net::default().into()];
        }
        self.private_networks.clone()
    }

    /// The TCP ports to relay.
    pub(in crate::stdio) fn ports(&self) -> BTreeSet<u16> {
        let observed = if self.observes { &OBSERVED_PORTS[..] } else { &[] };
        self.hosts.iter().map(|host| host.port).chain(observed.iter().copied()).collect()
    }

    /// Whether the server may reach a host, at this port or at any. `name` is in lower case.
    pub(super) fn allows(&self, name: &str, port: Option<u16>) -> bool {
        let is_address = name.parse::<Ipv4Addr>().is_ok();
        let covers = |host: &ListedHost| {
            let is_subdomain = host.name.starts_with('.') && name.ends_with(&host.name);
            (host.name == name || is_subdomain && !is_address)
                && port.is_none_or(|port| port == host.port)
        };
        is_name(name) && (self.observes || self.hosts.iter().any(covers))
    }
}

impl ListedHost {
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) => (host, port.parse().ok().filter(|port| *port != 0)?),
            None => (text, HTTPS),
        };
        let domain = host.strip_prefix("*.");
        let written = domain.unwrap_or(host);
        let name = match Host::parse(written.strip_suffix('.').unwrap_or(written)).ok()? {
            Host::Domain(name) if is_name(&name) && domain.is_none() => name,
            // A whole top-level domain would be no limit.
            Host::Domain(name) if is_name(&name) && name.contains('.') => format!(".{name}"),
            Host::Ipv4(_) if host == "127.0.0.1" => LOCALHOST.to_owned(),
            Host::Ipv4(address) if address.to_string() == host => address.to_string(),
            Host::Domain(_) | Host::Ipv4(_) | Host::Ipv6(_) => return None,
        };
        // No DNS can change what these mean.
        let may_be_private = name == LOCALHOST || name.parse::<Ipv4Addr>().is_ok();
        Some(Self { name, port, may_be_private })
    }
}

/// Whether every resolver and proxy reads this text as the same host.
fn is_name(name: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_name_byte);
    name.len() <= NAME_BYTES_MAX
        && name.split('.').all(is_label)
        && Host::parse(name).is_ok_and(|host| host.to_string() == name)
}

pub(super) fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-' || byte == b'_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(hosts: &str, observe: bool) -> Result<HostList, HostListError> {
        HostList::parse(&NetworkLimit {
            hosts: hosts.split(' ').map(str::to_owned).collect(),
            private_networks: Vec::new(),
            observe,
        })
    }

    #[test]
    fn only_listed_names_and_ports_are_allowed() {
        let hosts =
            "API.Example.com. *.cdn.example db:5432 10.1.2.3:80 127.0.0.1:80 bücher.example";
        let hosts = list(hosts, false).unwrap();
        assert_eq!(Vec::from_iter(hosts.ports()), [80, 443, 5432]);
        for (name, port, wanted) in [
            ("api.example.com", 443, true),
            ("api.example.com", 80, false),
            ("x.api.example.com", 443, false),
            ("api.example.com.other.example", 443, false),
            ("a.b.cdn.example", 443, true),
            ("cdn.example", 443, false),
            ("acdn.example", 443, false),
            (".cdn.example", 443, false),
            ("other.example\0.cdn.example", 443, false),
            ("other.example:1/.cdn.example", 443, false),
            ("db", 5432, true),
            ("10.1.2.3", 80, true),
            ("localhost", 80, true),
            ("10.1.2.4", 80, false),
            ("xn--bcher-kva.example", 443, true),
        ] {
            assert_eq!(hosts.allows(name, Some(port)), wanted, "{name}:{port}");
        }
    }

    #[test]
    fn an_address_in_disguise_is_no_name_even_while_observing() {
        let hosts = list("db:5432", true).unwrap();
        assert!(hosts.allows("other.example", Some(443)));
        for name in ["0x7f.1", "2130706433", "127.1", ""] {
            assert!(!hosts.allows(name, None), "{name}");
        }
    }

    #[test]
    fn anything_but_a_host_is_rejected() {
        let texts = "https://a.example a.example/x * *.com a.*.example a:0 a:99999 [::1] ::1 \
                     10.0.0.0/8 127.1 *.10.0.0.1 a..b a,b";
        for text in texts.split(' ').chain([""]) {
            let found = text.to_owned();
            assert_eq!(list(text, false), Err(HostListError::Host { found }));
        }
    }
}
