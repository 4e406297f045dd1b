//! The documents that describe the service (RFC 7644 section 4).

use serde_json::{Value, json};

use crate::query::{PAGE_MAX, list_response};
use crate::schema::{ScimAttribute, ScimResourceKind, ScimType};

/// The document at this path, if there is one.
pub(crate) fn document(url: &str, path: &[&str]) -> Option<Value> {
    let (endpoint, id) = match *path {
        ["ServiceProviderConfig"] => return Some(configuration(url)),
        [endpoint] => (endpoint, None),
        [endpoint, id] => (endpoint, Some(id)),
        _ => return None,
    };
    let all = match endpoint {
        "ResourceTypes" => ScimResourceKind::ALL.map(|kind| resource_type(url, kind)),
        "Schemas" => ScimResourceKind::ALL.map(|kind| schema(url, kind)),
        _ => return None,
    };
    match id {
        Some(id) => all.into_iter().find(|it| it.get("id") == Some(&id.into())),
        None => Some(list_response(&all, all.len(), 1)),
    }
}

fn configuration(url: &str) -> Value {
    json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:ServiceProviderConfig"],
        "patch": { "supported": true },
        "bulk": { "supported": false, "maxOperations": 0, "maxPayloadSize": 0 },
        "filter": { "supported": true, "maxResults": PAGE_MAX },
        "changePassword": { "supported": false },
        "sort": { "supported": false },
        "etag": { "supported": false },
        "authenticationSchemes": [{
            "type": "oauthbearertoken",
            "name": "Bearer token",
            "description": "The token from `tollbook scim token`",
        }],
        "meta": {
            "resourceType": "ServiceProviderConfig",
            "location": format!("{url}/ServiceProviderConfig"),
        },
    })
}

fn resource_type(url: &str, kind: ScimResourceKind) -> Value {
    let name = kind.name();
    json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:ResourceType"],
        "id": name,
        "name": name,
        "endpoint": format!("/{name}s"),
        "schema": kind.urn(),
        "meta": {
            "resourceType": "ResourceType",
            "location": format!("{url}/ResourceTypes/{name}"),
        },
    })
}

fn schema(url: &str, kind: ScimResourceKind) -> Value {
    let attributes = kind.attributes().iter().enumerate();
    let attributes = attributes.map(|(at, it)| definition(it, at == 0, "readWrite"));
    json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:Schema"],
        "id": kind.urn(),
        "name": kind.name(),
        "attributes": Vec::from_iter(attributes),
        "meta": { "resourceType": "Schema", "location": format!("{url}/Schemas/{}", kind.urn()) },
    })
}

fn definition(attribute: &ScimAttribute, is_key: bool, mutability: &str) -> Value {
    let of_parts = match attribute.name {
        "members" => "immutable",
        _ => mutability,
    };
    let parts = attribute.parts().iter();
    let parts = parts.map(|part| definition(part, false, of_parts));
    let (kind, more) = match attribute.kind {
        ScimType::Text if (attribute.name, mutability) == ("type", "immutable") => {
            ("string", Some(("canonicalValues", json!(["User"]))))
        }
        ScimType::Text | ScimType::ExactText => ("string", None),
        ScimType::Boolean => ("boolean", None),
        ScimType::Time => ("dateTime", None),
        ScimType::Reference => ("reference", Some(("referenceTypes", json!(["User"])))),
        ScimType::Complex(_) | ScimType::List(_) => {
            ("complex", Some(("subAttributes", parts.collect())))
        }
    };
    let mut definition = json!({
        "name": attribute.name,
        "type": kind,
        "multiValued": matches!(attribute.kind, ScimType::List(_)),
        "required": is_key,
        "caseExact": matches!(attribute.kind, ScimType::ExactText | ScimType::Reference),
        "mutability": mutability,
        "returned": "default",
        "uniqueness": if is_key { "server" } else { "none" },
    });
    if let Some((fields, (name, value))) = definition.as_object_mut().zip(more) {
        fields.insert(name.to_owned(), value);
    }
    definition
}
