//! `[archive]`: where copies of the audit log are stored.

use std::path::PathBuf;
use std::time::Duration;

use tollbook_export::bucket::AwsRole;

use super::Address;

/// The `[archive]` section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveSettings {
    /// The folder that gets a copy of each segment before it is pruned.
    pub dir: Option<String>,
    /// The bucket or folder that gets the records, payloads and state as they are written.
    pub url: Option<String>,
    /// The bucket or folder for what must stay erasable.
    pub keys_url: Option<String>,
    pub region: String,
    /// A reference to the buckets' access key.
    pub credentials: Option<String>,
    /// The kind of AWS role that takes the access key's place.
    pub role: Option<String>,
    /// Whether a bucket's name is sent in the host name.
    pub virtual_hosted: bool,
    /// The server-side encryption that uploads ask for, and its KMS key.
    pub encryption: Option<String>,
    pub kms_key: Option<String>,
    /// The HTTP proxy for the buckets and STS, and a reference to its `NAME:PASSWORD`.
    pub proxy: Option<Address>,
    pub proxy_credentials: Option<String>,
    /// How long a bucket locks records and states.
    pub lock_period: Option<Duration>,
    /// The time between the starts of two uploads.
    pub interval: Duration,
    /// How long this node keeps its own copy of archived records; forever by default.
    pub keep_local: Option<Duration>,
}

impl Default for ArchiveSettings {
    fn default() -> Self {
        Self {
            dir: None,
            url: None,
            keys_url: None,
            region: "us-east-1".to_owned(),
            credentials: None,
            role: None,
            virtual_hosted: false,
            encryption: None,
            kms_key: None,
            proxy: None,
            proxy_credentials: None,
            lock_period: None,
            interval: Duration::from_secs(30),
            keep_local: None,
        }
    }
}

impl ArchiveSettings {
    /// The folder that a `file:` URL or an absolute path names.
    #[must_use]
    pub fn folder(text: &str) -> Option<PathBuf> {
        if text.starts_with('/') {
            return Some(text.into());
        }
        let url = url::Url::parse(text).ok()?;
        if url.scheme() == "file" { url.to_file_path().ok() } else { None }
    }

    /// The role that the node assumes. An access key takes precedence, so that a command on
    /// another machine can use a node's configuration file.
    #[must_use]
    pub fn assumed_role(&self) -> Option<AwsRole> {
        if self.credentials.is_none() { AwsRole::parse(self.role.as_deref()?) } else { None }
    }

    /// A setting that any use of the archive lacks, and the one that needs it.
    pub(super) fn missing(&self) -> Option<(&'static str, &'static str)> {
        let is_bucket =
            |url: &Option<String>| url.as_deref().is_some_and(|it| Self::folder(it).is_none());
        if self.keys_url.is_some() && self.url.is_none() {
            Some(("archive.url", "archive.keys_url"))
        } else if self.keep_local.is_some() && self.url.is_none() {
            Some(("archive.url", "archive.keep_local"))
        } else if self.proxy_credentials.is_some() && self.proxy.is_none() {
            Some(("archive.proxy", "archive.proxy_credentials"))
        } else if self.credentials.is_some() || self.role.is_some() {
            None
        } else if is_bucket(&self.url) {
            Some(("archive.credentials", "archive.url"))
        } else {
            is_bucket(&self.keys_url).then_some(("archive.credentials", "archive.keys_url"))
        }
    }

    /// The same for a node, which also writes. A reader needs neither of these settings.
    pub(super) fn missing_to_write(&self) -> Option<&'static str> {
        if Self::folder(self.url.as_deref()?).is_some() {
            None
        } else if self.keys_url.is_none() {
            Some("archive.keys_url")
        } else {
            self.lock_period.is_none().then_some("archive.lock_period")
        }
    }
}
