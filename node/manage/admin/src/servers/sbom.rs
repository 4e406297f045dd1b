//! `/api/v1/inventory/sbom`: the current versions as a `CycloneDX` 1.6 document.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use uuid::Uuid;

use tollbook_api::{ServerSoftware, SoftwarePackage, SoftwareVersion};
use tollbook_base::times::time;

use super::software;
use crate::AdminContext;
use crate::web::problem::AdminApiError;
use crate::web::respond;

pub(super) const CYCLONEDX: &str = "application/vnd.cyclonedx+json";
/// The characters that are escaped in one part of a package URL.
const PURL_ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'~').remove(b':');

pub(super) async fn export(
    State(context): State<Arc<AdminContext>>,
) -> Result<Response, AdminApiError> {
    let mut components = Vec::new();
    let mut services = Vec::new();
    for server in software::inventory(&context) {
        let list = if server.is_stdio { &mut components } else { &mut services };
        let versions = server.current_versions().enumerate();
        list.extend(versions.map(|(at, version)| entry(&server, at, version)));
    }
    let tool =
        json!({"type": "application", "name": "tollbook", "version": env!("CARGO_PKG_VERSION")});
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": Uuid::new_v4().urn().to_string(),
        "version": 1,
        "metadata": {
            "timestamp": time(context.identity.clock.wall()),
            "lifecycles": [{"phase": "operations"}],
            "tools": {"components": [tool]},
        },
        "components": components,
        "services": services,
        // The servers' dependencies are not listed.
        "compositions": [{"aggregate": "incomplete"}],
    });
    let mut response = respond::object(StatusCode::OK, &document, None)?;
    (response.headers_mut()).insert(CONTENT_TYPE, HeaderValue::from_static(CYCLONEDX));
    Ok(response)
}

/// A component for a stdio server, or a service for an HTTP server.
fn entry(server: &ServerSoftware, at: usize, seen: Option<&SoftwareVersion>) -> Value {
    let package = seen.and_then(|seen| seen.package.as_ref());
    let reported = seen.and_then(|seen| seen.reported_version.as_deref());
    let (version, source) = match package {
        Some(package) => (package.version.as_deref(), "package"),
        None => (reported, "reported"),
    };
    let properties = [
        ("server", Some(&*server.server)),
        ("server-id", Some(&*server.id)),
        ("version-source", version.and(Some(source)).or(Some("unknown"))),
        ("reported-name", seen.and_then(|it| it.reported_name.as_deref())),
        ("reported-version", reported),
        ("first-seen", seen.map(|seen| &*seen.first_seen)),
    ];
    let properties = properties.into_iter().filter_map(|(name, value)| {
        Some(json!({"name": format!("tollbook:{name}"), "value": value?}))
    });
    let hashes = package.map(|it| json!([{"alg": "SHA-256", "content": it.sha256}]));
    let fields = [
        ("bom-ref", Some(format!("{}/{at}", server.id).into())),
        ("type", server.is_stdio.then(|| "application".into())),
        ("name", Some(json!(package.map_or(&server.server, |it| &it.name)))),
        ("version", version.map(Value::from)),
        ("purl", package.and_then(purl).map(Value::from)),
        ("hashes", hashes),
        ("properties", Some(properties.collect())),
    ];
    (fields.into_iter().filter_map(|(name, value)| Some((name, value?)))).collect()
}

/// `None` for an executable, which is in no registry.
fn purl(package: &SoftwarePackage) -> Option<String> {
    let kind = match &*package.ecosystem {
        "npm" => "npm",
        "PyPI" => "pypi",
        _ => return None,
    };
    let escape = |text| utf8_percent_encode(text, PURL_ESCAPED).to_string();
    let name = Vec::from_iter(package.name.splitn(2, '/').map(escape)).join("/");
    let version = package.version.as_deref().map(|it| format!("@{}", escape(it)));
    Some(format!("pkg:{kind}/{name}{}", version.unwrap_or_default()))
}
