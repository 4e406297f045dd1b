//! What a request proves about its sender beyond its token: an address, a client certificate, and
//! the key of a proof of possession.

mod address;
mod certificate;
mod fault;

use std::net::IpAddr;
use std::sync::Arc;

use base64ct::{Base64, Encoding as _};
use http::{HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use tollbook_state::Micros;
use tollbook_state::command::{SenderBinding, SenderEvidence, UsedProof};

pub(crate) use self::address::client_address;
pub use self::address::parse_network;
pub(crate) use self::certificate::ClientCertificate;
pub use self::certificate::canonical_identity;
pub use self::fault::SenderFault;

/// Headers that describe the sender of a forwarded request. Trusted only on a peer's connection.
const PASSED_FROM: HeaderName = HeaderName::from_static("tollbook-passed-from");
const PASSED_KEYS: HeaderName = HeaderName::from_static("tollbook-passed-keys");

/// A proof of possession whose signature, time and target are valid. It may have been used before.
#[derive(Clone, Debug)]
pub struct VerifiedProof {
    /// The thumbprint of its key.
    pub key: String,
    /// The value that must be committed before the request proceeds, to prevent a replay.
    pub used: UsedProof,
}

/// The sender of one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestSender {
    /// `None` if a trusted proxy sent an address that cannot be parsed.
    pub(crate) address: Option<IpAddr>,
    /// None for most requests.
    keys: Option<Arc<ProvenKeys>>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ProvenKeys {
    certificate: Option<ClientCertificate>,
    dpop_key: Option<String>,
}

impl RequestSender {
    pub(crate) fn new(
        address: Option<IpAddr>,
        certificate: Option<&ClientCertificate>,
        dpop_key: Option<&str>,
    ) -> Self {
        let keys = (certificate.is_some() || dpop_key.is_some()).then(|| ProvenKeys {
            certificate: certificate.cloned(),
            dpop_key: dpop_key.map(str::to_owned),
        });
        let keys = keys.map(Arc::new);
        Self { address, keys }
    }

    /// Reads what [`Self::pass_on`] wrote at another node.
    pub(crate) fn passed(headers: &HeaderMap) -> Self {
        let text = |name| headers.get(name)?.to_str().ok();
        let keys = text(PASSED_KEYS).and_then(|text| Base64::decode_vec(text).ok());
        Self {
            address: text(PASSED_FROM).and_then(|text| text.parse().ok()),
            keys: keys.and_then(|json| serde_json::from_slice(&json).ok().map(Arc::new)),
        }
    }

    /// Writes the sender into a request for a peer, replacing any values that the client sent.
    pub(crate) fn pass_on(&self, headers: &mut HeaderMap) {
        let keys = self.keys.as_deref().and_then(|it| serde_json::to_vec(it).ok());
        for (name, text) in [
            (PASSED_FROM, self.address.map(|address| address.to_string())),
            (PASSED_KEYS, keys.map(|json| Base64::encode_string(&json))),
        ] {
            headers.remove(&name);
            headers.extend(text.and_then(|text| Some((name, HeaderValue::try_from(text).ok()?))));
        }
    }

    fn certificate(&self) -> Option<&ClientCertificate> {
        self.keys.as_ref()?.certificate.as_ref()
    }

    pub(crate) fn certificate_expiry(&self) -> Option<Micros> {
        self.certificate().map(ClientCertificate::expiry)
    }

    pub(crate) fn dpop_key(&self) -> Option<&str> {
        self.keys.as_ref()?.dpop_key.as_deref()
    }

    /// Checks the sender against a grant's binding. A connection can outlast its certificate.
    pub(crate) fn check(
        &self,
        binding: Option<&SenderBinding>,
        now: Micros,
    ) -> Result<(), SenderFault> {
        let certificate = self.certificate();
        if certificate.is_some_and(|it| it.has_expired(now)) {
            return Err(SenderFault::CertificateExpired);
        }
        let Some(binding) = binding else {
            return Ok(());
        };
        if let Some(wanted) = &binding.certificate
            && !certificate.ok_or(SenderFault::CertificateMissing)?.is(wanted)
        {
            return Err(SenderFault::CertificateMismatch);
        }
        let contains = |network: &String| {
            let both = network.parse::<IpNet>().ok().zip(self.address);
            both.is_some_and(|(network, address)| network.contains(&address))
        };
        if binding.networks.is_empty() || binding.networks.iter().any(contains) {
            Ok(())
        } else {
            Err(SenderFault::Network)
        }
    }

    /// What the audit log says about a sender that has passed [`Self::check`].
    pub(crate) fn evidence(&self, binding: Option<&SenderBinding>) -> SenderEvidence {
        let bound = binding.and_then(|binding| binding.certificate.as_deref());
        SenderEvidence {
            certificate: self.certificate().map(|it| it.name(bound).to_owned()),
            network: binding.is_some_and(|binding| !binding.networks.is_empty()),
            dpop_key: self.dpop_key().map(str::to_owned),
            receipt_key: None,
        }
    }
}
