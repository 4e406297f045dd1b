//! The fields of an OSV advisory that matching needs, read from JSON or YAML.

use jiff::Timestamp;
use jiff::tz::Offset;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use tollbook_audit::text_files;

use crate::package::Ecosystem;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AdvisorySyntax {
    Json,
    Yaml,
}

#[derive(Debug, Deserialize)]
#[serde(expecting = "one advisory")]
pub(super) struct OsvAdvisory {
    pub(super) id: String,
    pub(super) modified: OsvTime,
    withdrawn: Option<OsvTime>,
    pub(super) aliases: Option<Vec<String>>,
    summary: Option<String>,
    details: Option<String>,
    severity: Option<Vec<OsvScore>>,
    pub(super) affected: Option<Vec<OsvAffected>>,
    database_specific: Option<OsvExtension>,
}

#[derive(Debug, Deserialize)]
pub(super) struct OsvAffected {
    pub(super) package: Option<OsvPackage>,
    pub(super) ranges: Option<Vec<OsvRange>>,
    pub(super) versions: Option<Vec<String>>,
    severity: Option<Vec<OsvScore>>,
    ecosystem_specific: Option<OsvExtension>,
}

#[derive(Debug, Deserialize)]
pub(super) struct OsvPackage {
    ecosystem: String,
    pub(super) name: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct OsvRange {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) events: Vec<OsvEvent>,
}

#[derive(Debug, Deserialize)]
pub(super) struct OsvEvent {
    pub(super) introduced: Option<String>,
    pub(super) fixed: Option<String>,
    pub(super) last_affected: Option<String>,
    pub(super) limit: Option<String>,
}

#[derive(Debug, Deserialize)]
struct OsvScore {
    score: Option<String>,
}

/// Fields that each database defines for itself.
#[derive(Debug, Deserialize)]
struct OsvExtension {
    severity: Option<Value>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct OsvTime(pub(super) Timestamp);

impl<'de> Deserialize<'de> for OsvTime {
    /// A time without an offset is in UTC.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let time = (text.parse()).or_else(|_| Offset::UTC.to_timestamp(text.parse()?));
        let invalid = |_| serde::de::Error::custom(format!("`{text}` is not an RFC 3339 time"));
        time.map(Self).map_err(invalid)
    }
}

impl OsvAdvisory {
    pub(super) fn parse(bytes: &[u8], syntax: AdvisorySyntax) -> Result<Self, String> {
        let text = text_files::decode(bytes).map_err(|_| "the text is not UTF-8")?;
        let text = &*text;
        if text.trim().is_empty() {
            return Err("the file is empty".to_owned());
        }
        match syntax {
            AdvisorySyntax::Json => serde_json::from_str(text).map_err(|error| error.to_string()),
            AdvisorySyntax::Yaml => {
                let options = serde_saphyr::options! { with_snippet: false };
                serde_saphyr::from_str_with_options(text, options).map_err(|it| it.to_string())
            }
        }
    }

    pub(super) fn is_withdrawn(&self, now: Timestamp) -> bool {
        // Go programs write the year 1 for a time that is not set.
        (self.withdrawn).is_some_and(|OsvTime(time)| Timestamp::UNIX_EPOCH < time && time <= now)
    }

    pub(super) fn summary(&self) -> Option<&str> {
        let texts = [&self.summary, &self.details].into_iter().flatten();
        (texts.flat_map(|text| text.lines()).map(str::trim)).find(|line| !line.is_empty())
    }

    /// The database's rating, or else its score, which is usually a CVSS vector.
    pub(super) fn severity(&self, affected: &OsvAffected) -> Option<String> {
        if self.id.starts_with("MAL-") {
            return Some("malicious".to_owned());
        }
        let extensions = [&affected.ecosystem_specific, &self.database_specific];
        let mut extensions = extensions.into_iter().flatten();
        let rating = extensions.find_map(|it| it.severity.as_ref()?.as_str());
        let mut scores = [&affected.severity, &self.severity].into_iter().flatten().flatten();
        (rating.map(str::to_lowercase)).or_else(|| scores.find_map(|it| it.score.clone()))
    }
}

impl OsvPackage {
    pub(super) fn ecosystem(&self) -> Option<Ecosystem> {
        let mut registries = [Ecosystem::Npm, Ecosystem::PyPi].into_iter();
        registries.find(|it| it.name().eq_ignore_ascii_case(self.ecosystem.trim()))
    }
}
