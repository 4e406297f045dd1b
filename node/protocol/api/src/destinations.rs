//! Destinations, the retention period and legal holds.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tollbook_commands::command::{DestinationKind, EventFormat, NotificationKind};

use crate::enum_schemas::{DestinationKindWord, EventFormatWord, NotificationKindWord};

/// Where audit events, notifications or checkpoints are sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DestinationConfig {
    /// `file`, `syslog`, `splunk` and `http` get audit events. `webhook`, `slack` and `teams` get
    /// notifications. A `witness` gets checkpoints.
    #[serde(rename = "type")]
    #[schemars(with = "DestinationKindWord")]
    pub kind: DestinationKind,
    /// The receiver's URL; `tls://HOST:PORT` for syslog. `file`, `slack` and `teams` have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The format of audit events. The default is `flat`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<EventFormatWord>")]
    pub format: Option<EventFormat>,
    /// The name of a stored credential: a token for `splunk` and `http`, the signing secret for
    /// `webhook`, the whole URL for `slack` and `teams`, or a client certificate and its key in PEM
    /// for `syslog`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<String>,
    /// PEM certificates of the only CAs that are trusted for the receiver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "crate::restriction::ca")]
    #[schemars(with = "String")]
    pub ca: Option<String>,
    /// The notifications to send. The default is all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<NotificationKindWord>>")]
    pub events: Option<Vec<NotificationKind>>,
    /// The admin listener's URL as users reach it, for the links in notifications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console_url: Option<String>,
    /// A witness's verifier key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// A new export leaves out the records that exist already. It is not stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_existing: bool,
}

/// A destination and its state.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DestinationStatus {
    /// Its name.
    pub name: String,
    /// Its settings.
    pub settings: DestinationConfig,
    /// For `If-Match`. It differs when the settings do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// For an export, the index of the first record whose delivery is not confirmed.
    pub next_record: Option<u64>,
    /// For an export, the number of such records.
    pub backlog: Option<u64>,
    /// Why a node's last attempt failed; null if none did.
    pub error: Option<String>,
}

/// The name of an object that was removed or tested.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ObjectName {
    /// The name.
    pub name: String,
}

/// A legal hold. It stops pruning, payload expiry and erasure.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldConfig {
    /// Its name, such as a case number.
    pub name: String,
    /// The users that it covers; empty for all.
    #[serde(default)]
    pub users: Vec<String>,
    /// The start of its period, in microseconds since the Unix epoch.
    #[serde(default)]
    pub from_us: Option<u64>,
    /// The end of its period.
    #[serde(default)]
    pub until_us: Option<u64>,
    /// Why it is placed.
    pub reason: String,
}
