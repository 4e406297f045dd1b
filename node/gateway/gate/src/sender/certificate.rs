//! The identity in a client certificate, and how a binding names it.

use serde::{Deserialize, Serialize};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode as _;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;

use tollbook_state::Micros;

const SPIFFE: &str = "spiffe://";

/// A client certificate that the TLS handshake has verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientCertificate {
    /// As in RFC 4514.
    subject: String,
    spiffe_id: Option<String>,
    /// Seconds since the Unix epoch.
    not_after: u64,
}

impl ClientCertificate {
    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        let certificate = CertificateInner::<Raw>::from_der(der).ok()?;
        let signed = certificate.tbs_certificate();
        let names = signed.get_extension::<SubjectAltName>().ok().flatten();
        let mut uris = names.iter().flat_map(|(_, all)| &all.0).filter_map(|name| {
            let GeneralName::UniformResourceIdentifier(uri) = name else {
                return None;
            };
            Some(uri.as_str())
        });
        // The SPIFFE standard forbids a second URI.
        let only = match (uris.next(), uris.next()) {
            (Some(only), None) => Some(only),
            _ => None,
        };
        Some(Self {
            subject: signed.subject().to_string(),
            spiffe_id: only.filter(|uri| uri.starts_with(SPIFFE)).map(str::to_owned),
            not_after: signed.validity().not_after.to_unix_duration().as_secs(),
        })
    }

    /// The first time at which it is no longer valid.
    pub(super) const fn expiry(&self) -> Micros {
        Micros(self.not_after.saturating_add(1).saturating_mul(1_000_000))
    }

    pub(super) const fn has_expired(&self, now: Micros) -> bool {
        now.0 >= self.expiry().0
    }

    /// Whether the certificate has this identity, in the form from [`canonical_identity`].
    pub(super) fn is(&self, identity: &str) -> bool {
        self.spiffe_id.as_deref() == Some(identity) || self.subject == identity
    }

    /// The identity to record: the one that its grant is bound to, or else the most specific.
    pub(super) fn name(&self, bound: Option<&str>) -> &str {
        let spiffe_id = self.spiffe_id.as_deref();
        match spiffe_id {
            Some(spiffe_id) if bound != Some(&self.subject) => spiffe_id,
            _ => &self.subject,
        }
    }
}

/// A SPIFFE ID, or a subject in the form in which certificates are compared with it. None if the
/// text is neither. Spaces around `,` and `=`, and the `subject=` that OpenSSL prints, are ignored.
#[must_use]
pub fn canonical_identity(text: &str) -> Option<String> {
    let text = text.trim();
    if let Some(rest) = text.strip_prefix(SPIFFE) {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-/".contains(c);
        let is_valid = rest.chars().all(is_allowed) && rest.split('/').all(|it| !it.is_empty());
        return is_valid.then(|| text.to_owned());
    }
    let mut is_escaped = false;
    let parts = text.strip_prefix("subject=").unwrap_or(text).split(|c| {
        let is_separator = c == ',' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_separator
    });
    let mut parts = Vec::from_iter(parts);
    // Without `-nameopt RFC2253`, OpenSSL prints the parts in reverse order, with spaces.
    if text.starts_with("subject=") && parts.get(1).is_some_and(|part| part.starts_with(' ')) {
        parts.reverse();
    }
    let parts = parts.into_iter().map(|part| {
        let (kind, value) = part.split_once('=')?;
        let value = if value.ends_with("\\ ") { value.trim_start() } else { value.trim() };
        (!value.is_empty()).then(|| format!("{}={value}", kind.trim()))
    });
    let plain = parts.collect::<Option<Vec<_>>>()?.join(",");
    Some(plain.parse::<Name>().ok()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_parsed_as_users_paste_it() {
        for (text, wanted) in [
            ("subject=CN=ci-bot,O=Acme\n", Some("CN=ci-bot,O=Acme")),
            ("subject=O = Acme, CN = ci-bot", Some("CN=ci-bot,O=Acme")),
            ("subject=O=Acme, CN=ci-bot", Some("CN=ci-bot,O=Acme")),
            ("cn = ci-bot, o = Acme Ltd", Some("CN=ci-bot,O=Acme Ltd")),
            (r"CN=a\, O=b,O=Z\C3\BCrich", Some(r"CN=a\, O=b,O=Zürich")),
            ("spiffe://acme.example/ci", Some("spiffe://acme.example/ci")),
            ("spiffe://acme.example/*", None),
            ("spiffe://", None),
            ("/O=Acme/CN=ci-bot", None),
            ("ci-bot", None),
            ("CN=", None),
            ("", None),
        ] {
            assert_eq!(canonical_identity(text).as_deref(), wanted, "{text}");
        }
    }
}
