//! Validators for string settings, each with the hint that is shown for an invalid value.

use tollbook_export::bucket::{AwsRole, split_bucket_url};
use tollbook_gate::sender::parse_network;
use tollbook_upstream::secret::{FixedHeader, Reference};
use tollbook_upstream::{NoProxy, Target};

use super::{Address, ArchiveSettings};

/// A validator for a string setting, and the description of its valid values.
#[derive(Debug)]
pub(super) struct TextValidator {
    pub(super) good: fn(&str) -> bool,
    pub(super) wanted: &'static str,
}

pub(super) const FILE: TextValidator = TextValidator {
    good: |text| text.starts_with('/'),
    wanted: "an absolute path, such as `/etc/tollbook/tls.crt`",
};
pub(super) const FOLDER: TextValidator = TextValidator {
    good: FILE.good,
    wanted: "the absolute path of a folder, such as `/var/log/tollbook`",
};
pub(super) const COLLECTOR: TextValidator = TextValidator {
    good: |text| Target::parse(text).is_ok() && !text.contains(['?', '{']),
    wanted: "the URL of an OTLP/HTTP collector without a query, such as `http://127.0.0.1:4318`",
};
pub(super) const COLLECTOR_HEADER: TextValidator = TextValidator {
    good: |text| {
        let is_shared =
            |one: &Reference| !matches!(one, Reference::Own(_) | Reference::Exchange(_));
        FixedHeader::parse(text).is_ok_and(|header| header.value().references().all(is_shared))
    },
    wanted: "headers whose values are references, such as \
             `[\"Authorization: Bearer {file:/etc/tollbook/otlp.token}\"]`",
};
pub(super) const BOOTSTRAP_NODE: TextValidator = TextValidator {
    good: |text| super::bootstrap::member(text).is_some(),
    wanted: "a list of NAME=HOST:PORT, such as `[\"node-1=10.0.0.1:7302\"]`",
};
pub(super) const BOOTSTRAP_ORIGIN: TextValidator = TextValidator {
    good: |text| text.len() <= 150 && is_log_origin(text),
    wanted: "a name without spaces or `+`, such as `acme.example`",
};
pub(super) const HOST: TextValidator =
    TextValidator { good: is_host, wanted: "names without a port, like `mcp.example` or `::1`" };
pub(super) const LEVEL: TextValidator =
    TextValidator { good: |text| !text.is_empty(), wanted: "a level such as `info`" };
pub(super) const NAME: TextValidator = TextValidator {
    good: is_name,
    wanted: "1 to 64 letters, digits, `.`, `-` or `_`, such as `node-1`",
};
pub(super) const NETWORK: TextValidator = TextValidator {
    good: |text| parse_network(text).is_some(),
    wanted: "networks or addresses, such as `10.0.0.0/8`",
};
pub(super) const NO_PROXY: TextValidator = TextValidator {
    good: |text| NoProxy::parse(&[text]).is_some(),
    wanted: "domains, addresses or networks without a port, such as `corp.example` or `10.0.0.0/8`",
};
pub(super) const ORIGIN: TextValidator =
    TextValidator { good: is_origin, wanted: "origins like `https://app.example`" };
pub(super) const LOG_ORIGIN: TextValidator = TextValidator {
    good: is_log_origin,
    wanted: "a name without spaces or `+`, such as `acme.example/tollbook/<uuid>`",
};
pub(super) const SEAL_KEY: TextValidator = TextValidator {
    good: |text| Reference::parse(text).is_ok_and(|reference| !reference.is_kept()),
    wanted: "`file:PATH`, `cred:NAME` or `env:VARIABLE`, holding a key in the format of \
         `keys/seal.key`",
};
pub(super) const PROXY_CREDENTIALS: TextValidator = TextValidator {
    good: SEAL_KEY.good,
    wanted: "`file:PATH`, `cred:NAME` or `env:VARIABLE`, which holds `NAME:PASSWORD`",
};
pub(super) const S3_KEY: TextValidator = TextValidator {
    good: SEAL_KEY.good,
    wanted: "`file:PATH`, `cred:NAME` or `env:VARIABLE`, which holds \
             `ACCESS_KEY_ID:SECRET_ACCESS_KEY`",
};
pub(super) const AWS_ROLE: TextValidator = TextValidator {
    good: |text| AwsRole::parse(text).is_some(),
    wanted: "`web-identity`, `container` or `instance`",
};
pub(super) const S3_ENCRYPTION: TextValidator = TextValidator {
    good: |text| ["AES256", "aws:kms", "aws:kms:dsse"].contains(&text),
    wanted: "`AES256`, `aws:kms` or `aws:kms:dsse`",
};
pub(super) const KMS_KEY: TextValidator = TextValidator {
    good: |text| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic()),
    wanted: "the ARN, ID or alias of a KMS key",
};
pub(super) const STORE: TextValidator = TextValidator {
    good: |text| ArchiveSettings::folder(text).is_some() || split_bucket_url(text).is_some(),
    wanted: "`https://HOST/BUCKET` with an optional prefix and without credentials, or a folder \
             such as `file:///mnt/archive`",
};
pub(super) const PLUGIN: TextValidator = TextValidator {
    good: |text| text.starts_with('/'),
    wanted: "the absolute path of an executable, such as `/usr/local/bin/seal`",
};
pub(super) const SSO_URL: TextValidator = TextValidator {
    good: is_sso_url,
    wanted: "an `https` URL such as `https://mcp.acme.example` or `https://acme.example/tollbook`, \
             whose path does not begin like one of the gateway's own, such as `/mcp`",
};
pub(super) const PUBLIC_URL: TextValidator = TextValidator {
    good: is_origin,
    wanted: "a URL without a path, such as `https://mcp.example`",
};

/// The SSO listener serves its routes both with and without the URL's path prefix, so the prefix
/// must not collide with a route.
fn is_sso_url(text: &str) -> bool {
    const OWN: [&str; 12] = [
        "authorize",
        "connect",
        "connected",
        "console",
        "mcp",
        "me",
        "readyz",
        "register",
        "revoke",
        "scim",
        "signed-in",
        "token",
    ];
    let whole = text.strip_suffix('/').unwrap_or(text);
    let path_at = whole.match_indices('/').nth(2).map_or(whole.len(), |(at, _)| at);
    let (origin, path) = whole.split_at(path_at);
    let mut segments = path.split('/').skip(1);
    is_origin(origin)
        && Target::parse(text).is_ok_and(|url| url.is_tls() || url.is_loopback())
        && segments.clone().all(|name| is_name(name) && !name.starts_with('.'))
        && segments.next().is_none_or(|first| !OWN.contains(&first))
}

fn is_host(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let name = !text.is_empty() && text.chars().all(plain);
    name || text.parse::<std::net::Ipv6Addr>().is_ok()
}

/// Whether `text` may name a node, a server, a grant or a policy.
pub fn is_name(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    (1..=64).contains(&text.len()) && text.bytes().all(plain)
}

fn is_origin(text: &str) -> bool {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    // The port is optional here, but `Address` requires one.
    rest.is_some_and(|rest| {
        Address::parse(rest).or_else(|| Address::parse(&format!("{rest}:80"))).is_some()
    })
}

/// C2SP names are non-empty and hold neither white space nor `+`.
pub fn is_log_origin(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_graphic() && byte != b'+' && byte != b'"' && byte != b'\\';
    (1..=200).contains(&text.len()) && text.bytes().all(plain)
}
