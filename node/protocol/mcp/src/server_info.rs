//! Reads the name and version that a server states about itself.

use serde::Deserialize;
use serde_json::value::RawValue;

/// A server's own statement. None of it is verified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerInfo {
    pub name: Option<String>,
    pub version: Option<String>,
}

#[derive(Deserialize)]
struct InfoResponse<'a> {
    #[serde(borrow)]
    result: Option<InfoResult<'a>>,
}

#[derive(Deserialize)]
struct InfoResult<'a> {
    #[serde(borrow, rename = "serverInfo")]
    info: Option<&'a RawValue>,
    #[serde(borrow, rename = "_meta")]
    meta: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct InfoMeta<'a> {
    #[serde(borrow, rename = "io.modelcontextprotocol/serverInfo")]
    info: &'a RawValue,
}

#[derive(Deserialize)]
struct InfoFields<'a> {
    #[serde(borrow)]
    name: Option<&'a RawValue>,
    #[serde(borrow)]
    version: Option<&'a RawValue>,
}

impl ServerInfo {
    /// Reads the response to `initialize`, or any response of the modern era. `None` for an error.
    /// An unreadable response states nothing. A text longer than `bytes_max` is cut.
    #[must_use]
    pub fn of(response: &[u8], bytes_max: usize) -> Option<Self> {
        let Ok(InfoResponse { result }) = serde_json::from_slice(response) else {
            return Some(Self::default());
        };
        let InfoResult { info, meta } = result?;
        let meta = meta.and_then(|meta| serde_json::from_str::<InfoMeta<'_>>(meta.get()).ok());
        let info = info.or_else(|| meta.map(|meta| meta.info));
        let fields = info.and_then(|info| serde_json::from_str::<InfoFields<'_>>(info.get()).ok());
        Some(fields.map_or_else(Self::default, |fields| Self {
            name: fields.name.and_then(|name| text(name, bytes_max)),
            version: fields.version.and_then(|version| text(version, bytes_max)),
        }))
    }
}

/// A value that is no valid string, such as a number, is taken as it is written.
fn text(value: &RawValue, bytes_max: usize) -> Option<String> {
    const CUT: &str = "…";
    let text: String = serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned());
    if text.len() <= bytes_max {
        return Some(text).filter(|text| !text.is_empty());
    }
    let end = text.floor_char_boundary(bytes_max.saturating_sub(CUT.len()));
    Some([text.get(..end)?, CUT].concat())
}

#[cfg(test)]
mod tests {
    use super::ServerInfo;

    #[test]
    fn a_statement_is_read_in_both_eras_whatever_it_holds() {
        for (result, name, version) in [
            (r#"{"serverInfo":{"name":"a","version":"1"}}"#, Some("a"), Some("1")),
            (
                r#"{"_meta":{"io.modelcontextprotocol/serverInfo":{"version":2.5}}}"#,
                None,
                Some("2.5"),
            ),
            (r#"{"serverInfo":{"name":"","version":"ééééééé"}}"#, None, Some("ééé…")),
            (r#"{"serverInfo":{"name":"\ud800"},"_meta":7}"#, Some(r#""\ud800""#), None),
            (r#"{"serverInfo":7}"#, None, None),
            (r#"{"serverInfo":{},"serverInfo":{}}"#, None, None),
        ] {
            let info = ServerInfo::of(format!(r#"{{"result":{result}}}"#).as_bytes(), 10).unwrap();
            assert_eq!(
                (info.name.as_deref(), info.version.as_deref()),
                (name, version),
                "{result}"
            );
        }
        assert_eq!(ServerInfo::of(br#"{"error":{"code":1}}"#, 10), None);
    }
}
