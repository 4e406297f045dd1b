//! Answers the name lookups of a stdio server. No query leaves the node: an allowed name gets a
//! placeholder address, which tells the relay later which host a connection is for.

use std::net::Ipv4Addr;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use super::hosts::LOCALHOST;

/// The first placeholder. It must look public, because servers that fetch URLs refuse private
/// addresses. It exists only inside the server's network namespace.
const FIRST_PLACEHOLDER: Ipv4Addr = Ipv4Addr::new(11, 255, 0, 1);
/// The most names that one process can resolve.
const NAMES_MAX: usize = 4096;
const TTL_SECONDS: u32 = 60;

/// The names that have a placeholder, in its order.
#[derive(Debug, Default)]
pub(super) struct Placeholders(Vec<String>);

impl Placeholders {
    /// `None` if there are too many names.
    pub(super) fn address_of(&mut self, name: &str) -> Option<Ipv4Addr> {
        let known = self.0.iter().position(|known| known == name);
        let index = known.or_else(|| {
            let index = Some(self.0.len()).filter(|count| *count < NAMES_MAX)?;
            self.0.push(name.to_owned());
            Some(index)
        })?;
        Some((FIRST_PLACEHOLDER.to_bits() + u32::try_from(index).ok()?).into())
    }

    /// The host that the server means by an address.
    pub(super) fn host_at(&self, address: Ipv4Addr) -> String {
        let index = address.to_bits().checked_sub(FIRST_PLACEHOLDER.to_bits());
        match index.and_then(|index| self.0.get(usize::try_from(index).ok()?)) {
            Some(name) => name.clone(),
            None if address == Ipv4Addr::LOCALHOST => LOCALHOST.to_owned(),
            None => address.to_string(),
        }
    }
}

/// The response to a query, or `None` if it is malformed. `resolve` gets the name in lower case.
pub(super) fn respond(
    query: &[u8],
    resolve: impl FnOnce(&str) -> Option<Ipv4Addr>,
) -> Option<Vec<u8>> {
    let query = Packet::parse(query).ok()?;
    let [question] = query.questions.as_slice() else {
        return None;
    };
    let mut response = Packet::new_reply(query.id());
    response.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
    response.questions.push(question.clone());
    let labels = Vec::from_iter(question.qname.as_bytes()).join(&b'.');
    let name = String::from_utf8_lossy(&labels).to_ascii_lowercase();
    // A reverse lookup is no attempt to reach a host.
    let is_reverse = question.qtype == QTYPE::TYPE(TYPE::PTR);
    match (!is_reverse).then(|| resolve(&name)).flatten() {
        Some(address) if question.qtype == QTYPE::TYPE(TYPE::A) => {
            let name = question.qname.clone();
            let data = RData::A(address.into());
            let record = ResourceRecord::new(name, CLASS::IN, TTL_SECONDS, data);
            response.answers.push(record);
        }
        Some(_) => {}
        None => *response.rcode_mut() = RCODE::NameError,
    }
    response.build_bytes_vec().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    const QUERY: &[u8] = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x03API\x07example\0\0\x01\0\x01";

    #[test]
    fn an_allowed_name_gets_a_placeholder_that_leads_back_to_it() {
        let mut names = Placeholders::default();
        let response = respond(QUERY, |name| names.address_of(name)).unwrap();
        assert_eq!(response[..8], *b"\x12\x34\x81\x80\0\x01\0\x01");
        assert_eq!(response.last_chunk(), Some(&FIRST_PLACEHOLDER.octets()));
        assert_eq!(names.host_at(FIRST_PLACEHOLDER), "api.example");
        assert_eq!(names.host_at([11, 255, 0, 2].into()), "11.255.0.2");
        let denied = respond(QUERY, |_| None).unwrap();
        assert_eq!(denied[..8], *b"\x12\x34\x81\x83\0\x01\0\0");
    }

    proptest! {
        #[test]
        fn a_damaged_query_gets_no_response_or_one_with_its_id(
            changes in proptest::collection::vec((0..QUERY.len(), any::<u8>()), 0..6),
            length in 0..=QUERY.len(),
            rest in any::<Vec<u8>>(),
        ) {
            let mut query = QUERY.to_vec();
            for (at, byte) in changes {
                query[at] = byte;
            }
            query.truncate(length.max(12));
            query.extend(rest);
            if let Some(response) = respond(&query, |_| Some(Ipv4Addr::LOCALHOST)) {
                assert_eq!(response[..2], query[..2]);
            }
        }
    }
}
